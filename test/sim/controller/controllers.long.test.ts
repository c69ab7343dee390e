import { describe, expect, test } from "vitest";
import { RANDOM_SEED, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { controllers } from "./controllers.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 20 : 8;
const TIMEOUT_MS = 300_000;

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
  test(`passes seeds 1 to ${SEEDS} and exercises every checker`, {
    timeout: TIMEOUT_MS,
  }, async () => {
    const summaries = await runSeeds(controllers, seedsUpTo(SEEDS));
    for (const [what, total] of Object.entries(MIN_COUNTS)) {
      expect(sumCounter(summaries, what), what).toBeGreaterThan((total * SEEDS) / 20);
    }
  });

  test.each([
    [5070, "an encoded map contains bytes that look like a write token"],
    [9117, "two operators' changes cancel out before being published"],
  ])("passes seed %i, in which %s", { timeout: TIMEOUT_MS }, async (seed) => {
    await runSeeds(controllers, [seed]);
  });

  test(`passes a random seed: ${RANDOM_SEED}`, { timeout: TIMEOUT_MS }, async () => {
    await runSeeds(controllers, [RANDOM_SEED]);
  });
});
