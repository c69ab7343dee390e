/** Looks up pools in the cluster map, and formats the tables of `kelp pool ls` and `df`. */

import { formatUnknownName } from "../../../admin/view/did-you-mean.ts";
import { listPools, type PoolEntry } from "../../../admin/view/pools.ts";
import {
  formatBytes,
  formatCount,
  formatPercent,
  formatQuantity,
  formatQuota,
} from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PoolDfRow } from "../../../cluster/message/query.ts";
import {
  type Cell,
  type Column,
  formatTable,
  RIGHT,
  type TableOptions,
} from "../../output/table.ts";

/** Throws OperationError with a suggestion if the pool does not exist. */
export function requirePool(map: OsdMap, name: string): PoolEntry {
  const pools = listPools(map);
  const found = pools.find((pool) => pool.name === name);
  if (found !== undefined) return found;
  const names = pools.map((pool) => pool.name);
  throw new OperationError("REJECTED", formatUnknownName({ kind: "pool" }, name, names));
}

const COLUMNS: readonly Column[] = [
  { title: "ID", ...RIGHT },
  { title: "NAME" },
  { title: "SIZE", ...RIGHT },
  { title: "MIN", ...RIGHT },
  { title: "PGS", ...RIGHT },
  { title: "RULE" },
  { title: "APPLICATION" },
  { title: "FLAGS" },
  { title: "QUOTA" },
];

export function formatPools(pools: readonly PoolEntry[], options: TableOptions = {}): string[] {
  return formatTable(COLUMNS, pools.map(formatRow), options);
}

function formatRow(pool: PoolEntry): Cell[] {
  const { size, minSize, pgNum, pgNumTarget, rule, application } = pool;
  return [
    String(pool.pool),
    pool.name,
    String(size),
    String(minSize),
    pgNum < pgNumTarget ? `${pgNum}->${pgNumTarget}` : String(pgNum),
    rule ?? { text: "no match", style: "bad" },
    application === "" ? "-" : application,
    formatFlags(pool),
    formatQuota(pool),
  ];
}

function formatFlags(pool: PoolEntry): string {
  const { nodelete, isQuotaFull, type, autoscale, pgpNum, pgNumTarget } = pool;
  const flags = [
    ...(type === "erasure" ? ["erasure"] : []),
    ...(nodelete ? ["nodelete"] : []),
    ...(autoscale ? [] : ["noautoscale"]),
    ...(pgpNum < pgNumTarget ? ["splitting"] : []),
    ...(isQuotaFull ? ["full"] : []),
  ];
  return flags.length === 0 ? "-" : flags.join(",");
}

const USAGE_COLUMNS: readonly Column[] = [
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
  return [
    ...formatTable(USAGE_COLUMNS, rows.map(formatUsageRow), options),
    ...rows.flatMap(formatWarnings),
  ];
}

function formatUsageRow(row: PoolDfRow): Cell[] {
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

function formatWarnings(row: PoolDfRow): string[] {
  const { name, degraded, misplaced, unfound, pgNum, advice } = row;
  const parts = [
    ...(degraded > 0 ? [`${formatCount(degraded)} replicas degraded`] : []),
    ...(misplaced > 0 ? [`${formatCount(misplaced)} replicas misplaced`] : []),
    ...(unfound > 0 ? [`${formatQuantity(unfound, "object")} unfound`] : []),
    // `advice` is the recommended pg_num; `isFarOff` means that the current one is far from it.
    ...(advice?.isFarOff === true ? [`${advice.pgNum} PGs recommended (has ${pgNum})`] : []),
  ];
  return parts.length === 0 ? [] : [`${name}: ${parts.join(", ")}\n`];
}
