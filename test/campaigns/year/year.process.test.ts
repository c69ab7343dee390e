import { describe, test } from "vitest";
import { Year } from "./year.ts";

const { KELP_LONG } = process.env;
const SEEDS = Array.from({ length: 10 }, (_, index) => index + 1);

describe.runIf(KELP_LONG)("a cluster with the real defaults", () => {
  test.each([...SEEDS.map((seed) => [seed, 120]), [11, 365]])(
    "with seed %i lives for %i days",
    async (seed, days) => await (await Year.start(seed)).run(days),
  );
});
