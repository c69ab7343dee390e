/**
 * A simulated disk, and the KvStore that runs on it in virtual time.
 *
 * The disk outlives its process. `crash` decides at random what happens to unsynced batches, and
 * `open` recovers the rest. A batch acknowledged as durable always survives, unless its log record
 * is corrupted on purpose. Any other batch survives entirely or not at all.
 *
 * Faults are either drawn at random (DiskFaults) or injected through the methods of SimDisk.
 */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { equalBytes, prefixEnd } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { OrderedMap } from "../../../cluster/base/ordered-map.ts";
import { type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import {
  type KeyValue,
  type KvStore,
  type ScanOptions,
  type Write,
  writeSize,
} from "../../../cluster/kv/store.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { applyWrite, DiskImage, flipBit, type LogRecord } from "./disk-image.ts";
import { SimFileSystem } from "./file-system.ts";
import type { Scheduler } from "./scheduler.ts";
import type { TraceSink } from "./trace.ts";

/** Latencies and error rates of a simulated disk. Probabilities are per operation. */
export interface DiskFaults {
  /** Means of exponentially distributed latencies. */
  readonly readMsMean: number;
  readonly writeMsMean: number;
  readonly syncMsMean: number;
  /** Probability that a sync takes an extra delay with mean `slowSyncMsMean`. */
  readonly slowSyncChance: number;
  readonly slowSyncMsMean: number;
  /** Probability that a batch stalls the whole disk, for a mean of `stallMsMean`. */
  readonly stallChance: number;
  readonly stallMsMean: number;
  /** Read errors are transient. */
  readonly readErrorChance: number;
  /** After a write or sync error, every batch fails until the store is reopened. */
  readonly writeErrorChance: number;
  readonly syncErrorChance: number;
  /** Transient corruption: a read returns a flipped bit, but the stored value is intact. */
  readonly bitFlipChance: number;
  /** Persistent corruption: a read finds that a bit of the stored value has flipped. */
  readonly bitRotChance: number;
}

/** A healthy SSD. */
export const NO_DISK_FAULTS: DiskFaults = {
  readMsMean: 0.1,
  writeMsMean: 0.05,
  syncMsMean: 0.5,
  slowSyncChance: 0,
  slowSyncMsMean: 0,
  stallChance: 0,
  stallMsMean: 0,
  readErrorChance: 0,
  writeErrorChance: 0,
  syncErrorChance: 0,
  bitFlipChance: 0,
  bitRotChance: 0,
};

/** Maximum bytes in flight. Further batches are rejected with OVERLOADED, as in the real store. */
const MAX_IN_FLIGHT_BYTES = 256 << 20;
/** An iterator incurs one read latency per this many entries. */
const READ_AHEAD_ENTRIES = 64;

interface PendingBatch {
  readonly bytes: number;
  readonly isDurable: boolean;
  /** Undefined if the batch never reached the log. */
  readonly logRecord: LogRecord | undefined;
  readonly error: ClusterError | undefined;
  resolve(): void;
  reject(error: ClusterError): void;
}

/**
 * An open handle to a SimDisk. Batches take effect when they complete, in submission order. A read
 * captures its result when it is called and returns it later. After a crash, nothing settles.
 *
 * A batch's failure is decided at submission and reported at completion. A batch with a write or
 * sync error may still be recovered. Batches submitted after it never reach the log.
 */
class SimStore implements KvStore {
  readonly #disk: SimDisk;
  readonly #contents: OrderedMap<Uint8Array>;
  /** Computed on first use, because most disks have no capacity. */
  #contentBytes: number | undefined;
  /** In-flight batches, in submission order. */
  readonly #pendingBatches: PendingBatch[] = [];
  #pendingBytes = 0;
  #pendingReads = 0;
  #lastDueAtMs = 0;
  /** Once a batch fails, all later batches fail too. */
  #hasFailed = false;
  #status: "open" | "closing" | "closed" | "crashed" = "open";
  readonly #closeWaiters: (() => void)[] = [];

  constructor(disk: SimDisk, contents: OrderedMap<Uint8Array>) {
    this.#disk = disk;
    this.#contents = contents;
  }

  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** The size of all keys and values, including those in flight. */
  get usedBytes(): number {
    this.#contentBytes ??= totalSize(this.#contents.entries({}));
    return this.#contentBytes + this.#pendingBytes;
  }

  get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.#read(() => this.#lookUp(key));
  }

  /** A synchronous read takes no virtual time. */
  readonly getNow = (key: Uint8Array): Uint8Array | undefined => {
    if (this.#isClosed) throw closedError();
    if (this.#drawChance(this.#disk.faults.readErrorChance)) {
      throw this.#fault("STORE_FAILED", "read error");
    }
    return this.#lookUp(key);
  };

  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    return this.#read(() => keys.map((key) => this.#lookUp(key)));
  }

  iterate(options: ScanOptions): AsyncIterableIterator<KeyValue> {
    if (this.#isClosed) throw closedError();
    return this.#scan(this.#contents.entries(options));
  }

  getRange(options: ScanOptions): Promise<KeyValue[]> {
    return this.#read(() =>
      Array.from(
        this.#contents.entries(options),
        ([key, value]): KeyValue => [new Uint8Array(key), this.#copyForRead(value)],
      ),
    );
  }

  batch(writes: readonly Write[], { durable }: { readonly durable: boolean }): Promise<void> {
    if (this.#isClosed) return Promise.reject(closedError());
    if (this.#status === "crashed") return never();
    const bytes = writes.reduce((sum, write) => sum + writeSize(write), 0);
    if (this.#pendingBytes + bytes > MAX_IN_FLIGHT_BYTES) {
      return Promise.reject(new ClusterError("OVERLOADED", "write queue is full"));
    }
    const error = this.#drawFailure(writes, durable);
    const reachesLog = !this.#hasFailed && error?.code !== "STORE_FULL";
    if (error !== undefined) this.#hasFailed = true;
    const logRecord = reachesLog ? this.#disk.image.append(writes) : undefined;
    return new Promise((resolve, reject) => {
      this.#pendingBatches.push({ bytes, isDurable: durable, logRecord, error, resolve, reject });
      this.#pendingBytes += bytes;
      this.#lastDueAtMs = Math.max(this.#lastDueAtMs, this.#drawCompletionTime(durable));
      this.#at(this.#lastDueAtMs, () => this.#completeOldest());
    });
  }

  close(): Promise<void> {
    if (this.#status === "crashed") return never();
    if (this.#status === "closed") return Promise.resolve();
    this.#status = "closing";
    return new Promise((resolve) => {
      this.#closeWaiters.push(resolve);
      this.#maybeClosed();
    });
  }

  /** Called by SimDisk when the owning process crashes. */
  crash(): void {
    this.#status = "crashed";
  }

  /**
   * Injects bit rot. If it hits a value that is still in flight, reads see it once that batch
   * completes.
   */
  rot(key: Uint8Array): boolean {
    const rot = this.#disk.image.rot(this.#disk.prng, key);
    if (rot === undefined) return false;
    if (this.#contents.get(key) === rot.old) this.#contents.set(key, rot.corrupted);
    this.#disk.record("fault", "bit rot");
    return true;
  }

  /** Applies a write permanently, unless a batch in flight changes the same key. */
  forge(write: Write): boolean {
    const inFlight = this.#pendingBatches.flatMap(({ logRecord }) => logRecord?.writes ?? []);
    if (inFlight.some(({ key }) => equalBytes(key, write.key))) return false;
    const { image } = this.#disk;
    this.#apply(write);
    image.complete(image.append([write]), true, this.#contents);
    return true;
  }

  keysWithPrefix(prefix: Uint8Array): Uint8Array[] {
    return Array.from(this.#contents.entries(prefixRange(prefix)), ([key]) => key);
  }

  get #isClosed(): boolean {
    return this.#status === "closing" || this.#status === "closed";
  }

  async *#scan(entries: Iterable<KeyValue>): AsyncIterableIterator<KeyValue> {
    let count = 0;
    for (const [key, value] of entries) {
      if (count % READ_AHEAD_ENTRIES === 0) await this.#read(() => undefined);
      if (this.#isClosed) throw closedError();
      count += 1;
      yield [new Uint8Array(key), this.#copyForRead(value)];
    }
  }

  /** Evaluates `readValue` now and resolves with its result after the read latency. */
  #read<T>(readValue: () => T): Promise<T> {
    if (this.#isClosed) return Promise.reject(closedError());
    if (this.#status === "crashed") return never();
    const { scheduler, prng, faults } = this.#disk;
    const value = readValue();
    this.#pendingReads += 1;
    return new Promise((resolve, reject) => {
      this.#at(scheduler.nowMs + randomExponential(prng, faults.readMsMean), () => {
        this.#pendingReads -= 1;
        if (this.#drawChance(faults.readErrorChance))
          reject(this.#fault("STORE_FAILED", "read error"));
        else resolve(value);
        this.#maybeClosed();
      });
    });
  }

  #lookUp(key: Uint8Array): Uint8Array | undefined {
    const value = this.#contents.get(key);
    if (value === undefined) return undefined;
    const isCorrupted = this.#drawChance(this.#disk.faults.bitRotChance) && this.rot(key);
    return this.#copyForRead(
      isCorrupted ? assertDefined(this.#contents.get(key), "the corrupted value") : value,
    );
  }

  #copyForRead(value: Uint8Array): Uint8Array {
    const { faults, prng } = this.#disk;
    if (value.byteLength === 0 || !this.#drawChance(faults.bitFlipChance))
      return new Uint8Array(value);
    this.#disk.record("fault", "bit flipped on read");
    return flipBit(prng, value);
  }

  /** Returns undefined if the batch will succeed. */
  #drawFailure(writes: readonly Write[], isDurable: boolean): ClusterError | undefined {
    const { faults, isFull } = this.#disk;
    if (this.#hasFailed) {
      return new ClusterError("STORE_FAILED", "an earlier write failed; reopen the store");
    }
    if (isFull || this.#exceedsCapacity(writes)) {
      return this.#fault("STORE_FULL", "no space left");
    }
    if (this.#drawChance(faults.writeErrorChance))
      return this.#fault("STORE_FAILED", "write error");
    if (isDurable && this.#drawChance(faults.syncErrorChance)) {
      return this.#fault("STORE_FAILED", "sync error");
    }
    return undefined;
  }

  /** A batch that only deletes always fits. */
  #exceedsCapacity(writes: readonly Write[]): boolean {
    let putBytes = 0;
    for (const write of writes) if (write.type === "put") putBytes += writeSize(write);
    return putBytes > this.#disk.freeBytes;
  }

  #drawCompletionTime(isDurable: boolean): number {
    const { scheduler, prng, faults } = this.#disk;
    if (this.#drawChance(faults.stallChance)) {
      this.#disk.stall(randomExponential(prng, faults.stallMsMean));
    }
    let delayMs = randomExponential(prng, faults.writeMsMean);
    if (isDurable) {
      delayMs += randomExponential(prng, faults.syncMsMean);
      if (this.#drawChance(faults.slowSyncChance)) {
        delayMs += randomExponential(prng, faults.slowSyncMsMean);
      }
    }
    return scheduler.nowMs + delayMs;
  }

  #completeOldest(): void {
    const batch = assertDefined(this.#pendingBatches.shift(), "the oldest pending batch");
    const { isDurable, logRecord, error } = batch;
    this.#pendingBytes -= batch.bytes;
    if (error === undefined) {
      const record = assertDefined(logRecord, "the log record of a successful batch");
      for (const write of record.writes) this.#apply(write);
      this.#disk.image.complete(record, isDurable, this.#contents);
      this.#disk.record(isDurable ? "fsync" : "write", `${record.writes.length} writes`);
      batch.resolve();
    } else {
      batch.reject(error);
    }
    this.#maybeClosed();
  }

  #apply(write: Write): void {
    const { undoWrites } = this.#disk.image;
    if (undoWrites !== undefined) {
      const { key } = write;
      const value = this.#contents.get(key);
      undoWrites.set(key, value ? { type: "put", key, value } : { type: "delete", key });
    }
    if (this.#contentBytes !== undefined) {
      const old = this.#contents.get(write.key);
      if (old !== undefined) this.#contentBytes -= sizeOf(write.key, old);
      if (write.type === "put") this.#contentBytes += writeSize(write);
    }
    applyWrite(this.#contents, write);
  }

  /** Runs `callback` at `timeMs` or after any stall, unless the disk crashes first. */
  #at(timeMs: number, callback: () => void): void {
    const { scheduler } = this.#disk;
    scheduler.at(timeMs, () => {
      const { stalledUntilMs } = this.#disk;
      if (this.#status === "crashed") return;
      if (stalledUntilMs > scheduler.nowMs) this.#at(stalledUntilMs, callback);
      else callback();
    });
  }

  #maybeClosed(): void {
    if (this.#status !== "closing") return;
    if (this.#pendingBatches.length > 0 || this.#pendingReads > 0) return;
    this.#status = "closed";
    this.#disk.onStoreClosed(this);
    for (const resolve of this.#closeWaiters) resolve();
  }

  #drawChance(chance: number): boolean {
    return chance > 0 && randomChance(this.#disk.prng, chance);
  }

  #fault(code: "STORE_FAILED" | "STORE_FULL", what: string): ClusterError {
    this.#disk.record("fault", what);
    return new ClusterError(code, `simulated disk: ${what}`);
  }
}

function prefixRange(prefix: Uint8Array): ScanOptions {
  const end = prefixEnd(prefix);
  return end === undefined ? { gte: prefix } : { gte: prefix, lt: end };
}

function sizeOf(key: Uint8Array, value: Uint8Array): number {
  return writeSize({ type: "put", key, value });
}

function totalSize(entries: Iterable<KeyValue>): number {
  let bytes = 0;
  for (const [key, value] of entries) bytes += sizeOf(key, value);
  return bytes;
}

function closedError(): ClusterError {
  return new ClusterError("STORE_CLOSED", "simulated store is closed");
}

function never(): Promise<never> {
  return new Promise(() => {});
}

export class SimDisk {
  readonly scheduler: Scheduler;
  readonly prng: Prng;
  readonly image = new DiskImage();
  /** Shared by the KvStore and the files. Beyond it, they fail with STORE_FULL and ENOSPC. */
  capacityBytes = Number.POSITIVE_INFINITY;
  readonly #name: string;
  readonly #trace: TraceSink;
  #faults: DiskFaults;
  #isFull = false;
  /** No I/O completes before this time. */
  #stalledUntilMs = 0;
  #store: SimStore | undefined;
  #files: SimFileSystem | undefined;
  /** The previous store failed, so the next recovery treats its unsynced batches as in a crash. */
  #hadWriteError = false;
  /** Incremented by each crash, to cancel an `open` that is in progress. */
  #incarnation = 0;
  #isOpening = false;

  constructor(options: {
    scheduler: Scheduler;
    prng: Prng;
    trace: TraceSink;
    faults: DiskFaults;
    name: string;
  }) {
    this.scheduler = options.scheduler;
    this.prng = options.prng;
    this.#trace = options.trace;
    this.#faults = options.faults;
    this.#name = options.name;
  }

  /** The file system beside the KvStore. Only a run that uses it draws random numbers for it. */
  get files(): SimFileSystem {
    this.#files ??= new SimFileSystem(this);
    return this.#files;
  }

  get hasFiles(): boolean {
    return this.#files !== undefined;
  }

  get faults(): DiskFaults {
    return this.#faults;
  }

  get isFull(): boolean {
    return this.#isFull;
  }

  /** The KvStore's records count only while it is open. */
  get freeBytes(): number {
    if (this.capacityBytes === Number.POSITIVE_INFINITY) return this.capacityBytes;
    const usedBytes = (this.#store?.usedBytes ?? 0) + (this.#files?.usedBytes ?? 0);
    return Math.max(0, this.capacityBytes - usedBytes);
  }

  get stalledUntilMs(): number {
    return this.#stalledUntilMs;
  }

  /** Never settles if the disk crashes first. */
  open(): Promise<KvStore> {
    if (this.#isOpening || this.#store !== undefined) {
      return Promise.reject(new ClusterError("STORE_LOCKED", `${this.#name}'s disk is in use`));
    }
    const incarnation = this.#incarnation;
    this.#isOpening = true;
    return new Promise((resolve) => {
      const readMs = randomExponential(this.prng, this.#faults.readMsMean);
      const readyAtMs = Math.max(this.#stalledUntilMs, this.scheduler.nowMs) + readMs;
      this.scheduler.at(readyAtMs, () => {
        if (incarnation === this.#incarnation) resolve(this.#recover());
      });
    });
  }

  /**
   * Simulates power loss. The open store stops responding, and each unsynced batch is kept, lost or
   * torn.
   */
  crash(): void {
    this.crashProcess();
    this.dropPageCache();
  }

  /** Applies a power loss to the files. */
  dropPageCache(): void {
    this.#files?.losePower();
  }

  /** Like `crash`, but the files keep their unsynced changes. */
  crashProcess(): void {
    this.#files?.crashProcess();
    this.#incarnation += 1;
    this.#store?.crash();
    this.#store = undefined;
    this.#isOpening = false;
    this.#dropUnsynced();
  }

  /** Simulates disk replacement. The disk must not be open. */
  wipe(): void {
    assert(this.#store === undefined && !this.#isOpening, `${this.#name}'s disk is in use`);
    this.image.wipe();
    this.#files?.wipe();
    this.#hadWriteError = false;
    this.record("fault", "disk replaced");
  }

  setFaults(faults: DiskFaults): void {
    this.#faults = faults;
  }

  /** Batches submitted while the disk is full fail with STORE_FULL. */
  setFull(isFull: boolean): void {
    this.#isFull = isFull;
    this.record("fault", isFull ? "disk full" : "disk no longer full");
  }

  /** Blocks all I/O completions for `durationMs`. */
  stall(durationMs: number): void {
    this.#stalledUntilMs = Math.max(this.#stalledUntilMs, this.scheduler.nowMs + durationMs);
    this.record("fault", `stall until ${this.#stalledUntilMs.toFixed(3)}`);
  }

  /** Flips a bit in the value of `key` or of a random key. Returns false if there is no value. */
  rotValue(key?: Uint8Array): boolean {
    if (key === undefined) return this.rotValueWithPrefix(new Uint8Array(0));
    return this.#store?.rot(key) ?? false;
  }

  /** Flips a bit in the value of a random key with this prefix. Returns false if there is none. */
  rotValueWithPrefix(prefix: Uint8Array): boolean {
    const keys = this.#store?.keysWithPrefix(prefix) ?? [];
    return keys.length > 0 && this.rotValue(randomPick(this.prng, keys));
  }

  /**
   * Loses the newest write of a random key with this prefix, as a damaged LevelDB key does: the
   * record disappears, or an overwritten or deleted value comes back. Only writes since the first
   * call are eligible. Returns false if nothing has changed.
   */
  undoWriteWithPrefix(prefix: Uint8Array): boolean {
    this.image.undoWrites ??= new OrderedMap();
    const { undoWrites } = this.image;
    const candidates = Array.from(undoWrites.entries(prefixRange(prefix)), ([, write]) => write);
    if (candidates.length === 0) return false;
    const write = randomPick(this.prng, candidates);
    if (write === "undone" || !this.#store?.forge(write)) return false;
    undoWrites.set(write.key, "undone");
    this.record("fault", write.type === "put" ? "record resurfaced" : "record hidden");
    return true;
  }

  /**
   * Corrupts the log record of a synced batch, so that recovery skips it. Returns false if there is
   * none.
   */
  corruptRecord(): boolean {
    const isCorrupted = this.image.corruptRecord(this.prng);
    if (isCorrupted) this.record("fault", "log record corrupted");
    return isCorrupted;
  }

  record(kind: string, detail: string): void {
    this.#trace.record(this.scheduler.nowMs, this.#name, kind, detail);
  }

  /** Releases the disk's lock. */
  onStoreClosed(store: SimStore): void {
    if (this.#store !== store) return;
    this.#store = undefined;
    this.#hadWriteError ||= store.hasFailed;
  }

  #recover(): SimStore {
    if (this.#hadWriteError) this.#dropUnsynced();
    const { contents, skippedCount } = this.image.recover();
    this.record("open", `${contents.size} keys, ${skippedCount} corrupt records skipped`);
    this.#store = new SimStore(this, contents);
    this.#isOpening = false;
    return this.#store;
  }

  #dropUnsynced(): void {
    this.#hadWriteError = false;
    this.record("fault", `unsynced batches: ${this.image.crash(this.prng).join(" ") || "none"}`);
  }
}
