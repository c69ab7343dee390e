/** The committed durations of suites, and the measurements from which they are refreshed. */
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import type { Reporter, TestModule } from "vitest/node";

/** Seconds by suite name. The names of runs with KELP_LONG=1 start with "long ". */
export type Durations = Readonly<Record<string, number>>;

const DURATIONS = ".ci/durations.tsv";
export const MEASUREMENTS = ".ci/out/durations.tsv";
const DEFAULT_SECONDS = 60;

const toKey = (name: string, isLong: boolean): string => (isLong ? `long ${name}` : name);

export function estimateDuration(durations: Durations, name: string, isLong: boolean): number {
  return durations[toKey(name, isLong)] ?? durations[name] ?? DEFAULT_SECONDS;
}

/** A row has a name, the seconds and, if the suite was never measured, the word "guess". */
function readRows(path: string): [name: string, columns: string[]][] {
  const lines = readFileSync(path, "utf8").split("\n").filter(Boolean);
  return lines.map((line) => {
    const [name = "", ...columns] = line.split("\t");
    if (!(Number(columns[0]) > 0)) throw new Error(`${path} has no duration in the line "${line}"`);
    return [name, columns];
  });
}

export function readDurations(): Durations {
  return Object.fromEntries(
    readRows(DURATIONS).map(([name, [seconds]]) => [name, Number(seconds)]),
  );
}

export function saveMeasurement(name: string, isLong: boolean, seconds: number): void {
  mkdirSync(dirname(MEASUREMENTS), { recursive: true });
  appendFileSync(MEASUREMENTS, `${toKey(name, isLong)}\t${Math.max(1, Math.round(seconds))}\n`);
}

/** Adopts the latest measurement of each suite, and drops the suites that no longer exist. */
export function refreshDurations(names: readonly string[]): void {
  if (!existsSync(MEASUREMENTS))
    throw new Error(`${MEASUREMENTS} is missing; run some suites first`);
  const keys = new Set(names.flatMap((name) => [name, toKey(name, true)]));
  const lines = [...new Map([...readRows(DURATIONS), ...readRows(MEASUREMENTS)])]
    .filter(([key]) => keys.has(key))
    .map((row) => `${row.flat().join("\t")}\n`);
  writeFileSync(DURATIONS, lines.sort().join(""));
}

/** Measures whole test files. The JSON report omits imports and `beforeAll`, which starts clusters. */
export class DurationReporter implements Reporter {
  onTestModuleEnd(file: TestModule): void {
    if (file.state() !== "passed" || file.project.globalConfig.testNamePattern) return;
    const { KELP_LONG } = process.env;
    const { collectDuration, duration } = file.diagnostic();
    saveMeasurement(file.relativeModuleId, Boolean(KELP_LONG), (collectDuration + duration) / 1000);
  }
}
