import { describe, expect, test } from "vitest";
import { planMonitorBudget, planOsdBudget } from "../../../admin/daemon/disruption-budgets.ts";
import { epoch, type OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { buildErasureMap } from "../../controller/commands/erasure-fixture.ts";
import { cleanReports } from "../../controller/commands/fixture.ts";

const NO_EVICTIONS = { minAvailable: "100%" };

describe("K3: the budget of OSDs", () => {
  const build = (minSize: number) =>
    buildOsdMap({ racks: 1, hosts: 3, osds: 2 }, { pools: [{ pgNum: 32, minSize }] });
  const pods = (...osds: number[]) => osds.map((osd) => `kelp-osd-${osd}`);

  interface Situation {
    readonly down?: readonly number[];
    readonly out?: readonly number[];
    /** The OSDs whose PGs lack a replica. */
    readonly degraded?: readonly number[];
    readonly minSize?: number;
    readonly podOf?: (osd: OsdId) => string | undefined;
  }

  function plan(situation: Situation) {
    const { down = [], out = [], degraded = down, minSize = 2 } = situation;
    const { podOf = (osd) => `kelp-osd-${osd}` } = situation;
    const base = build(minSize);
    const map: OsdMap = {
      ...base,
      osds: new Map(
        [...base.osds].map(([osd, info]) => [osd, { ...info, up: !down.includes(osd) }]),
      ),
      reweights: new Map(
        [...base.reweights].map(([osd, entry]) => [
          osd,
          out.includes(osd) ? { ...entry, weight: 0 } : entry,
        ]),
      ),
    };
    const reports = cleanReports(out.length > 0 ? map : base, ({ acting }) =>
      acting.some((osd) => degraded.includes(osd)) ? { state: pgState("active", "degraded") } : {},
    );
    return planOsdBudget("kelp", map, { reports: () => reports, remappedAt: epoch(0) }, podOf);
  }

  test("allows one eviction in a clean cluster", () => {
    expect(plan({})).toEqual({ pods: pods(0, 1, 2, 3, 4, 5), minAvailable: 5 });
  });

  test("lets only the rest of its host follow a stopped OSD", () => {
    expect(plan({ down: [2] })).toEqual({ pods: pods(0, 1, 4, 5), minAvailable: 4 });
    expect(plan({ down: [2, 3] })).toEqual({ pods: pods(0, 1, 4, 5), minAvailable: 4 });
  });

  test("protects every running OSD when two hosts have failures", () => {
    expect(plan({ down: [0, 2] })).toEqual({ pods: pods(1, 3, 4, 5), minAvailable: 4 });
  });

  test("allows no eviction while PGs are degraded or have no replica to spare", () => {
    expect(plan({ degraded: [0] }).minAvailable).toBe(6);
    expect(plan({ minSize: 3 }).minAvailable).toBe(6);
  });

  test("allows no eviction after which an erasure-coded pool would refuse writes", () => {
    const map = buildErasureMap("2+1", [1, 1, 1]);
    const stats = { reports: () => cleanReports(map), remappedAt: epoch(0) };
    expect(planOsdBudget("kelp", map, stats, (osd) => `kelp-osd-${osd}`).minAvailable).toBe(
      map.osds.size,
    );
  });

  test("ignores a failed disk once its data has been rebuilt", () => {
    expect(plan({ down: [0], out: [0] })).toEqual({ pods: pods(1, 2, 3, 4, 5), minAvailable: 4 });
  });

  test("allows no eviction until the pod of every running OSD is known", () => {
    expect(plan({ podOf: (osd) => (osd === 1 ? undefined : `kelp-osd-${osd}`) })).toEqual(
      NO_EVICTIONS,
    );
  });

  test("names only pods of the release, each once", () => {
    const names = ["kelp-osd-0", "kelp-osd-0", "kelp-osd-2", "server", "kelp-osd-", "kelp-osd-1 x"];
    expect(plan({ podOf: (osd) => names[osd] })).toEqual({ pods: pods(0, 2), minAvailable: 1 });
  });
});

describe("K3: the budget of monitors", () => {
  /** Each character is a monitor, and "+" one in the quorum. The first runs the controller. */
  const plan = (states: string, prefix = "kelp-monitor") =>
    planMonitorBudget(
      "kelp",
      [...states].map((state, index) => ({
        name: index === 0 ? "127.0.0.1:2181" : `${prefix}-${index}.kelp-monitor.kelp.svc:2181`,
        isInQuorum: state === "+",
        isLeader: false,
      })),
      `${prefix}-0`,
    );

  test.each([
    ["+++", [0, 1, 2], 2],
    ["+-+", [0, 2], 2],
    ["+", [0], 1],
    ["++++-", [0, 1, 2, 3], 3],
    ["+++--", [0, 1, 2], 3],
  ])("keeps a majority of %s", (states, ids, minAvailable) => {
    expect(plan(states)).toEqual({ pods: ids.map((id) => `kelp-monitor-${id}`), minAvailable });
  });

  test.each(["", "+--"])("allows no eviction after the poll %j", (states) => {
    expect(plan(states)).toEqual(NO_EVICTIONS);
  });

  test("names no pod of an external ZooKeeper", () => {
    expect(plan("+++", "zk")).toEqual({ pods: [], minAvailable: 0 });
  });
});
