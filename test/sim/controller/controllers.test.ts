import { describe, expect, test } from "vitest";
import { runSimulation, type SimulationResult } from "../simulation.ts";
import { controllers } from "./controllers.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 20 : 8;
/** Printed in the name of its test. */
const RANDOM_SEED = Math.floor(Math.random() * 2 ** 32);
/** Within what `npm test` takes anyway, on a machine that has other things to do. */
const TIMEOUT_MS = 300_000;

/** As the last line of a run says them, and what there is more of, over twenty seeds. */
const COUNTED = {
  epochs: 500,
  elections: 25,
  boots: 150,
  "downs by witnesses": 15,
  "registrations lost": 40,
  orders: 500,
  "asked again": 80,
  "taken back": 50,
};

async function firstFailure(sink: (line: string) => void): Promise<SimulationResult | undefined> {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = await runSimulation(seed, controllers(), { sink });
    if (result.outcome !== "passed") return result;
  }
  return undefined;
}

describe("controllers under the swarm", () => {
  test(`pass seeds 1 to ${SEEDS}, and do what the checkers judge`, {
    timeout: TIMEOUT_MS,
  }, async () => {
    const counts = new Map<string, number>();
    const sink = (line: string): void => {
      if (!/^ *[\d.]+ sim +done /.test(line)) return;
      for (const what of Object.keys(COUNTED)) {
        const count = Number(new RegExp(`(\\d+) ${what}`).exec(line)?.[1] ?? 0);
        counts.set(what, (counts.get(what) ?? 0) + count);
      }
    };
    const failure = await firstFailure(sink);
    expect(failure && `seed ${failure.seed}: ${failure.reason}`).toBeUndefined();
    for (const [what, ofTwenty] of Object.entries(COUNTED)) {
      expect(counts.get(what), what).toBeGreaterThan((ofTwenty * SEEDS) / 20);
    }
  });

  test.each([
    [5070, "an encoded map has the bytes of what monitors' clients write once"],
    [9117, "two operators took back each other's change before it was published"],
  ])("pass seed %i, in which %s", { timeout: TIMEOUT_MS }, async (seed) => {
    const { outcome, reason } = await runSimulation(seed, controllers());
    expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  });

  test(`pass a random seed: ${RANDOM_SEED}`, { timeout: TIMEOUT_MS }, async () => {
    const { outcome, reason } = await runSimulation(RANDOM_SEED, controllers());
    expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  });
});
