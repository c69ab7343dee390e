/**
 * The persistent contents of a simulated disk, modeled on LevelDB: a checkpointed base, plus a log
 * with one record per batch.
 *
 *   offset  0          4              12
 *           | u32 size | u64 xxh64    | body: the writes   |
 *           |          | (of body)    |<------ size ------>|
 *
 * Records are independent, because LevelDB's log reader skips a corrupt record and continues with
 * the next. Syncing a record therefore does not make earlier records durable (invariant R2).
 *
 * A checkpoint makes all completed batches durable and truncates the log, like a memtable flush. It
 * is written from memory, so it also supersedes corrupt log records.
 */

import { OrderedMap } from "../../../cluster/base/ordered-map.ts";
import { type Prng, randomBytes, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { type Write, writeList } from "../../../cluster/kv/store.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { Writer } from "../../../cluster/wire/writer.ts";

const HEADER_SIZE = 12;
const SECTOR_SIZE = 512;
/** Checkpoint after this many completed batches or bytes. */
const MAX_LOG_RECORDS = 512;
const MAX_LOG_BYTES = 4 << 20;

export interface LogRecord {
  /** The encoded record that recovery reads. It may be torn or corrupt. */
  bytes: Uint8Array;
  /** The original writes. */
  writes: readonly Write[];
  isDurable: boolean;
  /** True until the batch succeeds. */
  isInFlight: boolean;
}

export class DiskImage {
  /** Called when a batch starts, so that a fault can be injected while it is in flight. */
  onAppend: ((writes: readonly Write[]) => void) | undefined;
  /** Once set, records for each written key the write that would bring back its previous state. */
  undoWrites: OrderedMap<Write | "undone"> | undefined;
  #base = new OrderedMap<Uint8Array>();
  readonly #writer = new Writer();
  #log: LogRecord[] = [];
  #completedCount = 0;
  #completedBytes = 0;
  #synced: OrderedMap<Uint8Array> | undefined;
  #revision = 0;

  /**
   * The entries that survive if every unsynced batch is lost. Built on first use, then kept
   * current.
   */
  get synced(): Pick<OrderedMap<Uint8Array>, "get" | "entries"> {
    if (this.#synced === undefined) {
      this.#synced = this.#base.clone();
      for (const each of this.#log) this.#applyIfDurable(each);
    }
    return this.#synced;
  }

  /** Changes whenever `synced` may have changed. */
  get revision(): number {
    return this.#revision;
  }

  /** Appends an in-flight record that holds a copy of the writes. */
  append(writes: readonly Write[]): LogRecord {
    const bytes = this.#encode(writes);
    const logRecord = { bytes, writes: writes.map(copyWrite), isDurable: false, isInFlight: true };
    this.#log.push(logRecord);
    this.onAppend?.(writes);
    return logRecord;
  }

  /** Marks a batch as successful. `contents` is the state after it, used if a checkpoint is due. */
  complete(logRecord: LogRecord, isDurable: boolean, contents: OrderedMap<Uint8Array>): void {
    logRecord.isInFlight = false;
    logRecord.isDurable = isDurable;
    this.#applyIfDurable(logRecord);
    this.#revision += 1;
    this.#completedCount += 1;
    this.#completedBytes += logRecord.bytes.byteLength;
    if (this.#completedCount < MAX_LOG_RECORDS && this.#completedBytes < MAX_LOG_BYTES) return;
    this.#base = contents.clone();
    this.#truncateLog((each) => each.isInFlight);
  }

  wipe(): void {
    this.undoWrites = undefined;
    this.#base = new OrderedMap<Uint8Array>();
    this.#truncateLog(() => false);
  }

  /** Simulates power loss: each unsynced record is kept, lost or torn. Returns these outcomes. */
  crash(prng: Prng): string[] {
    const outcomes: string[] = [];
    const survivors: LogRecord[] = [];
    for (const each of this.#log) {
      const outcome = each.isDurable ? "kept" : randomPick(prng, ["kept", "lost", "torn"]);
      if (!each.isDurable) outcomes.push(outcome);
      if (outcome === "torn") each.bytes = tear(prng, each.bytes);
      if (outcome !== "lost") survivors.push(each);
    }
    this.#log = survivors;
    return outcomes;
  }

  /**
   * Replays the intact log records into the base, making them durable. Returns a copy of the
   * result.
   */
  recover(): { contents: OrderedMap<Uint8Array>; skippedCount: number } {
    let skippedCount = 0;
    for (const each of this.#log) {
      const writes = parse(each.bytes);
      if (writes === undefined) skippedCount += 1;
      else for (const write of writes) applyWrite(this.#base, copyWrite(write));
    }
    this.#truncateLog(() => false);
    return { contents: this.#base.clone(), skippedCount };
  }

  /** Flips a bit in a durable record, so that recovery skips it. Returns false if there is none. */
  corruptRecord(prng: Prng): boolean {
    const durable = this.#log.filter((each) => each.isDurable);
    if (durable.length === 0) return false;
    const victim = randomPick(prng, durable);
    victim.bytes = flipBit(prng, victim.bytes);
    return true;
  }

  /**
   * Permanently flips a bit in the newest value of `key`. Returns undefined if it is absent or
   * empty.
   */
  rot(prng: Prng, key: Uint8Array): { old: Uint8Array; corrupted: Uint8Array } | undefined {
    const newestRecord = this.#log.findLast((each) => lastPut(each, key) !== undefined);
    const put = newestRecord && lastPut(newestRecord, key);
    const old = put === undefined ? this.#base.get(key) : put.value;
    if (old === undefined || old.byteLength === 0) return undefined;
    const corrupted = flipBit(prng, old);
    if (newestRecord === undefined) {
      this.#base.set(key, corrupted);
    } else {
      newestRecord.writes = newestRecord.writes.map((each) =>
        each === put ? { ...put, value: corrupted } : each,
      );
      newestRecord.bytes = this.#encode(newestRecord.writes);
    }
    return { old, corrupted };
  }

  #applyIfDurable({ isDurable, writes }: LogRecord): void {
    if (!isDurable || this.#synced === undefined) return;
    for (const write of writes) applyWrite(this.#synced, write);
  }

  #truncateLog(isKept: (each: LogRecord) => boolean): void {
    this.#synced = undefined;
    this.#revision += 1;
    this.#log = this.#log.filter(isKept);
    this.#completedCount = 0;
    this.#completedBytes = 0;
  }

  #encode(writes: readonly Write[]): Uint8Array {
    const out = this.#writer;
    out.skip(HEADER_SIZE);
    writeList.encode(out, writes);
    const size = out.length;
    const checksum = xxh64(out.written(HEADER_SIZE, size));
    out.rewrite(0, () => {
      out.u32(size - HEADER_SIZE);
      out.u64(checksum);
    });
    return out.finish();
  }
}

export function applyWrite(map: OrderedMap<Uint8Array>, write: Write): void {
  if (write.type === "put") map.set(write.key, write.value);
  else map.delete(write.key);
}

/** Returns a copy with one random bit flipped. */
export function flipBit(prng: Prng, original: Uint8Array): Uint8Array {
  const copy = new Uint8Array(original);
  const bit = randomInt(prng, copy.byteLength * 8);
  const at = bit >> 3;
  copy[at] = (copy[at] as number) ^ (1 << (bit & 7));
  return copy;
}

/** Returns undefined if the record is truncated or fails its checksum. */
function parse(record: Uint8Array): readonly Write[] | undefined {
  if (record.byteLength < HEADER_SIZE) return undefined;
  const header = new Reader(record.subarray(0, HEADER_SIZE));
  const size = header.u32();
  const checksum = header.u64();
  const content = record.subarray(HEADER_SIZE);
  if (content.byteLength !== size || xxh64(content) !== checksum) return undefined;
  return decode(writeList, content);
}

/** Simulates a torn write: truncates the record, or fills one of its sectors with garbage. */
function tear(prng: Prng, original: Uint8Array): Uint8Array {
  // An earlier crash may have left nothing of it.
  if (original.byteLength === 0) return original;
  if (randomInt(prng, 2) === 0) return original.slice(0, randomInt(prng, original.byteLength));
  const torn = new Uint8Array(original);
  const start = randomInt(prng, Math.ceil(torn.byteLength / SECTOR_SIZE)) * SECTOR_SIZE;
  torn.set(randomBytes(prng, Math.min(SECTOR_SIZE, torn.byteLength - start)), start);
  return torn;
}

/** Returns the record's last write to `key`, if that write is a put. */
function lastPut({ writes }: LogRecord, key: Uint8Array): (Write & { type: "put" }) | undefined {
  const last = writes.findLast((write) => Buffer.compare(write.key, key) === 0);
  return last?.type === "put" ? last : undefined;
}

function copyWrite(write: Write): Write {
  const key = new Uint8Array(write.key);
  return write.type === "put"
    ? { type: "put", key, value: new Uint8Array(write.value) }
    : { type: "delete", key };
}
