/**
 * Detects hidden, stale and resurfaced records (invariant D4), which their own checksums cannot
 * reveal. A damaged key hides a record or a tombstone, an older value then takes its place, and
 * compaction makes the result look intact.
 *
 * A second database holds a *guard* for each record: the same key, with the record's checksum as
 * its value. Every read consults both databases. They share no file, so one fault cannot change
 * both, and a disagreement identifies the damaged key. Overwriting or deleting that key heals it.
 *
 * This store sits below a ChecksummedStore. It relies on the checksum at the end of each value, and
 * returns a damaged record as an empty value, which fails verification there.
 *
 * A batch is synced to the records first, together with a redo record from which the next open can
 * finish the update of the guards.
 */
import { compareBytes, EMPTY_BYTES, toHex } from "../base/bytes.ts";
import { decode, encode, record, type TypeOf, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import {
  type ChecksummedStore,
  type ChecksummedStoreOptions,
  corruptionError,
  openChecksummedStore,
} from "./checksummed-store.ts";
import { appendChecksum, CHECKSUM_SIZE, verifyChecksum } from "./record-checksum.ts";
import { type KeyValue, type KvStore, type ScanOptions, type Write, writeList } from "./store.ts";

const DAMAGED = EMPTY_BYTES;
const DURABLE = { durable: true };
const RECORDS_PER_BUILD_BATCH = 10_000;

/** Sorts before every key of a ChecksummedStore. */
const REDO_KEY = Uint8Array.of(0);
/** The number of a database's newest batch. Only the records' database also stores the writes. */
const redoRecord = versioned(1, record({ sequence: u53, writes: writeList }));
type Redo = TypeOf<typeof redoRecord>;

type Value = Uint8Array | undefined;

/** The guard writes of the batch in flight. A read may see the batch in the records alone. */
class PendingGuards {
  readonly #writes: readonly Write[];
  #byKey: Map<string, Write> | undefined;

  constructor(writes: readonly Write[]) {
    this.#writes = writes;
  }

  /** Returns the value if its stored or pending guard confirms it, and DAMAGED otherwise. */
  confirm(key: Uint8Array, value: Value, guard: Value): Value {
    if (agrees(value, guard)) return value;
    this.#byKey ??= new Map(this.#writes.map((write) => [toHex(write.key), write]));
    const write = this.#byKey.get(toHex(key));
    if (write === undefined) return DAMAGED;
    return agrees(value, write.type === "put" ? write.value : undefined) ? value : DAMAGED;
  }

  countDeletes({ gte, gt = gte, lte, lt = lte }: ScanOptions): number {
    const isInRange = (key: Uint8Array) =>
      compareBytes(key, gt ?? key) >= 0 && compareBytes(key, lt ?? key) <= 0;
    return this.#writes.filter(({ type, key }) => type === "delete" && isInRange(key)).length;
  }
}

const NONE_PENDING = new PendingGuards([]);

/** Both databases must take a read's snapshot at the call. Submit one batch at a time. */
export class GuardedStore implements KvStore {
  readonly #records: KvStore;
  readonly #guards: KvStore;
  #sequence: number;
  #pending = NONE_PENDING;

  private constructor(records: KvStore, guards: KvStore, sequence: number) {
    this.#records = records;
    this.#guards = guards;
    this.#sequence = sequence;
  }

  get getNow(): KvStore["getNow"] {
    const getRecord = this.#records.getNow;
    const getGuard = this.#guards.getNow;
    if (getRecord === undefined || getGuard === undefined) return undefined;
    return (key) => this.#pending.confirm(key, getRecord(key), getGuard(key));
  }

  /** Builds the guards of a store that has never had any. Returns undefined if they are lost. */
  static async open(records: KvStore, guards: KvStore): Promise<GuardedStore | undefined> {
    const [redo, applied] = [await readRedo(records), await readRedo(guards)];
    if (redo === undefined && !applied?.sequence) return GuardedStore.build(records, guards);
    if (applied === undefined) return undefined;
    // Any other difference between the sequence numbers is damage, which reads report key by key.
    if (redo?.sequence === applied.sequence + 1) await writeGuards(guards, redo);
    return new GuardedStore(records, guards, Math.max(redo?.sequence ?? 0, applied.sequence));
  }

  /** False for a new database, and for one whose first `build` was interrupted. */
  static async isBuilt(guards: KvStore): Promise<boolean> {
    return (await readRedo(guards)) !== undefined;
  }

  /** Replaces all guards, which accepts the records as they are. */
  static async build(records: KvStore, guards: KvStore): Promise<GuardedStore> {
    await rewriteGuards(guards, guards, ([key]) => [{ type: "delete", key }]);
    await rewriteGuards(records, guards, ([key, value]) => [toGuard({ type: "put", key, value })]);
    await writeGuards(guards, { sequence: 0, writes: [] });
    const store = new GuardedStore(records, guards, 0);
    // From the first redo record on, missing guards are an error.
    await store.batch([]);
    return store;
  }

  async get(key: Uint8Array): Promise<Value> {
    const pending = this.#pending;
    const [value, guard] = await Promise.all([this.#records.get(key), this.#guards.get(key)]);
    return pending.confirm(key, value, guard);
  }

  async getMany(keys: readonly Uint8Array[]): Promise<Value[]> {
    const pending = this.#pending;
    const [values, guards] = await Promise.all([
      this.#records.getMany(keys),
      this.#guards.getMany(keys),
    ]);
    return keys.map((key, index) => pending.confirm(key, values[index], guards[index]));
  }

  async getRange(options: ScanOptions): Promise<KeyValue[]> {
    const pending = this.#pending;
    const { limit = Number.POSITIVE_INFINITY, ...range } = skipRedoKey(options);
    const [records, guards] = await Promise.all([
      this.#records.getRange({ limit, ...range }),
      this.#guards.getRange({ limit: limit + pending.countDeletes(range), ...range }),
    ]);
    const found: KeyValue[] = [];
    for (let [recordAt, guardAt] = [0, 0]; found.length < limit;) {
      const pair = takeFirst(records[recordAt], guards[guardAt], options);
      if (pair === undefined) break;
      if (pair.value !== undefined) recordAt += 1;
      if (pair.guard !== undefined) guardAt += 1;
      const value = pending.confirm(pair.key, pair.value, pair.guard);
      if (value !== undefined) found.push([pair.key, value]);
    }
    return found;
  }

  /** Yields only keys that have been written, so that the caller can decode them even if damaged. */
  iterate(options: ScanOptions): AsyncIterableIterator<KeyValue> {
    const { limit: _, ...range } = skipRedoKey(options);
    const [records, guards] = [this.#records.iterate(range), this.#guards.iterate(range)];
    return mergeScans(records, guards, this.#pending, options);
  }

  /** Always durable, because there is only one redo record. */
  async batch(writes: readonly Write[]): Promise<void> {
    this.#sequence += 1;
    const redo = { sequence: this.#sequence, writes: writes.map(toGuard) };
    this.#pending = new PendingGuards(redo.writes);
    await this.#records.batch([...writes, putRedo(redo)], DURABLE);
    await writeGuards(this.#guards, redo);
    this.#pending = NONE_PENDING;
  }

  async close(): Promise<void> {
    await Promise.all([this.#records.close(), this.#guards.close()]);
  }
}

/** Like `openChecksummedStore`, with guards. The result takes ownership of both databases. */
export async function openGuardedStore(
  records: KvStore,
  guards: KvStore,
  options: ChecksummedStoreOptions,
): Promise<ChecksummedStore> {
  const inner = await GuardedStore.open(records, guards);
  if (inner === undefined)
    throw corruptionError("the guard database is missing or damaged", options);
  return openChecksummedStore(inner, options);
}

/**
 * Accepts every record whose own checksum verifies, although it may be stale or resurfaced. An intact
 * guard without a record is kept, so a lost record still reads as corrupt.
 */
export async function trustRecords(records: KvStore, guards: KvStore): Promise<void> {
  await rewriteGuards(guards, guards, ([key, guard]) =>
    verifyChecksum(key, guard) ? [] : [{ type: "delete", key }],
  );
  await rewriteGuards(records, guards, ([key, value]) =>
    verifyChecksum(key, value) ? [toGuard({ type: "put", key, value })] : [],
  );
}

async function rewriteGuards(
  source: KvStore,
  guards: KvStore,
  toWrites: (entry: KeyValue) => Write[],
): Promise<void> {
  for (let gt: Value = REDO_KEY; gt !== undefined;) {
    const page: KeyValue[] = await source.getRange({ gt, limit: RECORDS_PER_BUILD_BATCH });
    const writes = page.flatMap(toWrites);
    if (writes.length > 0) await guards.batch(writes, DURABLE);
    gt = page.at(-1)?.[0];
  }
}

async function* mergeScans(
  records: AsyncIterator<KeyValue>,
  guards: AsyncIterator<KeyValue>,
  pending: PendingGuards,
  options: ScanOptions,
): AsyncIterableIterator<KeyValue> {
  const { limit = Number.POSITIVE_INFINITY } = options;
  try {
    let [nextRecord, nextGuard] = await Promise.all([records.next(), guards.next()]);
    let previous: Value;
    for (let count = 0; count < limit;) {
      const pair = takeFirst(nextRecord.value, nextGuard.value, options);
      if (pair === undefined) return;
      if (pair.value !== undefined) nextRecord = await records.next();
      if (pair.guard !== undefined) nextGuard = await guards.next();
      const { key } = pair;
      // A damaged key can put later ones out of order. They have been reported as hidden by then.
      if (hasDamagedKey(pair) || (previous && compareKeys(key, previous, options) <= 0)) continue;
      previous = key;
      const value = pending.confirm(key, pair.value, pair.guard);
      if (value === undefined) continue;
      count += 1;
      yield [key, value];
    }
  } finally {
    await Promise.all([records.return?.(), guards.return?.()]);
  }
}

/** The record and the guard stored under one key. */
interface Pair {
  readonly key: Uint8Array;
  readonly value: Value;
  readonly guard: Value;
}

/** Given the next entry of each database, returns the pair that comes first in scan order. */
function takeFirst(
  entry: KeyValue | undefined,
  guard: KeyValue | undefined,
  options: ScanOptions,
): Pair | undefined {
  const order = entry && guard ? compareKeys(entry[0], guard[0], options) : 0;
  if (entry === undefined || order > 0)
    return guard && { key: guard[0], value: undefined, guard: guard[1] };
  return { key: entry[0], value: entry[1], guard: order === 0 ? guard?.[1] : undefined };
}

function compareKeys(left: Uint8Array, right: Uint8Array, { reverse }: ScanOptions): number {
  return reverse ? compareBytes(right, left) : compareBytes(left, right);
}

/** Whether only one database has the key, and its entry there fails the checksum. */
function hasDamagedKey({ key, value, guard }: Pair): boolean {
  if (value !== undefined && guard !== undefined) return false;
  return verifyChecksum(key, value ?? guard ?? DAMAGED) === undefined;
}

function agrees(value: Value, guard: Value): boolean {
  if (value === undefined || guard === undefined) return value === guard;
  const offset = value.length - CHECKSUM_SIZE;
  for (let index = 0; index < CHECKSUM_SIZE; index++)
    if (value[offset + index] !== guard[index]) return false;
  return true;
}

function toGuard(write: Write): Write {
  if (write.type === "delete") return write;
  const { key, value } = write;
  return { type: "put", key, value: appendChecksum(key, value.subarray(-CHECKSUM_SIZE)) };
}

function writeGuards(guards: KvStore, { sequence, writes }: Redo): Promise<void> {
  return guards.batch([...writes, putRedo({ sequence, writes: [] })], DURABLE);
}

function putRedo(redo: Redo): Write {
  return { type: "put", key: REDO_KEY, value: appendChecksum(REDO_KEY, encode(redoRecord, redo)) };
}

/** A corrupt redo record still shows that guards exist, but has nothing to apply. */
async function readRedo(store: KvStore): Promise<Redo | undefined> {
  const stored = await store.get(REDO_KEY);
  if (stored === undefined) return undefined;
  const value = verifyChecksum(REDO_KEY, stored);
  return value === undefined ? { sequence: 1, writes: [] } : decode(redoRecord, value);
}

function skipRedoKey(options: ScanOptions): ScanOptions {
  return (options.gt ?? options.gte) === undefined ? { gt: REDO_KEY, ...options } : options;
}
