import { beforeEach, describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { isOsdIn } from "../../../controller/stats/osd-stats.ts";
import {
  addOsd,
  balanced,
  copiesOf,
  countMoved,
  planned,
  rebuilt,
} from "../../cluster/balancer/change-series.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { fullReports } from "../stats/stats-fixture.ts";
import { ControllerHarness, OPERATOR } from "./controller-harness.ts";

const FIRST_MAP = balanced(
  buildOsdMap({ racks: 1, hosts: 7, osds: 1 }, { pools: [{ pgNum: 64 }] }),
);
/** A planned addition leaves upmap items from and to many OSDs. */
const MAP = planned(FIRST_MAP, addOsd(FIRST_MAP, "host0"));
const PGS_PER_OSD = 24;
const COUNTDOWN_MS = 5_000;
const REBUILD: Command = { type: "osdRebuild" };
const OUT: Command = { type: "osdOut", osds: [osdId(3)] };

let harness: ControllerHarness;

function start(map = MAP): void {
  const settings = { autoscaler: "off", downOutInterval: COUNTDOWN_MS } as const;
  harness = new ControllerHarness({ elected: { map }, settings });
  for (const { osd, pgs } of fullReports(map, () => ({ objects: 5, bytes: 1 })))
    harness.sendStats(osd, { pgs });
}

beforeEach(() => start());

function fail(...osds: number[]): void {
  harness.force({ type: "osdDown", osds: osds.map(osdId) });
  harness.runFor(1_500);
}

const movedSince = (map: OsdMap) => countMoved(copiesOf(map), copiesOf(harness.map));
const countFallbacks = () => harness.events.filter((text) => text.includes("CRUSH")).length;
const listOutOsds = () => [...MAP.osds.keys()].filter((osd) => !isOsdIn(harness.map, osd));

describe("a rebuild", () => {
  test.each([
    ["the countdown", () => harness.runFor(COUNTDOWN_MS)],
    ["rebuild now", () => harness.force(REBUILD)],
    ["osd out", () => harness.force(OUT)],
  ])("that starts with %s moves only the lost copies, and ends balanced", (_, markOut) => {
    fail(3);
    expect(harness.map.pgUpmapItems).toBe(MAP.pgUpmapItems);
    markOut();
    expect([movedSince(MAP), movedSince(balanced(harness.map))]).toEqual([PGS_PER_OSD, 0]);
    expect(harness.effectsOf("balance")).toHaveLength(1);
  });

  test("is previewed with its plan", () => {
    const commands: Command[] = [{ type: "osdDown", osds: [osdId(3)] }, OUT];
    const callId = harness.send(OPERATOR, { type: "preview", commands });
    while (harness.term.previews.length > 0) harness.endBatch();
    const impact = { bytes: PGS_PER_OSD, mayRebalance: false };
    expect(harness.responseTo(callId)).toMatchObject({ impact });
  });

  test("of two OSDs needs no second plan between their mark-outs", () => {
    fail(3);
    fail(5);
    harness.holdsPlans = true;
    harness.runFor(COUNTDOWN_MS);
    expect(movedSince(rebuilt(MAP, [3, 5].map(osdId)))).toBe(0);
    expect(movedSince(MAP)).toBe(2 * PGS_PER_OSD);
    expect(countFallbacks()).toBe(0);
  });

  test("does not wait for its plan", () => {
    harness.holdsPlans = true;
    fail(3);
    harness.runFor(COUNTDOWN_MS - 1_000);
    expect(listOutOsds()).toEqual([3]);
    expect(countFallbacks()).toBe(1);
    const { pgUpmapItems } = harness.map;
    harness.finishPlan();
    harness.runFor(1_500);
    expect(harness.map.pgUpmapItems).toBe(pgUpmapItems);
  });

  test("logs the lack of a plan, although the OSD's previous failure had one", () => {
    fail(3);
    harness.force(REBUILD);
    harness.holdsPlans = true;
    harness.boot(3);
    harness.publishAll();
    fail(3);
    harness.force(OUT);
    expect(countFallbacks()).toBe(1);
  });

  test("ignores a plan from before another OSD failed", () => {
    const [outdated, unplanned] = [false, true].map((holdsPlans) => {
      start();
      harness.holdsPlans = holdsPlans;
      fail(3);
      harness.force({ type: "osdDown", osds: [osdId(5)] });
      harness.force(OUT);
      return copiesOf(harness.map);
    });
    expect(outdated).toEqual(unplanned);
  });
});

describe("an OSD that returns", () => {
  test.each([0, 3, 6])(
    "restores the old placement, after balancing and a failover: osd.%i",
    (osd) => {
      fail(osd);
      harness.force(REBUILD);
      start(balanced(harness.map));
      harness.holdsPlans = true;
      harness.boot(osd);
      harness.publishAll();
      expect([listOutOsds(), movedSince(MAP)]).toEqual([[], 0]);
    },
  );

  test("keeps its claim through a plan that does not affect it", () => {
    const failed = rebuilt(MAP, [osdId(7)]);
    const returned = { ...planned(failed, failed), osds: MAP.osds, reweights: MAP.reweights };
    expect(copiesOf(returned).filter((osd) => osd === 7)).toHaveLength(PGS_PER_OSD);
  });

  test("leaves no items behind, however often it fails", () => {
    const { osds, reweights } = MAP;
    let map = MAP;
    for (const osd of [3, 5, 3, 5]) map = { ...rebuilt(map, [osdId(osd)]), osds, reweights };
    expect(map.pgUpmapItems).toEqual(rebuilt(MAP, [osdId(5)]).pgUpmapItems);
    expect(balanced(map).pgUpmapItems).toEqual(MAP.pgUpmapItems);
  });
});

describe("rebuild now", () => {
  test("respects noout", () => {
    fail(3);
    harness.force({ type: "flagSet", flags: ["noout"] });
    harness.force(REBUILD);
    expect(listOutOsds()).toEqual([]);
  });

  test("respects min-in-ratio, even if repeated", () => {
    fail(1, 2, 3, 4);
    for (let count = 0; count < 2; count++) harness.force(REBUILD);
    expect(listOutOsds()).toEqual([1, 2]);
  });
});

test.each([32, 256])("a new pool of %i PGs is balanced in its first epoch", (pgNum) => {
  harness.holdsPlans = true;
  harness.sendCommand({ type: "poolCreate", name: "new", pgNum, application: "", confirm: false });
  // Another epoch does not invalidate the plan of a large pool.
  harness.force({ type: "flagSet", flags: ["noscrub"] });
  expect(harness.map.pools.has(poolId(2))).toBe(pgNum === 32);
  if (pgNum > 32) harness.finishPlan();
  harness.publishAll();
  const { osds } = placementOf(harness.map).mapPool(poolId(2), "up");
  const counts = [...MAP.osds.keys()].map((osd) => osds.filter((each) => each === osd).length);
  expect([new Set(counts), movedSince(MAP)]).toEqual([new Set([(3 * pgNum) / 8]), 0]);
});
