import { describe, expect, test } from "vitest";
import {
  findFirstFailure,
  IS_LONG_RUN,
  RANDOM_SEED,
  runSeeds,
  seedsUpTo,
} from "../engine/seeds.ts";
import { INJECTED_BUGS } from "./protocol.ts";
import { transport } from "./transport.ts";

const SEEDS = IS_LONG_RUN ? 60 : 20;

describe("the transport scenario", () => {
  test(`passes seeds 1 to ${SEEDS}`, async () => {
    await runSeeds(transport, seedsUpTo(SEEDS));
  });

  test(`passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(transport, [RANDOM_SEED]);
  });

  test.each(INJECTED_BUGS)("detects the injected bug %s", async (injectedBug) => {
    // A seed in which the bug only stalls a connection says nothing about the safety checks.
    const failure = await findFirstFailure(() => transport(injectedBug), SEEDS, "correctness");
    expect(failure?.outcome).toBe("correctness");
  });
});
