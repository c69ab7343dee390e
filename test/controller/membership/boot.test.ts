/** Tests of OSD boot: invariants C5 and O28, CRUSH location, and flap dampening. */
import { beforeEach, describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { NEW_OSD, type OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { withOsds } from "../../../controller/edit/osd-edits.ts";
import {
  checkMetadata,
  handleBootRequest,
  handleOsdCreate,
  MAX_FIELD_LENGTH,
  MAX_OSDS_IN_MAP,
} from "../../../controller/membership/boot.ts";
import { bootDelayEnd, type Flaps, recordDown } from "../../../controller/membership/flapping.ts";
import { bucketOf } from "../../../crush/map/types.ts";
import { bootMessage, MembershipHarness } from "./membership-harness.ts";

const UUID = "11111111-1111-4111-8111-111111111111";
const HALF_WEIGHT = 0x8000;

let harness: MembershipHarness;

beforeEach(() => {
  harness = new MembershipHarness();
});

function harnessWith(osd0: Partial<OsdInfo>, weight = 0x10000): MembershipHarness {
  return new MembershipHarness({
    mapOptions: { osd: (osd) => (osd === 0 ? { ...osd0, weight } : {}) },
  });
}

const DOWN = { up: false, downAt: epoch(1) };

describe("a boot is rejected", () => {
  const cases: readonly (readonly [string, Partial<OsdInfo>, object, string, RegExp])[] = [
    ["from a foreign store", DOWN, { uuid: UUID }, "MISMATCH", /kelp osd destroy 0/],
    ["from a foreign store while the OSD is up", {}, { uuid: UUID }, "MISMATCH", /osd destroy/],
    [
      "from another OSD's store under a free ID",
      { ...DOWN, uuid: "", destroyed: true },
      { uuid: "00000000-0000-4000-8000-000000000007" },
      "MISMATCH",
      /belongs to osd\.7/,
    ],
    ["with a map from the future", DOWN, { epoch: epoch(9) }, "MISMATCH", /another cluster/],
    ["with a clean interval in the future", DOWN, { cleanTo: epoch(9) }, "INVALID", /0 to 9/],
    ["with an inverted clean interval", DOWN, { cleanFrom: epoch(1) }, "INVALID", /1 to 0/],
    ["without a uuid", DOWN, { uuid: "" }, "INVALID", /UUID/],
    ["without an address", DOWN, { address: "" }, "INVALID", /address/],
    ["with an invalid host name", DOWN, { host: "a b" }, "INVALID", /invalid host name "a b"/],
    ["with an invalid device class", DOWN, { deviceClass: "s/d" }, "INVALID", /class/],
    ["with a version that is too long", DOWN, { version: "1".repeat(256) }, "INVALID", /version/],
  ];
  for (const [name, osd0, given, code, message] of cases) {
    test(`${name}, and nothing changes`, () => {
      harness = harnessWith(osd0);
      const before = harness.map;
      expect(harness.boot(0, given)).toMatchObject({ type: "rejected", code });
      expect(harness.map).toBe(before);
      expect(harness.boot(0, given)).toMatchObject({ message: expect.stringMatching(message) });
    });
  }

  test("for a nonexistent ID", () => {
    const result = harness.boot(0, { osd: osdId(99) });
    expect(result).toMatchObject({ type: "rejected", code: "NOT_FOUND" });
  });

  test("if the OSD has no CRUSH location and cannot get one", () => {
    harness = harnessWith(DOWN);
    const osd = osdId(12);
    harness.publish({
      ...harness.map,
      osds: new Map(harness.map.osds).set(osd, { ...NEW_OSD, uuid: UUID }),
      reweights: new Map(harness.map.reweights).set(osd, { weight: 0, primaryAffinity: 0x10000 }),
    });
    const result = harness.boot(12, { osd, host: "rack1" });
    expect(result).toMatchObject({ code: "INVALID", message: expect.stringMatching(/rack1/) });
    expect(harness.boot(12, { osd, host: "host9" }).type).toBe("edit");
  });
});

describe("a boot", () => {
  test("records the OSD's addresses and starts a new up interval", () => {
    harness = harnessWith({ ...DOWN, cleanFrom: epoch(1), cleanTo: epoch(1) });
    const metadata = {
      address: "[::1]:1",
      heartbeatAddress: "[::1]:2",
      host: "host0",
      version: "2",
    };
    const result = harness.boot(0, { ...metadata, nonce: 5 });
    expect(result).toMatchObject({ type: "edit", description: "osd.0 booted on host0" });
    expect(harness.info(0)).toMatchObject({
      ...metadata,
      nonce: 5,
      up: true,
      upFrom: 2,
      born: 1,
      upThru: 1,
      cleanFrom: 1,
      cleanTo: 1,
    });
  });

  test("on an unused ID records the store's UUID and first-boot epoch (invariant O28)", () => {
    harness = harnessWith({ ...NEW_OSD, host: "host0" }, 0);
    harness.boot(0, { uuid: UUID });
    expect(harness.info(0)).toMatchObject({ uuid: UUID, born: 2, upFrom: 2, isNew: false });
  });

  test("of a newly created OSD records its first-boot epoch", () => {
    harness = harnessWith({ ...NEW_OSD, uuid: UUID, host: "host0" }, 0);
    harness.boot(0);
    expect(harness.info(0)).toMatchObject({ uuid: UUID, born: 2 });
  });

  test("under a destroyed ID inherits nothing from the old store", () => {
    const clean = { cleanFrom: epoch(1), cleanTo: epoch(1) };
    harness = harnessWith({ ...DOWN, ...clean, destroyed: true, uuid: "", upThru: epoch(1) }, 0);
    harness.boot(0, { uuid: UUID });
    expect(harness.info(0)).toMatchObject({ uuid: UUID, born: 2, destroyed: false, upThru: 0 });
    expect(harness.info(0)).toMatchObject({ cleanFrom: 0, cleanTo: 0 });
    expect(harness.out).toEqual([]);
  });

  test("keeps the later of the stored and the reported clean interval", () => {
    harness = harnessWith({ ...DOWN, cleanFrom: epoch(0), cleanTo: epoch(1) });
    harness.setFlags("noscrub");
    harness.boot(0, { cleanFrom: epoch(1), cleanTo: epoch(2) });
    expect(harness.info(0)).toMatchObject({ cleanFrom: 1, cleanTo: 2 });
  });

  const NEW = { ...DOWN, isNew: true };
  const AUTO_OUT = { ...DOWN, weightBeforeOut: HALF_WEIGHT };

  // Columns: title, OSD state, reweight, whether noin is set, expected reweight.
  test.each<[string, Partial<OsdInfo>, number, boolean, number]>([
    ["sets the reweight of a new OSD to 1", NEW, 0, false, 0x10000],
    ["leaves a new OSD out under noin", NEW, 0, true, 0],
    ["keeps the reweight that an operator gave a new OSD", NEW, HALF_WEIGHT, false, HALF_WEIGHT],
    ["restores the reweight after an automatic mark-out", AUTO_OUT, 0, false, HALF_WEIGHT],
    ["does not restore the reweight under noin", AUTO_OUT, 0, true, 0],
    ["leaves a manually marked-out OSD out", DOWN, 0, false, 0],
    ["prefers an operator's later reweight to the saved one", AUTO_OUT, 9, false, 9],
  ])("%s", (_, osd0, weight, noin, expected) => {
    harness = harnessWith(osd0, weight);
    if (noin) harness.setFlags("noin");
    harness.boot(0);
    expect(harness.map.reweights.get(osdId(0))?.weight).toBe(expected);
    const weightBeforeOut = noin ? osd0.weightBeforeOut : undefined;
    expect(harness.info(0)).toMatchObject({ up: true, isNew: false, weightBeforeOut });
  });
});

describe("the CRUSH location at boot", () => {
  const hostOf = (): string | undefined => {
    const { crush } = harness.map;
    const parent = crush.buckets.find((bucket) => bucket?.items.includes(0));
    return crush.itemNames.get(parent?.id ?? 0);
  };

  test("keeps a manual placement", () => {
    harness = harnessWith({ ...DOWN, host: "elsewhere" });
    harness.boot(0, { host: "elsewhere" });
    expect(hostOf()).toBe("host0");
  });

  test("follows the disk to another host", () => {
    harness = harnessWith(DOWN);
    harness.boot(0, { host: "host5" });
    expect(hostOf()).toBe("host5");
    expect(harness.info(0).host).toBe("host5");
  });

  test("a replacement disk keeps the CRUSH location, and its boot is rejected on another host", () => {
    harness = harnessWith({ ...DOWN, uuid: UUID, born: epoch(0) });
    expect(harness.boot(0, { uuid: UUID, host: "machine" })).toMatchObject({
      code: "MISMATCH",
      message: expect.stringContaining("--host host0"),
    });
    expect(harness.boot(0, { uuid: UUID, host: "host0" }).type).toBe("edit");
    expect(hostOf()).toBe("host0");
  });

  test("stays if crush-update-on-start is off", () => {
    harness = harnessWith(DOWN);
    harness.state.options = { ...harness.state.options, crushUpdateOnStart: false };
    harness.boot(0, { host: "host5" });
    expect(hostOf()).toBe("host0");
  });

  test("stays if the move is impossible", () => {
    harness = harnessWith(DOWN);
    expect(harness.boot(0, { host: "rack1" }).type).toBe("edit");
    expect(hostOf()).toBe("host0");
  });

  test("creates a new host under the root", () => {
    harness = harnessWith(DOWN);
    harness.boot(0, { host: "host77" });
    const { crush } = harness.map;
    const root = crush.buckets.find((bucket) => crush.itemNames.get(bucket?.id ?? 0) === "default");
    const names = root?.items.map((item) => crush.itemNames.get(item));
    expect(names).toContain("host77");
    expect(bucketOf(crush, root?.id ?? 0)?.weight).toBe(12 * 0x10000);
  });
});

describe("an OSD changes state once per epoch (invariant C5)", () => {
  test("the earlier incarnation is marked down first, and the boot is deferred", () => {
    const first = harness.boot(0, { nonce: 5 });
    expect(first).toMatchObject({ type: "deferred" });
    expect(first).toMatchObject({ prerequisite: { description: "osd.0 marked down: restarted" } });
    expect(harness.info(0)).toMatchObject({ up: false, nonce: 1000, downAt: 2 });
    expect(harness.boot(0, { nonce: 5 }).type).toBe("edit");
    expect(harness.info(0)).toMatchObject({ up: true, nonce: 5, upFrom: 3 });
  });

  test("the earlier incarnation is marked down even under nodown", () => {
    harness.setFlags("nodown");
    harness.boot(0, { nonce: 5 });
    expect(harness.down).toEqual([0]);
  });

  for (const change of [{ up: false }, { nonce: 4 }]) {
    test(`a boot is deferred if the pending map has ${JSON.stringify(change)}`, () => {
      const pending = withOsds(harness.map, [[osdId(0), change]]);
      const boot = bootMessage(harness.map, 0, { nonce: 5 });
      const result = handleBootRequest(
        harness.state,
        { base: harness.map, pending },
        boot,
        harness.nowMs,
      );
      expect(result).toMatchObject({ type: "deferred", prerequisite: undefined });
    });
  }

  test("a repeated boot changes nothing", () => {
    harness.markDown(0);
    harness.boot(0);
    const before = harness.map;
    expect(harness.boot(0)).toMatchObject({ type: "edit", map: before });
    expect(harness.map).toBe(before);
  });

  test("a delayed boot request from an old process does not displace the process that holds the session", () => {
    expect(harness.bootWithoutSession(0, { nonce: 5 })).toMatchObject({
      type: "deferred",
      prerequisite: undefined,
    });
    expect(harness.down).toEqual([]);
    harness.session(0, undefined);
    expect(harness.bootWithoutSession(0, { nonce: 5 })).toMatchObject({ type: "deferred" });
    expect(harness.down).toEqual([0]);
    expect(harness.bootWithoutSession(0, { nonce: 5 }).type).toBe("edit");
  });

  test("a wrongly marked-down OSD boots again with the same nonce", () => {
    harness.markDown(0);
    expect(harness.boot(0, { nonce: 1000, wasWronglyDown: true }).type).toBe("edit");
    expect(harness.info(0)).toMatchObject({ up: true, nonce: 1000, upFrom: 3 });
  });
});

test("noup defers a boot without marking the earlier incarnation down", () => {
  harness = harnessWith({});
  harness.setFlags("noup");
  expect(harness.boot(0)).toMatchObject({ type: "deferred", prerequisite: undefined });
  expect(harness.down).toEqual([]);
  harness.setFlags();
  harness.boot(0);
  expect(harness.boot(0).type).toBe("edit");
});

describe("flapping", () => {
  const flap = (times: number): void => {
    for (let time = 0; time < times; time += 1) {
      harness.boot(0, { nonce: 100 + time });
      harness.boot(0, { nonce: 100 + time });
    }
  };

  test("does not delay a boot while an OSD of another host is down", () => {
    flap(6);
    expect(harness.down).toEqual([0]);
    harness.markDown(harness.map.osds.size - 1);
    expect(harness.boot(0, { nonce: 105 }).type).toBe("edit");
  });

  test("the sixth mark-down within ten minutes delays the boot", () => {
    flap(5);
    expect(harness.info(0)).toMatchObject({ up: true, nonce: 104 });
    harness.boot(0, { nonce: 7 });
    expect(harness.boot(0, { nonce: 7 })).toMatchObject({
      type: "deferred",
      prerequisite: undefined,
    });
    harness.nowMs += 19_999;
    expect(harness.boot(0, { nonce: 7 }).type).toBe("deferred");
    harness.nowMs += 1;
    expect(harness.boot(0, { nonce: 7 }).type).toBe("edit");
  });

  test("the delay doubles, and a controller stall does not count toward it", () => {
    flap(6);
    harness.nowMs += 20_000;
    harness.boot(0, { nonce: 8 });
    harness.boot(0, { nonce: 9 });
    harness.stall(5_000);
    harness.nowMs += 39_999;
    expect(harness.boot(0, { nonce: 9 }).type).toBe("deferred");
    harness.nowMs += 1;
    expect(harness.boot(0, { nonce: 9 }).type).toBe("edit");
  });
});

const createRequest = (uuid: string) => ({ uuid, host: "h1", deviceClass: "ssd", bytes: 2 ** 40 });

function mapWith(ids: readonly number[], given: object = {}): OsdMap {
  return {
    ...EMPTY_MAP,
    osds: new Map(ids.map((id) => [osdId(id), { ...NEW_OSD, uuid: `u${id}`, ...given }])),
  };
}

describe("a new store gets", () => {
  test.each<[string, OsdMap, string, number]>([
    ["ID 0 in an empty map", mapWith([]), "a", 0],
    ["the lowest free ID", mapWith([0, 1, 3]), "a", 2],
    ["the next ID if there is no gap", mapWith([0, 1]), "a", 2],
    ["its existing ID on a retry", mapWith([0, 1, 3]), "u3", 3],
    [
      "a fresh ID rather than a destroyed one",
      mapWith([0, 1], { destroyed: true, uuid: "" }),
      "a",
      2,
    ],
  ])("%s", (_, map, uuid, osd) => {
    expect(handleOsdCreate(map, createRequest(uuid))).toMatchObject({ type: "edit", osd });
  });
});

test("a created OSD has its UUID and host, and is out until it boots", () => {
  const result = handleOsdCreate(EMPTY_MAP, createRequest("a"));
  expect(result).toMatchObject({ type: "edit", description: "created osd.0 on h1" });
  if (result.type !== "edit") return;
  expect(result.map.osds.get(osdId(0))).toEqual({ ...NEW_OSD, uuid: "a", host: "h1" });
  expect(result.map.reweights.get(osdId(0))).toEqual({ weight: 0, primaryAffinity: 0x10000 });
});

test("a retried osdCreate changes nothing", () => {
  const map = mapWith([0]);
  expect(handleOsdCreate(map, createRequest("u0"))).toMatchObject({ map });
});

test("osdCreate rejects an invalid UUID or host", () => {
  expect(handleOsdCreate(EMPTY_MAP, createRequest(""))).toMatchObject({ code: "INVALID" });
  const host = { ...createRequest("a"), host: "" };
  expect(handleOsdCreate(EMPTY_MAP, host)).toMatchObject({ code: "INVALID" });
});

test("a full map rejects new OSDs but still accepts retries", () => {
  const full = mapWith(Array.from({ length: MAX_OSDS_IN_MAP }, (_, id) => id));
  expect(handleOsdCreate(full, createRequest("a"))).toMatchObject({
    type: "rejected",
    code: "IN_USE",
  });
  expect(handleOsdCreate(full, createRequest("u7"))).toMatchObject({ type: "edit", osd: 7 });
});

const METADATA = {
  uuid: "00000000-0000-4000-8000-000000000000",
  host: "h-1.example_x",
  deviceClass: "ssd",
  address: "[::1]:6800",
  heartbeatAddress: "127.0.0.1:6801",
  version: "0.1.0",
};

const LONGEST_NAME = "h".repeat(MAX_FIELD_LENGTH);

test.each([{}, { deviceClass: "", version: "" }, { host: LONGEST_NAME }])(
  "accepts boot metadata %#",
  (overrides) => {
    expect(checkMetadata({ ...METADATA, ...overrides })).toBe(undefined);
  },
);

test.each([
  { uuid: "" },
  { uuid: "0".repeat(65) },
  { uuid: "a b" },
  { host: "" },
  { host: "hörn" },
  { host: `${LONGEST_NAME}h` },
  { host: "a/b" },
  { deviceClass: "s s" },
  { address: "" },
  { heartbeatAddress: "a\nb" },
  { version: "\u0000" },
])("rejects boot metadata with %o", (overrides) => {
  expect(checkMetadata({ ...METADATA, ...overrides })).toMatchObject({ code: "INVALID" });
});

describe("flap dampening", () => {
  const OPTIONS = { markdownCountMax: 5, markdownPeriod: 600_000 };
  const OSD = osdId(3);

  /** Returns the boot delay after mark-downs at the given times. */
  function delayAfter(downTimesMs: readonly number[], upForMs = 1_000): number {
    const flaps: Flaps = new Map();
    for (const downMs of downTimesMs) recordDown(flaps, OSD, upForMs, OPTIONS, downMs);
    const lastMs = downTimesMs.at(-1) ?? 0;
    expect(bootDelayEnd(flaps, osdId(4), lastMs)).toBe(undefined);
    return (bootDelayEnd(flaps, OSD, lastMs) ?? lastMs) - lastMs;
  }

  const every = (stepMs: number, count: number): number[] =>
    Array.from({ length: count }, (_, index) => 1_000 + index * stepMs);

  const CASES: readonly (readonly [string, readonly number[], number])[] = [
    ["no mark-downs", [], 0],
    ["five mark-downs", every(1_000, 5), 0],
    ["six mark-downs", every(1_000, 6), 20_000],
    ["six simultaneous mark-downs", every(0, 6), 20_000],
    ["seven mark-downs", every(1_000, 7), 40_000],
    ["ten mark-downs", every(1_000, 10), 320_000],
    ["twenty mark-downs", every(1_000, 20), 600_000],
    ["six mark-downs in ten minutes", every(119_999, 6), 20_000],
    ["six mark-downs in over ten minutes", every(120_000, 6), 0],
    ["a seventh mark-down after the period", [...every(1_000, 6), 900_000], 40_000],
  ];
  for (const [name, downTimesMs, delayMs] of CASES) {
    test(`${name}: ${delayMs / 1000} s boot delay`, () =>
      expect(delayAfter(downTimesMs)).toBe(delayMs));
  }

  test("the boot delay expires", () => {
    const flaps: Flaps = new Map();
    for (const downMs of every(0, 6)) recordDown(flaps, OSD, 0, OPTIONS, downMs);
    expect(bootDelayEnd(flaps, OSD, 20_999)).toBe(21_000);
    expect(bootDelayEnd(flaps, OSD, 21_000)).toBe(undefined);
  });

  test("staying up for a full period resets the delay", () => {
    expect(delayAfter(every(1_000, 20), 600_000)).toBe(0);
  });
});

describe("readmission", () => {
  /**
   * Sends a boot request from the same process after a mark-down. `peers` cannot reach its data
   * port.
   */
  function rejoin(osd: number, ...peers: number[]) {
    return harness.boot(osd, {
      nonce: harness.info(osd).nonce,
      wasWronglyDown: true,
      failedChecks: failed(peers),
    });
  }

  function failed(peers: readonly number[]) {
    return peers.map(
      (peer) => ({ peer: osdId(peer), direction: "inbound", port: "data" }) as const,
    );
  }

  test("an OSD stays down until its connectivity check passes, even after a controller failover", () => {
    const reason = "data port unreachable from osd.2";
    harness.markDown(0);
    expect(rejoin(0, 2)).toMatchObject({ code: "LATER", message: reason });
    expect(harness.health.unreachable).toEqual([]);
    harness.advanceWithStats(60, () => rejoin(0, 2));
    expect([harness.down, harness.health.unreachable]).toEqual([[0], [{ osd: 0, reason }]]);
    rejoin(0);
    expect([harness.down, harness.health.unreachable]).toEqual([[], []]);
  });

  test("a failed connectivity check blocks a new process only if the peer is still sending statistics", () => {
    harness.markDown(0);
    harness.advanceWithStats(1, () => {}, [4]);
    expect(harness.boot(0, { failedChecks: failed([2]) }).type).toBe("rejected");
    expect(harness.boot(0, { failedChecks: failed([4]) }).type).toBe("edit");
  });

  test("nodown lets an OSD boot despite a failed connectivity check", () => {
    harness.markDown(0);
    harness.setFlags("nodown");
    expect(rejoin(0, 2).type).toBe("edit");
  });

  test("the readmission delay doubles up to its limit and resets after a stable period", () => {
    harness = new MembershipHarness({ options: { readmissionDelayMax: 30_000 } });
    const secondsDown = (): number => {
      harness.breakLinks("data", [2, 0]);
      let seconds = 0;
      for (; seconds < 100 && rejoin(0).type !== "edit"; seconds++) harness.advanceClock(1_000);
      return seconds;
    };
    expect(Array.from({ length: 4 }, secondsDown)).toEqual([5, 10, 20, 30]);
    expect(harness.state.graces.size).toBe(0);
    harness.advanceClock(600_000);
    expect(secondsDown()).toBe(5);
  });

  test("if two OSDs cannot boot because one peer cannot reach them, that peer is marked down instead", () => {
    const retry = () => [2, 4].map((osd) => rejoin(osd, 0));
    harness.markDown(2, 4);
    harness.advanceWithStats(7, retry);
    expect(harness.down).toEqual([2, 4]);
    harness.advanceWithStats(3, retry);
    expect(harness.down).toEqual([0]);
  });

  test("an OSD that stops trying to boot is no longer listed as unreachable", () => {
    harness.breakLinks("data", [2, 0]);
    harness.advanceClock(31_000);
    expect([harness.down, harness.health.unreachable]).toEqual([[0], []]);
  });

  test("if OSDs on two hosts cannot boot because a third host cannot reach them, its OSDs are marked down instead", () => {
    harness.markDown(2, 4);
    harness.advanceWithStats(10, () => [2, 4].map((osd) => rejoin(osd, 0, 1)));
    expect(harness.down).toEqual([0, 1]);
  });
});
