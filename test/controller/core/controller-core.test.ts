import { beforeEach, describe, expect, test } from "vitest";
import type { UpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { MAX_REQUESTS_PER_EPOCH } from "../../../cluster/map/epoch-record.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import { diffMaps, EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { validateMap } from "../../../cluster/map/validate.ts";
import { createInitialMap } from "../../../controller/core/controller-core.ts";
import { ControllerHarness, commandDone, MAP, OPERATOR, SETTINGS } from "./controller-harness.ts";

const NOOUT = { type: "flagSet", flags: ["noout"] } as const;
const NOSCRUB = { type: "flagSet", flags: ["noscrub"] } as const;
const UNSET = { type: "flagUnset", flags: ["noout"] } as const;

let harness: ControllerHarness;

beforeEach(() => {
  harness = new ControllerHarness();
});

describe("a command", () => {
  test("gets its response only after its epoch is published", () => {
    const callId = harness.sendCommand(NOOUT);
    harness.advance(10_000);
    expect(harness.effectsOf("publish")).toMatchObject([{ map: { epoch: 2 } }]);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.commit();
    expect(harness.responseTo(callId)).toEqual({ ...commandDone(2), text: "set noout" });
    expect(harness.map.flags).toEqual(new Set(["noout"]));
  });

  test("is rejected immediately, even while an epoch is in flight", () => {
    harness.sendCommand(NOOUT);
    harness.endBatch();
    const callId = harness.sendCommand({ type: "osdOut", osds: [osdId(99)] });
    expect(harness.responseTo(callId)).toMatchObject({ type: "rejected", code: "NOT_FOUND" });
  });

  test("completes immediately if it is a no-op and nothing is pending", () => {
    expect(harness.execute(UNSET)).toMatchObject(commandDone(1));
  });

  test("waits for the in-flight epoch that made it a no-op", () => {
    harness.sendCommand(NOOUT);
    harness.endBatch();
    const callId = harness.sendCommand(NOOUT);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.commit();
    expect(harness.responseTo(callId)).toMatchObject(commandDone(2));
  });

  test("shares an epoch with others in the same batch window", () => {
    const calls = [
      harness.sendCommand(NOOUT),
      harness.sendCommand(NOSCRUB),
      harness.sendOsdDown(3),
    ];
    expect(harness.effectsOf("publish")).toEqual([]);
    expect(harness.effectsOf("wake")).toHaveLength(1);
    harness.endBatch();
    harness.commit();
    for (const callId of calls) expect(harness.responseTo(callId)).toMatchObject(commandDone(2));
    const [{ record } = {}] = harness.effectsOf("publish");
    expect(record?.causes).toEqual([
      { author: "ops", what: "set noout" },
      { author: "ops", what: "set noscrub" },
      { author: "ops", what: "osd.3 marked down" },
    ]);
    expect(record?.requests).toEqual(["r1", "r2", "r3"]);
  });

  test("goes into the next epoch while one is in flight", () => {
    harness.sendCommand(NOOUT);
    harness.endBatch();
    const callId = harness.sendCommand(NOSCRUB);
    harness.endBatch();
    expect(harness.effectsOf("publish")).toHaveLength(1);
    harness.commit();
    harness.endBatch();
    expect(harness.effectsOf("publish").map(({ map }) => map.epoch)).toEqual([2, 3]);
    expect(harness.responseTo(callId)).toBeUndefined();
    harness.commit();
    expect(harness.responseTo(callId)).toMatchObject(commandDone(3));
  });

  test("creates no epoch if it is reverted within the batch window", () => {
    const calls = [harness.sendCommand(NOOUT), harness.sendCommand(UNSET)];
    expect(harness.publishAll()).toBe(0);
    for (const callId of calls) expect(harness.responseTo(callId)).toMatchObject(commandDone(1));
  });

  test("is rejected with LATER while the pending epoch is full", () => {
    harness.sendCommand(NOSCRUB);
    harness.endBatch();
    const flip = (index: number) => (index % 2 === 0 ? NOOUT : UNSET);
    const calls = Array.from({ length: MAX_REQUESTS_PER_EPOCH + 1 }, (_, at) =>
      harness.sendCommand(flip(at)),
    );
    const last = calls.at(-1) ?? 0;
    expect(harness.responseTo(last)).toMatchObject({ type: "rejected", code: "LATER" });
    const others = calls.slice(0, -1);
    expect(others.every((callId) => harness.responseTo(callId) === undefined)).toBe(true);
    harness.commit();
    harness.publishAll();
    expect(others.every((callId) => harness.responseTo(callId)?.type === "commandDone")).toBe(true);
  });

  test("is rejected if its message type is unsupported", () => {
    const callId = harness.send("osd.1", { type: "probed", nonce: 1, wallMs: 0, records: [] });
    expect(harness.responseTo(callId)).toMatchObject({
      type: "rejected",
      code: "INVALID",
      message: expect.stringContaining("probed"),
    });
  });
});

describe("a deposed controller", () => {
  test("responds notController to all waiting requests and stops publishing", () => {
    const inFlight = harness.sendCommand(NOOUT);
    harness.endBatch();
    const pendingCall = harness.sendCommand(NOSCRUB);
    const dependent = harness.sendCommand(NOOUT);
    const booting = harness.boot(3, { nonce: 7_777 });
    harness.step({ type: "deposed" });
    for (const callId of [inFlight, pendingCall, dependent, booting]) {
      expect(harness.responseTo(callId)).toEqual({ type: "notController" });
    }
    harness.advance(60_000);
    harness.step({ type: "timerFired" });
    harness.step({ type: "balanced", base: MAP, changes: undefined });
    expect(harness.effectsOf("publish")).toHaveLength(1);
    expect(harness.execute(NOOUT)).toEqual({ type: "notController" });
    expect(harness.responseTo(harness.send(OPERATOR, { type: "queryHealth" }))).toEqual({
      type: "notController",
    });
  });

  test("does not log changes that were not published", () => {
    harness.sendCommand(NOOUT);
    harness.endBatch();
    harness.step({ type: "deposed" });
    expect(harness.events).toEqual([expect.stringContaining(" elected; health is ")]);
  });

  test("starts its next term without the old pending changes", () => {
    harness.sendCommand(NOOUT);
    harness.endBatch();
    harness.sendCommand(NOSCRUB);
    harness.step({ type: "deposed" });
    harness.elect();
    expect(harness.publishAll()).toBe(0);
    expect(harness.map.flags).toEqual(new Set());
    expect(harness.execute(NOOUT)).toBeUndefined();
    harness.publishAll();
    expect(harness.map.flags).toEqual(new Set(["noout"]));
  });

  test("ignores late results from the previous term", () => {
    harness.step({ type: "deposed" });
    harness.elect();
    harness.step({ type: "probed", osd: osdId(3), result: "refused" });
    harness.step({ type: "balanced", base: EMPTY_MAP, changes: undefined });
    harness.step({ type: "timerFired" });
    expect(harness.publishAll()).toBe(0);
  });
});

describe("an election", () => {
  test("creates the initial map in a new cluster", () => {
    harness = new ControllerHarness({ elected: { map: EMPTY_MAP, oldestEpoch: epoch(0) } });
    expect(harness.publishAll()).toBe(1);
    expect(harness.events).toEqual([
      expect.stringContaining(" elected;"),
      "created the initial OSD map",
    ]);
    expect(harness.map.crush.rules).toHaveLength(1);
  });

  test("publishes nothing in an existing cluster", () => {
    expect(harness.publishAll()).toBe(0);
  });

  test("is an error while a term is active", () => {
    expect(() => harness.elect()).toThrow(
      expect.objectContaining({
        name: "AssertionError",
        message: expect.stringContaining("elected"),
      }),
    );
  });
});

describe("a retried request", () => {
  test("waits with the original while it is pending or in flight, and is applied once", () => {
    const first = harness.sendOsdDown(3);
    const pendingCall = harness.sendCommand({ type: "osdDown", osds: [osdId(3)] }, "r1");
    harness.endBatch();
    const inFlight = harness.sendCommand({ type: "osdDown", osds: [osdId(3)] }, "r1");
    expect(harness.responseTo(pendingCall)).toBeUndefined();
    expect(harness.responseTo(inFlight)).toBeUndefined();
    harness.commit();
    expect(harness.responseTo(first)).toMatchObject(commandDone(2));
    for (const callId of [pendingCall, inFlight]) {
      expect(harness.responseTo(callId)).toEqual(harness.responseTo(first));
    }
    expect(harness.publishAll()).toBe(0);
  });

  test("returns its original epoch, even from a new controller", () => {
    harness.sendCommand(NOOUT, "mine");
    harness.publishAll();
    harness.sendCommand(UNSET);
    harness.publishAll();
    expect(harness.execute(NOOUT, "mine")).toMatchObject(commandDone(2));
    const next = new ControllerHarness({
      elected: { map: harness.map, requests: [{ requests: ["mine"], epoch: epoch(2) }] },
    });
    expect(next.execute(NOOUT, "mine")).toMatchObject(commandDone(2));
    expect([harness.map.flags.size, next.map.flags.size]).toEqual([0, 0]);
  });

  test("is evaluated again if the original was rejected", () => {
    const create = { type: "osdNew", uuid: "u", osd: osdId(3) } as const;
    expect(harness.execute(create, "mine")).toMatchObject({ type: "rejected" });
    harness.sendCommand({ type: "flagSet", flags: ["noup"] }, "mine");
    expect(harness.publishAll()).toBe(1);
  });
});

describe("changed settings", () => {
  test("take effect immediately", () => {
    harness.step({
      type: "settingsChanged",
      settings: { ...SETTINGS, absenceInterval: 1_000_000, downOutInterval: 5_000 },
    });
    harness.sendOsdDown(3);
    harness.publishAll();
    harness.runFor(7_000);
    expect(harness.events).toContainEqual(expect.stringMatching(/^osd\.3 marked out: .* 5 s$/));
  });

  test("shorten a balancer interval that is already running", () => {
    harness = new ControllerHarness({ settings: { balancerInterval: 86_400_000 } });
    harness.reportAllStats();
    harness.runFor(10_000);
    expect(harness.effectsOf("balance")).toEqual([]);
    harness.step({ type: "settingsChanged", settings: { ...SETTINGS, balancerInterval: 5_000 } });
    harness.runFor(1_500);
    expect(harness.effectsOf("balance")).toHaveLength(1);
  });

  test("are kept between terms, as is the wall clock offset", () => {
    harness.step({ type: "deposed" });
    harness.step({ type: "settingsChanged", settings: { ...SETTINGS, balancer: "off" } });
    harness.state.wallOffsetMs = 5_000_000;
    harness.elect();
    harness.reportAllStats();
    harness.sendCommand(NOOUT);
    harness.runFor(120_000);
    expect(harness.effectsOf("balance")).toEqual([]);
    expect(harness.effectsOf("publish")[0]?.record.wallMs).toBe(6_000_000 + 50);
  });
});

describe("a balancer plan", () => {
  const pg = { pool: poolId(1), seed: 0 };
  const rawOsds = placementOf(MAP).pgToRaw(pg).osds;
  const from = osdId(assertDefined(rawOsds[0], "an OSD"));
  const to = assertDefined(
    [...MAP.osds.keys()].find((osd) => !rawOsds.includes(osd)),
    "another OSD",
  );
  const changes: UpmapChanges = { set: [[pg, [{ from, to }]]], remove: [], removeFull: [] };

  beforeEach(() => {
    harness = new ControllerHarness({ settings: { balancerInterval: 1_000 } });
    harness.reportAllStats();
    harness.runFor(3_000);
    expect(harness.effectsOf("balance")).toEqual([
      { type: "balance", map: MAP, maxMisplacedRatio: 0.05, pools: [1] },
    ]);
  });

  test("is applied, and the balancer runs again", () => {
    harness.step({ type: "balanced", base: MAP, changes });
    expect(harness.publishAll()).toBe(1);
    expect(harness.effectsOf("publish").at(-1)?.record.causes).toEqual([
      { author: "mon.1 balancer", what: expect.stringMatching(/upmaps .*1 PG$/) },
    ]);
    harness.reportAllStats();
    harness.runFor(3_000);
    expect(harness.effectsOf("balance")).toHaveLength(2);
  });

  test("is discarded if its inputs have changed", () => {
    harness.sendCommand({ type: "osdReweight", osd: from, weight: 0.5 });
    harness.step({ type: "balanced", base: MAP, changes });
    harness.publishAll();
    expect(harness.map.pgUpmapItems.size).toBe(0);
  });

  test("without changes is not computed again until the map or the settings change", () => {
    const countAfter = (change: () => unknown): number => {
      harness.step({ type: "balanced", base: harness.map, changes: { ...changes, set: [] } });
      change();
      harness.publishAll();
      harness.reportAllStats();
      harness.runFor(3_000);
      return harness.effectsOf("balance").length;
    };
    const settings = { ...harness.state.settings, maxMisplacedRatio: 0.5 };
    expect(countAfter(() => {})).toBe(1);
    expect(countAfter(() => harness.sendCommand(NOOUT))).toBe(2);
    expect(countAfter(() => harness.step({ type: "settingsChanged", settings }))).toBe(3);
  });

  test("that fails does not block the next one", () => {
    harness.step({ type: "balanced", base: harness.map, changes: undefined });
    expect(harness.publishAll()).toBe(0);
    harness.runFor(3_000);
    expect(harness.effectsOf("balance")).toHaveLength(2);
  });
});

test("the initial map is valid and has one replicated rule", () => {
  const { map, description } = createInitialMap(EMPTY_MAP);
  expect(description).toBe("created the initial OSD map");
  expect(validateMap(map)).toEqual([]);
  expect(diffMaps(EMPTY_MAP, map)?.map.epoch).toBe(1);
  expect(map.crush.rules).toHaveLength(1);
  expect(map.features).toEqual(ALL_FEATURES);
});

test("the initial rule places replicas on different hosts", () => {
  harness = new ControllerHarness({ elected: { map: EMPTY_MAP } });
  harness.publishAll();
  for (let osd = 0; osd < 3; osd++) {
    const uuid = `33333333-0000-4000-8000-00000000000${osd}`;
    harness.sendCommand({ type: "osdNew", uuid, osd: undefined });
    harness.publishAll();
    harness.boot(osd, { host: `host${osd}` });
    harness.publishAll();
  }
  const pool = { name: "rbd", pgNum: 8, size: 3, minSize: 2, application: "", confirm: true };
  harness.sendCommand({ type: "poolCreate", ...pool });
  harness.publishAll();
  for (let seed = 0; seed < 8; seed++) {
    const { osds } = placementOf(harness.map).pgToUp({ pool: poolId(1), seed });
    expect([...osds].sort()).toEqual([0, 1, 2]);
  }
});
