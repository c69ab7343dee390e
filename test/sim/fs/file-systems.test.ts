import { describe, expect, test } from "vitest";
import { IS_LONG_RUN, RANDOM_SEED, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { fileErasureInMemory } from "./erasure.ts";
import { fileSystems, fileSystemsInMemory } from "./file-systems.ts";
import { fileSystemSnapshots } from "./snapshots.ts";
import { fileWrites } from "./writes.ts";

const SCALE = IS_LONG_RUN ? 20 : 1;
const OUTCOMES = [
  "rename",
  "link",
  "deallocate",
  "setAttributes",
  "repeated replies",
  "evictions",
  "checks",
  "NOSPC",
  "DQUOT",
  "large",
];
const WRITE_OUTCOMES = [
  "unstable writes",
  "resends",
  "dropped writes",
  "NOSPC",
  "DQUOT",
  "snapshots",
  "writes kept through a planned stop",
  "writes kept through an idle period",
];
const CONVERSION_OUTCOMES = [
  "direct writes",
  "merges",
  "moves",
  "patches",
  "shared bases",
  "stale direct reads",
];

describe("file system simulations", () => {
  test("the fs scenario passes its first seeds", async () => {
    const summaries = await runSeeds(fileSystems, seedsUpTo(SCALE));
    expect(sumCounter(summaries, "create")).toBeGreaterThan(SCALE);
  });

  test("the fs-memory scenario passes its first seeds", async () => {
    const summaries = await runSeeds(fileSystemsInMemory, seedsUpTo(6 * SCALE));
    expect(sumCounter(summaries, "write")).toBeGreaterThan(200 * SCALE);
    for (const outcome of OUTCOMES)
      expect(sumCounter(summaries, outcome), outcome).toBeGreaterThan(0);
  });

  test("the fs-snapshots scenario forks extents in writes and in restores", async () => {
    const summaries = await runSeeds(fileSystemSnapshots, seedsUpTo(4 * SCALE));
    for (const outcome of ["forking writes", "restored extents"])
      expect(sumCounter(summaries, outcome), outcome).toBeGreaterThan(0);
  });

  test("the fs-writes scenario loses, resends and refuses uncommitted writes", async () => {
    const summaries = await runSeeds(fileWrites, seedsUpTo(8 * SCALE));
    for (const outcome of WRITE_OUTCOMES)
      expect(sumCounter(summaries, outcome), outcome).toBeGreaterThan(0);
  });

  test("the fs-erasure-memory scenario converts data in every way", async () => {
    const summaries = await runSeeds(fileErasureInMemory, seedsUpTo(6 * SCALE));
    for (const outcome of CONVERSION_OUTCOMES)
      expect(sumCounter(summaries, outcome), outcome).toBeGreaterThan(0);
  });

  test(`the fs-memory scenario passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(fileSystemsInMemory, [RANDOM_SEED]);
  });
});
