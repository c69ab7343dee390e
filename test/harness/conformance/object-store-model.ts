/**
 * A reference model of the object store, which copies plain data on each change, and a generator of
 * random transactions for both.
 */
import { concatBytes, decodeUtf8, EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { Change, ObjectStore, OpenObject } from "../../../osd/store/object-store.ts";
import type { ObjectChange } from "../../../osd/types/object-change.ts";

export interface ModelObject {
  readonly version: number;
  readonly bytes: Uint8Array;
  readonly attributes: ReadonlyMap<string, string>;
  readonly omapEntries: ReadonlyMap<string, string>;
}
export type StoreModel = ReadonlyMap<string, ModelObject>;

const NAMES = ["a", "b", "c"];
const ENTRY_KEYS = ["", "a", "aa", "b", "c", "d"];
const SIZE_LIMITS = [10, 10_000, 20_000, 300_000];

const EMPTY_OBJECT: ModelObject = {
  version: 0,
  bytes: EMPTY_BYTES,
  attributes: new Map(),
  omapEntries: new Map(),
};

/** A literal implementation of the semantics in object-change.ts. */
function applyToModel(
  before: ModelObject | undefined,
  change: ObjectChange,
  payload: Uint8Array,
): ModelObject | undefined {
  if (!change.exists) return undefined;
  const old = change.resetsObject ? EMPTY_OBJECT : (before ?? EMPTY_OBJECT);
  const bytes = new Uint8Array(change.size);
  bytes.set(old.bytes.subarray(0, Math.min(change.keepBytes, change.size)));
  let at = 0;
  for (const { offset, length } of change.writes) {
    bytes.set(payload.subarray(at, at + length), offset);
    at += length;
  }
  const attributes = new Map(old.attributes);
  for (const { name, value } of change.attributes) setOrDelete(attributes, name, value);
  const omapEntries = new Map(old.omapEntries);
  for (const { from, until } of change.removedRanges) {
    for (const key of old.omapEntries.keys()) {
      if (key >= decodeUtf8(from) && (until === undefined || key < decodeUtf8(until)))
        omapEntries.delete(key);
    }
  }
  for (const { key, value } of change.omapEntries) setOrDelete(omapEntries, decodeUtf8(key), value);
  return { version: change.version.number, bytes, attributes, omapEntries };
}

function setOrDelete(map: Map<string, string>, key: string, value: Uint8Array | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, decodeUtf8(value));
}

/** Submits random transactions on one sequencer, with its own objects, and tracks their model. */
export class RandomWorkload {
  readonly name: string;
  readonly #prng: Prng;
  readonly #sizeLimits: readonly number[];
  /** The model after each transaction so far, starting with the initial state. */
  readonly models: StoreModel[] = [new Map()];
  #temporary: { readonly object: OpenObject; model: ModelObject | undefined } | undefined;

  constructor(name: string, prng: Prng, sizeLimits = SIZE_LIMITS) {
    this.name = name;
    this.#prng = prng;
    this.#sizeLimits = sizeLimits;
  }

  get model(): StoreModel {
    return this.models.at(-1) as StoreModel;
  }

  /** Rolls the model back to the first `count` transactions, which survived a crash. */
  rewind(count: number): void {
    this.models.length = count + 1;
    this.#temporary = undefined;
  }

  /** Submits one transaction. The returned `durable` resolves when it commits. */
  async step(store: ObjectStore): Promise<{ readonly durable: Promise<void> }> {
    const prng = this.#prng;
    const model = new Map(this.model);
    const name = randomPick(prng, NAMES);
    const object = await store.open(this.keyOf(name));
    const records = [
      { type: "put", key: utf8(this.name), value: utf8(`${this.models.length}`) } as const,
    ];
    const changes: Change[] = [];
    let durable: Promise<void>;
    const temporary = this.#temporary;
    if (temporary?.model !== undefined && randomChance(prng, 0.4)) {
      model.set(name, temporary.model);
      const moves = [{ from: temporary.object, to: object }];
      durable = store.commit({ sequencer: this.name, moves, records });
      temporary.object.close();
      this.#temporary = undefined;
    } else if (randomChance(prng, 0.2)) {
      const target = temporary ?? { object: store.openTemporary(object.key), model: undefined };
      this.#temporary = target;
      target.model = this.#change(target.object, target.model, changes);
      durable = store.commit({ sequencer: this.name, changes, records });
    } else {
      const changed = this.#change(object, model.get(name), changes);
      if (changed === undefined) model.delete(name);
      else model.set(name, changed);
      durable = store.commit({ sequencer: this.name, changes, records });
    }
    object.close();
    this.models.push(model);
    return { durable };
  }

  keyOf(name: string) {
    return { pool: poolId(1), hash: name.charCodeAt(0), name: `${this.name}/${name}` };
  }

  #change(
    object: OpenObject,
    before: ModelObject | undefined,
    changes: Change[],
  ): ModelObject | undefined {
    const oldSize = before?.bytes.byteLength ?? 0;
    const { change, payload } = randomChange(this.#prng, oldSize, this.#sizeLimits);
    const versionedChange = { ...change, version: { epoch: epoch(1), number: this.models.length } };
    changes.push({ object, change: versionedChange, payload });
    return applyToModel(before, versionedChange, payload);
  }
}

