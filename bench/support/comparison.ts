/** What Kelp and another program did by turns, and how the two compare. */

import type { PeerFigure } from "../../cli/placement-bench/peer.ts";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import type { Measurement } from "./bench.ts";

export interface Comparison {
  readonly what: string;
  /** Of both sides' figures: of a rate, "/s", more is better, of all else less. */
  readonly unit: string;
  readonly kelp: PeerFigure;
  readonly peer: PeerFigure;
  /** How many times as good Kelp's is. */
  readonly times: PeerFigure;
  /** What that must be, where there is a target. */
  readonly atLeast?: number;
}

export interface ComparedTurns {
  readonly what: string;
  readonly unit: string;
  /** Both sides' figures of each turn, taken within seconds of each other. */
  readonly turns: readonly (readonly [kelp: number, peer: number])[];
  readonly atLeast?: number | undefined;
}

/** Turn by turn, so that a slow moment of the machine slows both of its sides. */
export function compareTurns({ what, unit, turns, atLeast }: ComparedTurns): Comparison {
  const isRate = unit === "/s";
  return {
    what,
    unit,
    kelp: figureOf(turns.map(([kelp]) => kelp)),
    peer: figureOf(turns.map(([, peer]) => peer)),
    times: figureOf(turns.map(([kelp, peer]) => (isRate ? kelp / peer : peer / kelp))),
    ...(atLeast !== undefined && { atLeast }),
  };
}

export function timesOf({ what, times, atLeast }: Comparison, peer: string): Measurement {
  return {
    what: `vs ${peer}: ${what}`,
    value: times.median,
    unit: "x as good",
    spread: times.spread,
    ...(atLeast !== undefined && { atLeast }),
  };
}

function figureOf(values: readonly number[]): PeerFigure {
  return { median: median(values), spread: spread(values) };
}
