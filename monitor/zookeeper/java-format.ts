/** Formats numbers and dates as Java does, for four-letter command output. */

/** Prints one to four decimals: 0.0, 1.25. */
export function javaDouble(value: number): string {
  const rounded = Math.round(value * 1e4) / 1e4;
  return Number.isInteger(rounded) ? `${rounded}.0` : String(rounded);
}

/** Like Long.toHexString: unsigned 64-bit hexadecimal. */
export function javaHex(value: number): string {
  return value >= 0 ? value.toString(16) : BigInt.asUintN(64, BigInt(value)).toString(16);
}

/** Formats Unix milliseconds like `Wed Nov 25 10:18:07 UTC 2026`. */
export function javaDate(wallMs: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: this does not read the clock.
  const [weekday, day, month, year, time] = new Date(wallMs).toUTCString().split(/,? /);
  return `${weekday} ${month} ${day} ${time} UTC ${year}`;
}
