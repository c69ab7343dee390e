import { describe, expect, test } from "vitest";
import { runSimulation, type SimulationResult } from "../simulation.ts";
import { monitors } from "./monitors.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG === "1" ? 50 : 20;
/** Printed in the name of its test. */
const RANDOM_SEED = Math.floor(Math.random() * 2 ** 32);
/** Within what `npm test` takes anyway, on a machine that has other things to do. */
const TIMEOUT_MS = 300_000;

async function firstFailure(sink: (line: string) => void): Promise<SimulationResult | undefined> {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = await runSimulation(seed, monitors(), { sink });
    if (result.outcome !== "passed") return result;
  }
  return undefined;
}

describe("whole monitors under the swarm", () => {
  test(`pass seeds 1 to ${SEEDS}, and do what the checkers judge`, {
    timeout: TIMEOUT_MS,
  }, async () => {
    const counts = { slots: 0, writes: 0, events: 0, locks: 0, expired: 0, closed: 0 };
    const others = { "disk replaced": 0, "took the rows": 0, "leads round": 0 };
    const sink = (line: string): void => {
      for (const what of Object.keys(others) as (keyof typeof others)[]) {
        if (line.includes(what)) others[what] += 1;
      }
      if (!/^ *[\d.]+ sim +done /.test(line)) return;
      for (const what of Object.keys(counts) as (keyof typeof counts)[]) {
        counts[what] += Number(new RegExp(`(\\d+) ${what}`).exec(line)?.[1] ?? 0);
      }
    };
    const failure = await firstFailure(sink);
    expect(failure && `seed ${failure.seed}: ${failure.reason}`).toBeUndefined();
    expect(counts.slots).toBeGreaterThan(2_000);
    expect(counts.writes).toBeGreaterThan(1_000);
    expect(counts.events).toBeGreaterThan(200);
    expect(counts.locks).toBeGreaterThan(10);
    expect(counts.expired).toBeGreaterThan(5);
    expect(counts.closed).toBeGreaterThan(5);
    expect(others["disk replaced"]).toBeGreaterThan(3);
    expect(others["took the rows"]).toBeGreaterThan(3);
    expect(others["leads round"]).toBeGreaterThan(10);
  });

  test(`pass a random seed: ${RANDOM_SEED}`, { timeout: TIMEOUT_MS }, async () => {
    const { outcome, reason } = await runSimulation(RANDOM_SEED, monitors());
    expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  });
});
