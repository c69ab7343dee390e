/**
 * The map history as `kelp map history` and the admin API show it: the map entries that an epoch
 * changed, with their previous values if the undo record still exists.
 *
 * The map is a set of key-value entries, which are grouped into sections such as "osd" or "pool".
 * An epoch's undo record has the previous values of the entries that an undo would restore.
 */
import { toHex } from "../../cluster/base/bytes.ts";
import type { EpochRecord, UndoRecord } from "../../cluster/map/epoch-record.ts";
import { EMPTY_MAP, sectionOf, withEntries } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type PgTable, pgEntries } from "../../cluster/map/pg-table.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { itemWeightsOf } from "../../crush/map/make-bucket.ts";
import type { CrushBucket } from "../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import type { EpochView } from "./schemas.ts";

export function toEpochJson(record: EpochRecord) {
  const { epoch, wallMs, controller, causes, entries, digest } = record;
  return { epoch, wallMs, controller, causes, rowCount: entries.length, digest };
}

export interface EntryKey {
  readonly section: number;
  readonly key: Uint8Array;
}

export type EntryValue = Readonly<Record<string, unknown>>;

/** Returns a name such as "weight of osd 3". */
export function formatEntryName({ section, key }: EntryKey): string {
  const { name, describe } = sectionOf(section);
  return `${name} ${describe(key)}`.trimEnd();
}

/** Returns undefined if the entry is absent or was encoded by an incompatible version. */
export function decodeEntry(
  entry: EntryKey,
  bytes: Uint8Array | undefined,
): EntryValue | undefined {
  if (bytes === undefined) return undefined;
  try {
    // To decode the entry, apply it to an empty map and read back that map's only entry.
    const map = withEntries(EMPTY_MAP, [{ ...entry, value: bytes }]);
    return DECODERS[sectionOf(entry.section).name]?.(map) ?? { bytes: bytes.byteLength };
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}

/** Keyed by section name. For other sections only the encoded size is shown. */
const DECODERS: Readonly<Record<string, (map: OsdMap) => EntryValue>> = {
  osd: ({ osds }) => ({ ...soleValue(osds) }),
  "weight of osd": ({ reweights }) => {
    const { weight = 0, primaryAffinity = 0 } = soleValue(reweights) ?? {};
    return { weight: weight / WEIGHT_ONE, primaryAffinity: primaryAffinity / WEIGHT_ONE };
  },
  "slow mark of osd": () => ({ set: true }),
  pool: ({ pools }) => ({ ...soleValue(pools) }),
  "settings of pool": ({ poolSettings }) => ({ ...soleValue(poolSettings) }),
  "scaling of pool": ({ poolScaling }) => ({ ...soleValue(poolScaling) }),
  "pinned rule of pool": () => ({ set: true }),
  "automatic size of pool": ({ automaticPools }) => ({ automatic: soleValue(automaticPools) }),
  "rebuild of osd": () => ({ finished: true }),
  plan: ({ plan }) => ({ ...plan, removablePools: Object.fromEntries(plan?.removablePools ?? []) }),
  "last pool id": ({ poolIdMax }) => ({ id: poolIdMax }),
  feature: () => ({ enabled: true }),
  "maintenance of host": () => ({ set: true }),
  flag: () => ({ set: true }),
  "full ratios": ({ ratios }) => ({ ...ratios }),
  "upmap of PG": ({ pgUpmap }) => ({ osds: solePgValue(pgUpmap) }),
  "upmap items of PG": ({ pgUpmapItems }) => ({
    items: solePgValue(pgUpmapItems)?.map(({ from, to }) => `osd.${from} -> osd.${to}`),
  }),
  "upmap pin of PG": () => ({ set: true }),
  "erasure profile of pool": ({ erasureProfiles }) => ({ ...soleValue(erasureProfiles) }),
  "temporary acting set of PG": ({ pgTemp }) => ({ osds: solePgValue(pgTemp) }),
  "temporary primary of PG": ({ primaryTemp }) => ({ osd: solePgValue(primaryTemp) }),
  "creation of PG": ({ creating }) => ({ epoch: solePgValue(creating) }),
  "loss of PG": ({ lostPgs }) => ({ ...solePgValue(lostPgs) }),
  "checked loss of PG": ({ checkedLostPgs }) => ({ ...solePgValue(checkedLostPgs) }),
  "blocked client": ({ blocklist }) => ({ untilMs: soleValue(blocklist) }),
  "CRUSH bucket": ({ crush }) => bucketValue(crush.buckets.find((bucket) => bucket !== undefined)),
  "CRUSH rule": ({ crush }) => ({ ...crush.rules.find((rule) => rule !== undefined) }),
  "name of CRUSH type": ({ crush }) => ({ name: soleValue(crush.typeNames) }),
  "name of CRUSH item": ({ crush }) => ({ name: soleValue(crush.itemNames) }),
  "name of CRUSH rule": ({ crush }) => ({ name: soleValue(crush.ruleNames) }),
  "name of device class": ({ crush }) => ({ name: soleValue(crush.classNames) }),
  "device class of CRUSH item": ({ crush }) => ({ class: soleValue(crush.itemClasses) }),
  "shadow tree of CRUSH bucket": ({ crush }) => ({
    byClass: Object.fromEntries(soleValue(crush.classBuckets) ?? []),
  }),
  "CRUSH tunables": ({ crush }) => ({ ...crush.tunables, maxDevices: crush.maxDevices }),
};

function bucketValue(bucket: CrushBucket | undefined): EntryValue {
  if (bucket === undefined) return {};
  const { type, alg, weight, items } = bucket;
  const weights = itemWeightsOf(bucket).map((each) => each / WEIGHT_ONE);
  return { type, alg, weight: weight / WEIGHT_ONE, items, weights };
}

function soleValue<V>(collection: ReadonlyMap<unknown, V>): V | undefined {
  return [...collection.values()][0];
}

function solePgValue<V>(table: PgTable<V>): V | undefined {
  for (const [, value] of pgEntries(table)) return value;
  return undefined;
}

export type EntryReport = EpochView["rows"][number];

export type EpochReport = Omit<
  EpochView,
  "isConfiguration" | "isUndoable" | "undoNeedsCli" | "rowCount"
>;

/**
 * In a row, null stands for an entry that is absent or cannot be decoded. `before` is omitted if
 * `undo` does not cover the entry.
 */
export function buildEpochReport(record: EpochRecord, undo: UndoRecord | undefined): EpochReport {
  const { epoch, wallMs, controller, causes, requests } = record;
  const undoEntries = new Map(undo?.undoEntries.map((entry) => [entryId(entry), entry]));
  const rows = record.entries.map((entry): EntryReport => {
    const undoEntry = undoEntries.get(entryId(entry));
    const { name: kind, isUndoable: isIntent } = sectionOf(entry.section);
    return {
      kind,
      what: formatEntryName(entry),
      isIntent,
      ...(undoEntry !== undefined && { before: decodeEntry(entry, undoEntry.before) ?? null }),
      after: decodeEntry(entry, entry.value) ?? null,
    };
  });
  const isInverseKept = undo !== undefined;
  return { epoch, wallMs, controller, causes, requests, rows, isInverseKept };
}

function entryId({ section, key }: EntryKey): string {
  return `${section}.${toHex(key)}`;
}
