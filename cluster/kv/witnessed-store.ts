/**
 * Detects hidden, stale and resurfaced records (invariant R4), which their own checksums cannot
 * reveal. A damaged key hides a record or a tombstone, an older value then takes its place, and
 * compaction makes the result look intact.
 *
 * A second database holds a *witness* for each record: the same key, with the record's checksum as
 * its value. Every read consults both databases. They share no file, so one fault cannot change
 * both, and a disagreement identifies the damaged key. Overwriting or deleting that key heals it.
 *
 * This store sits below a ChecksummedStore. It relies on the checksum at the end of each value, and
 * returns a damaged record as an empty value, which fails verification there.
 *
 * A batch is synced to the records first, together with a redo record from which the next open can
 * finish the update of the witnesses.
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

/** The witness writes of the batch in flight. A read may see the batch in the records alone. */
class PendingWitnesses {
  readonly #writes: readonly Write[];
  #byKey: Map<string, Write> | undefined;

  constructor(writes: readonly Write[]) {
    this.#writes = writes;
  }

  /** Returns the value if its stored or pending witness confirms it, and DAMAGED otherwise. */
  confirm(key: Uint8Array, value: Value, witness: Value): Value {
    if (agrees(value, witness)) return value;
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

const NONE_PENDING = new PendingWitnesses([]);

/** Both databases must take a read's snapshot at the call. Submit one batch at a time. */
export class WitnessedStore implements KvStore {
  readonly #records: KvStore;
  readonly #witnesses: KvStore;
  #sequence: number;
  #pending = NONE_PENDING;

  private constructor(records: KvStore, witnesses: KvStore, sequence: number) {
    this.#records = records;
    this.#witnesses = witnesses;
    this.#sequence = sequence;
  }

  get getNow(): KvStore["getNow"] {
    const getRecord = this.#records.getNow;
    const getWitness = this.#witnesses.getNow;
    if (getRecord === undefined || getWitness === undefined) return undefined;
    return (key) => this.#pending.confirm(key, getRecord(key), getWitness(key));
  }

  /** Builds the witnesses of a store that has never had any. Returns undefined if they are lost. */
  static async open(records: KvStore, witnesses: KvStore): Promise<WitnessedStore | undefined> {
    const [redo, applied] = [await readRedo(records), await readRedo(witnesses)];
    if (redo === undefined && !applied?.sequence) return WitnessedStore.build(records, witnesses);
    if (applied === undefined) return undefined;
    // Any other difference between the sequence numbers is damage, which reads report key by key.
    if (redo?.sequence === applied.sequence + 1) await writeWitnesses(witnesses, redo);
    return new WitnessedStore(records, witnesses, Math.max(redo?.sequence ?? 0, applied.sequence));
  }

  /** False for a new database, and for one whose first `build` was interrupted. */
  static async isBuilt(witnesses: KvStore): Promise<boolean> {
    return (await readRedo(witnesses)) !== undefined;
  }

  /** Replaces all witnesses, which accepts the records as they are. */
  static async build(records: KvStore, witnesses: KvStore): Promise<WitnessedStore> {
    await rewriteWitnesses(witnesses, witnesses, ([key]) => [{ type: "delete", key }]);
    await rewriteWitnesses(records, witnesses, ([key, value]) => [
      toWitness({ type: "put", key, value }),
    ]);
    await writeWitnesses(witnesses, { sequence: 0, writes: [] });
    const store = new WitnessedStore(records, witnesses, 0);
    // From the first redo record on, missing witnesses are an error.
    await store.batch([]);
    return store;
  }

  async get(key: Uint8Array): Promise<Value> {
    const pending = this.#pending;
    const [value, witness] = await Promise.all([this.#records.get(key), this.#witnesses.get(key)]);
    return pending.confirm(key, value, witness);
  }

  async getMany(keys: readonly Uint8Array[]): Promise<Value[]> {
    const pending = this.#pending;
    const [values, witnesses] = await Promise.all([
      this.#records.getMany(keys),
      this.#witnesses.getMany(keys),
    ]);
    return keys.map((key, index) => pending.confirm(key, values[index], witnesses[index]));
  }

  async getRange(options: ScanOptions): Promise<KeyValue[]> {
    const pending = this.#pending;
    const { limit = Number.POSITIVE_INFINITY, ...range } = skipRedoKey(options);
    const [records, witnesses] = await Promise.all([
      this.#records.getRange({ limit, ...range }),
      this.#witnesses.getRange({ limit: limit + pending.countDeletes(range), ...range }),
    ]);
    const found: KeyValue[] = [];
    for (let [recordAt, witnessAt] = [0, 0]; found.length < limit; ) {
      const pair = takeFirst(records[recordAt], witnesses[witnessAt], options);
      if (pair === undefined) break;
      if (pair.value !== undefined) recordAt += 1;
      if (pair.witness !== undefined) witnessAt += 1;
      const value = pending.confirm(pair.key, pair.value, pair.witness);
      if (value !== undefined) found.push([pair.key, value]);
    }
    return found;
  }

  /** Yields only keys that have been written, so that the caller can decode them even if damaged. */
  iterate(options: ScanOptions): AsyncIterableIterator<KeyValue> {
    const { limit: _, ...range } = skipRedoKey(options);
    const [records, witnesses] = [this.#records.iterate(range), this.#witnesses.iterate(range)];
    return mergeScans(records, witnesses, this.#pending, options);
  }

  /** Always durable, because there is only one redo record. */
  async batch(writes: readonly Write[]): Promise<void> {
    this.#sequence += 1;
    const redo = { sequence: this.#sequence, writes: writes.map(toWitness) };
    this.#pending = new PendingWitnesses(redo.writes);
    await this.#records.batch([...writes, putRedo(redo)], DURABLE);
    await writeWitnesses(this.#witnesses, redo);
    this.#pending = NONE_PENDING;
  }

  approximateSize(from: Uint8Array, to: Uint8Array): Promise<number> {
    return this.#records.approximateSize(from, to);
  }

  async close(): Promise<void> {
    await Promise.all([this.#records.close(), this.#witnesses.close()]);
  }
}

/** Like `openChecksummedStore`, with witnesses. The result takes ownership of both databases. */
export async function openWitnessedStore(
  records: KvStore,
  witnesses: KvStore,
  options: ChecksummedStoreOptions,
): Promise<ChecksummedStore> {
  const inner = await WitnessedStore.open(records, witnesses);
  if (inner === undefined)
    throw corruptionError("the witness database is missing or damaged", options);
  return openChecksummedStore(inner, options);
}

/**
 * Accepts every record whose own checksum verifies, although it may be stale or resurfaced. An intact
 * witness without a record is kept, so a lost record still reads as corrupt.
 */
export async function trustRecords(records: KvStore, witnesses: KvStore): Promise<void> {
  await rewriteWitnesses(witnesses, witnesses, ([key, witness]) =>
    verifyChecksum(key, witness) ? [] : [{ type: "delete", key }],
  );
  await rewriteWitnesses(records, witnesses, ([key, value]) =>
    verifyChecksum(key, value) ? [toWitness({ type: "put", key, value })] : [],
  );
}

async function rewriteWitnesses(
  source: KvStore,
  witnesses: KvStore,
  toWrites: (entry: KeyValue) => Write[],
): Promise<void> {
  for (let gt: Value = REDO_KEY; gt !== undefined; ) {
    const page: KeyValue[] = await source.getRange({ gt, limit: RECORDS_PER_BUILD_BATCH });
    const writes = page.flatMap(toWrites);
    if (writes.length > 0) await witnesses.batch(writes, DURABLE);
    gt = page.at(-1)?.[0];
  }
}

async function* mergeScans(
  records: AsyncIterator<KeyValue>,
  witnesses: AsyncIterator<KeyValue>,
  pending: PendingWitnesses,
  options: ScanOptions,
): AsyncIterableIterator<KeyValue> {
  const { limit = Number.POSITIVE_INFINITY } = options;
  try {
    let [nextRecord, nextWitness] = await Promise.all([records.next(), witnesses.next()]);
    let previous: Value;
    for (let count = 0; count < limit; ) {
      const pair = takeFirst(nextRecord.value, nextWitness.value, options);
      if (pair === undefined) return;
      if (pair.value !== undefined) nextRecord = await records.next();
      if (pair.witness !== undefined) nextWitness = await witnesses.next();
      const { key } = pair;
      // A damaged key can put later ones out of order. They have been reported as hidden by then.
      if (hasDamagedKey(pair) || (previous && compareKeys(key, previous, options) <= 0)) continue;
      previous = key;
      const value = pending.confirm(key, pair.value, pair.witness);
      if (value === undefined) continue;
      count += 1;
      yield [key, value];
    }
  } finally {
    await Promise.all([records.return?.(), witnesses.return?.()]);
  }
}

/** The record and the witness stored under one key. */
interface Pair {
  readonly key: Uint8Array;
  readonly value: Value;
  readonly witness: Value;
}

/** Given the next entry of each database, returns the pair that comes first in scan order. */
function takeFirst(
  entry: KeyValue | undefined,
  witness: KeyValue | undefined,
  options: ScanOptions,
): Pair | undefined {
  const order = entry && witness ? compareKeys(entry[0], witness[0], options) : 0;
  if (entry === undefined || order > 0)
    return witness && { key: witness[0], value: undefined, witness: witness[1] };
  return { key: entry[0], value: entry[1], witness: order === 0 ? witness?.[1] : undefined };
}

function compareKeys(left: Uint8Array, right: Uint8Array, { reverse }: ScanOptions): number {
  return reverse ? compareBytes(right, left) : compareBytes(left, right);
}

/** Whether only one database has the key, and its entry there fails the checksum. */
function hasDamagedKey({ key, value, witness }: Pair): boolean {
  if (value !== undefined && witness !== undefined) return false;
  return verifyChecksum(key, value ?? witness ?? DAMAGED) === undefined;
}

function agrees(value: Value, witness: Value): boolean {
  if (value === undefined || witness === undefined) return value === witness;
  const offset = value.length - CHECKSUM_SIZE;
  for (let index = 0; index < CHECKSUM_SIZE; index++)
    if (value[offset + index] !== witness[index]) return false;
  return true;
}

function toWitness(write: Write): Write {
  if (write.type === "delete") return write;
  const { key, value } = write;
  return { type: "put", key, value: appendChecksum(key, value.subarray(-CHECKSUM_SIZE)) };
}

function writeWitnesses(witnesses: KvStore, { sequence, writes }: Redo): Promise<void> {
  return witnesses.batch([...writes, putRedo({ sequence, writes: [] })], DURABLE);
}

function putRedo(redo: Redo): Write {
  return { type: "put", key: REDO_KEY, value: appendChecksum(REDO_KEY, encode(redoRecord, redo)) };
}

/** A corrupt redo record still shows that witnesses exist, but has nothing to apply. */
async function readRedo(store: KvStore): Promise<Redo | undefined> {
  const stored = await store.get(REDO_KEY);
  if (stored === undefined) return undefined;
  const value = verifyChecksum(REDO_KEY, stored);
  return value === undefined ? { sequence: 1, writes: [] } : decode(redoRecord, value);
}

function skipRedoKey(options: ScanOptions): ScanOptions {
  return (options.gt ?? options.gte) === undefined ? { gt: REDO_KEY, ...options } : options;
}
