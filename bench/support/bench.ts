/** The interface of a benchmark, and helpers that the benchmarks share. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { median, spread } from "../placement/statistics.ts";

/** `full` produces the documented figures. `tiny` is a smoke test whose figures mean nothing. */
export type Scale = "full" | "tiny";

/** Receives a short description of the current step. */
export type Progress = (step: string) => void;

export interface Measurement {
  /** Label, such as "echo 4 KiB, 64 in flight". */
  readonly what: string;
  readonly value: number;
  /** Such as "messages/s" or "GB/s". "x" is a ratio of two figures from the same run. */
  readonly unit: string;
  /** Optional target. */
  readonly atLeast?: number;
  readonly atMost?: number;
  /** Minimum and maximum of the repetitions; `value` is their median. */
  readonly spread?: readonly [min: number, max: number];
}

export interface Bench {
  readonly name: string;
  readonly about: string;
  /** Returns the missing prerequisite, if any. */
  readonly unavailable?: () => string | undefined;
  /** Returns the parts that are skipped on this machine, with the reason. */
  readonly skippedParts?: () => readonly string[];
  run(scale: Scale, progress: Progress): Promise<Measurement[]>;
  /** Replaces the default table, which has one row per measurement. */
  readonly format?: (measurements: readonly Measurement[]) => string;
}

export function summarize(values: readonly number[]): Pick<Measurement, "value" | "spread"> {
  return { value: median(values), spread: spread(values) };
}

/** Looks up a comma-separated list of case names, as given in an environment variable. */
export function selectCases<T>(
  cases: Readonly<Record<string, T>>,
  names = Object.keys(cases).join(),
  variable = "BENCH_PARTS",
): T[] {
  return names.split(",").map((name) => {
    const found = cases[name];
    if (found !== undefined) return found;
    throw new Error(`unknown case "${name}" in ${variable}; use ${Object.keys(cases).join(", ")}`);
  });
}

/** Runs `body` with a temporary directory in KELP_BENCH_DIR or TMPDIR. */
export async function withDirectory<T>(
  prefix: string,
  body: (directory: string) => Promise<T>,
): Promise<T> {
  const { KELP_BENCH_DIR: parent = tmpdir() } = process.env;
  const directory = await mkdtemp(join(parent, prefix));
  try {
    return await body(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

export function timed<T>(work: () => T): { readonly result: T; readonly ms: number } {
  const startMs = performance.now();
  const result = work();
  return { result, ms: performance.now() - startMs };
}

export async function elapsedMs(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
