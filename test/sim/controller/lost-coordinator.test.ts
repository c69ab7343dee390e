/** The Else of C4: "the coordinator pauses, and a healthy cluster goes down in one epoch". */
import { expect, test } from "vitest";
import { runSimulation, type SimulationResult } from "../simulation.ts";
import { LOSSES, type Loss, lostCoordinator, OSD_COUNT } from "./lost-coordinator.ts";

const TIMEOUT_MS = 60_000;
/** One in which all sessions end in the same epoch. */
const SEED = 5;

interface Course {
  readonly result: SimulationResult;
  readonly downs: number;
  readonly lost: number;
}

async function course(loss: Loss): Promise<Course> {
  let last = "";
  const sink = (line: string): void => {
    if (/^ *[\d.]+ sim +done /.test(line)) last = line;
  };
  const result = await runSimulation(SEED, lostCoordinator(loss), { sink });
  const counted = (what: string) => Number(new RegExp(`(\\d+) ${what}`).exec(last)?.[1]);
  return { result, downs: counted("downs by"), lost: counted("registrations lost") };
}

test.each(LOSSES)(
  "while the coordinator %s, no OSD that is well goes down",
  {
    timeout: TIMEOUT_MS,
  },
  async (loss) => {
    const { result, downs, lost } = await course(loss);
    expect([result.outcome, result.reason]).toEqual(["passed", ""]);
    expect(downs).toBe(0);
    expect(lost).toBeGreaterThanOrEqual(loss === "stands still" ? 0 : OSD_COUNT);
  },
);
