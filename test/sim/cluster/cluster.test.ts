import { describe, expect, test } from "vitest";
import { IS_LONG_RUN, RANDOM_SEED, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { cluster } from "./cluster.ts";

const SEEDS = IS_LONG_RUN ? 40 : 12;

/** Minimum totals over 40 seeds for the counters in each run's summary line. */
const MIN_COUNTS = {
  operations: 8_000,
  "durability checks": 20_000,
  listings: 100,
  activate: 500,
  push: 100,
  backfillProgress: 50,
  "torn writes": 20,
  corruptions: 20,
  replaced: 3,
};

describe("the cluster scenario", () => {
  test(`passes seeds 1 to ${SEEDS} and exercises recovery`, async () => {
    const summaries = await runSeeds(cluster, seedsUpTo(SEEDS));
    for (const [what, total] of Object.entries(MIN_COUNTS)) {
      // Totals vary widely over a few seeds, so require only a quarter of the proportional share.
      const minimum = SEEDS === 40 ? total : Math.floor((total * SEEDS) / 160);
      expect(sumCounter(summaries, what), what).toBeGreaterThanOrEqual(minimum);
    }
  });

  test(`passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(cluster, [RANDOM_SEED]);
  });
});

describe("the splits scenario", () => {
  test(`passes seeds 1 to ${SEEDS} and serves objects across splits`, async () => {
    const summaries = await runSeeds(() => cluster({ hasSplits: true }), seedsUpTo(SEEDS));
    expect(sumCounter(summaries, "splits served")).toBeGreaterThanOrEqual(SEEDS);
  });
});
