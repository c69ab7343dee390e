/** Formats sizes, counts, ratios, durations, times, quotas and weights for display. */
import { DAY_MS, HOUR_MS, MINUTE_MS } from "./units.ts";

const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
const BYTE_STEP = 1024;

/** Examples: "512 B", "1.5 GiB", "15 GiB". */
export function formatBytes(bytes: number): string {
  let unit = 0;
  let value = bytes;
  // Compare after rounding, so that 1023.9 KiB is shown as 1.0 MiB.
  while (Math.round(value) >= BYTE_STEP && unit < BYTE_UNITS.length - 1) {
    value /= BYTE_STEP;
    unit += 1;
  }
  return `${formatScaled(value, unit === 0)} ${BYTE_UNITS[unit]}`;
}

/** Adds thousands separators: "1,234,567". */
export function formatCount(count: number): string {
  const digits = Math.abs(count) < 10 && !Number.isInteger(count) ? 1 : 0;
  const [integerPart = "", fraction] = count.toFixed(digits).split(".");
  const grouped = integerPart.replaceAll(/\B(?=(?:\d{3}){1,7}$)/g, ",");
  return fraction === undefined ? grouped : `${grouped}.${fraction}`;
}

/** Formats a ratio as "12.3%". A nonzero ratio is never shown as zero. */
export function formatPercent(ratio: number): string {
  if (ratio > 0 && ratio < 0.0005) return "<0.1%";
  return `${(ratio * 100).toFixed(ratio >= 0.9995 ? 0 : 1)}%`;
}

/** Uses the two largest units: "45s", "2m 5s", "3h 20m", "12d 4h". */
export function formatDuration(durationMs: number): string {
  if (durationMs < 1_000) return `${Math.round(durationMs)}ms`;
  if (durationMs < MINUTE_MS) return `${Math.floor(durationMs / 1_000)}s`;
  if (durationMs < HOUR_MS) return formatTwoUnits(durationMs, [MINUTE_MS, "m"], [1_000, "s"]);
  if (durationMs < DAY_MS) return formatTwoUnits(durationMs, [HOUR_MS, "h"], [MINUTE_MS, "m"]);
  return formatTwoUnits(durationMs, [DAY_MS, "d"], [HOUR_MS, "h"]);
}

/** Formats a Unix time in UTC: "2026-11-25 15:49:09". */
export function formatTime(wallMs: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: this does not read the clock.
  const date = new Date(wallMs);
  return Number.isNaN(date.getTime()) ? "?" : date.toISOString().slice(0, 19).replace("T", " ");
}

/** Formats a count with its noun: "1 OSD", "1,024 PGs". */
export function formatQuantity(count: number, noun: string, plural = `${noun}s`): string {
  return `${formatCount(count)} ${count === 1 ? noun : plural}`;
}

type Unit = readonly [unitMs: number, name: string];

function formatTwoUnits(
  durationMs: number,
  [largeMs, large]: Unit,
  [smallMs, small]: Unit,
): string {
  const rest = Math.floor((durationMs % largeMs) / smallMs);
  const major = `${Math.floor(durationMs / largeMs)}${large}`;
  return rest === 0 ? major : `${major} ${rest}${small}`;
}

function formatScaled(value: number, isInteger: boolean): string {
  if (isInteger) return String(Math.round(value));
  return value < 9.95 ? value.toFixed(1) : String(Math.round(value));
}

/** Formats a pool or user quota. A limit of 0 means unlimited. */
export function formatQuota(quota: { quotaBytes: number; quotaObjects: number }): string {
  const { quotaBytes, quotaObjects } = quota;
  const parts = [
    ...(quotaBytes > 0 ? [formatBytes(quotaBytes)] : []),
    ...(quotaObjects > 0 ? [formatQuantity(quotaObjects, "object")] : []),
  ];
  return parts.length === 0 ? "none" : parts.join(", ");
}

/** Formats a weight with five decimal places, as Ceph does. */
export function formatDecimalWeight(weight: number): string {
  return weight.toFixed(5);
}

/** Draws a bar of `width` cells, such as "[###-------]". `filledCount` is clamped to the width. */
export function formatBar(filledCount: number, width: number): string {
  return `[${"#".repeat(Math.max(0, Math.min(width, filledCount))).padEnd(width, "-")}]`;
}

/** Replaces control characters, so that remote input cannot inject terminal escape sequences. */
export function sanitize(text: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: it detects control characters.
  return text.replaceAll(/[\u0000-\u001f\u007f-\u009f]/g, "?");
}

/** Truncates with an ellipsis. */
export function truncate(text: string, width: number): string {
  return text.length <= width ? text : `${text.slice(0, Math.max(0, width - 3))}...`;
}

export function formatRateLimit(limit?: {
  requestsPerSecond?: number | undefined;
  bytesPerSecond?: number | undefined;
}): string {
  const { requestsPerSecond: requests, bytesPerSecond: bytes } = limit ?? {};
  const parts = [
    requests && `${formatCount(requests)} requests/s`,
    bytes && `${formatBytes(bytes)}/s`,
  ];
  return parts.filter(Boolean).join(", ") || "none";
}

/** Quotes text as a single POSIX shell word. */
export function shellQuote(text: string): string {
  return /^[\w%+,./:=@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
