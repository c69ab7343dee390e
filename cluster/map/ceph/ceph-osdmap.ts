/**
 * Exports the OSD map in the binary format of Ceph 16, for use with osdmaptool.
 *
 *   u8 8  u8 7  u32 size         covers the rest, including the checksum
 *     u8 9  u8 1  u32 size       data for clients
 *     u8 9  u8 1  u32 size       data for OSDs only
 *     u32 checksum               CRC-32C of all preceding bytes, without the final inversion
 *
 * Collections have a u32 count, and nested structs have the same framing. Addresses and the
 * blocklist are omitted because Ceph cannot talk to Kelp's OSDs. Timestamps are 0 because Kelp's
 * map has none.
 */
import { encodeBinary } from "../../../crush/format/binary.ts";
import { RULE_TYPE } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { assert } from "../../base/assert.ts";
import { fromHex } from "../../base/bytes.ts";
import { osdId } from "../../base/ids.ts";
import {
  bytes,
  type Codec,
  encode,
  i32,
  i64,
  list,
  map,
  record,
  str,
  type TypeOf,
  u8,
  u32,
  u53,
} from "../../wire/codec.ts";
import { crc32c } from "../../wire/crc.ts";
import { MAX_ENTRY_COUNT } from "../incremental.ts";
import { type Fullness, MAX_OSD_COUNT, NEW_OSD, type OsdInfo } from "../osd-info.ts";
import type { MapFlag, OsdMap } from "../osd-map.ts";
import { osdCount, placementOf } from "../osd-map-placement.ts";
import type { PgId } from "../pg-id.ts";
import { type PgTable, pgEntries } from "../pg-table.ts";
import { type PoolInfo, type PoolSettings, poolIdCodec } from "../pool-info.ts";
import { MAX_POOL_SIZE } from "../validate.ts";
import {
  constantStruct,
  emptyCollection,
  f32,
  fixed,
  framed,
  rawBytes,
  zero8,
  zero32,
  zero64,
} from "./ceph-encoding.ts";

// Ceph 16's pg_pool_t, version 29. Fields that Kelp lacks have the defaults of a new pool.

const POOL_FLAG = {
  hashpspool: 1 << 0,
  full: 1 << 1,
  nodelete: 1 << 4,
  fullQuota: 1 << 10,
} as const;

const noPool = fixed(i64, -1n);
const noVersion: Codec<undefined> = constantStruct(record({ version: zero64, epoch: zero32 }));

const noHitSet = constantStruct(framed({ version: 1, compat: 1 }, record({ type: zero8 })));
const noOptions = constantStruct(
  framed({ version: 2, compat: 1 }, record({ options: emptyCollection })),
);

/** pg_merge_meta_t of a pool whose PGs were never merged. */
const noMerge = constantStruct(
  framed(
    { version: 1, compat: 1 },
    record({
      pgFormatVersion: fixed(u8, 1),
      pgPool: zero64,
      pgSeed: zero32,
      pgPreferred: fixed(u32, 0xffffffff),
      readyEpoch: zero32,
      lastEpochStarted: zero32,
      lastEpochClean: zero32,
      source: noVersion,
      target: noVersion,
    }),
  ),
);

