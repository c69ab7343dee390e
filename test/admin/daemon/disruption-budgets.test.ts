import { describe, expect, test, vi } from "vitest";
import {
  planMonitorBudget,
  planOsdBudget,
  skipRepeatedWrites,
} from "../../../admin/daemon/disruption-budgets.ts";
import { epoch, type OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { buildErasureMap } from "../../controller/commands/erasure-fixture.ts";
import { cleanReports } from "../../controller/commands/fixture.ts";

const RELEASE = { namespace: "storage", name: "kelp", instance: "main" };

const noEvictions = (component: string) => ({
  labels: {
    "app.kubernetes.io/name": "kelp",
    "app.kubernetes.io/instance": "main",
    "app.kubernetes.io/component": component,
  },
  minAvailable: "100%",
});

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
    return planOsdBudget(RELEASE, map, { reports: () => reports, remappedAt: epoch(0) }, podOf);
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
    expect(planOsdBudget(RELEASE, map, stats, (osd) => `kelp-osd-${osd}`).minAvailable).toBe(
      map.osds.size,
    );
  });

  test("ignores a failed disk once its data has been rebuilt", () => {
    expect(plan({ down: [0], out: [0] })).toEqual({ pods: pods(1, 2, 3, 4, 5), minAvailable: 4 });
  });

  test("allows no eviction until the pod of every running OSD is known", () => {
    expect(plan({ podOf: (osd) => (osd === 1 ? undefined : `kelp-osd-${osd}`) })).toEqual(
      noEvictions("osd"),
    );
  });

  test("allows no eviction if no running OSD has the name of a pod", () => {
    expect(plan({ podOf: () => "node1" })).toEqual(noEvictions("osd"));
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
      RELEASE,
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
    expect(plan(states)).toEqual(noEvictions("monitor"));
  });

  test("names no pod of an external ZooKeeper", () => {
    expect(plan("+++", "zk")).toEqual({ pods: [], minAvailable: 0 });
  });
});

describe("K3: writing a budget", () => {
  const OPEN = { pods: ["a", "b"], minAvailable: 1 };
  const CLOSED = { ...OPEN, minAvailable: 2 };

  test("repeats an unchanged budget only periodically", async () => {
    let nowMs = 0;
    const send = vi.fn(async () => {});
    const write = skipRepeatedWrites({ nowMs: () => nowMs }, send);
    for (const budget of [OPEN, { ...OPEN }, CLOSED]) await write(budget);
    nowMs += 60_000;
    await write(CLOSED);
    expect(send.mock.calls).toEqual([[OPEN], [CLOSED], [CLOSED]]);
  });

  test("writes the previous budget again after a failed request", async () => {
    const send = vi.fn(async () => {});
    const write = skipRepeatedWrites({ nowMs: () => 0 }, send);
    await write(CLOSED);
    send.mockRejectedValueOnce(new Error("timeout"));
    await expect(write(OPEN)).rejects.toThrow();
    await write(CLOSED);
    expect(send.mock.calls).toEqual([[CLOSED], [OPEN], [CLOSED]]);
  });
});
