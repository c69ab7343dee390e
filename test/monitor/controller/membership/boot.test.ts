/** Tests of OSD boot: invariants C5 and C6, CRUSH location, and flap dampening. */
import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../../cluster/map/incremental.ts";
import { NEW_OSD, type OsdInfo } from "../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { bucketOf } from "../../../../crush/map/types.ts";
import { withOsds } from "../../../../monitor/controller/edit/osd-edits.ts";
import {
  checkMetadata,
  findOsdByUuid,
  handleBootRequest,
  handleOsdCreate,
  MAX_FIELD_LENGTH,
  MAX_OSDS_IN_MAP,
} from "../../../../monitor/controller/membership/boot.ts";
import {
  bootDelayEnd,
  type Flaps,
  recordDown,
} from "../../../../monitor/controller/membership/flapping.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { MembershipHarness } from "./membership-harness.ts";

const UUID = "11111111-1111-4111-8111-111111111111";
const HALF_WEIGHT = 0x8000;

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
      const run = harnessWith(osd0);
      const before = run.map;
      expect(run.boot(0, given)).toMatchObject({ type: "refused", code });
      expect(run.map).toBe(before);
      expect(run.boot(0, given)).toMatchObject({ message: expect.stringMatching(message) });
    });
  }

  test("for a nonexistent ID", () => {
    const run = new MembershipHarness();
    const result = run.boot(0, { osd: osdId(99) });
    expect(result).toMatchObject({ type: "refused", code: "NOT_FOUND" });
  });

  test("if the OSD has no CRUSH location and cannot get one", () => {
    const run = new MembershipHarness({ mapOptions: { osd: (osd) => (osd === 0 ? DOWN : {}) } });
    const osd = osdId(12);
    run.publish({
      ...run.map,
      osds: new Map(run.map.osds).set(osd, { ...NEW_OSD, uuid: UUID }),
      reweights: new Map(run.map.reweights).set(osd, { weight: 0, primaryAffinity: 0x10000 }),
    });
    const result = run.boot(12, { osd, host: "rack1" });
    expect(result).toMatchObject({ code: "INVALID", message: expect.stringMatching(/rack1/) });
    expect(run.boot(12, { osd, host: "host9" }).type).toBe("edit");
  });
});

