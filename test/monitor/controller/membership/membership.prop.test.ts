import fc from "fast-check";
import { expect, test } from "vitest";
import { MembershipChaos } from "./membership-chaos.ts";

/** Longer than the maximum flapping delay plus the absence interval. */
const CONVERGENCE_MS = 20 * 60_000;

test("every mark-down has enough evidence, and the map converges", () => {
  fc.assert(
    fc.property(fc.integer({ min: 0, max: 0x7fffffff }), (seed) => {
      const chaos = new MembershipChaos(seed);
      chaos.injectFaults(240);
      chaos.heal();
      chaos.runUntilConverged(CONVERGENCE_MS);
      expect(chaos.mismatchedOsds).toEqual([]);
      chaos.checkStaysConverged(30_000);
      expect(chaos.problems).toEqual([]);
    }),
    { numRuns: 60 },
  );
}, 60_000);
