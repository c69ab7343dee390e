/**
 * A simulated file system, which gives only the guarantees that cluster/kv/vfs.ts lists. It has no
 * symbolic links or permissions, and takes its latencies and error rates from its disk.
 *
 * Each system call is one event, so a crash can separate any two, and even an O_DSYNC write from its
 * sync. A process crash leaves the page cache as it is, still unsynced.
 */
import { basename, dirname, join } from "node:path";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import {
  forkPrng,
  type Prng,
  randomBytes,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import {
  type FileStats,
  O_DIRECT,
  O_DSYNC,
  type Vfs,
  type VfsFile,
  type WriteOptions,
} from "../../../cluster/kv/vfs.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { DirectoryInode, FileInode, type Inode, SECTOR_BYTES } from "./inodes.ts";
import type { Scheduler } from "./scheduler.ts";

const PAGE_BYTES = 4096;
const CAPACITY_PAGES = 2 ** 28;
/** The probabilities with which an unsynced change survives. Each power loss picks one. */
const SURVIVAL_CHANCES = [0, 0.5, 0.5, 0.98, 1];

/** How each kind of system call is delayed and can fail. */
const CALL_KINDS = {
  lookup: { latency: "readMsMean", error: undefined },
  lstat: { latency: "readMsMean", error: undefined },
  read: { latency: "readMsMean", error: "readErrorChance" },
  create: { latency: "writeMsMean", error: "writeErrorChance" },
  write: { latency: "writeMsMean", error: "writeErrorChance" },
  rename: { latency: "writeMsMean", error: "writeErrorChance" },
  unlink: { latency: "writeMsMean", error: "writeErrorChance" },
  sync: { latency: "syncMsMean", error: undefined },
} as const;
export type CallKind = keyof typeof CALL_KINDS;

type Latency = `${"read" | "write" | "sync" | "slowSync"}MsMean`;
type FaultChance = `${"readError" | "writeError" | "syncError" | "slowSync"}Chance`;

/** The parts of a SimDisk that its file system uses. */
interface Device {
  readonly scheduler: Scheduler;
  readonly prng: Prng;
  readonly faults: Readonly<Record<Latency | FaultChance, number>>;
  readonly isFull: boolean;
  readonly capacityBytes: number;
  readonly freeBytes: number;
  readonly stalledUntilMs: number;
  record(kind: string, detail: string): void;
}

/** Runs a callback in a process, which may be paused. */
type Deliver = (callback: () => void) => void;

const noCosts = () => ({ seeks: 0, syncs: 0, bytesRead: 0, bytesWritten: 0 });

export class SimFileSystem {
  readonly device: Device;
  readonly prng: Prng;
  readonly hasDirectIo: boolean;
  /** A seek is a read or write that does not continue the previous one. No read counts as cached. */
  costs = noCosts();
  /** Called after each successful system call, before its caller continues. */
  readonly observers = new Set<(kind: CallKind, path: string) => void>();
  /** Whether `rot` has damaged a file of this disk. */
  hasRot = false;
  #root = new DirectoryInode();
  #head: { readonly file: FileInode; readonly position: number } | undefined;
  readonly #mounts: Mount[] = [];

  constructor(device: Device) {
    this.device = device;
    this.prng = forkPrng(device.prng);
    this.hasDirectIo = randomChance(this.prng, 0.5);
  }

  /** The size of all files that have a name. */
  get usedBytes(): number {
    return this.#root.size;
  }

  /** Returns a process's view of the files. After the next crash, its calls never settle. */
  mount(deliver: Deliver = (callback) => callback()): Vfs {
    const mount = new Mount(this, deliver);
    this.#mounts.push(mount);
    return mount;
  }

  crashProcess(): void {
    for (const mount of this.#mounts.splice(0)) mount.isAlive = false;
  }

  losePower(survivalChance = randomPick(this.prng, SURVIVAL_CHANCES)): void {
    this.crashProcess();
    this.#root.losePower(() => randomChance(this.prng, survivalChance));
    this.device.record("fault", `unsynced file changes survive with chance ${survivalChance}`);
  }

  /** Permanently flips a random bit in one of the files. Returns false if all are empty. */
  rot(files: readonly FileInode[]): boolean {
    const candidates = files.filter(({ durable }) => durable.byteLength > 0);
    if (candidates.length === 0) return false;
    const file = randomPick(this.prng, candidates);
    file.flipBit(randomInt(this.prng, file.durable.byteLength));
    this.device.record("fault", "bit rot in a file");
    this.hasRot = true;
    return true;
  }

  wipe(): void {
    this.hasRot = false;
    this.#root = new DirectoryInode();
  }

  /** Returns the costs since the previous call. */
  takeCosts(): SimFileSystem["costs"] {
    const { costs } = this;
    this.costs = noCosts();
    return costs;
  }

  /** Takes no virtual time. With "durable", it follows only synced directory entries. */
  find(path: string, state: "cached" | "durable" = "cached"): Inode | undefined {
    let inode: Inode | undefined = this.#root;
    for (const name of path.split("/")) {
      if (inode instanceof FileInode) throw systemError("ENOTDIR", path);
      if (name !== "") inode = inode?.[state].get(name);
    }
    return inode;
  }

  countTransfer(cost: "bytesRead" | "bytesWritten", file: FileInode, from: number, bytes: number) {
    if (bytes === 0) return;
    if (this.#head?.file !== file || this.#head.position !== from) this.costs.seeks += 1;
    this.#head = { file, position: from + bytes };
    this.costs[cost] += bytes;
  }
}

class Mount implements Vfs {
  isAlive = true;
  readonly #files: SimFileSystem;
  readonly #deliver: Deliver;
  readonly #descriptors = new Map<number, { readonly path: string; readonly inode: Inode }>();
  #nextDescriptor = 0;

  constructor(files: SimFileSystem, deliver: Deliver) {
    this.#files = files;
    this.#deliver = deliver;
  }

  async open(path: string, flags: string | number): Promise<VfsFile> {
    const hasFlag = (flag: number) => typeof flags === "number" && (flags & flag) !== 0;
    if (hasFlag(O_DIRECT) && !this.#files.hasDirectIo) throw systemError("EINVAL", path);
    const descriptor = await this.openDescriptor(path, flags);
    const inode = () => this.#describe(descriptor).inode;
    let cursor = flags === "a" ? statsOf(inode()).size : 0;
    const write: VfsFile["write"] = async (buffer, offset, length, position) => {
      if (flags === "r") throw systemError("EBADF", path);
      if (hasFlag(O_DIRECT) && (length % PAGE_BYTES > 0 || position % PAGE_BYTES > 0))
        throw systemError("EINVAL", path);
      const [file, bytes] = [asFile(inode(), path), buffer.subarray(offset, offset + length)];
      const bytesWritten = await this.#write(path, file, bytes, position);
      if (hasFlag(O_DSYNC)) await this.#sync(path, file, position, position + bytesWritten);
      return { bytesWritten };
    };
    return {
      read: (buffer, offset, length, position) =>
        this.readv(descriptor, [buffer.subarray(offset, offset + length)], position),
      write,
      async writeFile(data) {
        const [bytes, start] = [Buffer.from(data), cursor];
        for (const end = start + bytes.byteLength; cursor < end;)
          cursor += (await write(bytes, cursor - start, end - cursor, cursor)).bytesWritten;
      },
      truncate: (size) => this.#call("write", path, () => asFile(inode(), path).resize(size)),
      chown: async () => {},
      stat: () => this.#call("lookup", path, () => statsOf(inode())),
      sync: async () => this.#sync(path, inode(), 0, Infinity),
      close: () => this.closeDescriptor(descriptor),
    };
  }

  openDescriptor(path: string, flags: string | number): Promise<number> {
    const mayCreate = flags === "w" || flags === "wx" || flags === "a";
    return this.#call(mayCreate ? "create" : "lookup", path, () => {
      if (flags === "wx" || (mayCreate && !this.#files.find(path)))
        this.#add(path, new FileInode());
      const inode = this.#require(path);
      if (flags === "w") asFile(inode, path).resize(0);
      this.#descriptors.set(this.#nextDescriptor, { path, inode });
      return this.#nextDescriptor++;
    });
  }

  async readv(descriptor: number, into: Uint8Array[], position: number) {
    const { path, inode } = this.#describe(descriptor);
    return await this.#call("read", path, () => {
      const file = asFile(inode, path);
      let bytesRead = 0;
      for (const buffer of into)
        bytesRead += file.cached.subarray(position + bytesRead).copy(buffer);
      this.#files.countTransfer("bytesRead", file, position, bytesRead);
      return { bytesRead };
    });
  }

  async closeDescriptor(descriptor: number): Promise<void> {
    this.#descriptors.delete(descriptor);
  }

  readFile(path: string): Promise<Buffer> {
    return this.#call(this.#files.find(path) ? "read" : "lookup", path, () => {
      const file = asFile(this.#require(path), path);
      this.#files.countTransfer("bytesRead", file, 0, file.cached.byteLength);
      return Buffer.from(file.cached);
    });
  }

  async writeFile(path: string, data: string | Uint8Array, options: WriteOptions = {}) {
    const file = await this.open(path, options.flag ?? "w");
    await file.writeFile(data);
    if (options.flush) await file.sync();
    await file.close();
  }

  async copyFile(from: string, to: string): Promise<void> {
    await this.writeFile(to, await this.readFile(from));
  }

  truncate(path: string, size: number): Promise<void> {
    return this.#call("write", path, () => asFile(this.#require(path), path).resize(size));
  }

  stat(path: string): Promise<FileStats> {
    return this.#call("lookup", path, () => statsOf(this.#require(path)));
  }

  lstat(path: string): Promise<FileStats> {
    return this.#call("lstat", path, () => statsOf(this.#require(path)));
  }

  /** A disk without a capacity always looks empty, so an injected ENOSPC comes without warning. */
  async statfs() {
    const { capacityBytes, freeBytes } = this.#files.device;
    if (Number.isFinite(capacityBytes))
      return { bsize: 1, blocks: capacityBytes, bfree: freeBytes, bavail: freeBytes };
    const blocks = CAPACITY_PAGES;
    return { bsize: PAGE_BYTES, blocks, bfree: blocks, bavail: blocks };
  }

  readdir(path: string): Promise<string[]> {
    return this.#call("lookup", path, () => [...this.#directory(path).cached.keys()]);
  }

  async mkdir(path: string, { recursive = false }): Promise<void> {
    if (recursive && !this.#files.find(dirname(path)))
      await this.mkdir(dirname(path), { recursive });
    await this.#call("create", path, () => {
      if (recursive && this.#files.find(path) instanceof DirectoryInode) return;
      this.#add(path, new DirectoryInode());
    });
  }

  rename(from: string, to: string): Promise<void> {
    assert(dirname(from) === dirname(to), "renames between directories are not simulated");
    return this.#call("rename", from, () => {
      const [inode, old] = [this.#require(from), this.#files.find(to)];
      if (old instanceof DirectoryInode && old.cached.size > 0) throw systemError("ENOTEMPTY", to);
      this.#directory(dirname(to)).change([basename(from)], [basename(to), inode]);
    });
  }

  link(from: string, to: string): Promise<void> {
    return this.#call("create", to, () => this.#add(to, this.#require(from)));
  }

  async rm(path: string, { force = false, recursive = false } = {}): Promise<void> {
    const inode = force ? this.#files.find(path) : this.#require(path);
    if (inode === undefined) return;
    if (inode instanceof DirectoryInode) {
      if (!recursive) throw systemError("ERR_FS_EISDIR", path);
      const names = [...inode.cached.keys()];
      await Promise.all(names.map((name) => this.rm(join(path, name), { recursive })));
    }
    await this.#call("unlink", path, () => this.#directory(dirname(path)).change([basename(path)]));
  }

  randomBytes(size: number): Buffer {
    return Buffer.from(randomBytes(this.#files.prng, size));
  }

  /** A full disk first causes short writes, and then ENOSPC. */
  #write(path: string, file: FileInode, bytes: Uint8Array, position: number): Promise<number> {
    return this.#call("write", path, () => {
      const { device } = this.#files;
      const isFull = device.isFull || position + bytes.byteLength - file.size > device.freeBytes;
      const half = Math.floor(bytes.byteLength / 2 / SECTOR_BYTES) * SECTOR_BYTES;
      if (isFull && (half === 0 || position + half - file.size > device.freeBytes))
        throw this.#fault("ENOSPC", path);
      const length = isFull ? half : bytes.byteLength;
      file.write(bytes.subarray(0, length), position);
      this.#files.countTransfer("bytesWritten", file, position, length);
      return length;
    });
  }

  #sync(path: string, inode: Inode, from: number, end: number): Promise<void> {
    return this.#call("sync", path, () => {
      const { costs, device } = this.#files;
      costs.syncs += 1;
      if (!this.#draw(device.faults.syncErrorChance)) return inode.sync(from, end);
      if (inode instanceof FileInode) inode.writeBack(() => this.#draw(0.5), from, end);
      throw this.#fault("EIO", path);
    });
  }

  /** Performs a system call after its latency, unless the process has crashed by then. */
  #call<T>(kind: CallKind, path: string, perform: () => T): Promise<T> {
    const { device, prng, observers } = this.#files;
    const { scheduler, stalledUntilMs, faults } = device;
    const { latency, error } = CALL_KINDS[kind];
    const isSlow = kind === "sync" && this.#draw(faults.slowSyncChance);
    const delayMs = randomExponential(prng, isSlow ? faults.slowSyncMsMean : faults[latency]);
    return new Promise((resolve, reject) => {
      scheduler.at(Math.max(scheduler.nowMs, stalledUntilMs) + delayMs, () => {
        if (!this.isAlive) return;
        try {
          if (error && this.#draw(device.faults[error])) throw this.#fault("EIO", path);
          const result = perform();
          if (kind !== "lookup") device.record(kind, path);
          for (const observe of observers) observe(kind, path);
          if (this.isAlive) this.#deliver(() => resolve(result));
        } catch (cause) {
          this.#deliver(() => reject(cause));
        }
      });
    });
  }

  #add(path: string, inode: Inode): void {
    if (this.#files.find(path)) throw systemError("EEXIST", path);
    if (this.#files.device.isFull) throw this.#fault("ENOSPC", path);
    this.#directory(dirname(path)).change([basename(path), inode]);
  }

  #require(path: string): Inode {
    const inode = this.#files.find(path);
    if (inode === undefined) throw systemError("ENOENT", path);
    return inode;
  }

  #directory(path: string): DirectoryInode {
    const inode = this.#require(path);
    if (inode instanceof FileInode) throw systemError("ENOTDIR", path);
    return inode;
  }

  #describe(descriptor: number) {
    return assertDefined(this.#descriptors.get(descriptor), `open descriptor ${descriptor}`);
  }

  #draw(chance: number): boolean {
    return chance > 0 && randomChance(this.#files.prng, chance);
  }

  #fault(code: "EIO" | "ENOSPC", path: string): Error {
    this.#files.device.record("fault", `${code} on ${path}`);
    return systemError(code, path);
  }
}

function asFile(inode: Inode, path: string): FileInode {
  if (inode instanceof DirectoryInode) throw systemError("EISDIR", path);
  return inode;
}

function statsOf(inode: Inode): FileStats {
  return {
    size: inode instanceof FileInode ? inode.cached.byteLength : 0,
    isDirectory: () => inode instanceof DirectoryInode,
    isSymbolicLink: () => false,
  };
}

function systemError(code: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${path}`), { code, path, syscall: "simulated" });
}
