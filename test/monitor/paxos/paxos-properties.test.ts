import { describe, expect, test } from "vitest";
import { RANDOM_SEED } from "../../sim/engine/seeds.ts";
import { FIVE, THREE } from "./builders.ts";
import { type ChaosOptions, runChaos } from "./chaos.ts";

const RUNS = 150;
const STEPS = 1_200;

function failures(runs: number, options: Omit<ChaosOptions, "seed">, first = 1): string[] {
  const found: string[] = [];
  for (let seed = first; seed < first + runs; seed++) {
    const failure = runChaos({ ...options, seed });
    if (failure !== undefined) found.push(`seed ${seed}: ${failure}`);
  }
  return found;
}

describe("with random message order, syncs, crashes and snapshot transfers", () => {
  test.each([
    { members: THREE, losesDisks: false },
    { members: THREE, losesDisks: true },
    { members: FIVE, losesDisks: false },
    { members: FIVE, losesDisks: true },
  ])(
    "$members.length members stay consistent and make progress (disk loss: $losesDisks)",
    (options) => {
      expect(failures(RUNS, { ...options, steps: STEPS })).toEqual([]);
    },
  );

  test(`members stay consistent from random seed ${RANDOM_SEED}`, () => {
    const options = { members: THREE, losesDisks: true, steps: STEPS };
    expect(failures(RUNS, options, RANDOM_SEED)).toEqual([]);
  });
});
