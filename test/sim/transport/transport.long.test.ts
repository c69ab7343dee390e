import { describe, expect, test } from "vitest";
import { findFirstFailure, RANDOM_SEED, runSeeds, seedsUpTo } from "../engine/seeds.ts";
import { INJECTED_BUGS } from "./protocol.ts";
import { transport } from "./transport.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 60 : 20;
const TIMEOUT_MS = 120_000;

describe("the transport scenario", () => {
  test(`passes seeds 1 to ${SEEDS}`, { timeout: TIMEOUT_MS }, async () => {
    await runSeeds(transport, seedsUpTo(SEEDS));
  });

  test(`passes a random seed: ${RANDOM_SEED}`, { timeout: TIMEOUT_MS }, async () => {
    await runSeeds(transport, [RANDOM_SEED]);
  });

  test.each(INJECTED_BUGS)(
    "detects the injected bug %s",
    { timeout: TIMEOUT_MS },
    async (injectedBug) => {
      const failure = await findFirstFailure(() => transport(injectedBug), SEEDS);
      expect(failure?.outcome).toBe("correctness");
    },
  );
});
