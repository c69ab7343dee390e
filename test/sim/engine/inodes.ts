/** Files and directories of the simulated file system. Each has a cached and a durable state. */

export const SECTOR_BYTES = 512;

/** Decides whether one unsynced change reaches the disk. */
type Survives = () => boolean;
export type Inode = FileInode | DirectoryInode;

export class FileInode {
  #size = 0;
  #durableSize = 0;
  /** The sizes that the file has had since its last sync. */
  #unsyncedSizes: number[] = [];
  #cached: Buffer = Buffer.alloc(0);
  #durable: Buffer = Buffer.alloc(0);
  readonly #dirtySectors = new Set<number>();

  get size(): number {
    return this.#size;
  }

  get cached(): Buffer {
    return this.#cached.subarray(0, this.#size);
  }

  get durable(): Buffer {
    return this.#durable.subarray(0, this.#durableSize);
  }

  write(bytes: Uint8Array, position: number): void {
    const end = position + bytes.byteLength;
    if (end > this.#size) {
      // Writeback can extend a file by only a part of an append.
      const middle = position + (bytes.byteLength >> 1);
      if (middle > this.#size) this.#unsyncedSizes.push(middle);
      this.resize(end);
    }
    this.#cached.set(bytes, position);
    this.#markDirty(position, end);
  }

  resize(size: number): void {
    if (size > this.#cached.byteLength) {
      const capacity = Math.max(size, 2 * this.#cached.byteLength);
      this.#cached = grow(this.#cached, capacity);
      this.#durable = grow(this.#durable, capacity);
    } else if (size < this.#size) {
      this.#cached.fill(0, size, this.#size);
      this.#markDirty(size, this.#size);
    }
    this.#size = size;
    this.#unsyncedSizes.push(size);
  }

  /** Makes a range and the size durable. */
  sync(from: number, end: number): void {
    this.writeBack(() => true, from, end);
    this.#durableSize = this.#size;
    this.#unsyncedSizes = [];
  }

  /** Marks a range as clean, including the sectors that were not written, as Linux does on EIO. */
  writeBack(survives: Survives, from: number, end: number): void {
    let run = { from: 0, end: 0 };
    const copyRun = () => this.#durable.set(this.#cached.subarray(run.from, run.end), run.from);
    for (const sector of this.#dirtySectors) {
      const at = sector * SECTOR_BYTES;
      if (at + SECTOR_BYTES <= from || at >= end) continue;
      this.#dirtySectors.delete(sector);
      if (!survives()) continue;
      if (at !== run.end) {
        copyRun();
        run = { from: at, end: at };
      }
      run.end += SECTOR_BYTES;
    }
    copyRun();
  }

  losePower(survives: Survives): void {
    this.writeBack(survives, 0, Infinity);
    this.#durableSize = this.#unsyncedSizes.findLast(survives) ?? this.#durableSize;
    this.#unsyncedSizes = [];
    this.#size = this.#durableSize;
    this.#cached.set(this.#durable.fill(0, this.#size));
  }

  flipBit(offset: number): void {
    for (const bytes of [this.#cached, this.#durable]) bytes[offset] = bytes.readUInt8(offset) ^ 1;
  }

  #markDirty(from: number, end: number): void {
    for (let sector = Math.floor(from / SECTOR_BYTES); sector * SECTOR_BYTES < end; sector++)
      this.#dirtySectors.add(sector);
  }
}

function grow(bytes: Buffer, size: number): Buffer {
  const larger = Buffer.alloc(size);
  larger.set(bytes);
  return larger;
}

/** Sets an entry, or removes it if there is no inode. */
type EntryChange = readonly [name: string, inode?: Inode];

export class DirectoryInode {
  cached = new Map<string, Inode>();
  durable = new Map<string, Inode>();
  #unsynced: EntryChange[][] = [];

  /** The total size of the files below this directory. */
  get size(): number {
    let bytes = 0;
    for (const inode of this.cached.values()) bytes += inode.size;
    return bytes;
  }

  /** The changes of one call survive a power loss together or not at all. */
  change(...changes: EntryChange[]): void {
    applyChanges(this.cached, changes);
    this.#unsynced.push(changes);
  }

  sync(): void {
    this.durable = new Map(this.cached);
    this.#unsynced = [];
  }

  losePower(survives: Survives): void {
    applyChanges(this.durable, this.#unsynced.splice(0).filter(survives).flat());
    this.cached = new Map(this.durable);
    for (const inode of this.cached.values()) inode.losePower(survives);
  }
}

function applyChanges(entries: Map<string, Inode>, changes: readonly EntryChange[]): void {
  for (const [name, inode] of changes) {
    if (inode === undefined) entries.delete(name);
    else entries.set(name, inode);
  }
}