const poolFields = record({
  type: u8,
  size: u8,
  /** A ruleset number, not a rule ID. */
  rule: u8,
  objectHash: u8,
  pgNum: u32,
  pgpNum: u32,
  localPgNum: zero32,
  localPgpNum: zero32,
  lastChange: u32,
  snapshotSeq: zero64,
  snapshotEpoch: zero32,
  snapshots: emptyCollection,
  removedSnapshots: emptyCollection,
  owner: zero64,
  flags: u53,
  crashReplayInterval: zero32,
  minSize: u8,
  quotaBytes: u53,
  quotaObjects: u53,
  tiers: emptyCollection,
  tierOf: noPool,
  cacheMode: zero8,
  readTier: noPool,
  writeTier: noPool,
  properties: emptyCollection,
  hitSet: noHitSet,
  hitSetPeriod: zero32,
  hitSetCount: zero32,
  stripeWidth: zero32,
  targetBytes: zero64,
  targetObjects: zero64,
  dirtyRatio: zero32,
  fullRatio: zero32,
  flushAgeMin: zero32,
  evictAgeMin: zero32,
  erasureCodeProfile: emptyCollection,
  lastForceOpResendPreluminous: zero32,
  readRecencyMin: zero32,
  expectedObjects: zero64,
  dirtyHighRatio: zero32,
  writeRecencyMin: zero32,
  usesGmtHitSet: fixed(u8, 1),
  fastRead: zero8,
  hitSetGradeDecayRate: zero32,
  hitSetSearchLast: zero32,
  options: noOptions,
  lastForceOpResendPrenautilus: zero32,
  /** Application name to metadata. Kelp has no application metadata. */
  applications: map(str, emptyCollection, { max: 1 }),
  createTime: zero64,
  /** Must equal pgNum: otherwise Ceph drops the upmaps of the PGs that it expects to merge. */
  pgNumTarget: u32,
  pgpNumTarget: u32,
  pgNumPending: u32,
  lastDecreaseStarted: zero32,
  lastDecreaseClean: zero32,
  lastForceOpResend: zero32,
  autoscaleMode: zero8,
  merge: noMerge,
});

export const cephPool = framed({ version: 29, compat: 5 }, poolFields);
export type CephPool = TypeOf<typeof cephPool>;

export function toCephPool(info: PoolInfo, settings: PoolSettings): CephPool {
  const { type, objectHash, pgNum, pgpNum, created, hashpspool, isQuotaFull } = info;
  const { size, minSize, rule, application, nodelete, quotaBytes, quotaObjects } = settings;
  return {
    type: RULE_TYPE[type],
    size,
    rule,
    objectHash,
    pgNum,
    pgpNum,
    lastChange: created,
    flags:
      (hashpspool ? POOL_FLAG.hashpspool : 0) |
      (isQuotaFull ? POOL_FLAG.full | POOL_FLAG.fullQuota : 0) |
      (nodelete ? POOL_FLAG.nodelete : 0),
    minSize,
    quotaBytes,
    quotaObjects,
    applications: new Map(application === "" ? [] : [[application, undefined]]),
    pgNumTarget: pgNum,
    pgpNumTarget: pgpNum,
    pgNumPending: pgNum,
  };
}

const CHECKSUM_SIZE = 4;
const UUID_SIZE = 16;
/** Ceph release numbers. Upmaps require luminous clients. */
const [LUMINOUS, PACIFIC] = [12, 16];

const FLAG: Readonly<Record<MapFlag, number>> = {
  // pauserd and pausewr
  pause: (1 << 2) | (1 << 3),
  noup: 1 << 5,
  nodown: 1 << 6,
  noout: 1 << 7,
  noin: 1 << 8,
  nobackfill: 1 << 9,
  norecover: 1 << 10,
  noscrub: 1 << 11,
  "nodeep-scrub": 1 << 12,
  norebalance: 1 << 14,
};

/** recovery_deletes and pglog_hardlimit, which are always set in Ceph 16. */
const COMMON_FLAGS = (1 << 19) | (1 << 22);

const STATE = { exists: 1 << 0, up: 1 << 1, autoout: 1 << 2, isNew: 1 << 3, destroyed: 1 << 7 };
const FULLNESS_STATE: Readonly<Record<Fullness, number>> = {
  ok: 0,
  full: 1 << 4,
  nearfull: 1 << 5,
  backfillfull: 1 << 6,
};

const uuid = rawBytes(UUID_SIZE);
const noAddress = constantStruct(record({ formatVersion: fixed(u8, 2), count: zero32 }));

function byOsd<T>(value: Codec<T>): Codec<readonly T[]> {
  return list(value, { max: MAX_OSD_COUNT });
}

function byPool<T>(value: Codec<T>): Codec<ReadonlyMap<number, T>> {
  return map<number, T>(poolIdCodec, value, { max: MAX_ENTRY_COUNT });
}

