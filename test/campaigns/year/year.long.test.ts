import { describe, test } from "vitest";
import { Year } from "./year.ts";

const { KELP_LONG } = process.env;
const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];

describe.runIf(KELP_LONG)("a cluster with the real defaults", () => {
  test.each([...SEEDS.map((seed) => [seed, 120]), [11, 365]])(
    "with seed %i lives for %i days",
    async (seed, days) => await (await Year.start(seed)).run(days),
  );
});
