/** Helpers for tests that run a scenario over many seeds. */

import { expect } from "vitest";
import { randomSeed } from "../../harness/run-options.ts";
import { runSimulation, type Scenario, type SimulationResult } from "./simulation.ts";

const { KELP_LONG, KELP_PROPERTY_SEED } = process.env;

/** Include this in the test title, so that a failure can be replayed. */
export const RANDOM_SEED = KELP_PROPERTY_SEED ? Number(KELP_PROPERTY_SEED) : randomSeed();

/** KELP_LONG=1 makes the scenario tests try more seeds. */
export const IS_LONG_RUN = KELP_LONG === "1";

export function seedsUpTo(last: number): number[] {
  return Array.from({ length: last }, (_, index) => index + 1);
}

/** Expects every seed to pass. Returns the summary lines of the runs, which list their counters. */
export async function runSeeds(
  createScenario: () => Scenario,
  seeds: readonly number[],
  onLine?: (line: string) => void,
): Promise<string[]> {
  const summaries: string[] = [];
  const sink = (line: string): void => {
    onLine?.(line);
    const summary = /^ *[\d.]+ sim +done +(.*)/.exec(line)?.[1];
    if (summary !== undefined) summaries.push(summary);
  };
  for (const seed of seeds) {
    const { outcome, reason } = await runSimulation(seed, createScenario(), { sink });
    expect({ seed, outcome, reason }).toEqual({ seed, outcome: "passed", reason: "" });
  }
  return summaries;
}

/** Adds up one counter, such as "elections" in "3 elections", over summary lines. */
export function sumCounter(summaries: readonly string[], name: string): number {
  const pattern = new RegExp(`(\\d+) ${name}`);
  return summaries.reduce((sum, line) => sum + Number(pattern.exec(line)?.[1] ?? 0), 0);
}

/** Returns a trace sink that counts the lines containing each phrase. */
export function countLines<Phrase extends string>(...phrases: Phrase[]) {
  const counts = Object.fromEntries(phrases.map((phrase) => [phrase, 0])) as Record<Phrase, number>;
  const sink = (line: string): void => {
    for (const phrase of phrases) if (line.includes(phrase)) counts[phrase] += 1;
  };
  return { counts, sink };
}

/** Runs seeds 1 to `lastSeed`, and returns the first failure, of the given kind if one is given. */
export async function findFirstFailure(
  createScenario: () => Scenario,
  lastSeed: number,
  kind?: SimulationResult["outcome"],
): Promise<SimulationResult | undefined> {
  for (const seed of seedsUpTo(lastSeed)) {
    const result = await runSimulation(seed, createScenario());
    if (kind === undefined ? result.outcome !== "passed" : result.outcome === kind) return result;
  }
  return undefined;
}
