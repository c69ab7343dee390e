import { describe, expect, test } from "vitest";
import { countLines, IS_LONG_RUN, RANDOM_SEED, runSeeds, seedsUpTo } from "../engine/seeds.ts";
import { ensemble } from "./ensemble.ts";

const SEEDS = IS_LONG_RUN ? 50 : 15;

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
    const { counts, sink } = countLines(
      "appended",
      "disk replaced",
      "installed snapshot",
      "elected leader",
    );
    await runSeeds(() => ensemble({ losesDisks: true }), seedsUpTo(12), sink);
    expect(counts.appended).toBeGreaterThan(500);
    expect(counts["disk replaced"]).toBeGreaterThan(5);
    expect(counts["elected leader"]).toBeGreaterThan(20);
    expect(counts["installed snapshot"]).toBeGreaterThan(5);
  });
});
