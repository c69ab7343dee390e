/** The table of `kelp df --osds`. */
import { storeUsage } from "../../../admin/cluster/osds.ts";
import { formatBytes, formatPercent } from "../../../cluster/base/format.ts";
import type { OsdDf, OsdDfRow } from "../../../cluster/message/query.ts";
import {
  type Cell,
  type Column,
  formatTable,
  numberColumn,
  RIGHT,
  type TableOptions,
  tabulate,
} from "../../output/table.ts";

const COLUMNS: readonly Column[] = [
  { title: "ID", ...RIGHT },
  { title: "CLASS" },
  { title: "WEIGHT", ...RIGHT },
  { title: "REWT", ...RIGHT },
  { title: "SIZE", ...RIGHT },
  { title: "USED", ...RIGHT },
  { title: "DATA", ...RIGHT },
  { title: "%USED", ...RIGHT },
  { title: "VAR", ...RIGHT },
  { title: "PGS", ...RIGHT },
  { title: "STATUS" },
];
const UNKNOWN = "-";

export function formatOsdDf(df: OsdDf, options: TableOptions = {}): string[] {
  const { rows, totalBytes, usedBytes, utilization, minVariance, maxVariance, deviation } = df;
  const sum: Cell[] = [
    "",
    "",
    "",
    "TOTAL",
    formatBytes(totalBytes),
    formatBytes(usedBytes),
    formatBytes(rows.reduce((bytes, row) => bytes + storeUsage(row), 0)),
    formatPercent(utilization),
  ];
  const spread = [
    `MIN/MAX VAR: ${minVariance.toFixed(2)}/${maxVariance.toFixed(2)}`,
    `STDDEV: ${(deviation * 100).toFixed(2)}`,
  ];
  return [
    ...formatTable(COLUMNS, [...rows.map(formatRow), sum], options),
    `${spread.join("  ")}\n`,
    ...formatMetadataDevices(rows, options),
  ];
}

function formatMetadataDevices(rows: readonly OsdDfRow[], options: TableOptions): string[] {
  const devices = rows.flatMap(({ osd, metadata }) => (metadata ? { osd, ...metadata } : []));
  const table = tabulate(devices, options, [
    numberColumn("ID", ({ osd }) => osd),
    numberColumn("SIZE", ({ totalBytes }) => formatBytes(totalBytes)),
    numberColumn("USED", ({ usedBytes }) => formatBytes(usedBytes)),
    numberColumn("%USED", ({ usedBytes, totalBytes }) => formatPercent(usedBytes / totalBytes)),
  ]);
  return devices.length === 0 ? [] : ["\n", "Metadata devices:\n", ...table];
}

function formatRow(row: OsdDfRow): Cell[] {
  // `isHeard` is true once the OSD has reported its statistics to the controller.
  const { totalBytes, usedBytes, isHeard, isUp } = row;
  const ifReported = (text: string): string => (isHeard ? text : UNKNOWN);
  return [
    String(row.osd),
    row.deviceClass,
    row.crushWeight.toFixed(3),
    row.reweight.toFixed(3),
    ifReported(formatBytes(totalBytes)),
    ifReported(formatBytes(usedBytes)),
    ifReported(formatBytes(storeUsage(row))),
    ifReported(formatPercent(row.utilization)),
    ifReported(row.variance.toFixed(2)),
    String(row.pgCount),
    isUp ? { text: "up", style: "good" } : { text: "down", style: "bad" },
  ];
}
