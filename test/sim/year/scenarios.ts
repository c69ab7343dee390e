/** The year as scenarios of the simulator: whole runs, and single events that are short enough for CI. */
import "./preload.ts";
import type { Scenario, Simulation } from "../engine/simulation.ts";
import { convertFullCluster, loseHost, retireFormerPools } from "./plan-stories.ts";
import { interruptPlans } from "./plans.ts";
import { restoreWithoutRoom } from "./restore-without-room.ts";
import { Violation } from "./violation.ts";
import { World } from "./world.ts";
import { EVENTS, Year } from "./year.ts";

/** Virtual time that is not skipped. A run has a few seconds of it for each step. */
const MAX_ACTIVE_MS = 86_400_000;
const MAX_EVENTS = 200_000_000;

export const YEAR_SCENARIOS: readonly Scenario[] = [
  toScenario("year", "120 days of a cluster and its remote", (world) => live(world, 120)),
  toScenario("year-365", "the same for 365 days", (world) => live(world, 365)),
  toScenario("year-short", "the same for 30 days, with one event", async (world) => {
    await (await Year.start(world)).run(30, ["lost shard"]);
  }),
  ...EVENTS.map((event) =>
    toScenario(`year-${event.replace(" ", "-")}`, "one event of the year", async (world) => {
      await (await Year.start(world)).happen(event);
    }),
  ),
  toScenario("year-no-room", "a restore whose newest source does not fit", restoreWithoutRoom),
  toScenario(
    "plans",
    "conversions with crashes, full and failed disks, and new plans",
    interruptPlans,
  ),
  toScenario("plan-retirement", "the removal of former pools", retireFormerPools),
  toScenario("plan-lost-host", "a plan that restores redundancy without a host", loseHost),
  toScenario("plan-full", "the conversion of a full cluster", convertFullCluster),
];

async function live(world: World, days: number): Promise<void> {
  await (await Year.start(world, { hasMedia: true })).run(days);
}

function toScenario(
  name: string,
  description: string,
  run: (world: World) => Promise<void>,
): Scenario {
  const build = (simulation: Simulation) => {
    const world = new World(simulation);
    let isDone = false;
    const finish = (): void => {
      const counts = Array.from(world.counts, ([what, count]) => `${count} ${what}`);
      simulation.recordSummary([`${Math.floor(world.day)} days`, ...counts]);
      isDone = true;
    };
    const fail = (error: unknown): void => {
      if (error instanceof Violation) simulation.reportViolation(error.message);
      else simulation.reportCrash(error);
    };
    simulation.scheduler.after(0, () => void run(world).then(finish, fail));
    return { isConverged: () => isDone };
  };
  const limits = { convergeMs: MAX_ACTIVE_MS, maxEvents: MAX_EVENTS };
  return { name, description, tolerates: [], faultPhaseMs: { min: 1, max: 1 }, ...limits, build };
}