function randomChange(
  prng: Prng,
  oldSize: number,
  sizeLimits: readonly number[],
): { change: Omit<ObjectChange, "version">; payload: Uint8Array } {
  const writes: { offset: number; length: number }[] = [];
  const isFullWrite = randomChance(prng, 0.3);
  const limit = randomPick(prng, sizeLimits);
  // Many small writes close together stack up overlays until their chunk is merged.
  const isScattered = !isFullWrite && randomChance(prng, 0.5);
  const maxGap = isScattered ? 2_000 : Math.max(limit, oldSize);
  let end = 0;
  for (let count = randomInt(prng, isScattered ? 16 : 3); count > 0; count--) {
    const offset = isFullWrite ? end : end + randomInt(prng, maxGap + 1);
    const length = randomInt(prng, isScattered ? 2_000 : limit);
    writes.push({ offset, length });
    end = offset + length;
  }
  const keepBytes = isFullWrite
    ? 0
    : randomChance(prng, 0.7)
      ? oldSize
      : randomInt(prng, oldSize + 1);
  const growthBytes = randomChance(prng, 0.1) ? randomInt(prng, 300_000) : 0;
  const seed = randomInt(prng, 256);
  const total = writes.reduce((sum, { length }) => sum + length, 0);
  return {
    change: {
      exists: !randomChance(prng, 0.1),
      resetsObject: randomChance(prng, 0.1),
      keepBytes,
      omapBytes: 0,
      size: Math.max(end, keepBytes) + growthBytes,
      writes,
      attributes: randomSubset(prng, ["x", "y"], 0.3).map((name) => ({
        name,
        value: maybeValue(prng),
      })),
      removedRanges: randomSubset(prng, ENTRY_KEYS, 0.1).map((from) => ({
        from: utf8(from),
        until: randomChance(prng, 0.5) ? utf8(randomPick(prng, ENTRY_KEYS)) : undefined,
      })),
      omapEntries: randomSubset(prng, ENTRY_KEYS, 0.3).map((key) => ({
        key: utf8(key),
        value: maybeEntryValue(prng),
      })),
    },
    payload: payloadOf(total, seed),
  };
}

/** Marks the data every 1,000 bytes, so that misplaced ranges are detected. */
function payloadOf(size: number, seed: number): Uint8Array {
  const bytes = new Uint8Array(size).fill(seed);
  for (let at = 0; at < size; at += 1000) bytes[at] = at >> 8;
  return bytes;
}

function randomSubset(prng: Prng, keys: readonly string[], chance: number): string[] {
  return keys.filter(() => randomChance(prng, chance));
}

function maybeValue(prng: Prng): Uint8Array | undefined {
  return randomChance(prng, 0.3) ? undefined : utf8(`${randomBetween(prng, 1, 1000)}`);
}

/** Some values are large enough to be stored in an extent. */
function maybeEntryValue(prng: Prng): Uint8Array | undefined {
  const value = maybeValue(prng);
  const isLarge = value !== undefined && randomChance(prng, 0.3);
  return isLarge ? concatBytes(value, new Uint8Array(randomInt(prng, 20_000)).fill(120)) : value;
}

/** Reads an object from a store into the model's form. */
async function readObject(
  store: ObjectStore,
  object: OpenObject,
): Promise<ModelObject | undefined> {
  const { head } = object;
  if (head === undefined) return undefined;
  const [bytes, entries] = await Promise.all([
    store.read(object, 0, head.size),
    store.getRange(object, { from: EMPTY_BYTES, limit: 1000 }),
  ]);
  if (bytes === "corrupt") throw new Error(`${object.key.name} is corrupt`);
  return {
    version: head.version.number,
    bytes,
    attributes: new Map(Array.from(head.attributes, ([name, value]) => [name, decodeUtf8(value)])),
    omapEntries: new Map(entries.map(({ key, value }) => [decodeUtf8(key), decodeUtf8(value)])),
  };
}

/** Returns the number of a workload's transactions that the store holds. */
export async function countCommitted(
  store: ObjectStore,
  workload: RandomWorkload,
): Promise<number> {
  const key = utf8(workload.name);
  for await (const [, value] of store.scanRecords({ gte: key, lte: key }))
    return Number(value && decodeUtf8(value));
  return 0;
}

/** Compares a workload's objects with the model. Describes the first difference, if any. */
export async function findDifference(
  store: ObjectStore,
  workload: RandomWorkload,
  model: StoreModel,
): Promise<string | undefined> {
  for (const name of NAMES) {
    const object = await store.open(workload.keyOf(name));
    const found = await readObject(store, object);
    object.close();
    const expected = model.get(name);
    const [left, right] = [summary(found), summary(expected)];
    const isSame =
      left === right &&
      Buffer.compare(found?.bytes ?? EMPTY_BYTES, expected?.bytes ?? EMPTY_BYTES) === 0;
    if (!isSame) return `${object.key.name}: found ${left}, expected ${right}`;
  }
  return undefined;
}

function summary(object: ModelObject | undefined): string {
  if (object === undefined) return "nothing";
  const { version, bytes, attributes, omapEntries } = object;
  const sorted = (map: ReadonlyMap<string, string>) => JSON.stringify([...map].toSorted());
  return `version ${version}, ${bytes.byteLength} bytes, ${sorted(attributes)}, ${sorted(omapEntries)}`;
}
