/** Measures systems that share a machine by letting them take turns, and compares their results. */
import { execFile } from "node:child_process";
import { tmpdir } from "node:os";
import { promisify } from "node:util";
import { type Measurement, summarize } from "../support/bench.ts";
import { waitUntilIdle } from "./processes.ts";

export interface Turn {
  readonly perSecond: number;
  /** CPU time per request, summed over the side's daemons, including their background work. */
  readonly cpuMs: number;
}

export interface Comparison {
  readonly title: string;
  /** Kelp's minimum ratio to other sides, by their titles. */
  readonly targets: Readonly<Record<string, number | undefined>>;
}

/** Reverses every other round, so that no side always follows the same one. */
export function orderTurns<T>(sides: readonly T[], round: number): readonly T[] {
  return round % 2 === 0 ? sides : sides.toReversed();
}

/** Waits for a side's background work, and for the kernel to write back its dirty pages. */
export async function settle(pids: readonly number[], maxWaitMs: number, quietMs?: number) {
  if (maxWaitMs === 0) return;
  await waitUntilIdle(pids, maxWaitMs, quietMs);
  await promisify(execFile)("sync", ["--file-system", tmpdir()]);
  // A compaction that was waiting for the disk has looked idle.
  await waitUntilIdle(pids, maxWaitMs);
}

/** Returns each side's rate and CPU time, and the ratios of the side "Kelp" to the others. */
export function compareSides(
  { title, targets }: Comparison,
  rounds: ReadonlyMap<{ readonly title: string }, readonly Turn[]>,
): Measurement[] {
  const [, kelp] = [...rounds].find(([side]) => side.title === "Kelp") ?? [];
  return [...rounds].flatMap(([side, turns]) => {
    const what = `${title}, ${side.title}`;
    const figures = [
      { what, ...summarize(ratesOf(turns)), unit: "/s" },
      { what: `${what}, CPU`, ...summarize(turns.map(({ cpuMs }) => cpuMs)), unit: "ms/op" },
    ];
    if (kelp === undefined || kelp === turns) return figures;
    const ratio = ratioOf(`${title}, Kelp vs ${side.title}`, ratesOf(kelp), ratesOf(turns));
    const atLeast = targets[side.title];
    return [...figures, { ...ratio, ...(atLeast && { atLeast }) }];
  });
}

export function ratesOf(turns: readonly Turn[] = []): number[] {
  return turns.map(({ perSecond }) => perSecond);
}

/** Computes the ratio per round, so that a slow period affects both sides. */
export function ratioOf(
  what: string,
  rates: readonly number[],
  others: readonly number[],
): Measurement {
  const ratios = rates.map((rate, round) => rate / (others[round] ?? Number.NaN));
  return { what, ...summarize(ratios), unit: "x" };
}
