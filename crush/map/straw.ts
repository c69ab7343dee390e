/**
 * Straw lengths for the legacy straw algorithm (Ceph's crush_calc_straw). Each item draws `length *
 * random`, and the largest draw wins. An item's chance of winning is not always proportional to its
 * weight, which is why straw2 replaced straw. straw_calc_version 0 also mishandles equal and zero
 * weights, but is kept because changing a straw length moves data.
 */

/** Fixed-point precision: 53 bits for the result, and the rest as guard bits. */
const FRACTION_BITS = 128n;
const ONE = 1n << FRACTION_BITS;
const LN_2 = lnByAtanh(2n * ONE);

/**
 * Correctly rounded `base ** exponent`, for base >= 1 and exponent in (0, 1]. `Math.pow` may differ
 * from the C library in the last bit, which can change a straw length and therefore placement.
 */
export function power(base: number, exponent: number): number {
  if (base === 1) return 1;
  const product = (ln(toFixedPoint(base)) * toFixedPoint(exponent)) >> FRACTION_BITS;
  const doublings = product / LN_2;
  // The conversion to double is the only rounding. Scaling by a power of two is exact.
  return (Number(exp(product % LN_2)) / 2 ** Number(FRACTION_BITS)) * 2 ** Number(doublings);
}

function toFixedPoint(value: number): bigint {
  return BigInt(value * 2 ** Number(FRACTION_BITS));
}

function ln(value: bigint): bigint {
  let halvings = 0n;
  while (value >> halvings >= 2n * ONE) halvings++;
  return lnByAtanh(value >> halvings) + halvings * LN_2;
}

/** 2 * atanh((v - 1) / (v + 1)) as a series, which converges fast for v from 1 to 2. */
function lnByAtanh(value: bigint): bigint {
  const z = ((value - ONE) << FRACTION_BITS) / (value + ONE);
  const square = (z * z) >> FRACTION_BITS;
  let sum = 0n;
  let term = z;
  for (let i = 1n; term > 0n; i += 2n) {
    sum += term / i;
    term = (term * square) >> FRACTION_BITS;
  }
  return 2n * sum;
}

/** Taylor series, for values below ln 2. */
function exp(value: bigint): bigint {
  let sum = 0n;
  let term = ONE;
  for (let i = 1n; term > 0n; i++) {
    sum += term;
    term = ((term * value) >> FRACTION_BITS) / i;
  }
  return sum;
}

/** Returns the straw length of each item, in 16.16 fixed point. */
export function strawLengths(weights: readonly number[], version: number): number[] {
  const ascending = [...weights.entries()].sort(([, a], [, b]) => a - b);
  const sorted = ascending.map(([, weight]) => weight);
  const lengths = version === 0 ? lengthsVersion0(sorted) : lengthsVersion1(sorted);
  const straws = weights.map(() => 0);
  for (const [rank, [index]] of ascending.entries()) straws[index] = lengths[rank] ?? 0;
  return straws;
}

/** Visits the items in ascending order of weight, and increases the straw length at each step. */
class StrawCalculator {
  #straw = 1;
  /** Ceph's `wbelow`: the weight accounted for by the items passed so far. */
  #weightBelow = 0;
  #lastWeight = 0;

  /** The length truncated to 32 bits, as in Ceph. */
  get length(): number {
    return (this.#straw * 65536) >>> 0;
  }

  /**
   * Advances from `weight` to `nextWeight`. `numLeft` and `numLeftAfter` are the values of Ceph's
   * `numleft` before and after the step.
   */
  step(weight: number, nextWeight: number, numLeft: number, numLeftAfter: number): void {
    this.#weightBelow += (weight - this.#lastWeight) * numLeft;
    // Ceph's multiplication overflows at 32 bits.
    const weightAbove = Math.imul(numLeftAfter, nextWeight - weight) >>> 0;
    const probabilityBelow = this.#weightBelow / (this.#weightBelow + weightAbove);
    this.#straw *= power(1 / probabilityBelow, 1 / numLeftAfter);
    this.#lastWeight = weight;
  }
}

function lengthsVersion1(sorted: readonly number[]): number[] {
  const calculator = new StrawCalculator();
  return sorted.map((weight, i) => {
    if (weight === 0) return 0;
    const length = calculator.length;
    const numLeft = sorted.length - i;
    const nextWeight = sorted[i + 1];
    if (nextWeight !== undefined) calculator.step(weight, nextWeight, numLeft, numLeft - 1);
    return length;
  });
}

/**
 * Reproduces the bugs of straw_calc_version 0: zero-weight items and the lightest items are never
 * subtracted from `numLeft`.
 */
function lengthsVersion0(sorted: readonly number[]): number[] {
  const calculator = new StrawCalculator();
  const ends = findRunEnds(sorted);
  let numLeft = sorted.length;
  return sorted.map((weight, i) => {
    if (weight === 0) return 0;
    const length = calculator.length;
    const nextWeight = sorted[i + 1];
    if (nextWeight !== undefined && nextWeight !== weight) {
      const numLeftAfter = numLeft - ((ends[i + 1] ?? 0) - i);
      calculator.step(weight, nextWeight, numLeft, numLeftAfter);
      numLeft = numLeftAfter;
    }
    return length;
  });
}

/** For each index, returns the last index with the same weight. */
function findRunEnds(sorted: readonly number[]): number[] {
  const ends = new Array<number>(sorted.length);
  for (let i = sorted.length - 1; i >= 0; i -= 1) {
    ends[i] = sorted[i] === sorted[i + 1] ? (ends[i + 1] ?? i) : i;
  }
  return ends;
}
