import { describe, expect, test } from "vitest";
import { equalBytes, toHex } from "../../../../cluster/base/bytes.ts";
import { epoch, osdId, poolId } from "../../../../cluster/base/ids.ts";
import {
  constantStruct,
  emptyCollection,
  f32,
  fixed,
  framed,
  rawBytes,
} from "../../../../cluster/map/ceph/ceph-encoding.ts";
import {
  cephOsdMap,
  cephPool,
  encodeCephOsdMap,
  toCephPool,
} from "../../../../cluster/map/ceph/ceph-osdmap.ts";
import { EMPTY_MAP } from "../../../../cluster/map/incremental.ts";
import type { OsdInfo } from "../../../../cluster/map/osd-info.ts";
import { MAP_FLAGS, type MapFlag, type OsdMap } from "../../../../cluster/map/osd-map.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import type { PoolInfo, PoolSettings } from "../../../../cluster/map/pool-info.ts";
import { decode, encode, i64, record, u8, u32 } from "../../../../cluster/wire/codec.ts";
import { CodecError } from "../../../../cluster/wire/codec-error.ts";
import { crc32c } from "../../../../cluster/wire/crc.ts";
import { decodeBinary } from "../../../../crush/format/binary.ts";
import { NONE } from "../../../../crush/map/types.ts";
import { buildOsdMap } from "../osd-map-fixture.ts";

const FSID = "6b1d1a0e-93a5-4f0c-8f0e-2d9c3c1b7a55";
/** recovery_deletes and pglog_hardlimit. */
const COMMON_FLAGS = 0x480000;
const TREE = { racks: 1, hosts: 3, osds: 1 };

function exported(map: OsdMap, osdCount?: number) {
  const options = osdCount === undefined ? { fsid: FSID } : { fsid: FSID, osdCount };
  return decode(cephOsdMap, encodeCephOsdMap(map, options));
}

function stateOf(info: Partial<OsdInfo>): number | undefined {
  const map = buildOsdMap(TREE, { osd: () => info });
  return exported(map).client.states[1];
}

test("exports pools in ID order with their names, skipping those without settings", () => {
  const map = buildOsdMap(TREE, {
    pools: [
      { id: 9, pgNum: 4 },
      { id: 2, pgNum: 8, name: "é" },
    ],
  });
  const { pools, poolNames, poolIdMax } = exported(map).client;
  expect([...pools].map(([id, { pgNum }]) => [id, pgNum])).toEqual([
    [2, 8],
    [9, 4],
  ]);
  expect([...poolNames]).toEqual([
    [2, "é"],
    [9, "pool9"],
  ]);
  expect(poolIdMax).toBe(9);
  expect(exported({ ...map, poolSettings: new Map() }).client.pools.size).toBe(0);
});

describe("OSDs", () => {
  test("are exported as arrays, with zeros for unused IDs", () => {
    const map = buildOsdMap(TREE, {
      osd: (id) => (id === 2 ? { weight: 0x8000, primaryAffinity: 0x4000 } : {}),
    });
    const [osds, reweights] = [new Map(map.osds), new Map(map.reweights)];
    osds.delete(osdId(1));
    reweights.delete(osdId(1));
    const { client, osd } = exported({ ...map, osds, reweights });
    expect(client.osdCount).toBe(3);
    expect(client.states).toEqual([3, 0, 3]);
    expect(client.weights).toEqual([0x10000, 0, 0x8000]);
    expect(client.affinities).toEqual([0x10000, 0x10000, 0x4000]);
    expect(osd.infos.map(({ upFrom }) => upFrom)).toEqual([1, 0, 1]);
    expect(osd.uuids.map(toHex)[2]).toBe("00000000000040008000000000000002");
  });

  test("are counted up to the highest ID, unless a count is given", () => {
    const map = buildOsdMap(TREE);
    expect(exported(map, 5).client.states).toEqual([3, 3, 3, 0, 0]);
    expect(exported(map, 2).client.weights).toEqual([0x10000, 0x10000]);
    expect(exported(EMPTY_MAP).client.osdCount).toBe(0);
  });

  test.each<[string, Partial<OsdInfo>, number]>([
    ["up", {}, 3],
    ["down", { up: false }, 1],
    ["automatically out", { up: false, weightBeforeOut: 0x8000 }, 5],
    ["new", { up: false, isNew: true }, 9],
    ["destroyed", { up: false, destroyed: true }, 129],
    ["nearfull", { fullness: "nearfull" }, 35],
    ["backfillfull", { fullness: "backfillfull" }, 67],
    ["full", { fullness: "full" }, 19],
  ])("that are %s have the right state bits", (_, info, bits) => {
    expect(stateOf(info)).toBe(bits);
  });

  test("keep their epochs, and get a zero UUID if theirs is invalid", () => {
    const info = {
      uuid: "none",
      cleanFrom: epoch(2),
      cleanTo: epoch(3),
      upFrom: epoch(4),
      upThru: epoch(5),
      downAt: epoch(6),
      lostAt: epoch(7),
      weightBeforeOut: 0x1234,
    };
    const { osd } = exported(buildOsdMap(TREE, { osd: () => info }));
    expect(osd.infos[0]).toMatchObject({
      cleanFrom: 2,
      cleanTo: 3,
      upFrom: 4,
      upThru: 5,
      downAt: 6,
      lostAt: 7,
    });
    expect(osd.xinfos[0]?.weightBeforeOut).toBe(0x1234);
    expect(osd.uuids[0]).toEqual(new Uint8Array(16));
  });
});

