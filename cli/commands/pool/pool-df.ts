/** `kelp pool df`: formats pool usage as a table. */

import type { PoolDfRow } from "../../../cluster/message/query.ts";
import {
  formatBytes,
  formatCount,
  formatPercent,
  formatQuantity,
  formatQuota,
} from "../../output/format.ts";
import { type Cell, type Column, formatTable, type TableOptions } from "../../output/table.ts";

const RIGHT = { align: "right" } as const;
const COLUMNS: readonly Column[] = [
  { title: "POOL" },
  { title: "ID", ...RIGHT },
  { title: "PGS", ...RIGHT },
  { title: "STORED", ...RIGHT },
  { title: "OBJECTS", ...RIGHT },
  { title: "USED", ...RIGHT },
  { title: "%USED", ...RIGHT },
  { title: "MAX AVAIL", ...RIGHT },
  { title: "QUOTA" },
];

/** Formats one row per pool, followed by any warnings. */
export function formatPoolDf(rows: readonly PoolDfRow[], options: TableOptions = {}): string[] {
  return [...formatTable(COLUMNS, rows.map(formatRow), options), ...rows.flatMap(formatWarnings)];
}

function formatRow(row: PoolDfRow): Cell[] {
  const { maxAvailBytes, quotaRatio } = row;
  const quota = formatQuota(row);
  return [
    row.name,
    String(row.pool),
    String(row.pgNum),
    formatBytes(row.storedBytes),
    formatCount(row.objects),
    formatBytes(row.usedBytes),
    formatPercent(row.usedRatio),
    maxAvailBytes === undefined ? "-" : formatBytes(maxAvailBytes),
    quotaRatio === undefined ? "-" : `${quota} (${formatPercent(quotaRatio)})`,
  ];
}

function formatWarnings({
  name,
  degraded,
  misplaced,
  unfound,
  pgNum,
  advice,
}: PoolDfRow): string[] {
  const parts = [
    ...(degraded > 0 ? [`${formatCount(degraded)} replicas degraded`] : []),
    ...(misplaced > 0 ? [`${formatCount(misplaced)} replicas misplaced`] : []),
    ...(unfound > 0 ? [`${formatQuantity(unfound, "object")} unfound`] : []),
    // `advice` is the recommended pg_num; `isFarOff` means that the current one is far from it.
    ...(advice?.isFarOff === true ? [`${advice.pgNum} PGs recommended (has ${pgNum})`] : []),
  ];
  return parts.length === 0 ? [] : [`${name}: ${parts.join(", ")}\n`];
}
