/** `kelp df`: stored data, the disk space it uses, and the space that is yet to be reclaimed. */
import type { Command } from "@commander-js/extra-typings";
import { storeUsage } from "../../../admin/cluster/osds.ts";
import { readTotalUsage } from "../../../admin/history/usage.ts";
import { measureStored } from "../../../admin/s3/gateway.ts";
import { formatBytes, formatPercent } from "../../../cluster/base/format.ts";
import type { PoolDfRow } from "../../../cluster/message/query.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addControllerOptions,
  type ControllerFlags,
  withContext,
} from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import { formatTable, type TableOptions } from "../../output/table.ts";
import { formatPoolDf } from "./pool-list.ts";

/** Timeout for reading bucket indexes. Short, because the rest of the report does not need them. */
const INDEX_TIMEOUT_MS = 5_000;

export interface SpaceReport {
  readonly totalBytes: number;
  readonly usedBytes: number;
  readonly storedBytes: number;
  readonly historyBytes?: number | undefined;
  /** Some history has not been measured, and is part of `storedBytes`. */
  readonly isHistoryPartial?: boolean;
  readonly rawUsedBytes: number;
  /** Undefined if a bucket index could not be read. */
  readonly pendingGcBytes: number | undefined;
  readonly pendingCompactionBytes: number;
  readonly pools: readonly PoolDfRow[];
}

export function registerDf(program: Command): void {
  addControllerOptions(subcommand(program, "df", "show stored, used and reclaimable space"))
    .option("--pools", "show only the usage and available space of each pool")
    .action((flags) => (flags.pools ? showPools : showSpace)(flags));
}

async function showPools(flags: ControllerFlags): Promise<void> {
  const { rows } = await withContext(flags, (context) =>
    context.request({ type: "queryPoolDf" }, "poolDf"),
  );
  await print(flags, rows, formatPoolDf);
}

async function showSpace(flags: ControllerFlags): Promise<void> {
  const [{ status }, { df }, { rows: pools }, history] = await withContext(flags, (context) =>
    Promise.all([
      context.request({ type: "queryStatus" }, "status"),
      context.request({ type: "queryOsdDf" }, "osdDf"),
      context.request({ type: "queryPoolDf" }, "poolDf"),
      readTotalUsage(context),
    ]),
  );
  const osdFlags = { timeout: INDEX_TIMEOUT_MS, ...flags };
  const stored = await withContext(osdFlags, (context) => measureStored(context, pools));
  const report: SpaceReport = {
    totalBytes: status.totalBytes,
    usedBytes: status.usedBytes,
    storedBytes: Math.max(0, stored.storedBytes - history.bytes),
    historyBytes: (stored.historyBytes ?? 0) + history.bytes,
    isHistoryPartial: !history.isComplete || stored.pendingGcBytes === undefined,
    pendingGcBytes: stored.pendingGcBytes,
    rawUsedBytes: df.rows.reduce((sum, row) => sum + storeUsage(row), 0),
    pendingCompactionBytes: df.rows.reduce((sum, row) => sum + (row.garbageBytes ?? 0), 0),
    pools,
  };
  await print(flags, report, formatSpaceReport);
}

export function formatSpaceReport(report: SpaceReport, options: TableOptions = {}): string[] {
  const { totalBytes, usedBytes, historyBytes, pendingGcBytes, pendingCompactionBytes, pools } =
    report;
  const used = formatPercent(totalBytes === 0 ? 0 : usedBytes / totalBytes);
  const available = formatBytes(Math.max(0, totalBytes - usedBytes));
  const pendingGc =
    pendingGcBytes === undefined
      ? ["unknown", "a bucket index is unreadable; see kelp health"]
      : [formatBytes(pendingGcBytes), "deleted S3 data, without redundancy"];
  const history = [
    historyBytes ? formatBytes(historyBytes) : "unknown",
    report.isHistoryPartial ? "unmeasured history counts as stored" : "see kelp history",
  ];
  const rows = [
    [
      "capacity",
      formatBytes(totalBytes),
      `${used} of OSD file systems used, ${available} available`,
    ],
    ["stored", formatBytes(report.storedBytes), "live data, without redundancy"],
    ...(historyBytes || report.isHistoryPartial ? [["history", ...history]] : []),
    ["raw used", formatBytes(report.rawUsedBytes), "with redundancy, journals and deleted data"],
    ["pending reclamation"],
    ["  garbage collection", ...pendingGc],
    ["  compaction", formatBytes(pendingCompactionBytes), "deleted data on the OSDs"],
  ];
  const columns = [{ title: "" }, { title: "", align: "right" }, { title: "" }] as const;
  const summary = formatTable(columns, rows, { ...options, omitHeader: true });
  return pools.length === 0 ? summary : [...summary, "\n", ...formatPoolDf(pools, options)];
}
