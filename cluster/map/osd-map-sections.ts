/**
 * The sections of the OSD map: its collections, each stored as key-value entries (see section.ts).
 * Section IDs are stored on disk and must never change.
 */
import { MAX_BUCKETS } from "../../crush/map/limits.ts";
import { type CrushMap, NONE } from "../../crush/map/types.ts";
import { osdId } from "../base/ids.ts";
import {
  bool,
  type Codec,
  checked,
  f64,
  i32,
  list,
  oneOf,
  record,
  str,
  u32,
  u53,
} from "../wire/codec.ts";
import { appliedPlan } from "./applied-plan.ts";
import {
  type CrushHeader,
  chooseArgsKey,
  crushBucket,
  crushBucketArgs,
  crushHeader,
  crushHeaderOf,
  crushRule,
  crushRuleId,
  crushSlot,
  sortedMap,
  withCrushHeader,
} from "./crush-entries.ts";
import { type Feature, featureCodec } from "./features.ts";
import { epochCodec, MAX_OSD_COUNT, osdIdCodec, osdInfo, reweightCodec } from "./osd-info.ts";
import { MAP_FLAGS, type MapFlag, type OsdMap } from "./osd-map.ts";
import { formatPgId, type PgId } from "./pg-id.ts";
import type { OsdOrNone } from "./placement.ts";
import {
  erasureProfileCodec,
  poolIdCodec,
  poolInfo,
  poolScaling,
  poolSettings,
} from "./pool-info.ts";
import {
  byPgTable,
  mapTable,
  type NestedKey,
  nestedTable,
  optionalTable,
  type Section,
  type SectionDeclaration,
  section,
  setTable,
  singleTable,
  slotTable,
} from "./section.ts";
import { MAX_POOL_SIZE } from "./validate.ts";

const noKey: Codec<undefined> = { encode: () => {}, decode: () => undefined };
/** Set members are entries with an empty value. */
const noValue: Codec<true> = { encode: () => {}, decode: () => true };
export const pgKey: Codec<PgId> = record({ pool: poolIdCodec, seed: u32 });
const argsKey: Codec<NestedKey> = record({ outer: chooseArgsKey, inner: i32 });
const upmapPair = record({ from: osdIdCodec, to: osdIdCodec });
const ratios = record({ nearfull: f64, backfillfull: f64, full: f64 });
const osdList = list(osdIdCodec, { max: MAX_POOL_SIZE });
const osdOrNone: Codec<OsdOrNone> = checked(u32, (id) =>
  id === NONE ? NONE : id < MAX_OSD_COUNT ? osdId(id) : undefined,
);
const flag: Codec<MapFlag> = oneOf(...MAP_FLAGS);

type FieldDeclaration<C, K, V> = Pick<
  SectionDeclaration<C, K, V>,
  "id" | "name" | "table" | "key" | "value" | "format"
>;

/** A section for a field of the OSD map. */
function field<F extends keyof OsdMap, K, V>(
  name: F,
  isUndoable: boolean,
  declaration: FieldDeclaration<OsdMap[F], K, V>,
): Section {
  return section({
    ...declaration,
    isUndoable,
    read: (osdMap) => osdMap[name],
    write: (osdMap, collection) => ({ ...osdMap, [name]: collection }),
  });
}

/** A section for a field of the CRUSH map. */
function crushField<F extends keyof CrushMap, K, V>(
  name: F,
  declaration: FieldDeclaration<CrushMap[F], K, V>,
): Section {
  return section({
    ...declaration,
    isUndoable: true,
    read: ({ crush }) => crush[name],
    write: (map, collection) => ({ ...map, crush: { ...map.crush, [name]: collection } }),
  });
}

function pgEntries<V>(value: Codec<V>) {
  return { table: byPgTable<V>(), key: pgKey, value, format: formatPgId };
}

function keyedEntries<K, V>(key: Codec<K>, value: Codec<V>) {
  return { table: mapTable<K, V>(), key, value };
}

function singleEntry<V>(value: Codec<V>) {
  return { table: singleTable<V>(), key: noKey, value, format: () => "" };
}

const UNDOABLE = true;
const NOT_UNDOABLE = false;

export const REWEIGHTS_ID = 2;
const POOL_SETTINGS_ID = 4;
const UPMAP_ID = 8;
export const UPMAP_ITEMS_ID = 9;
const PIN_ID = 28;
export const UPMAP_SECTIONS: readonly number[] = [UPMAP_ID, UPMAP_ITEMS_ID, PIN_ID];
/** The undoable sections that have exactly one entry for each OSD or pool. */
export const OWNED_SECTIONS: readonly number[] = [REWEIGHTS_ID, POOL_SETTINGS_ID];

