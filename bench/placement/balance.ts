/**
 * Balance statistics: how evenly a placement distributes PGs over devices. A device's load is its
 * PG count divided by its expected PG count.
 */
import type { Shares } from "./shares.ts";
import { mean } from "./statistics.ts";

export interface Histogram {
  /**
   * The bins cover loads from 1 - span to 1 + span. Outliers are counted in the first and last bin.
   */
  readonly span: number;
  readonly counts: readonly number[];
}

export interface Balance {
  /** RMS deviation of the devices' PG counts from their fair shares. */
  readonly stddev: number;
  /** Lowest and highest device load. */
  readonly min: number;
  readonly max: number;
  readonly histogram: Histogram;
}

export interface BalanceTarget {
  readonly shares: Shares;
  readonly pgCount: number;
  /** Half-width of the histogram. */
  readonly span: number;
}

const BIN_COUNT = 50;

export function measureBalance(
  counts: ReadonlyMap<number, number>,
  { shares, pgCount, span }: BalanceTarget,
): Balance {
  const histogram = new Array<number>(BIN_COUNT).fill(0);
  let squares = 0;
  let deviceCount = 0;
  let min = Number.POSITIVE_INFINITY;
  let max = 0;
  for (const [id, share] of shares) {
    // Load is undefined for a device with no share.
    if (share === 0) continue;
    const fair = share * pgCount;
    const actual = counts.get(id) ?? 0;
    const load = actual / fair;
    squares += (actual - fair) ** 2;
    deviceCount += 1;
    min = Math.min(min, load);
    max = Math.max(max, load);
    const bin = Math.floor(((load - 1 + span) / (2 * span)) * BIN_COUNT);
    const shown = Math.min(Math.max(bin, 0), BIN_COUNT - 1);
    histogram[shown] = (histogram[shown] ?? 0) + 1;
  }
  return {
    stddev: Math.sqrt(squares / deviceCount),
    min,
    max,
    histogram: { span, counts: histogram },
  };
}

const SPANS = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5] as const;

/**
 * Chooses a histogram span that covers random placement, so that all schemes can share one scale.
 */
export function chooseHistogramSpan({ loadStddev }: { loadStddev: number }): number {
  return SPANS.find((span) => span >= 5 * loadStddev) ?? 1;
}

/**
 * The expected balance of random placement, in which each PG picks each device with the probability
 * of its fair share, giving binomial PG counts. This is the baseline for any scheme that places PGs
 * independently of each other.
 */
export interface RandomBaseline {
  /** Mean PG count of the devices with a nonzero share. */
  readonly mean: number;
  /** Square root of the mean variance of the PG counts. */
  readonly stddev: number;
  /** Like `stddev`, but for loads. */
  readonly loadStddev: number;
  /** Medians of the lowest and of the highest device load. */
  readonly min: number;
  readonly max: number;
}

export function computeRandomBaseline(shares: Shares, pgCount: number): RandomBaseline {
  // Load is undefined for a device with no share.
  const nonzero = [...shares.values()].filter((share) => share > 0);
  const variances = nonzero.map((share) => share * pgCount * (1 - share));
  const loadVariances = nonzero.map((share) => (1 - share) / (share * pgCount));
  return {
    mean: mean(nonzero) * pgCount,
    stddev: Math.sqrt(mean(variances)),
    loadStddev: Math.sqrt(mean(loadVariances)),
    min: 1 - medianExtreme(nonzero, pgCount, "below"),
    max: 1 + medianExtreme(nonzero, pgCount, "above"),
  };
}

/** Finds by bisection the median distance from 1 of the most extreme load on one side. */
function medianExtreme(
  shares: readonly number[],
  pgCount: number,
  side: "above" | "below",
): number {
  // Group devices by share; there are few distinct values.
  const counts = new Map<number, number>();
  for (const share of shares) if (share < 1) counts.set(share, (counts.get(share) ?? 0) + 1);
  if (counts.size === 0) return 0;
  let low = 0;
  let high = side === "below" ? 1 : Math.max(...[...counts.keys()].map((share) => 1 / share - 1));
  for (let step = 0; step < BISECTION_COUNT; step++) {
    const middle = (low + high) / 2;
    let probabilityAllWithin = 1;
    for (const [share, count] of counts) {
      probabilityAllWithin *=
        (1 - tailProbability(share, pgCount, side === "below" ? -middle : middle)) ** count;
    }
    if (probabilityAllWithin < 0.5) low = middle;
    else high = middle;
  }
  return high;
}

const BISECTION_COUNT = 60;

/**
 * Probability that a device's load deviates from 1 by more than `distance`. Uses the normal
 * approximation with the first Cornish-Fisher correction for skew, which matters when a device has
 * few PGs: the normal quantile `z` corresponds to `z + skew * (z^2 - 1)` standard deviations.
 */
function tailProbability(share: number, pgCount: number, distance: number): number {
  const deviation = Math.sqrt(share * pgCount * (1 - share));
  const skew = (Math.sign(distance) * (1 - 2 * share)) / (6 * deviation);
  const zScore = (Math.abs(distance) * share * pgCount) / deviation;
  if (Math.abs(skew) < MIN_SKEW) return upperTail(zScore);
  const root = 1 + 4 * skew * (skew + zScore);
  return root < 0 ? 0 : upperTail(Math.max(0, (Math.sqrt(root) - 1) / (2 * skew)));
}

/** Smaller skews are negligible and would cause a division by almost zero. */
const MIN_SKEW = 1e-6;

/**
 * Upper tail of the standard normal distribution for z >= 0 (Abramowitz and Stegun 26.2.17, error
 * below 1e-7).
 */
function upperTail(z: number): number {
  const t = 1 / (1 + 0.2316419 * z);
  const sum =
    t *
    (0.31938153 + t * (-0.356563782 + t * (1.781477937 + t * (-1.821255978 + t * 1.330274429))));
  return (Math.exp((-z * z) / 2) / Math.sqrt(2 * Math.PI)) * sum;
}
