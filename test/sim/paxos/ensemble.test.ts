import { describe, expect, test } from "vitest";
import { runSimulation, type SimulationResult } from "../simulation.ts";
import { type EnsembleOptions, ensemble } from "./ensemble.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 50 : 15;
/** Printed in the name of its test. */
const RANDOM_SEED = Math.floor(Math.random() * 2 ** 32);

async function firstFailure(options: EnsembleOptions): Promise<SimulationResult | undefined> {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = await runSimulation(seed, ensemble(options));
    if (result.outcome !== "passed") return result;
  }
  return undefined;
}

describe.each([false, true])("an ensemble (disks are lost: %s)", (losesDisks) => {
  test(`passes seeds 1 to ${SEEDS}`, async () => {
    const failure = await firstFailure({ losesDisks });
    expect(failure && `seed ${failure.seed}: ${failure.reason}`).toBeUndefined();
  });

  test(`passes a random seed: ${RANDOM_SEED}`, async () => {
    const { outcome, reason } = await runSimulation(RANDOM_SEED, ensemble({ losesDisks }));
    expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  });
});

describe("a simulation of an ensemble", () => {
  test("answers requests, loses disks, sends rows, and changes leaders", async () => {
    const counts = { entered: 0, "disk replaced": 0, "took the rows": 0, "leads round": 0 };
    const sink = (line: string): void => {
      for (const what of Object.keys(counts) as (keyof typeof counts)[]) {
        if (line.includes(what)) counts[what] += 1;
      }
    };
    for (let seed = 1; seed <= 10; seed++) {
      await runSimulation(seed, ensemble({ losesDisks: true }), { sink });
    }
    expect(counts.entered).toBeGreaterThan(500);
    expect(counts["disk replaced"]).toBeGreaterThan(5);
    expect(counts["leads round"]).toBeGreaterThan(20);
    expect(counts["took the rows"]).toBeGreaterThan(5);
  });
});
