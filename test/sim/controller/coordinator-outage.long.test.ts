/** Invariant C4: a coordinator outage must not cause healthy OSDs to be marked down. */
import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import {
  runSimulation,
  type Scenario,
  type SimulationResult,
  type Workload,
} from "../engine/simulation.ts";
import { Cluster, CONTROLLERS } from "./controllers.ts";
import { stubName } from "./osd-stub.ts";

const OSD_COUNT = 12;
const OUTAGE_MS = 8_000;
/** All OSDs are up by this time. */
const OUTAGE_START_MS = 20_000;
const LENGTH_MS = 60_000;

const OUTAGES = [
  /** When paused monitors resume, they restart the timeout of every session. */
  "stands still",
  "is cut off from OSDs",
  "is cut off from OSDs and controllers",
] as const;
type Outage = (typeof OUTAGES)[number];

function coordinatorOutage(outage: Outage): Scenario {
  return {
    name: `the coordinator ${outage}`,
    description: "a coordinator outage with healthy OSDs",
    tolerates: [],
    faultyMs: { min: LENGTH_MS, max: LENGTH_MS },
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
  if (outage === "stands still") {
    for (const monitor of monitorProcesses) monitor.stop();
    return;
  }
  const osds = Array.from({ length: OSD_COUNT }, (_, id) => stubName(osdId(id)));
  const others = outage === "is cut off from OSDs" ? osds : [...osds, ...CONTROLLERS];
  streams.partition([monitorProcesses.map(({ name }) => name), others], "symmetric");
}

const TIMEOUT_MS = 60_000;
/** With this seed, all sessions expire in the same epoch. */
const SEED = 5;

interface RunSummary {
  readonly result: SimulationResult;
  readonly downs: number;
  readonly lost: number;
}

async function runOutage(outage: Outage): Promise<RunSummary> {
  let last = "";
  const sink = (line: string): void => {
    if (/^ *[\d.]+ sim +done /.test(line)) last = line;
  };
  const result = await runSimulation(SEED, coordinatorOutage(outage), { sink });
  const counted = (what: string) => Number(new RegExp(`(\\d+) ${what}`).exec(last)?.[1]);
  return { result, downs: counted("failures detected"), lost: counted("registrations lost") };
}

test.each(OUTAGES)(
  "no healthy OSD is marked down while the coordinator %s",
  {
    timeout: TIMEOUT_MS,
  },
  async (outage) => {
    const { result, downs, lost } = await runOutage(outage);
    expect([result.outcome, result.reason]).toEqual(["passed", ""]);
    expect(downs).toBe(0);
    expect(lost).toBeGreaterThanOrEqual(outage === "stands still" ? 0 : OSD_COUNT);
  },
);
