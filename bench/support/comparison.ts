/** Compares Kelp with another program over alternating rounds. */

import { figure } from "../placement/figure.ts";
import type { TimingSummary } from "../placement/report.ts";
import { median, spread } from "../placement/statistics.ts";
import type { Measurement } from "./bench.ts";
import { markdownTable } from "./markdown.ts";

export interface Comparison {
  readonly what: string;
  /** For "/s", higher is better. For any other unit, lower is better. */
  readonly unit: string;
  readonly kelp: TimingSummary;
  readonly peer: TimingSummary;
  /** Ratio of the two results, oriented so that above 1 means that Kelp did better. */
  readonly ratio: TimingSummary;
  /** Optional target for that ratio. */
  readonly atLeast?: number;
}

export interface ComparedRounds {
  readonly what: string;
  readonly unit: string;
  /** Both results of each round. */
  readonly rounds: readonly (readonly [kelp: number, peer: number])[];
  readonly atLeast?: number | undefined;
}

/** Computes the ratio per round, so that a slow period affects both sides. */
export function compareRounds({ what, unit, rounds, atLeast }: ComparedRounds): Comparison {
  const isRate = unit === "/s";
  return {
    what,
    unit,
    kelp: toTimingSummary(rounds.map(([kelp]) => kelp)),
    peer: toTimingSummary(rounds.map(([, peer]) => peer)),
    ratio: toTimingSummary(rounds.map(([kelp, peer]) => (isRate ? kelp / peer : peer / kelp))),
    ...(atLeast !== undefined && { atLeast }),
  };
}

export function toRatioMeasurement(
  { what, ratio, atLeast }: Comparison,
  peer: string,
): Measurement {
  return {
    what: `vs ${peer}: ${what}`,
    value: ratio.median,
    unit: "x as good",
    spread: ratio.spread,
    ...(atLeast !== undefined && { atLeast }),
  };
}

/** Returns a Markdown table. */
export function formatComparisons(peer: string, comparisons: readonly Comparison[]): string {
  const rows = comparisons.map(({ what, unit, kelp, peer: other, ratio }) => [
    what,
    ...[kelp, other].map((side) => figure(side.median) + (unit === "/s" ? unit : ` ${unit}`)),
    `**${figure(ratio.median)}** (${ratio.spread.map(figure).join("–")})`,
  ]);
  return markdownTable(["", "Kelp", peer, "ratio"], rows, "right");
}

function toTimingSummary(values: readonly number[]): TimingSummary {
  return { median: median(values), spread: spread(values) };
}