describe("a boot", () => {
  test("records the OSD's addresses and starts a new up interval", () => {
    const run = harnessWith({ ...DOWN, cleanFrom: epoch(1), cleanTo: epoch(1) });
    const metadata = {
      address: "[::1]:1",
      heartbeatAddress: "[::1]:2",
      host: "host0",
      version: "2",
    };
    const result = run.boot(0, { ...metadata, nonce: 5 });
    expect(result).toMatchObject({ type: "edit", description: "osd.0 booted on host0" });
    expect(run.info(0)).toMatchObject({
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

  test("on an unused ID records the store's UUID and first-boot epoch (invariant C6)", () => {
    const run = harnessWith({ ...NEW_OSD, host: "host0" }, 0);
    run.boot(0, { uuid: UUID });
    expect(run.info(0)).toMatchObject({ uuid: UUID, born: 2, upFrom: 2, isNew: false });
  });

  test("of a newly created OSD records its first-boot epoch", () => {
    const run = harnessWith({ ...NEW_OSD, uuid: UUID, host: "host0" }, 0);
    run.boot(0);
    expect(run.info(0)).toMatchObject({ uuid: UUID, born: 2 });
  });

  test("under a destroyed ID inherits nothing from the old store", () => {
    const clean = { cleanFrom: epoch(1), cleanTo: epoch(1) };
    const run = harnessWith({ ...DOWN, ...clean, destroyed: true, uuid: "", upThru: epoch(1) }, 0);
    run.boot(0, { uuid: UUID });
    expect(run.info(0)).toMatchObject({ uuid: UUID, born: 2, destroyed: false, upThru: 0 });
    expect(run.info(0)).toMatchObject({ cleanFrom: 0, cleanTo: 0 });
    expect(run.out).toEqual([]);
  });

  test("keeps the later of the stored and the reported clean interval", () => {
    const run = harnessWith({ ...DOWN, cleanFrom: epoch(0), cleanTo: epoch(1) });
    run.setFlags("noscrub");
    run.boot(0, { cleanFrom: epoch(1), cleanTo: epoch(2) });
    expect(run.info(0)).toMatchObject({ cleanFrom: 1, cleanTo: 2 });
  });

  const weights: readonly (readonly [string, Partial<OsdInfo>, number, boolean, number])[] = [
    ["a first boot sets it to 1", { ...DOWN, isNew: true }, 0, false, 0x10000],
    ["a first boot under noin leaves it at 0", { ...DOWN, isNew: true }, 0, true, 0],
    [
      "a first boot keeps an operator's value",
      { ...DOWN, isNew: true },
      HALF_WEIGHT,
      false,
      HALF_WEIGHT,
    ],
    [
      "it is restored after an automatic mark-out",
      { ...DOWN, weightBeforeOut: HALF_WEIGHT },
      0,
      false,
      HALF_WEIGHT,
    ],
    ["it is not restored under noin", { ...DOWN, weightBeforeOut: HALF_WEIGHT }, 0, true, 0],
    ["a manually marked-out OSD stays out", DOWN, 0, false, 0],
    [
      "an operator's later value wins over the saved one",
      { ...DOWN, weightBeforeOut: HALF_WEIGHT },
      9,
      false,
      9,
    ],
  ];
  for (const [name, osd0, weight, noin, expected] of weights) {
    test(`and the reweight: ${name}`, () => {
      const run = harnessWith(osd0, weight);
      if (noin) run.setFlags("noin");
      run.boot(0);
      expect(run.map.reweights.get(osdId(0))?.weight).toBe(expected);
      const kept = noin ? osd0.weightBeforeOut : undefined;
      expect(run.info(0)).toMatchObject({ up: true, isNew: false, weightBeforeOut: kept });
    });
  }
});

describe("the CRUSH location at boot", () => {
  const hostOf = (run: MembershipHarness): string | undefined => {
    const { crush } = run.map;
    const holder = crush.buckets.find((bucket) => bucket?.items.includes(0));
    return crush.itemNames.get(holder?.id ?? 0);
  };

  test("keeps a manual placement", () => {
    const run = harnessWith({ ...DOWN, host: "elsewhere" });
    run.boot(0, { host: "elsewhere" });
    expect(hostOf(run)).toBe("host0");
  });

  test("follows the disk to another host", () => {
    const run = harnessWith(DOWN);
    run.boot(0, { host: "host5" });
    expect(hostOf(run)).toBe("host5");
    expect(run.info(0).host).toBe("host5");
  });

  test("a replacement disk keeps the CRUSH location, and its boot is rejected on another host", () => {
    const run = harnessWith({ ...DOWN, uuid: UUID, born: epoch(0) });
    expect(run.boot(0, { uuid: UUID, host: "machine" })).toMatchObject({
      code: "MISMATCH",
      message: expect.stringContaining("--host host0"),
    });
    expect(run.boot(0, { uuid: UUID, host: "host0" }).type).toBe("edit");
    expect(hostOf(run)).toBe("host0");
  });

  test("stays if crush-update-on-start is off", () => {
    const run = harnessWith(DOWN);
    run.state.options = { ...run.state.options, crushUpdateOnStart: false };
    run.boot(0, { host: "host5" });
    expect(hostOf(run)).toBe("host0");
  });

  test("stays if the move is impossible", () => {
    const run = harnessWith(DOWN);
    expect(run.boot(0, { host: "rack1" }).type).toBe("edit");
    expect(hostOf(run)).toBe("host0");
  });

  test("creates a new host under the root", () => {
    const run = harnessWith(DOWN);
    run.boot(0, { host: "host77" });
    const { crush } = run.map;
    const root = crush.buckets.find((bucket) => crush.itemNames.get(bucket?.id ?? 0) === "default");
    const names = root?.items.map((item) => crush.itemNames.get(item));
    expect(names).toContain("host77");
    expect(bucketOf(crush, root?.id ?? 0)?.weight).toBe(12 * 0x10000);
  });
});

describe("an OSD changes state once per epoch (invariant C5)", () => {
  test("the earlier incarnation is marked down first, and the boot is deferred", () => {
    const run = new MembershipHarness();
    const first = run.boot(0, { nonce: 5 });
    expect(first).toMatchObject({ type: "deferred", retryMs: undefined });
    expect(first).toMatchObject({ prerequisite: { description: "osd.0 marked down: restarted" } });
    expect(run.info(0)).toMatchObject({ up: false, nonce: 1000, downAt: 2 });
    expect(run.boot(0, { nonce: 5 }).type).toBe("edit");
    expect(run.info(0)).toMatchObject({ up: true, nonce: 5, upFrom: 3 });
  });

  test("the earlier incarnation is marked down even under nodown", () => {
    const run = new MembershipHarness();
    run.setFlags("nodown");
    run.boot(0, { nonce: 5 });
    expect(run.down).toEqual([0]);
  });

  for (const change of [{ up: false }, { nonce: 4 }]) {
    test(`a boot is deferred if the pending map has ${JSON.stringify(change)}`, () => {
      const run = new MembershipHarness();
      const pending = withOsds(run.map, [[osdId(0), change]]);
      const boot = run.bootMessage(0, { nonce: 5 });
      const result = handleBootRequest(run.state, { base: run.map, pending }, boot, run.nowMs);
      expect(result).toMatchObject({ type: "deferred", prerequisite: undefined });
    });
  }

  test("a repeated boot changes nothing", () => {
    const run = new MembershipHarness();
    run.markDown(0);
    run.boot(0);
    const before = run.map;
    expect(run.boot(0)).toMatchObject({ type: "edit", map: before });
    expect(run.map).toBe(before);
  });

  test("a delayed boot request from an old process does not displace the process that holds the session", () => {
    const run = new MembershipHarness();
    expect(run.bootWithoutSession(0, { nonce: 5 })).toMatchObject({
      type: "deferred",
      prerequisite: undefined,
    });
    expect(run.down).toEqual([]);
    run.session(0, undefined);
    expect(run.bootWithoutSession(0, { nonce: 5 })).toMatchObject({ type: "deferred" });
    expect(run.down).toEqual([0]);
    expect(run.bootWithoutSession(0, { nonce: 5 }).type).toBe("edit");
  });

  test("a wrongly marked-down OSD boots again with the same nonce", () => {
    const run = new MembershipHarness();
    run.markDown(0);
    expect(run.boot(0, { nonce: 1000, wasWronglyDown: true }).type).toBe("edit");
    expect(run.info(0)).toMatchObject({ up: true, nonce: 1000, upFrom: 3 });
  });
});

test("noup defers a boot without marking the earlier incarnation down", () => {
  const run = harnessWith({});
  run.setFlags("noup");
  expect(run.boot(0)).toMatchObject({ type: "deferred", prerequisite: undefined });
  expect(run.down).toEqual([]);
  run.setFlags();
  run.boot(0);
  expect(run.boot(0).type).toBe("edit");
});

describe("flapping", () => {
  const flap = (run: MembershipHarness, times: number): void => {
    for (let time = 0; time < times; time += 1) {
      run.boot(0, { nonce: 100 + time });
      run.boot(0, { nonce: 100 + time });
    }
  };

  test("the sixth mark-down within ten minutes delays the boot", () => {
    const run = new MembershipHarness();
    flap(run, 5);
    expect(run.info(0)).toMatchObject({ up: true, nonce: 104 });
    run.boot(0, { nonce: 7 });
    expect(run.boot(0, { nonce: 7 })).toMatchObject({
      type: "deferred",
      prerequisite: undefined,
      retryMs: run.nowMs + 20_000,
    });
    run.nowMs += 19_999;
    expect(run.boot(0, { nonce: 7 }).type).toBe("deferred");
    run.nowMs += 1;
    expect(run.boot(0, { nonce: 7 }).type).toBe("edit");
  });

  test("the delay doubles, and a controller stall does not count toward it", () => {
    const run = new MembershipHarness();
    flap(run, 6);
    run.nowMs += 20_000;
    run.boot(0, { nonce: 8 });
    run.boot(0, { nonce: 9 });
    run.stall(5_000);
    expect(run.boot(0, { nonce: 9 })).toMatchObject({ retryMs: run.nowMs + 40_000 });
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
  const cases: readonly (readonly [string, OsdMap, string, number])[] = [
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
  ];
  for (const [name, map, uuid, osd] of cases) {
    test(name, () => {
      expect(handleOsdCreate(map, createRequest(uuid))).toMatchObject({ type: "edit", osd });
    });
  }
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
    type: "refused",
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

const longest = "h".repeat(MAX_FIELD_LENGTH);

const VALID_METADATA: readonly Partial<typeof METADATA>[] = [
  {},
  { deviceClass: "", version: "" },
  { host: longest },
];
const INVALID_METADATA: readonly Partial<typeof METADATA>[] = [
  { uuid: "" },
  { uuid: "0".repeat(65) },
  { uuid: "a b" },
  { host: "" },
  { host: "hörn" },
  { host: `${longest}h` },
  { host: "a/b" },
  { deviceClass: "s s" },
  { address: "" },
  { heartbeatAddress: "a\nb" },
  { version: "\u0000" },
];

for (const given of VALID_METADATA) {
  test(`accepts ${JSON.stringify(given).slice(0, 40)}`, () => {
    expect(checkMetadata({ ...METADATA, ...given })).toBe(undefined);
  });
}
for (const given of INVALID_METADATA) {
  test(`rejects ${JSON.stringify(given).slice(0, 40)}`, () => {
    expect(checkMetadata({ ...METADATA, ...given })).toMatchObject({ code: "INVALID" });
  });
}

test("accepts an osdCreate request without addresses", () => {
  const { uuid, host, deviceClass } = METADATA;
  expect(checkMetadata({ uuid, host, deviceClass })).toBe(undefined);
});

test("finds an OSD by its store UUID", () => {
  const map = buildOsdMap({ racks: 1, hosts: 1, osds: 2 });
  expect(findOsdByUuid(map, "00000000-0000-4000-8000-000000000001")).toBe(osdId(1));
  expect(findOsdByUuid(map, "another")).toBe(undefined);
});

describe("flap dampening", () => {
  const OPTIONS = { markdownCountMax: 5, markdownPeriod: 600_000 };
  const OSD = osdId(3);

  /** Returns the boot delay after mark-downs at the given times. */
  function delayAfter(downsMs: readonly number[], upForMs = 1_000): number {
    const flaps: Flaps = new Map();
    for (const downMs of downsMs) recordDown(flaps, { osd: OSD, upForMs }, OPTIONS, downMs);
    const lastMs = downsMs.at(-1) ?? 0;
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
  for (const [name, downsMs, delayMs] of CASES) {
    test(`${name}: ${delayMs / 1000} s boot delay`, () =>
      expect(delayAfter(downsMs)).toBe(delayMs));
  }

  test("the boot delay expires", () => {
    const flaps: Flaps = new Map();
    for (const downMs of every(0, 6)) recordDown(flaps, { osd: OSD, upForMs: 0 }, OPTIONS, downMs);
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
  function rejoin(run: MembershipHarness, osd: number, ...peers: number[]) {
    return run.boot(osd, {
      nonce: run.info(osd).nonce,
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
    const run = new MembershipHarness();
    const reason = "data port unreachable from osd.2";
    run.markDown(0);
    expect(rejoin(run, 0, 2)).toMatchObject({ code: "LATER", message: reason });
    expect(run.health.unreachable).toEqual([]);
    run.advanceWithStats(60, () => rejoin(run, 0, 2));
    expect([run.down, run.health.unreachable]).toEqual([[0], [{ osd: 0, reason }]]);
    rejoin(run, 0);
    expect([run.down, run.health.unreachable]).toEqual([[], []]);
  });

  test("a failed connectivity check blocks a new process only if the peer is still sending statistics", () => {
    const run = new MembershipHarness();
    run.markDown(0);
    run.advanceWithStats(1, () => {}, [4]);
    expect(run.boot(0, { failedChecks: failed([2]) }).type).toBe("refused");
    expect(run.boot(0, { failedChecks: failed([4]) }).type).toBe("edit");
  });

  test("nodown lets an OSD boot despite a failed connectivity check", () => {
    const run = new MembershipHarness();
    run.markDown(0);
    run.setFlags("nodown");
    expect(rejoin(run, 0, 2).type).toBe("edit");
  });

  test("the readmission delay doubles up to its limit and resets after a stable period", () => {
    const run = new MembershipHarness({ options: { readmissionDelayMax: 30_000 } });
    const secondsDown = (): number => {
      run.breakLinks("data", [2, 0]);
      let seconds = 0;
      for (; seconds < 100 && rejoin(run, 0).type !== "edit"; seconds++) run.advanceClock(1_000);
      return seconds;
    };
    expect(Array.from({ length: 4 }, secondsDown)).toEqual([5, 10, 20, 30]);
    expect(run.state.graces.size).toBe(0);
    run.advanceClock(600_000);
    expect(secondsDown()).toBe(5);
  });

  test("if two OSDs cannot boot because one peer cannot reach them, that peer is marked down instead", () => {
    const run = new MembershipHarness();
    const retry = () => [2, 4].map((osd) => rejoin(run, osd, 0));
    run.markDown(2, 4);
    run.advanceWithStats(7, retry);
    expect(run.down).toEqual([2, 4]);
    run.advanceWithStats(3, retry);
    expect(run.down).toEqual([0]);
  });

  test("an OSD that stops trying to boot is no longer listed as unreachable", () => {
    const run = new MembershipHarness();
    run.breakLinks("data", [2, 0]);
    run.advanceClock(31_000);
    expect([run.down, run.health.unreachable]).toEqual([[0], []]);
  });

  test("if OSDs on two hosts cannot boot because a third host cannot reach them, its OSDs are marked down instead", () => {
    const run = new MembershipHarness();
    run.markDown(2, 4);
    run.advanceWithStats(10, () => [2, 4].map((osd) => rejoin(run, osd, 0, 1)));
    expect(run.down).toEqual([0, 1]);
  });
});
