/** The OSDs of a cluster on a screen that has other things on it: as many as fit, those in trouble before the others. */
import type { OsdDfRow } from "../../../cluster/message/query.ts";
import { formatBytes, formatNumberOf } from "../../output/amount.ts";
import { type Cell, type Column, type TableOptions, tableLines } from "../../output/table.ts";

const RIGHT = { align: "right" } as const;
const BAR_WIDTH = 10;
const COLUMNS: readonly Column[] = [
  { title: "OSD", ...RIGHT },
  { title: "HOST" },
  // So that nothing moves sideways when one goes down.
  { title: "STATE", widthMin: "down, out".length },
  { title: "DISK" },
  { title: "DATA", widthMin: "1.2 MiB".length, ...RIGHT },
  { title: "PGS", ...RIGHT },
  { title: "CLIENT", widthMin: "1.2 MiB/s".length, ...RIGHT },
  { title: "RECOVERY", widthMin: "1.2 MiB/s".length, ...RIGHT },
];
const TITLE_LINES = 1;

/** Whole lines, at most `rowsMax`. */
export function osdOverviewLines(
  osds: readonly OsdDfRow[],
  rowsMax: number,
  options: TableOptions = {},
): string[] {
  const room = Math.max(1, rowsMax - TITLE_LINES);
  if (osds.length <= room) return tableLines(COLUMNS, osds.map(rowOf), options);
  const order = osds.toSorted((left, right) => Number(isWell(left)) - Number(isWell(right)));
  const shown = order.slice(0, room - 1);
  const rest = order.slice(shown.length);
  const troubled = rest.filter((osd) => !isWell(osd)).length;
  const how = troubled === 0 ? "all up and in" : `${troubled} of them down or out`;
  const more = `     and ${formatNumberOf(rest.length, "more OSD")}, ${how}: kelp osd df\n`;
  const rows = shown.toSorted((left, right) => left.osd - right.osd).map(rowOf);
  return [...tableLines(COLUMNS, rows, options), more];
}

function isWell({ isUp, reweight }: OsdDfRow): boolean {
  return isUp && reweight > 0;
}

function rowOf(row: OsdDfRow): Cell[] {
  const { osd, host, isHeard, isUp, utilization, dataBytes, pgCount, rates } = row;
  const { readBytes, writtenBytes, recoveredBytes } = rates;
  return [
    String(osd),
    host,
    stateOf(row),
    isHeard ? fillBar(utilization) : "-",
    isUp ? formatBytes(dataBytes) : "-",
    String(pgCount),
    rateText(isUp ? readBytes + writtenBytes : 0),
    rateText(isUp ? recoveredBytes : 0),
  ];
}

/** One that is out while it is up is being emptied. */
function stateOf({ isUp, reweight }: OsdDfRow): Cell {
  const out = reweight > 0 ? "" : ", out";
  if (!isUp) return { text: `down${out}`, style: "bad" };
  return { text: `up${out}`, style: out === "" ? "good" : "warning" };
}

function fillBar(share: number): string {
  const filled = Math.max(0, Math.min(BAR_WIDTH, Math.round(share * BAR_WIDTH)));
  const percent = `${Math.round(share * 100)}%`;
  return `[${"#".repeat(filled)}${"-".repeat(BAR_WIDTH - filled)}] ${percent.padStart(4)}`;
}

/** Where nothing moves, nothing catches the eye. */
function rateText(bytes: number): string {
  return bytes < 1 ? "-" : `${formatBytes(bytes)}/s`;
}
