/**
 * The last day of security updates for each major version, from Node's release schedule. Hosts with
 * an earlier release of Kelp can still report the older versions.
 */
const END_OF_LIFE: Readonly<Record<number, string>> = {
  20: "2026-04-30",
  21: "2024-06-01",
  22: "2027-04-30",
  23: "2025-06-01",
  24: "2028-04-30",
  25: "2026-06-01",
  26: "2029-04-30",
};

/** Returns a warning if the Node version, such as "20.19.0", is known to be past its end of life. */
export function describeEndOfLife(version: string, wallMs: number): string | undefined {
  const day = END_OF_LIFE[Number.parseInt(version, 10)];
  if (day === undefined || wallMs < Date.parse(`${day}T24:00Z`)) return undefined;
  return `Node ${version} has had no security updates since ${day}`;
}