function byPg<T>(value: Codec<T>) {
  const pg = {
    formatVersion: fixed(u8, 1),
    pool: poolIdCodec,
    seed: u32,
    preferred: fixed(i32, -1),
  };
  return list(record({ ...pg, value }), { max: MAX_ENTRY_COUNT });
}

const osdList = list(u32, { max: MAX_POOL_SIZE });
const upmapPairs = list(record({ from: u32, to: u32 }), { max: MAX_POOL_SIZE });

const clientPart = framed(
  { version: 9, compat: 1 },
  record({
    fsid: uuid,
    epoch: u32,
    created: zero64,
    modified: zero64,
    pools: byPool(cephPool),
    poolNames: byPool(str),
    poolIdMax: i32,
    flags: u32,
    osdCount: u32,
    states: byOsd(u32),
    weights: byOsd(u32),
    clientAddresses: byOsd(noAddress),
    pgTemp: byPg(osdList),
    primaryTemp: byPg(u32),
    affinities: byOsd(u32),
    crush: bytes,
    erasureCodeProfiles: emptyCollection,
    pgUpmap: byPg(osdList),
    pgUpmapItems: byPg(upmapPairs),
    crushVersion: u32,
    newRemovedSnapshots: emptyCollection,
    newPurgedSnapshots: emptyCollection,
    lastUpChange: zero64,
    lastInChange: zero64,
  }),
);

/** Ceph's osd_info_t. */
const osdInfoStruct = record({
  formatVersion: fixed(u8, 1),
  cleanFrom: u32,
  cleanTo: u32,
  upFrom: u32,
  upThru: u32,
  downAt: u32,
  lostAt: u32,
});

/** Ceph's osd_xinfo_t. */
const osdXinfoStruct = framed(
  { version: 4, compat: 1 },
  record({
    downStamp: zero64,
    laggyProbability: zero32,
    laggyIntervalSeconds: zero32,
    features: zero64,
    weightBeforeOut: u32,
    lastSnapshotScrub: zero64,
    deadEpoch: zero32,
  }),
);

const osdPart = framed(
  { version: 9, compat: 1 },
  record({
    heartbeatBackAddresses: byOsd(noAddress),
    infos: byOsd(osdInfoStruct),
    blocklist: emptyCollection,
    clusterAddresses: byOsd(noAddress),
    snapshotEpoch: zero32,
    snapshot: emptyCollection,
    uuids: byOsd(uuid),
    xinfos: byOsd(osdXinfoStruct),
    heartbeatFrontAddresses: byOsd(noAddress),
    nearfull: f32,
    full: f32,
    backfillfull: f32,
    clientReleaseMin: u8,
    osdReleaseMin: u8,
    removedSnapshots: emptyCollection,
    crushNodeFlags: emptyCollection,
    deviceClassFlags: emptyCollection,
  }),
);

/** The checksum is encoded as 0 and patched afterwards. */
export const cephOsdMap = framed(
  { version: 8, compat: 7 },
  record({ client: clientPart, osd: osdPart, checksum: u32 }),
);
type CephOsdMap = TypeOf<typeof cephOsdMap>;

export interface ExportOptions {
  /** The cluster UUID, in 8-4-4-4-12 form. */
  readonly fsid: string;
  /** Ceph's max_osd: OSDs with this ID or higher are omitted. By default all are included. */
  readonly osdCount?: number;
}

export function encodeCephOsdMap(osdMap: OsdMap, options: ExportOptions): Uint8Array {
  const { client, osd } = buildParts(osdMap, options);
  const file = Uint8Array.from(encode(cephOsdMap, { client, osd, checksum: 0 }));
  const end = file.length - CHECKSUM_SIZE;
  const checksum = ~crc32c(file.subarray(0, end)) >>> 0;
  file.set(encode(u32, checksum), end);
  return file;
}

