import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { PgStateName } from "../../../cluster/map/pg-state.ts";
import { countPlaced } from "../../../controller/commands/layout-rules.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { pg, pgStat, primary, withDown, withOut } from "../stats/stats-fixture.ts";
import { ControllerHarness } from "./controller-harness.ts";

/** Of six OSDs, the brake lets one be out and not rebuilt. */
const MAP = buildOsdMap({ racks: 1, hosts: 6, osds: 1 }, { pools: [{ pgNum: 1 }] });
const PG = pg("1.0");
const [FIRST = 0, SECOND = 0, THIRD = 0] = [...MAP.osds.keys()].filter(
  (osd) => osd !== primary(MAP, PG),
);

class Cluster extends ControllerHarness {
  constructor(map = MAP) {
    super({ elected: { map }, settings: { downOutInterval: 1_000 } });
  }

  /** Returns whether the OSD is then marked out. */
  kill(osd: number): boolean {
    this.sendOsdDown(osd);
    this.runFor(3_000);
    return this.map.reweights.get(osdId(osd))?.weight === 0;
  }

  report(...states: PgStateName[]): void {
    this.sendStats(primary(this.map, PG), { pgs: [pgStat(PG, { sequence: this.nowMs, states })] });
    this.runFor(2_000);
  }
}

test.each<[PgStateName[], boolean]>([
  [["active", "clean"], true],
  [["active", "remapped", "backfilling"], true],
  [["active", "degraded"], false],
  [["active", "undersized"], false],
  [["active", "clean", "stale"], false],
  [["peering"], false],
  [[], false],
])("after a PG reports %j, the next failed OSD is marked out: %s", (states, isOut) => {
  const cluster = new Cluster();
  expect(cluster.kill(FIRST)).toBe(true);
  cluster.report(...states);
  expect(cluster.kill(SECOND)).toBe(isOut);
});

test("a report from before the failure proves nothing", () => {
  const cluster = new Cluster();
  cluster.report("active", "clean");
  expect([cluster.kill(FIRST), cluster.kill(SECOND)]).toEqual([true, false]);
});

test("a new controller knows the rebuilt OSDs, and stops failures that outpace recovery", () => {
  const old = new Cluster();
  old.kill(FIRST);
  old.report("active", "clean");
  const cluster = new Cluster(old.map);
  expect([cluster.kill(SECOND), cluster.kill(THIRD)]).toEqual([true, false]);
});

test("an OSD that has returned must be rebuilt again", () => {
  const cluster = new Cluster();
  cluster.kill(FIRST);
  cluster.report("active", "clean");
  cluster.boot(FIRST);
  cluster.runFor(2_000);
  expect([cluster.kill(FIRST), cluster.kill(SECOND)]).toEqual([true, false]);
});

test("a running OSD is rebuilt only when it has been drained", () => {
  const cluster = new Cluster();
  cluster.report("active", "clean");
  cluster.force({ type: "osdOut", osds: [osdId(FIRST)] });
  cluster.runFor(2_000);
  cluster.report("active", "remapped");
  cluster.report("active", "clean", "remapped");
  expect([...cluster.map.rebuiltOsds]).toEqual([]);
  cluster.report("active", "clean");
  expect([...cluster.map.rebuiltOsds]).toEqual([FIRST]);
});

test("an automatic pool keeps its replicas when most of each host's weight is dead", () => {
  const full = buildOsdMap({ racks: 1, hosts: 3, osds: 8 }, { pools: [{ pgNum: 32 }] });
  const dead = [...full.osds.keys()].filter((osd) => osd % 8 !== 0);
  const map = withOut(withDown(full, ...dead), ...dead);
  expect(countPlaced(map, PG.pool)).toBeLessThan(3);
  const cluster = new Cluster({ ...map, automaticPools: new Map([[PG.pool, true]]) });
  cluster.reportAllStats();
  cluster.runFor(2_000);
  expect(countPlaced(cluster.map, PG.pool)).toBe(3);
});
