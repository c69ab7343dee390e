/** Sizes in form fields. */
import { formatBytes } from "../../cluster/base/format.ts";

/** Parses "1.5 GiB", "10g" or "4096". MB and GB are powers of 1,000. Returns NaN if invalid. */
export function parseSize(text: string): number {
  const [, digits, prefix = "", suffix] =
    /^(\d+(?:\.\d+)?) ?(?:([kmgtp])(ib|b)?|b)?$/.exec(text.toLowerCase()) ?? [];
  const power = prefix === "" ? 0 : "kmgtp".indexOf(prefix) + 1;
  return Math.round(Number(digits) * (suffix === "b" ? 1_000 : 1_024) ** power);
}

/** Does not round, so that saving a form leaves an untouched size unchanged. */
export function formatExactSize(bytes: number): string {
  const text = formatBytes(bytes);
  return parseSize(text) === bytes ? text : String(bytes);
}