/** Incrementals are applied in this order. */
export const SECTIONS: readonly Section[] = [
  // First, so that an unknown feature is reported before any entry that depends on it.
  field("features", NOT_UNDOABLE, {
    id: 14,
    name: "feature",
    table: { ...setTable<Feature>(), isRequired: true },
    key: featureCodec,
    value: noValue,
  }),
  field("maintenance", NOT_UNDOABLE, {
    id: 15,
    name: "maintenance of host",
    table: setTable(),
    key: str,
    value: noValue,
  }),
  field("osds", NOT_UNDOABLE, { id: 1, name: "osd", ...keyedEntries(osdIdCodec, osdInfo) }),
  field("slowOsds", NOT_UNDOABLE, {
    id: 27,
    name: "slow mark of osd",
    table: setTable(),
    key: osdIdCodec,
    value: noValue,
  }),
  field("reweights", UNDOABLE, {
    id: REWEIGHTS_ID,
    name: "weight of osd",
    ...keyedEntries(osdIdCodec, reweightCodec),
  }),
  field("pools", NOT_UNDOABLE, { id: 3, name: "pool", ...keyedEntries(poolIdCodec, poolInfo) }),
  field("poolSettings", UNDOABLE, {
    id: POOL_SETTINGS_ID,
    name: "settings of pool",
    ...keyedEntries(poolIdCodec, poolSettings),
  }),
  field("poolScaling", NOT_UNDOABLE, {
    id: 20,
    name: "scaling of pool",
    ...keyedEntries(poolIdCodec, poolScaling),
  }),
  field("pinnedPools", NOT_UNDOABLE, {
    id: 23,
    name: "pinned rule of pool",
    table: setTable(),
    key: poolIdCodec,
    value: noValue,
  }),
  field("erasureProfiles", NOT_UNDOABLE, {
    id: 24,
    name: "erasure profile of pool",
    ...keyedEntries(poolIdCodec, erasureProfileCodec),
  }),
  field("automaticPools", NOT_UNDOABLE, {
    id: 25,
    name: "automatic size of pool",
    ...keyedEntries(poolIdCodec, bool),
  }),
  field("rebuiltOsds", NOT_UNDOABLE, {
    id: 29,
    name: "rebuild of osd",
    table: setTable(),
    key: osdIdCodec,
    value: noValue,
  }),
  field("plan", NOT_UNDOABLE, {
    id: 30,
    name: "plan",
    ...singleEntry(appliedPlan),
    table: optionalTable(),
  }),
  field("poolIdMax", NOT_UNDOABLE, { id: 5, name: "last pool id", ...singleEntry(u53) }),
  field("flags", UNDOABLE, { id: 6, name: "flag", table: setTable(), key: flag, value: noValue }),
  field("ratios", UNDOABLE, { id: 7, name: "full ratios", ...singleEntry(ratios) }),
  field("pgUpmap", UNDOABLE, { id: UPMAP_ID, name: "upmap of PG", ...pgEntries(osdList) }),
  field("pgUpmapItems", UNDOABLE, {
    id: UPMAP_ITEMS_ID,
    name: "upmap items of PG",
    ...pgEntries(list(upmapPair, { max: MAX_POOL_SIZE })),
  }),
  field("pinnedUpmaps", UNDOABLE, { id: PIN_ID, name: "upmap pin of PG", ...pgEntries(noValue) }),
  field("pgTemp", NOT_UNDOABLE, {
    id: 10,
    name: "temporary acting set of PG",
    ...pgEntries(list(osdOrNone, { max: MAX_POOL_SIZE })),
  }),
  field("primaryTemp", NOT_UNDOABLE, {
    id: 11,
    name: "temporary primary of PG",
    ...pgEntries(osdIdCodec),
  }),
  field("creating", NOT_UNDOABLE, { id: 12, name: "creation of PG", ...pgEntries(epochCodec) }),
  field("lostPgs", NOT_UNDOABLE, {
    id: 21,
    name: "loss of PG",
    ...pgEntries(record({ epoch: epochCodec, pgNum: u32 })),
  }),
  field("checkedLostPgs", NOT_UNDOABLE, {
    id: 22,
    name: "checked loss of PG",
    ...pgEntries(record({ epoch: epochCodec, pgNum: u32 })),
  }),
  field("blocklist", NOT_UNDOABLE, { id: 13, name: "blocked client", ...keyedEntries(str, u53) }),
  crushField("buckets", {
    id: 32,
    name: "CRUSH bucket",
    table: slotTable(),
    key: crushSlot,
    value: crushBucket,
    format: (slot) => String(-1 - slot),
  }),
  crushField("rules", {
    id: 33,
    name: "CRUSH rule",
    table: slotTable(),
    key: crushRuleId,
    value: crushRule,
  }),
  crushField("typeNames", { id: 34, name: "name of CRUSH type", ...keyedEntries(i32, str) }),
  crushField("itemNames", { id: 35, name: "name of CRUSH item", ...keyedEntries(i32, str) }),
  crushField("ruleNames", { id: 36, name: "name of CRUSH rule", ...keyedEntries(i32, str) }),
  crushField("classNames", { id: 37, name: "name of device class", ...keyedEntries(i32, str) }),
  crushField("itemClasses", {
    id: 38,
    name: "device class of CRUSH item",
    ...keyedEntries(i32, i32),
  }),
  crushField("classBuckets", {
    id: 39,
    name: "shadow tree of CRUSH bucket",
    table: mapTable(),
    key: i32,
    // One entry per device class. An imported map may have any number of classes.
    value: sortedMap(i32, i32, { max: MAX_BUCKETS }),
  }),
  crushField("chooseArgs", {
    id: 40,
    name: "CRUSH weight set",
    table: nestedTable(),
    key: argsKey,
    value: crushBucketArgs,
    format: ({ outer, inner }) => `${outer} of bucket ${inner}`,
  }),
  section({
    id: 41,
    name: "CRUSH tunables",
    isUndoable: true,
    table: singleTable<CrushHeader>(),
    key: noKey,
    value: crushHeader,
    read: ({ crush }) => crushHeaderOf(crush),
    write: (osdMap, header) => ({ ...osdMap, crush: withCrushHeader(osdMap.crush, header) }),
    format: () => "",
  }),
];
