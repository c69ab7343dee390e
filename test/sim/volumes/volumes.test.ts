import { describe, expect, test } from "vitest";
import { IS_LONG_RUN, RANDOM_SEED, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { volumeHistory, volumes, volumesInMemory } from "./volumes.ts";

const SCALE = IS_LONG_RUN ? 20 : 1;
const COMMANDS = ["snapshot removal", "rollback", "clone", "flatten", "resize", "volume removal"];

describe("volume simulations", () => {
  test("the volumes scenario passes its first seeds", async () => {
    // Faults can keep a cluster unavailable for most of a run, so further seeds may be needed.
    let writeCount = 0;
    for (const seed of seedsUpTo(6 * SCALE)) {
      writeCount += sumCounter(await runSeeds(volumes, [seed]), "write");
      if (seed >= 2 * SCALE && writeCount > 20 * SCALE) break;
    }
    expect(writeCount).toBeGreaterThan(20 * SCALE);
  });

  test("the volumes-memory scenario passes its first seeds", async () => {
    const summaries = await runSeeds(volumesInMemory, seedsUpTo(8 * SCALE));
    expect(sumCounter(summaries, "write")).toBeGreaterThan(500 * SCALE);
    for (const outcome of [
      ...COMMANDS,
      "live clone",
      "hidden volume",
      "frozen read",
      "evictions",
      "DETACHED",
      "FULL",
    ])
      expect(sumCounter(summaries, outcome), outcome).toBeGreaterThan(SCALE);
  });

  test("the volume-history scenario passes its first seeds", async () => {
    const summaries = await runSeeds(volumeHistory, seedsUpTo(14 * SCALE));
    for (const outcome of ["rewind", "revival", "restored copy", "expiry", "forks"])
      expect(sumCounter(summaries, outcome), outcome).toBeGreaterThan(SCALE);
  });

  test(`the volumes-memory scenario passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(volumesInMemory, [RANDOM_SEED]);
  });
});
