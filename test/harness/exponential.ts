/** Random delays that are the same on every platform. Math.log is implementation-defined. */
import { assert } from "../../cluster/base/assert.ts";
import { type Prng, randomFloat } from "../../cluster/base/prng.ts";

/** Exponentially distributed with the given mean: the time between independent events. */
export function randomExponential(prng: Prng, mean: number): number {
  return -mean * naturalLog(1 - randomFloat(prng));
}

/**
 * Platform-independent ln(value) for value in (0, 1], accurate to a few ULPs. Writing value =
 * mantissa * 2^-halvings with the mantissa near 1 gives ln(mantissa) - halvings * ln(2), where
 * ln(mantissa) = 2 atanh(slope) = 2 (slope + slope^3 / 3 + ...).
 */
export function naturalLog(value: number): number {
  assert(value > 0 && value <= 1, "naturalLog requires a value in (0, 1]");
  let mantissa = value;
  let halvings = 0;
  while (mantissa < Math.SQRT1_2) {
    mantissa *= 2;
    halvings += 1;
  }
  const slope = (mantissa - 1) / (mantissa + 1);
  const square = slope * slope;
  // |slope| < 0.172, so the first omitted term is below 2^-55 of the sum.
  let series = 0;
  for (let power = 19; power > 0; power -= 2) series = series * square + 1 / power;
  return 2 * slope * series - halvings * Math.LN2;
}
