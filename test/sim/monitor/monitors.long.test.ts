import { describe, expect, test } from "vitest";
import { RANDOM_SEED, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { monitors } from "./monitors.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 50 : 20;
const TIMEOUT_MS = 300_000;

describe("the monitors scenario", () => {
  test(`passes seeds 1 to ${SEEDS} and exercises every checker`, {
    timeout: TIMEOUT_MS,
  }, async () => {
    const lineCounts = { "disk replaced": 0, "installed snapshot": 0, "elected leader": 0 };
    const sink = (line: string): void => {
      for (const what of Object.keys(lineCounts) as (keyof typeof lineCounts)[]) {
        if (line.includes(what)) lineCounts[what] += 1;
      }
    };
    const summaries = await runSeeds(monitors, seedsUpTo(SEEDS), sink);
    expect(sumCounter(summaries, "slots")).toBeGreaterThan(2_000);
    expect(sumCounter(summaries, "writes")).toBeGreaterThan(1_000);
    expect(sumCounter(summaries, "events")).toBeGreaterThan(200);
    expect(sumCounter(summaries, "locks")).toBeGreaterThan(10);
    expect(sumCounter(summaries, "expired")).toBeGreaterThan(5);
    expect(sumCounter(summaries, "closed")).toBeGreaterThan(5);
    expect(lineCounts["disk replaced"]).toBeGreaterThan(3);
    expect(lineCounts["installed snapshot"]).toBeGreaterThan(3);
    expect(lineCounts["elected leader"]).toBeGreaterThan(10);
  });

  test(`passes a random seed: ${RANDOM_SEED}`, { timeout: TIMEOUT_MS }, async () => {
    await runSeeds(monitors, [RANDOM_SEED]);
  });
});
