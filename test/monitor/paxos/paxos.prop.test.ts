import { describe, expect, test } from "vitest";
import { type ChaosOptions, chaos } from "./chaos.ts";

const RUNS = 150;
const STEPS = 1_200;
const THREE = [1, 2, 3];
const FIVE = [1, 2, 3, 4, 5];
/** Printed in the names of the tests. */
const RANDOM_SEED = Math.floor(Math.random() * 2 ** 32);

function failures(runs: number, options: Omit<ChaosOptions, "seed">, first = 1): string[] {
  const found: string[] = [];
  for (let seed = first; seed < first + runs; seed++) {
    const failure = chaos({ ...options, seed });
    if (failure !== undefined) found.push(`seed ${seed}: ${failure}`);
  }
  return found;
}

describe("in any order of messages, syncs, crashes and transfers", () => {
  test.each([
    { members: THREE, losesDisks: false },
    { members: THREE, losesDisks: true },
    { members: FIVE, losesDisks: false },
    { members: FIVE, losesDisks: true },
  ])("$members.length members agree and go on, disks lost: $losesDisks", (options) => {
    expect(failures(RUNS, { ...options, steps: STEPS })).toEqual([]);
  });

  test(`so they do from the random seed ${RANDOM_SEED} on`, () => {
    const options = { members: THREE, losesDisks: true, steps: STEPS };
    expect(failures(RUNS, options, RANDOM_SEED)).toEqual([]);
  });
});
