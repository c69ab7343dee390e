import { describe, expect, test } from "vitest";
import { RANDOM_SEED, runSeeds, seedsUpTo } from "../engine/seeds.ts";
import { runSimulation } from "../engine/simulation.ts";
import { ensemble } from "./ensemble.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 50 : 15;

describe.each([false, true])("the ensemble scenario (disk loss: %s)", (losesDisks) => {
  test(`passes seeds 1 to ${SEEDS}`, async () => {
    await runSeeds(() => ensemble({ losesDisks }), seedsUpTo(SEEDS));
  });

  test(`passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(() => ensemble({ losesDisks }), [RANDOM_SEED]);
  });
});

describe("coverage of the ensemble scenario", () => {
  test("includes appends, disk replacements, snapshot transfers and leader changes", async () => {
    const counts = {
      appended: 0,
      "disk replaced": 0,
      "installed snapshot": 0,
      "elected leader": 0,
    };
    const sink = (line: string): void => {
      for (const what of Object.keys(counts) as (keyof typeof counts)[]) {
        if (line.includes(what)) counts[what] += 1;
      }
    };
    for (let seed = 1; seed <= 10; seed++) {
      await runSimulation(seed, ensemble({ losesDisks: true }), { sink });
    }
    expect(counts.appended).toBeGreaterThan(500);
    expect(counts["disk replaced"]).toBeGreaterThan(5);
    expect(counts["elected leader"]).toBeGreaterThan(20);
    expect(counts["installed snapshot"]).toBeGreaterThan(5);
  });
});
