import { describe, expect, test } from "vitest";
import { IS_LONG_RUN, RANDOM_SEED, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { controllers } from "./controllers.ts";

const SEEDS = IS_LONG_RUN ? 20 : 8;

/** Minimum totals over 20 seeds for the counters in each run's summary line. */
const MIN_COUNTS = {
  epochs: 500,
  elections: 25,
  boots: 150,
  "failures detected": 15,
  "registrations lost": 40,
  commands: 500,
  duplicates: 80,
  undos: 50,
};

describe("the controllers scenario", () => {
  test(`passes seeds 1 to ${SEEDS} and exercises every checker`, async () => {
    const summaries = await runSeeds(controllers, seedsUpTo(SEEDS));
    for (const [what, total] of Object.entries(MIN_COUNTS)) {
      expect(sumCounter(summaries, what), what).toBeGreaterThan((total * SEEDS) / 20);
    }
  });

  test.each([
    [5070, "an encoded map contains bytes that look like a write token"],
    [9117, "two operators' changes cancel out before being published"],
  ])("passes seed %i, in which %s", async (seed) => {
    await runSeeds(controllers, [seed]);
  });

  test(`passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(controllers, [RANDOM_SEED]);
  });
});
