import { expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import {
  type Command,
  commandCodec,
  MAX_COMMAND_NAME_LENGTH,
} from "../../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import {
  type ClusterStatus,
  type HealthCheck,
  MAX_PG_PAGE_SIZE,
  type PgRow,
  type PoolDfRow,
  type ProgressEvent,
} from "../../../cluster/message/query.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { Writer } from "../../../cluster/wire/writer.ts";

function roundTrip(message: ControllerMessage): ControllerMessage {
  const out = new Writer();
  const id = controllerRegistry.encode(out, message);
  return controllerRegistry.decode(id, out.finish());
}

const check: HealthCheck = {
  code: "OSD_DOWN",
  severity: "HEALTH_WARN",
  summary: "1 osd down",
  explanation: "One or more OSDs are marked down.",
  command: "kelp osd tree",
  count: 1,
  details: ["osd.1 is down"],
  isMuted: false,
};
const event: ProgressEvent = {
  id: "7",
  title: "Rebalancing: osd.3 marked out",
  startedAgoMs: 5,
  finishedAgoMs: undefined,
  unit: "copies",
  done: 1,
  total: 4,
  grown: 0,
  fraction: 0.25,
  perSecond: 0.5,
  etaMs: 6_000,
};
const pgRow: PgRow = {
  pg: { pool: poolId(1), seed: 3 },
  state: 0x8000_0001,
  up: [1, 0x7fffffff],
  upPrimary: 1,
  acting: [],
  actingPrimary: undefined,
  objects: 1,
  bytes: 2,
  degraded: 3,
  misplaced: 4,
  unfound: 5,
  scrubErrors: 6,
  reportEpoch: epoch(7),
  sequence: 8,
  lastClean: epoch(9),
  troubleMs: { inactive: 1, unclean: undefined, undersized: undefined, stale: 2 },
};
const pool: PoolDfRow = {
  pool: poolId(4),
  name: "a",
  pgNum: 8,
  objects: 1,
  storedBytes: 2 ** 60,
  usedBytes: 2 ** 61,
  maxAvailBytes: undefined,
  usedRatio: 0.5,
  quotaBytes: 0,
  quotaObjects: 7,
  quotaRatio: 0.1,
  degraded: 0,
  misplaced: 0,
  unfound: 0,
  advice: { pgNum: 32, isFarOff: true },
};
const status: ClusterStatus = {
  clusterId: "c",
  epoch: epoch(5),
  health: { status: "HEALTH_WARN", checks: [check] },
  monitors: [{ name: "a", isInQuorum: true, isLeader: false }],
  controller: { name: "mon.a", electedAgoMs: 4 },
  osds: { count: 3, up: 2, in: 1, upChangedAgoMs: 9, inChangedAgoMs: undefined },
  poolCount: 1,
  erasurePools: [],
  pgCount: 8,
  pgStates: [{ state: 3, count: 8 }],
  objects: 1,
  copies: 3,
  degraded: 0,
  misplaced: 0,
  unfound: 0,
  storedBytes: 1,
  usedBytes: 2,
  totalBytes: 3,
  rates: {
    readOps: 1,
    writeOps: 2,
    readBytes: 3,
    writtenBytes: 4,
    recoveredObjects: 5,
    recoveredBytes: 6,
  },
  progress: [event],
};
const filter = { pool: undefined, osd: osdId(3), states: 5, unknown: false };
const stuck = { state: "stale", minDurationMs: 60_000 } as const;

test.each<ControllerMessage>([
  { type: "queryStatus" },
  { type: "queryHealth" },
  {
    type: "queryPgs",
    filter: { ...filter, stuck },
    after: { pool: poolId(1), seed: 2 },
    limit: 10,
  },
  { type: "queryPgs", filter: { ...filter, stuck: undefined }, after: undefined, limit: 0 },
  { type: "queryOsdDf" },
  { type: "queryPoolDf" },
  { type: "queryProgress" },
  { type: "queryQuorum" },
  { type: "status", status },
  { type: "health", health: status.health },
  { type: "pgs", rows: [pgRow], next: { pool: poolId(1), seed: 3 } },
  { type: "poolDf", rows: [pool] },
  { type: "progress", events: [event] },
  { type: "quorum", monitors: status.monitors },
  {
    type: "osdDf",
    df: {
      rows: [
        {
          osd: osdId(1),
          host: "h1",
          deviceClass: "ssd",
          crushWeight: 1.5,
          reweight: 1,
          isUp: true,
          totalBytes: 10,
          usedBytes: 5,
          utilization: 0.5,
          variance: 1,
          pgCount: 8,
          dataBytes: 2 ** 53,
          rates: status.rates,
          isHeard: true,
        },
      ],
      totalBytes: 10,
      usedBytes: 5,
      utilization: 0.5,
      minVariance: 1,
      maxVariance: 1,
      deviation: 0,
      nearfullRatio: 0.85,
    },
  },
])("$type round-trips", (message) => {
  expect(roundTrip(message)).toEqual(message);
});

test("a page of maximum size fits in 1 MiB", () => {
  const full = {
    ...pgRow,
    up: new Array<number>(64).fill(1),
    acting: new Array<number>(64).fill(1),
  };
  const out = new Writer();
  controllerRegistry.encode(out, {
    type: "pgs",
    rows: new Array<PgRow>(MAX_PG_PAGE_SIZE).fill(full),
    next: undefined,
  });
  expect(out.finish().length).toBeLessThan(1 << 20);
});

const osds = [osdId(1), osdId(2)];
const osd = osdId(3);
const pg = { pool: poolId(1), seed: 7 };