test("per-PG entries are sorted by pool and seed", () => {
  const pg = (pool: number, seed: number) => ({ pool: poolId(pool), seed });
  const map = buildOsdMap(TREE, { pools: [{ pgNum: 16 }, { pgNum: 4 }] });
  const { client } = exported({
    ...map,
    pgUpmap: pgTable([
      [pg(2, 1), [osdId(0)]],
      [pg(1, 11), [osdId(1), osdId(2)]],
      [pg(1, 2), []],
    ]),
    pgUpmapItems: pgTable([[pg(1, 3), [{ from: osdId(0), to: osdId(2) }]]]),
    pgTemp: pgTable([[pg(1, 4), [osdId(1), NONE]]]),
    primaryTemp: pgTable([[pg(1, 4), osdId(1)]]),
  });
  expect(client.pgUpmap).toMatchObject([
    { pool: 1, seed: 2, value: [] },
    { pool: 1, seed: 11, value: [1, 2] },
    { pool: 2, seed: 1, value: [0] },
  ]);
  expect(client.pgUpmapItems).toMatchObject([{ seed: 3, value: [{ from: 0, to: 2 }] }]);
  expect(client.pgTemp).toMatchObject([{ seed: 4, value: [1, NONE] }]);
  expect(client.primaryTemp).toMatchObject([{ seed: 4, value: 1 }]);
});

test("flags use Ceph's bits, without overlap", () => {
  const bitsOf = (flags: readonly MapFlag[]): number =>
    exported({ ...EMPTY_MAP, flags: new Set(flags) }).client.flags - COMMON_FLAGS;
  expect(bitsOf([])).toBe(0);
  expect(bitsOf(["pause"])).toBe(12);
  expect(bitsOf(["noout", "norebalance"])).toBe(0x4080);
  const sum = MAP_FLAGS.reduce((total, flag) => total + bitsOf([flag]), 0);
  expect(bitsOf(MAP_FLAGS)).toBe(sum);
});

test("exports the CRUSH map, ratios, epoch and fsid", () => {
  const map = buildOsdMap(TREE);
  const { client, osd } = exported(map);
  expect(decodeBinary(client.crush)).toEqual(map.crush);
  expect(osd.nearfull).toBeCloseTo(0.85, 6);
  expect(osd.full).toBeCloseTo(0.95, 6);
  expect(osd.backfillfull).toBeCloseTo(0.9, 6);
  expect(client.epoch).toBe(1);
  expect(toHex(client.fsid)).toBe(FSID.replaceAll("-", ""));
});

test("ends with the checksum of all preceding bytes", () => {
  const file = encodeCephOsdMap(buildOsdMap(TREE), { fsid: FSID });
  const { checksum } = decode(cephOsdMap, file);
  expect(checksum).toBe(~crc32c(file.subarray(0, -4)) >>> 0);
});

test("rejects an fsid that is not a UUID", () => {
  expect(() => encodeCephOsdMap(EMPTY_MAP, { fsid: "kelp" })).toThrow("UUID");
});

