/**
 * Describes the rebuild limit for the CLI, the dashboard and the forecast. It is the amount of
 * stored data up to which the other disks have room to rebuild a failed one (invariant C32).
 */
import { formatBytes } from "../../cluster/base/format.ts";

export function describeRebuildLimit(limitBytes: number, storedBytes: number): string {
  const limit = formatBytes(limitBytes);
  return storedBytes > limitBytes
    ? `Too little room to rebuild a failed disk: over ${limit} is stored`
    : `Room to rebuild a failed disk until ${limit} is stored`;
}