const EXAMPLES: Command[] = [
  { type: "osdNew", uuid: "a", osd },
  { type: "osdIn", osds },
  { type: "osdOut", osds },
  { type: "osdDown", osds },
  { type: "osdReweight", osd, weight: 0.5 },
  { type: "osdPrimaryAffinity", osd, affinity: 0.5 },
  { type: "osdDestroy", osd, confirm: true },
  { type: "osdPurge", osd, confirm: false },
  { type: "osdLost", osd, confirm: true },
  { type: "osdSafeToDestroy", osds },
  { type: "osdOkToStop", osds },
  { type: "osdReplace", osd, store: { uuid: "a", bytes: 1, deviceClass: "hdd" } },
  { type: "osdRebuild" },
  { type: "osdDrain", osds, confirm: true },
  { type: "osdHandOver", osd, successor: osd, bytes: 1 },
  {
    type: "poolCreate",
    name: "rbd",
    pgNum: 8,
    size: 3,
    minSize: 2,
    rule: "r",
    application: "s3",
    confirm: false,
  },
  { type: "poolDelete", name: "rbd", nameAgain: "rbd", confirm: true },
  { type: "poolRename", from: "a", to: "b" },
  { type: "poolScale", name: "rbd", pgNum: 64, autoscale: false },
  {
    type: "poolSet",
    name: "rbd",
    size: 3,
    minSize: 2,
    rule: "r",
    application: "s3",
    nodelete: true,
    quotaBytes: 2 ** 50,
    quotaObjects: 5,
    confirm: false,
  },
  { type: "crushAddBucket", name: "h", bucketType: "host", parent: "default" },
  { type: "crushAdd", osd, weight: 1, parent: "h", deviceClass: "ssd" },
  { type: "crushMove", item: "a", parent: "b" },
  { type: "crushLink", item: "a", parent: "b" },
  { type: "crushUnlink", item: "a", parent: "b" },
  { type: "crushRemove", item: "a" },
  { type: "crushRename", from: "a", to: "b" },
  { type: "crushSwap", first: "a", second: "b" },
  { type: "crushReweight", item: "a", weight: 2 },
  { type: "crushSetDeviceClass", osds, deviceClass: "ssd" },
  { type: "crushRemoveDeviceClass", osds },
  {
    type: "crushCreateRule",
    name: "r",
    ruleType: "erasure",
    root: "default",
    failureDomain: "host",
    deviceClass: "ssd",
  },
  { type: "crushRemoveRule", name: "r" },
  { type: "crushTunables", profile: "jewel" },
  { type: "crushSetMap", map: utf8("type 0 osd") },
  { type: "flagSet", flags: ["noout", "pause"] },
  { type: "flagUnset", flags: [] },
  { type: "ratiosSet", nearfull: 0.8, backfillfull: 0.9, full: 0.95 },
  { type: "blocklistAdd", address: "a:1/2", durationMs: 5 },
  { type: "blocklistRemove", address: "a:1/2" },
  { type: "upmapSet", pg, osds },
  { type: "upmapRemove", pg },
  { type: "upmapItemsSet", pg, items: [{ from: osdId(1), to: osdId(2) }] },
  { type: "upmapItemsRemove", pg },
  { type: "pgTempClear", pg },
  { type: "pgRecreate", pg, confirm: true },
  { type: "pgDeclareLost", pg },
  { type: "lostPgsClear", epoch: epoch(3), hasDamage: true },
  { type: "undo", epoch: epoch(12) },
  { type: "featureEnable", feature: "pg-split" },
  { type: "maintenanceEnter", host: "h" },
  { type: "maintenanceExit", host: "h" },
  { type: "planApply", erasure: { k: 4, m: 2 }, sources: [pg.pool], confirm: true },
  { type: "planStop", epoch: epoch(7), state: "done" },
  { type: "planClosePool", pool: pg.pool },
  { type: "planRemovePool", pool: pg.pool },
];

test.each(EXAMPLES)("$type round-trips", (command) => {
  expect(decode(commandCodec, encode(commandCodec, command))).toEqual(command);
});

test("the examples cover every command ID", () => {
  const numbers = EXAMPLES.map((command) => encode(commandCodec, command)[0] as number);
  expect(new Set(numbers).size).toBe(EXAMPLES.length);
  const used = Array.from({ length: 256 }, (_, number) => number).filter((number) => {
    try {
      decode(commandCodec, Uint8Array.of(number));
      return true;
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      return error.code !== "UNKNOWN_TYPE";
    }
  });
  expect(used).toEqual(numbers.toSorted((left, right) => left - right));
});

test("omitted fields decode as undefined", () => {
  const command: Command = { type: "poolSet", name: "rbd", confirm: false };
  const back = decode(commandCodec, encode(commandCodec, command));
  expect(back).toMatchObject({ size: undefined, rule: undefined, quotaBytes: undefined });
});

test("command messages share a registry with OSD reports", () => {
  const messages = [
    { type: "command", requestId: "r1", author: "client.admin", command: EXAMPLES[0] as Command },
    { type: "commandDone", epoch: epoch(4), text: "set noout", json: "{}" },
  ] as const;
  const ids = messages.map((message) => {
    const out = new Writer(64);
    const id = controllerRegistry.encode(out, message);
    expect(controllerRegistry.decode(id, out.finish())).toEqual(message);
    return id;
  });
  expect(ids).toEqual([0x0340, 0x0341]);
});

test("author names are bounded", () => {
  const author = "x".repeat(MAX_COMMAND_NAME_LENGTH + 1);
  const command = { type: "undo", epoch: epoch(1) } as const;
  const message = { type: "command", requestId: "r", author, command } as const;
  expect(() => controllerRegistry.encode(new Writer(64), message)).toThrow(AssertionError);
});