describe("a framed struct", () => {
  const codec = framed({ version: 3, compat: 2 }, record({ one: u8, two: u32 }));
  const bytes = encode(codec, { one: 5, two: 6 });

  test("encodes version, compat and size", () => {
    expect(toHex(bytes)).toBe(`0302${"05000000"}05${"06000000"}`);
    expect(decode(codec, bytes)).toEqual({ one: 5, two: 6 });
  });

  test("has the right size when nested", () => {
    const outer = framed({ version: 1, compat: 1 }, record({ first: u8, inner: codec }));
    const outerBytes = encode(outer, { first: 9, inner: { one: 5, two: 6 } });
    expect(toHex(outerBytes)).toBe(`0101${"0c000000"}09${toHex(bytes)}`);
  });

  test("has the right size when it outgrows the writer's initial buffer", () => {
    const long = framed({ version: 1, compat: 1 }, rawBytes(100_000));
    const value = new Uint8Array(100_000).fill(7);
    expect(equalBytes(decode(long, encode(long, value)), value)).toBe(true);
  });

  test.each([
    ["another version", [4, 2, 5, 0, 0, 0, 5, 6, 0, 0, 0]],
    ["a size too small", [3, 2, 4, 0, 0, 0, 5, 6, 0, 0, 0]],
    ["a size too large", [3, 2, 6, 0, 0, 0, 5, 6, 0, 0, 0, 0]],
  ])("with %s is rejected", (_, numbers) => {
    expect(() => decode(codec, Uint8Array.from(numbers))).toThrow(CodecError);
  });
});

test.each([
  ["a number", fixed(u32, 7), "07000000"],
  ["a large number", fixed(i64, -1n), "ffffffffffffffff"],
  ["nothing", emptyCollection, "00000000"],
  [
    "a struct",
    constantStruct(record({ formatVersion: fixed(u8, 2), count: emptyCollection })),
    "0200000000",
  ],
])("a constant field rejects any other value: %s", (_, codec, hex) => {
  const bytes = encode(codec, undefined);
  expect(toHex(bytes)).toBe(hex);
  expect(decode(codec, bytes)).toBeUndefined();
  const other = Uint8Array.from(bytes);
  other[0] = (other[0] ?? 0) ^ 1;
  expect(() => decode(codec, other)).toThrow(CodecError);
});

test("f32 is IEEE 754 single precision", () => {
  expect(toHex(encode(f32, 0.5))).toBe("0000003f");
  expect(decode(f32, encode(f32, 0.85))).toBeCloseTo(0.85, 6);
});

describe("a Ceph pool", () => {
  const INFO: PoolInfo = {
    created: epoch(7),
    type: "erasure",
    pgNum: 64,
    pgpNum: 32,
    hashpspool: false,
    objectHash: 2,
    isQuotaFull: false,
  };
  const SETTINGS: PoolSettings = {
    name: "a",
    size: 5,
    minSize: 4,
    rule: 3,
    application: "",
    nodelete: false,
    quotaBytes: 2 ** 50,
    quotaObjects: 10,
  };

  test("exports a pool's info and settings", () => {
    const pool = toCephPool(INFO, SETTINGS);
    expect(decode(cephPool, encode(cephPool, pool))).toMatchObject({
      type: 3,
      size: 5,
      rule: 3,
      objectHash: 2,
      pgNum: 64,
      pgpNum: 32,
      lastChange: 7,
      flags: 0,
      minSize: 4,
      quotaBytes: 2 ** 50,
      quotaObjects: 10,
      applications: new Map(),
      pgNumTarget: 64,
      pgpNumTarget: 32,
      pgNumPending: 64,
    });
  });

  test.each<[string, Partial<PoolInfo & PoolSettings>, number]>([
    ["hashpspool", { hashpspool: true }, 1],
    ["a reached quota", { isQuotaFull: true }, 1026],
    ["nodelete", { nodelete: true }, 16],
    ["all", { hashpspool: true, isQuotaFull: true, nodelete: true }, 1043],
  ])("sets the flags for %s", (_, given, flags) => {
    expect(toCephPool({ ...INFO, ...given }, { ...SETTINGS, ...given }).flags).toBe(flags);
  });

  test("exports the application without metadata", () => {
    const pool = toCephPool(INFO, { ...SETTINGS, application: "s3" });
    const again = decode(cephPool, encode(cephPool, pool));
    expect([...again.applications.keys()]).toEqual(["s3"]);
  });

  // osdmaptool 16 writes 324 bytes, plus the frame, for its default pool.
  test("an rbd pool encodes to the same size as in Ceph", () => {
    const pool = toCephPool(INFO, { ...SETTINGS, application: "rbd" });
    expect(encode(cephPool, pool).length).toBe(324 + 6);
  });
});
