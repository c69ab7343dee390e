/** Result types of the placement benchmark. Their fields are the `--json` output. */
import type { Balance, RandomBaseline } from "./balance.ts";
import type { Safety } from "./safety.ts";
import { median, spread } from "./statistics.ts";

/** CPU nanoseconds per mapping in one round. */
export interface PeerRound {
  readonly peerNs: number;
  readonly scalarNs: number;
  /** Set if the SIMD mapper supports the rule. */
  readonly simdNs?: number;
}

/** Timings of Kelp's mapper against the peer, an external program such as crushtool. */
export interface PeerComparison {
  /** Name of the external program. */
  readonly name: string;
  /** Number of rounds. */
  readonly turnCount: number;
  readonly peerNs: TimingSummary;
  readonly scalar: KelpTimings;
  readonly simd?: KelpTimings;
}

export interface KelpTimings {
  readonly ns: TimingSummary;
  /** The external program's time divided by Kelp's. */
  readonly speedup: TimingSummary;
}

/** Median and range over all rounds. */
export interface TimingSummary {
  readonly median: number;
  readonly spread: readonly [min: number, max: number];
}

/**
 * Speedups are computed per round, so that a temporary slowdown affects both sides of the ratio.
 */
export function summarizeRounds(name: string, rounds: readonly PeerRound[]): PeerComparison {
  const summarizeKelp = (pairs: readonly { peerNs: number; ns: number }[]): KelpTimings => ({
    ns: summarize(pairs.map(({ ns }) => ns)),
    speedup: summarize(pairs.map(({ peerNs, ns }) => peerNs / ns)),
  });
  const simd = rounds.flatMap(({ peerNs, simdNs: ns }) =>
    ns === undefined ? [] : [{ peerNs, ns }],
  );
  return {
    name,
    turnCount: rounds.length,
    peerNs: summarize(rounds.map(({ peerNs }) => peerNs)),
    scalar: summarizeKelp(rounds.map(({ peerNs, scalarNs: ns }) => ({ peerNs, ns }))),
    ...(simd.length > 0 && { simd: summarizeKelp(simd) }),
  };
}

function summarize(values: readonly number[]): TimingSummary {
  return { median: median(values), spread: spread(values) };
}

export interface SchemeResult {
  readonly name: string;
  /** Description of the scheme. */
  readonly about: string;
  readonly isPeer?: boolean;
  /** The reason that the scheme was skipped. */
  readonly failure?: string;
  readonly mappingsPerSecond?: number;
  /** Set if the SIMD mapper supports the scheme. */
  readonly simdMappingsPerSecond?: number;
  /** The size of the data that a client needs, before any change. */
  readonly mapBytes?: number | undefined;
  readonly balance?: Balance;
  /** The number of PGs with an upmap entry, before any change. */
  readonly upmapCount?: number | undefined;
  readonly safety?: Safety;
  /** Undefined if there are too few failure domains for the erasure code. */
  readonly erasureSafety?: Safety | undefined;
  /** Replicas that could not be placed, before any change. */
  readonly missing?: number;
  /** Median CPU time to plan a single-device change. */
  readonly changeMs?: number;
  readonly changes: readonly ChangeResult[];
}

/** The means over all trials of one change. */
export interface ChangeResult {
  readonly name: string;
  /** Fraction of all replicas that moved; undefined if the scheme cannot represent the change. */
  readonly moved?: number;
  /** Compares only the first and the last placement, whereas `moved` adds up the steps. */
  readonly netMoved?: number;
  /** The fullest OSD's load, and the size of the map, after the change. */
  readonly maxLoad?: number;
  readonly mapBytes?: number;
  /** CPU time to plan the change, before mapping can resume. */
  readonly ms?: number;
}

export interface OptimalMovement {
  readonly name: string;
  /** Optimal movement, as a fraction of all replicas. */
  readonly least: number;
  /** The number of items that the change was applied to, one at a time. */
  readonly trialCount: number;
}

export interface PlacementResults {
  readonly deviceCount: number;
  readonly pgCount: number;
  readonly replicas: number;
  /** The expected balance of random placement. */
  readonly chance: RandomBaseline;
  readonly changes: readonly OptimalMovement[];
  /** For example "4+2". */
  readonly erasure: string;
  readonly schemes: readonly SchemeResult[];
  readonly conclusions: readonly string[];
}

export interface PlacementReport extends PlacementResults {
  /** For example "10 racks x 10 hosts x 10 OSDs, equal weights". */
  readonly cluster: string;
  /** Name of the failure domain type. */
  readonly domain: string;
  readonly seed: number;
  readonly peer?: PeerComparison;
}

/** Relative sampling error of the movement for the change that moves the fewest replicas. */
export function movementNoise({ pgCount, replicas, changes }: PlacementReport): number {
  const totals = changes.map(({ least, trialCount }) => least * trialCount);
  const least = Math.min(...totals.filter((part) => part > 0));
  return Number.isFinite(least) ? 1 / Math.sqrt(pgCount * replicas * least) : 0;
}