function buildParts(osdMap: OsdMap, options: ExportOptions): Pick<CephOsdMap, "client" | "osd"> {
  const count = options.osdCount ?? osdCount(osdMap);
  const ids = Array.from({ length: count }, (_, id) => osdId(id));
  const infos = ids.map((id) => osdMap.osds.get(id));
  const addresses = ids.map(() => undefined);
  const infosOrDefaults = infos.map((info) => info ?? NEW_OSD);
  return {
    client: {
      ...buildPools(osdMap),
      fsid: requireUuid(options.fsid),
      epoch: osdMap.epoch,
      flags: [...osdMap.flags].reduce((bits, flag) => bits | FLAG[flag], COMMON_FLAGS),
      osdCount: count,
      states: infos.map(stateBits),
      weights: ids.map((id) => osdMap.reweights.get(id)?.weight ?? 0),
      clientAddresses: addresses,
      pgTemp: sortedEntries(osdMap.pgTemp),
      primaryTemp: sortedEntries(osdMap.primaryTemp),
      affinities: ids.map((id) =>
        osdMap.slowOsds.has(id) ? 0 : (osdMap.reweights.get(id)?.primaryAffinity ?? WEIGHT_ONE),
      ),
      crush: encodeBinary(osdMap.crush),
      pgUpmap: sortedEntries(osdMap.pgUpmap),
      // Ceph would also apply the items that violate the rule.
      pgUpmapItems: sortedEntries(osdMap.pgUpmapItems)
        .map((pg) => ({ ...pg, value: placementOf(osdMap).validUpmapItemsOf(pg) }))
        .filter(({ value }) => value.length > 0),
      // Kelp does not count CRUSH changes. Ceph only needs a number that never decreases.
      crushVersion: osdMap.epoch,
    },
    osd: {
      heartbeatBackAddresses: addresses,
      infos: infosOrDefaults,
      clusterAddresses: addresses,
      uuids: infosOrDefaults.map(({ uuid }) => parseUuid(uuid) ?? new Uint8Array(UUID_SIZE)),
      xinfos: infosOrDefaults.map(({ weightBeforeOut = 0 }) => ({ weightBeforeOut })),
      heartbeatFrontAddresses: addresses,
      ...osdMap.ratios,
      clientReleaseMin: LUMINOUS,
      osdReleaseMin: PACIFIC,
    },
  };
}

type PoolColumns = Pick<CephOsdMap["client"], "pools" | "poolNames" | "poolIdMax">;

function buildPools({ pools, poolSettings, poolIdMax }: OsdMap): PoolColumns {
  const complete = [...pools].flatMap(([id, info]) => {
    const settings = poolSettings.get(id);
    return settings === undefined ? [] : [{ id, info, settings }];
  });
  const sorted = complete.sort((left, right) => left.id - right.id);
  return {
    pools: new Map(sorted.map(({ id, info, settings }) => [id, toCephPool(info, settings)])),
    poolNames: new Map(sorted.map(({ id, settings }) => [id, settings.name])),
    poolIdMax,
  };
}

function stateBits(info: OsdInfo | undefined): number {
  if (info === undefined) return 0;
  const { up, weightBeforeOut, isNew, destroyed, fullness } = info;
  return (
    STATE.exists |
    FULLNESS_STATE[fullness] |
    (up ? STATE.up : 0) |
    (weightBeforeOut === undefined ? 0 : STATE.autoout) |
    (isNew ? STATE.isNew : 0) |
    (destroyed ? STATE.destroyed : 0)
  );
}

type Entry<T> = PgId & { readonly value: T };

function sortedEntries<T>(table: PgTable<T>): Entry<T>[] {
  return [...pgEntries(table)]
    .map(([pg, value]) => ({ ...pg, value }))
    .sort((left, right) => left.pool - right.pool || left.seed - right.seed);
}

function requireUuid(text: string): Uint8Array {
  const parsed = parseUuid(text);
  assert(parsed !== undefined, `cluster ID ${JSON.stringify(text)} is not a UUID`);
  return parsed;
}

function parseUuid(text: string): Uint8Array | undefined {
  const parsed = fromHex(text.replaceAll("-", ""));
  return parsed?.length === UUID_SIZE ? parsed : undefined;
}
