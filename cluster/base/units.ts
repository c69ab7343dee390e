/**
 * The syntax of sizes, durations and booleans in commands, settings and dashboard forms. Each
 * parser returns undefined for invalid text.
 */

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

/** Milliseconds per unit, in descending order. */
export const DURATION_UNITS = { d: DAY_MS, h: HOUR_MS, m: MINUTE_MS, s: 1_000, ms: 1 };

const SIZE_UNITS = {
  PiB: 2 ** 50,
  TiB: 2 ** 40,
  GiB: 2 ** 30,
  MiB: 2 ** 20,
  KiB: 2 ** 10,
  B: 1,
};

/** Returns bytes. As in GNU coreutils, "1G" and "1GiB" are powers of 1,024, and "1GB" of 1,000. */
export function parseSize(text: string): number | undefined {
  const [, digits, prefix, suffix] =
    /^(\d+(?:\.\d+)?)(?: ?(?:([kmgtp])(ib|b)?|b))?$/.exec(text.toLowerCase()) ?? [];
  const power = prefix === undefined ? 0 : "kmgtp".indexOf(prefix) + 1;
  return scale(Number(digits), (suffix === "b" ? 1_000 : 1_024) ** power);
}

/** Returns milliseconds for "250ms", "4s", "10m", "1.5h" or "7d". A bare number is ambiguous. */
export function parseDuration(text: string): number | undefined {
  const [, digits, unit] = /^(\d+(?:\.\d+)?) ?(ms|[dhms])$/.exec(text) ?? [];
  if (unit === undefined) return undefined;
  return scale(Number(digits), DURATION_UNITS[unit as keyof typeof DURATION_UNITS]);
}

export function parseBoolean(text: string): boolean | undefined {
  if (/^(?:true|yes|on|1)$/i.test(text)) return true;
  return /^(?:false|no|off|0)$/i.test(text) ? false : undefined;
}

/** Unlike `formatBytes`, this never rounds, so `parseSize` returns the same value. */
export function formatExactSize(bytes: number): string {
  return formatUnits(bytes, SIZE_UNITS);
}

/** Unlike `formatDuration`, this never rounds, so `parseDuration` returns the same value. */
export function formatExactDuration(durationMs: number): string {
  return formatUnits(durationMs, DURATION_UNITS);
}

/** Uses the largest unit that divides `value`. `units` must be in descending order, ending in 1. */
function formatUnits(value: number, units: Readonly<Record<string, number>>): string {
  for (const [unit, factor] of Object.entries(units)) {
    if (value >= factor && value % factor === 0) return `${value / factor}${unit}`;
  }
  return `0${Object.keys(units).at(-1)}`;
}

/** Rounds a fraction of a larger unit, but never to zero, which often means "no limit". */
function scale(count: number, factor: number): number | undefined {
  const value = factor === 1 ? count : Math.round(count * factor);
  return Number.isSafeInteger(value) && (value > 0 || count === 0) ? value : undefined;
}
