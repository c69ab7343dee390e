/**
 * Converts weights between decimal text and 16.16 fixed point. Both directions go through 32-bit
 * floats, as in Ceph, because any difference in a weight changes placement.
 */
import { CrushError } from "./error.ts";

export const WEIGHT_ONE = 0x10000;
export const MAX_DEVICE_WEIGHT = 100 * WEIGHT_ONE;
const MAX_BUCKET_WEIGHT = 65535 * WEIGHT_ONE;
const WEIGHT_OVERFLOW = 2 ** 32;

/** `text` must be a decimal number. Throws CrushError if it is out of range for `kind`. */
export function parseWeight(text: string, kind: "device" | "bucket"): number {
  if (text.startsWith("-")) throw new CrushError("WEIGHT", `weight ${text} is negative`);
  const scaled = Math.trunc(nearestFloat(text) * WEIGHT_ONE);
  // Ceph computes in 32 bits, so 65536.0 wraps to 0. Existing maps may rely on that.
  const weight = scaled === WEIGHT_OVERFLOW ? 0 : scaled;
  const limit = kind === "device" ? MAX_DEVICE_WEIGHT : MAX_BUCKET_WEIGHT;
  if (weight > limit) {
    const name = `${limit / WEIGHT_ONE}`;
    throw new CrushError("WEIGHT", `weight ${text} exceeds the maximum of ${name} for a ${kind}`);
  }
  return weight;
}

/** Matches C's `%.3f` of a float: the weight is signed, and ties round to even. */
export function formatWeight(weight: number): string {
  const signed = Math.fround(weight | 0);
  // A float has 24 significant bits, so this product is exact and ties are detected exactly.
  const thousandths = (Math.abs(signed) * 1000) / WEIGHT_ONE;
  const below = Math.floor(thousandths);
  const rest = thousandths - below;
  const rounded = below + (rest > 0.5 || (rest === 0.5 && below % 2 === 1) ? 1 : 0);
  const digits = String(rounded).padStart(4, "0");
  return `${signed < 0 ? "-" : ""}${digits.slice(0, -3)}.${digits.slice(-3)}`;
}

/**
 * Returns the float32 nearest to a decimal number, like `strtof`. Converting through a double
 * rounds twice, which is wrong if the double lies halfway between two floats. In that case, the
 * exact decimal value determines the rounding direction.
 */
export function nearestFloat(text: string): number {
  const double = Number(text);
  const near = Math.fround(double);
  const far = 2 * double - near;
  const isHalfWay = far !== near && Math.fround(far) === far;
  // Outside this range, both candidates give the same result: zero or an error.
  if (!isHalfWay || double < 1 / WEIGHT_OVERFLOW || double > WEIGHT_OVERFLOW) return near;
  const side = compareDecimal(text, double);
  if (side === 0) return near;
  return side < 0 ? Math.min(near, far) : Math.max(near, far);
}

const DECIMAL = /^\+?(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d+))?$/;

/** Compares decimal text with a double exactly. Returns a negative, zero or positive number. */
function compareDecimal(text: string, double: number): number {
  const [, integer = "", fraction = "", exponent = "0"] = DECIMAL.exec(text) ?? [];
  const tens = BigInt(Number(exponent) - fraction.length);
  // The double has at most 25 significant bits and is at least 2^-32, so the shift gives an
  // integer.
  const shift = 64;
  let left = BigInt(`${integer}${fraction}`) << BigInt(shift);
  let right = BigInt(double * 2 ** shift);
  if (tens >= 0n) left *= 10n ** tens;
  else right *= 10n ** -tens;
  return left < right ? -1 : Number(left > right);
}
