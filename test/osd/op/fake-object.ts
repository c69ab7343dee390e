/** A plain in-memory object, and just enough of a store to plan operations on it. */

import { concatBytes, fromHex, toHex } from "../../../cluster/base/bytes.ts";
import { epoch, type PeerName, peerName, poolId } from "../../../cluster/base/ids.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import type { ClassRegistry, ClusterTime } from "../../../osd/class/object-class.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { type Plan, plan } from "../../../osd/op/plan.ts";
import type { ObjectStore, OpenObject } from "../../../osd/store/object-store.ts";
import type { ObjectChange } from "../../../osd/types/object-change.ts";

export interface FakeObject {
  readonly data: Uint8Array;
  readonly attributes: ReadonlyMap<string, Uint8Array>;
  /** Omap entries by hex-encoded key, which sorts like the key. */
  readonly omapEntries: ReadonlyMap<string, Uint8Array>;
}

export const EMPTY_OBJECT: FakeObject = {
  data: new Uint8Array(0),
  attributes: new Map(),
  omapEntries: new Map(),
};

export const VERSION: ObjectVersion = { epoch: epoch(3), number: 17 };
export const CLIENT: PeerName = peerName("client.a");

type EntryStore = Pick<
  ObjectStore,
  "readParts" | "getOmapValue" | "getOmapValues" | "getRange" | "canApply"
>;

export function omapBytesOf({ omapEntries }: FakeObject): number {
  let bytes = 0;
  for (const [hexKey, value] of omapEntries) bytes += hexKey.length / 2 + value.byteLength;
  return bytes;
}

export function openFake(object: FakeObject | undefined, name = "o"): OpenObject {
  const head = object && {
    version: VERSION,
    size: object.data.byteLength,
    omapBytes: omapBytesOf(object),
    attributes: object.attributes,
  };
  return { key: { pool: poolId(1), hash: 0, name }, head, close() {} };
}

export function fakeStore({ data, omapEntries }: FakeObject): EntryStore {
  return {
    readParts: async (_, offset, length) => [data.subarray(offset, offset + length)],
    canApply: () => true,
    getOmapValue: async (_, key) => omapEntries.get(toHex(key)),
    getOmapValues: async (_, keys) => keys.map((key) => omapEntries.get(toHex(key))),
    async getRange(_, { from, until, limit }) {
      const [first, end] = [toHex(from), until && toHex(until)];
      const keys = [...omapEntries.keys()].filter(
        (key) => key >= first && (end === undefined || key < end),
      );
      return keys
        .sort()
        .slice(0, limit)
        .map((key) => ({
          key: fromHex(key) as Uint8Array,
          value: omapEntries.get(key) as Uint8Array,
        }));
    },
  };
}

export interface PlanOptions {
  readonly payload?: Uint8Array;
  readonly client?: PeerName;
  readonly wallMs?: number;
  /** Takes precedence over `wallMs`. */
  readonly time?: ClusterTime;
  readonly classes?: ClassRegistry;
  readonly store?: Partial<EntryStore>;
  readonly name?: string;
  readonly isNearlyFull?: boolean;
  readonly onMethodError?: (method: string, error: unknown) => void;
}

/** Makes an unexpected exception in a class method fail the test. */
export function rethrow(_method: string, error: unknown): never {
  throw error;
}

export function exactTime(wallMs: number): ClusterTime {
  return { wallMs, earliestMs: wallMs, isConfirmed: true };
}

export function planFake(
  object: FakeObject | undefined,
  steps: readonly ObjectStep[],
  options: PlanOptions = {},
): Promise<Plan> {
  const { payload = new Uint8Array(0), client = CLIENT, wallMs = 0, name } = options;
  const { classes = OBJECT_CLASSES, onMethodError = rethrow } = options;
  const store = { ...fakeStore(object ?? EMPTY_OBJECT), ...options.store };
  const { time = exactTime(wallMs) } = options;
  const isNearlyFull = () => options.isNearlyFull === true;
  const context = { store, classes, client, time, isNearlyFull, onMethodError };
  return plan(openFake(object, name), steps, payload, context);
}

/** A literal implementation of the semantics in object-change.ts. */
export function applyChange(
  object: FakeObject | undefined,
  change: Omit<ObjectChange, "version">,
  payload: readonly Uint8Array[],
): FakeObject | undefined {
  if (!change.exists) return undefined;
  const old = object === undefined || change.resetsObject ? EMPTY_OBJECT : object;
  const data = new Uint8Array(change.size);
  data.set(old.data.subarray(0, change.keepBytes));
  const bytes = concatBytes(...payload);
  let taken = 0;
  for (const { offset, length } of change.writes) {
    data.set(bytes.subarray(taken, taken + length), offset);
    taken += length;
  }
  const attributes = new Map(old.attributes);
  for (const { name, value } of change.attributes) setOrDelete(attributes, name, value);
  const omapEntries = new Map(old.omapEntries);
  for (const range of change.removedRanges) removeRange(omapEntries, range);
  for (const { key, value } of change.omapEntries) setOrDelete(omapEntries, toHex(key), value);
  return { data, attributes, omapEntries };
}

export function removeRange(
  entries: Map<string, Uint8Array>,
  { from, until }: ObjectChange["removedRanges"][number],
): void {
  for (const key of [...entries.keys()]) {
    if (key >= toHex(from) && (until === undefined || key < toHex(until))) entries.delete(key);
  }
}

function setOrDelete<K, V>(map: Map<K, V>, key: K, value: V | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}
