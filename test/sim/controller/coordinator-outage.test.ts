/** Invariant C4: a coordinator outage must not cause healthy OSDs to be marked down. */
import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { runSeeds, sumCounter } from "../engine/seeds.ts";
import type { Scenario, Workload } from "../engine/simulation.ts";
import { Cluster, CONTROLLERS } from "./controllers.ts";
import { osdName } from "./daemons.ts";

const OSD_COUNT = 12;
const OUTAGE_MS = 8_000;
/** All OSDs are up by this time. */
const OUTAGE_START_MS = 20_000;
const LENGTH_MS = 60_000;

const OUTAGES = [
  /** When paused monitors resume, they restart the timeout of every session. */
  "is paused",
  "is cut off from OSDs",
  "is cut off from OSDs and controllers",
] as const;
type Outage = (typeof OUTAGES)[number];

function coordinatorOutage(outage: Outage): Scenario {
  return {
    name: `the coordinator ${outage}`,
    description: "a coordinator outage with healthy OSDs",
    tolerates: [],
    faultPhaseMs: { min: LENGTH_MS, max: LENGTH_MS },
    build(simulation): Workload {
      const cluster = new Cluster(simulation, {
        osdCount: OSD_COUNT,
        hostCount: 4,
        operatorCount: 0,
        thinkMsMean: 1_000,
        hasFalseReports: false,
      });
      const { scheduler } = simulation;
      scheduler.after(OUTAGE_START_MS, () => startOutage(cluster, outage));
      scheduler.after(OUTAGE_START_MS + OUTAGE_MS, () => {
        for (const monitor of cluster.monitorProcesses) monitor.resume();
        cluster.streams.heal();
      });
      return cluster;
    },
  };
}

function startOutage({ monitorProcesses, streams }: Cluster, outage: Outage): void {
  if (outage === "is paused") {
    for (const monitor of monitorProcesses) monitor.stop();
    return;
  }
  const osds = Array.from({ length: OSD_COUNT }, (_, id) => osdName(osdId(id)));
  const others = outage === "is cut off from OSDs" ? osds : [...osds, ...CONTROLLERS];
  streams.partition([monitorProcesses.map(({ name }) => name), others], "symmetric");
}
/** With this seed, all sessions expire in the same epoch. */
const SEED = 5;

test.each(OUTAGES)("no healthy OSD is marked down while the coordinator %s", async (outage) => {
  const summaries = await runSeeds(() => coordinatorOutage(outage), [SEED]);
  expect(summaries).toEqual([expect.stringContaining(" 0 failures detected")]);
  const lostCount = sumCounter(summaries, "registrations lost");
  expect(lostCount).toBeGreaterThanOrEqual(outage === "is paused" ? 0 : OSD_COUNT);
});
