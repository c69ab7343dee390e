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
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PoolDfRow } from "../../../cluster/message/query.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

/** Throws OperationError with a suggestion if the pool does not exist. */
export function requirePool(map: OsdMap, name: string): PoolEntry {
  const pools = listPools(map);
  const found = pools.find((pool) => pool.name === name);
  if (found !== undefined) return found;
  const names = pools.map((pool) => pool.name);
  throw new OperationError("REJECTED", formatUnknownName({ kind: "pool" }, name, names));
}

export function formatPools(pools: readonly PoolEntry[], options: TableOptions = {}): string[] {
  return tabulate(pools, options, [
    numberColumn("ID", (pool) => pool.pool),
    textColumn("NAME", (pool) => pool.name),
    numberColumn("SIZE", ({ erasure, size }) => (erasure ? formatProfile(erasure) : size)),
    numberColumn("MIN", (pool) => pool.minSize),
    numberColumn("PGS", ({ pgNum, pgNumTarget }) =>
      pgNum < pgNumTarget ? `${pgNum}->${pgNumTarget}` : pgNum,
    ),
    textColumn("RULE", (pool) => pool.rule ?? { text: "no match", style: "bad" }),
    textColumn("APPLICATION", (pool) => pool.application || "-"),
    textColumn("FLAGS", formatFlags),
    textColumn("QUOTA", formatQuota),
  ]);
}

function formatFlags(pool: PoolEntry): string {
  const { nodelete, isQuotaFull, autoscale, pgpNum, pgNumTarget } = pool;
  const flags = [
    ...(nodelete ? ["nodelete"] : []),
    ...(autoscale ? [] : ["noautoscale"]),
    ...(pgpNum < pgNumTarget ? ["splitting"] : []),
    ...(isQuotaFull ? ["full"] : []),
  ];
  return flags.length === 0 ? "-" : flags.join(",");
}

/** Formats one row per pool, followed by any warnings. */
export function formatPoolDf(rows: readonly PoolDfRow[], options: TableOptions = {}): string[] {
  const table = tabulate(rows, options, [
    textColumn("POOL", ({ name, erasure }) =>
      erasure ? `${name} (${formatProfile(erasure)})` : name,
    ),
    numberColumn("ID", (row) => row.pool),
    numberColumn("PGS", (row) => row.pgNum),
    numberColumn("STORED", (row) => formatBytes(row.storedBytes)),
    numberColumn("OBJECTS", (row) => formatCount(row.objects)),
    numberColumn("USED", (row) => formatBytes(row.usedBytes)),
    numberColumn("%USED", (row) => formatPercent(row.usedRatio)),
    numberColumn("MAX AVAIL", (row) =>
      row.maxAvailBytes === undefined ? "-" : formatBytes(row.maxAvailBytes),
    ),
    textColumn("QUOTA", (row) =>
      row.quotaRatio === undefined ? "-" : `${formatQuota(row)} (${formatPercent(row.quotaRatio)})`,
    ),
  ]);
  return [...table, ...rows.flatMap(formatWarnings)];
}

function formatWarnings(row: PoolDfRow): string[] {
  const { name, degraded, misplaced, unfound, pgNum, advice } = row;
  const noun = row.erasure ? "fragment" : "replica";
  const parts = [
    ...(degraded > 0 ? [`${formatQuantity(degraded, noun)} degraded`] : []),
    ...(misplaced > 0 ? [`${formatQuantity(misplaced, noun)} misplaced`] : []),
    ...(unfound > 0 ? [`${formatQuantity(unfound, "object")} unfound`] : []),
    // `advice` is the recommended pg_num; `isFarOff` means that the current one is far from it.
    ...(advice?.isFarOff === true ? [`${advice.pgNum} PGs recommended (has ${pgNum})`] : []),
  ];
  return parts.length === 0 ? [] : [`${name}: ${parts.join(", ")}\n`];
}
