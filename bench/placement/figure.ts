/** Formats benchmark results to three significant digits. */

const THREE_DIGITS = new Intl.NumberFormat("en", {
  minimumSignificantDigits: 3,
  maximumSignificantDigits: 3,
});
const INTEGER = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });

/** 435,912 -> "436,000"; 2.5471 -> "2.55"; 0 -> "0". */
export function figure(value: number): string {
  return value === 0 ? "0" : THREE_DIGITS.format(value);
}

export function count(value: number): string {
  return INTEGER.format(value);
}

/** 67 -> "67.0 ms"; 2871 -> "2.87 s". */
export function duration(ms: number): string {
  return ms < 1000 ? `${figure(ms)} ms` : `${figure(ms / 1000)} s`;
}

const MIN_PERCENT = 0.001;

/** 0.0999 -> "9.99 %"; 1.26 -> "126 %". */
export function percent(fraction: number): string {
  const value = fraction * 100;
  return value > 0 && value < MIN_PERCENT ? `<${MIN_PERCENT} %` : `${figure(value)} %`;
}

/** Larger ratios are capped to keep columns narrow. */
const MAX_RATIO = 999;

/** Formats actual over optimal movement: "–" if not applicable, "∞" if the optimum is zero. */
export function movementRatio(moved: number | undefined, optimal: number): string {
  if (moved === undefined) return "–";
  if (optimal === 0 && moved > 0) return "∞";
  const ratio = optimal === 0 ? 1 : moved / optimal;
  if (ratio > MAX_RATIO) return `>${MAX_RATIO}`;
  // From 9.995 up, two decimals would give four significant digits.
  return ratio < 9.995 ? ratio.toFixed(2) : figure(ratio);
}
