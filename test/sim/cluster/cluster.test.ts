import { describe, expect, test } from "vitest";
import { runSimulation } from "../simulation.ts";
import { cluster } from "./cluster.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 40 : 12;
/** Printed in the name of its test. */
const RANDOM_SEED = Math.floor(Math.random() * 2 ** 32);
/** Within what `npm test` takes anyway, on a machine that has other things to do. */
const TIMEOUT_MS = 300_000;

/** As the last line of a run says them, and how many there are at least over forty seeds. Few seeds have the rarer ones. */
const COUNTED = {
  operations: 8_000,
  "durability checks": 20_000,
  activate: 500,
  push: 100,
  filled: 50,
  "torn writes": 20,
  rotten: 20,
  replaced: 3,
};

describe("whole clusters under the swarm", () => {
  test(`pass seeds 1 to ${SEEDS}, and have copies to mend`, { timeout: TIMEOUT_MS }, async () => {
    const counts = new Map<string, number>();
    const sink = (line: string): void => {
      if (!/^ *[\d.]+ sim +done /.test(line)) return;
      for (const what of Object.keys(COUNTED)) {
        const count = Number(new RegExp(`(\\d+) ${what}`).exec(line)?.[1] ?? 0);
        counts.set(what, (counts.get(what) ?? 0) + count);
      }
    };
    for (let seed = 1; seed <= SEEDS; seed++) {
      const { outcome, reason } = await runSimulation(seed, cluster(), { sink });
      expect({ seed, outcome, reason }).toEqual({ seed, outcome: "passed", reason: "" });
    }
    for (const [what, ofForty] of Object.entries(COUNTED)) {
      // A few seeds can have much less of something than their share.
      const least = SEEDS === 40 ? ofForty : Math.floor((ofForty * SEEDS) / 160);
      expect([what, counts.get(what)]).toEqual([what, expect.toSatisfy((count) => count >= least)]);
    }
  });

  test(`pass a random seed: ${RANDOM_SEED}`, { timeout: TIMEOUT_MS }, async () => {
    const { outcome, reason } = await runSimulation(RANDOM_SEED, cluster());
    expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  });
});
