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
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { assert } from "../../base/assert.ts";
import { fromHex } from "../../base/bytes.ts";
import { osdId } from "../../base/ids.ts";
import {
  bytes,
  type Codec,
  encode,
  i32,
  list,
  map,
  record,
  str,
  type TypeOf,
  u8,
  u32,
  u64,
} from "../../wire/codec.ts";
import { crc32c } from "../../wire/crc.ts";
import { MAX_ROW_COUNT } from "../incremental.ts";
import { type Fullness, MAX_OSD_COUNT, NEW_OSD, type OsdInfo } from "../osd-info.ts";
import type { MapFlag, OsdMap } from "../osd-map.ts";
import { osdCount } from "../osd-map-placement.ts";
import type { PgId } from "../pg-id.ts";
import { type PgTable, pgEntries } from "../pg-table.ts";
import { poolIdCodec } from "../pool-info.ts";
import { MAX_POOL_SIZE } from "../validate.ts";
import { constantStruct, emptyCollection, f32, fixed, framed, rawBytes } from "./ceph-encoding.ts";
import { cephPool, toCephPool } from "./ceph-pool.ts";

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

const none32 = fixed(u32, 0);
const none64 = fixed(u64, 0n);
const uuid = rawBytes(UUID_SIZE);
const noAddress = constantStruct(record({ mark: fixed(u8, 2), count: none32 }));

function byOsd<T>(value: Codec<T>): Codec<readonly T[]> {
  return list(value, { max: MAX_OSD_COUNT });
}

function byPool<T>(value: Codec<T>): Codec<ReadonlyMap<number, T>> {
  return map<number, T>(poolIdCodec, value, { max: MAX_ROW_COUNT });
}

function byPg<T>(value: Codec<T>) {
  const pg = { mark: fixed(u8, 1), pool: poolIdCodec, seed: u32, preferred: fixed(i32, -1) };
  return list(record({ ...pg, value }), { max: MAX_ROW_COUNT });
}

const osdList = list(u32, { max: MAX_POOL_SIZE });
const upmapPairs = list(record({ from: u32, to: u32 }), { max: MAX_POOL_SIZE });

const clientPart = framed(
  { version: 9, compat: 1 },
  record({
    fsid: uuid,
    epoch: u32,
    created: none64,
    modified: none64,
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
    lastUpChange: none64,
    lastInChange: none64,
  }),
);

const osdTimes = record({
  formatVersion: fixed(u8, 1),
  cleanFrom: u32,
  cleanTo: u32,
  upFrom: u32,
  upThru: u32,
  downAt: u32,
  lostAt: u32,
});

const osdHistory = framed(
  { version: 4, compat: 1 },
  record({
    downStamp: none64,
    laggyProbability: none32,
    laggyIntervalSeconds: none32,
    features: none64,
    weightBeforeOut: u32,
    lastSnapshotScrub: none64,
    deadEpoch: none32,
  }),
);

const osdPart = framed(
  { version: 9, compat: 1 },
  record({
    heartbeatBackAddresses: byOsd(noAddress),
    times: byOsd(osdTimes),
    blocklist: emptyCollection,
    clusterAddresses: byOsd(noAddress),
    snapshotEpoch: none32,
    snapshot: emptyCollection,
    uuids: byOsd(uuid),
    histories: byOsd(osdHistory),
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
      affinities: ids.map((id) => osdMap.reweights.get(id)?.primaryAffinity ?? WEIGHT_ONE),
      crush: encodeBinary(osdMap.crush),
      pgUpmap: sortedEntries(osdMap.pgUpmap),
      pgUpmapItems: sortedEntries(osdMap.pgUpmapItems),
      // Kelp does not count CRUSH changes. Ceph only needs a number that never decreases.
      crushVersion: osdMap.epoch,
    },
    osd: {
      heartbeatBackAddresses: addresses,
      times: infosOrDefaults,
      clusterAddresses: addresses,
      uuids: infosOrDefaults.map(({ uuid }) => parseUuid(uuid) ?? new Uint8Array(UUID_SIZE)),
      histories: infosOrDefaults.map(({ weightBeforeOut = 0 }) => ({ weightBeforeOut })),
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
