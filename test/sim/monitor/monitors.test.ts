import { describe, expect, test } from "vitest";
import {
  countLines,
  IS_LONG_RUN,
  RANDOM_SEED,
  runSeeds,
  seedsUpTo,
  sumCounter,
} from "../engine/seeds.ts";
import { monitors } from "./monitors.ts";

const SEEDS = IS_LONG_RUN ? 50 : 20;

describe("the monitors scenario", () => {
  test(`passes seeds 1 to ${SEEDS} and exercises every checker`, async () => {
    const { counts, sink } = countLines("disk replaced", "installed snapshot", "elected leader");
    const summaries = await runSeeds(monitors, seedsUpTo(SEEDS), sink);
    expect(sumCounter(summaries, "slots")).toBeGreaterThan(2_000);
    expect(sumCounter(summaries, "writes")).toBeGreaterThan(1_000);
    expect(sumCounter(summaries, "events")).toBeGreaterThan(200);
    expect(sumCounter(summaries, "locks")).toBeGreaterThan(10);
    expect(sumCounter(summaries, "expired")).toBeGreaterThan(5);
    expect(sumCounter(summaries, "closed")).toBeGreaterThan(5);
    expect(counts["disk replaced"]).toBeGreaterThan(3);
    expect(counts["installed snapshot"]).toBeGreaterThan(3);
    expect(counts["elected leader"]).toBeGreaterThan(10);
  });

  test(`passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(monitors, [RANDOM_SEED]);
  });
});

describe("the monitors-reconfig scenario", () => {
  const scenario = () => monitors({ reconfigures: true });

  test(`passes seeds 1 to ${SEEDS} and changes the membership amid faults`, async () => {
    const { counts, sink } = countLines("disk replaced", "installed snapshot", "taking over");
    const summaries = await runSeeds(scenario, seedsUpTo(SEEDS), sink);
    expect(sumCounter(summaries, "changes")).toBeGreaterThan(100);
    expect(sumCounter(summaries, "writes")).toBeGreaterThan(1_000);
    expect(counts["disk replaced"]).toBeGreaterThan(3);
    expect(counts["installed snapshot"]).toBeGreaterThan(3);
    expect(counts["taking over"]).toBeGreaterThan(10);
  });
});
