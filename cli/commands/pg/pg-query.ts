/** `pg query` and `pg inconsistent`: a PG as the OSD that leads it sees it. */
import { formatBytes, formatCount } from "../../output/amount.ts";
import { type Cell, fieldLines, type TableOptions, tableLines } from "../../output/table.ts";

export interface InconsistentCopy {
  readonly osd: number;
  readonly state: "there" | "absent" | "damaged";
  readonly version?: string;
  readonly size?: number;
  /** Of attributes and rows, and of the data if that was read. */
  readonly digest?: string;
  readonly data?: string;
}

export interface InconsistentObject {
  readonly object: string;
  readonly copies: readonly InconsistentCopy[];
}

/** What an OSD answers; there may be more in it that only programs look at. */
export interface DescribedPg {
  readonly pg: string;
  readonly state: string;
  readonly up: readonly number[];
  readonly acting: readonly number[];
  readonly intervalSince: number;
  readonly lastClean: number;
  readonly objects: number;
  readonly bytes: number;
  readonly log: { readonly from: string; readonly to: string };
  /** OSDs that must come back before it can go on. */
  readonly waitsFor: readonly string[];
  readonly missing: number;
  readonly members: readonly {
    readonly osd: number;
    readonly isFilled: boolean;
    readonly missing: number;
  }[];
  readonly unfound: readonly string[];
  readonly inconsistent: readonly InconsistentObject[];
}

const UNFOUND_SHOWN = 10;

export function pgQueryLines(pg: DescribedPg, options: TableOptions = {}): string[] {
  const isWell = pg.state === "active+clean";
  const [primary, ...others] = pg.acting;
  const fields: [string, Cell][] = [
    ["pg", pg.pg],
    ["state", { text: pg.state, style: isWell ? "good" : "warning" }],
    ["led by", primary === undefined ? "nobody" : `osd.${primary}`],
    ["with", osdNames(others)],
    ["belongs on", osdNames(pg.up)],
    ["objects", `${formatCount(pg.objects)}, ${formatBytes(pg.bytes)}`],
    ["log", `${pg.log.from} to ${pg.log.to}`],
    ["members since", `epoch ${pg.intervalSince}`],
    ["clean since", pg.lastClean === 0 ? "never" : `epoch ${pg.lastClean}`],
  ];
  if (pg.waitsFor.length > 0) fields.push(["waits for", pg.waitsFor.join(", ")]);
  if (pg.missing > 0) fields.push([`osd.${primary} lacks`, `${pg.missing} objects`]);
  for (const { osd, isFilled, missing } of pg.members) {
    if (!isFilled) fields.push([`osd.${osd}`, "is being filled"]);
    else if (missing > 0) fields.push([`osd.${osd} lacks`, `${missing} objects`]);
  }
  for (const object of pg.unfound.slice(0, UNFOUND_SHOWN)) fields.push(["not found", object]);
  if (pg.unfound.length > UNFOUND_SHOWN) {
    fields.push(["", `and ${pg.unfound.length - UNFOUND_SHOWN} more: --json has all`]);
  }
  if (pg.inconsistent.length > 0) {
    const what = `${pg.inconsistent.length} objects: kelp pg inconsistent ${pg.pg}`;
    fields.push(["copies differ", what]);
  }
  return fieldLines(fields, options);
}

const COLUMNS = [
  { title: "OBJECT" },
  { title: "OSD" },
  { title: "VERSION" },
  { title: "SIZE", align: "right" },
  { title: "ROWS" },
  { title: "DATA" },
] as const;
const DIGEST_SHOWN = 8;

export function inconsistencyLines(
  pg: string,
  objects: readonly InconsistentObject[],
  options: TableOptions = {},
): string[] {
  if (objects.length === 0) {
    return [`the last scrub of PG ${pg} found no copies that differ\n`];
  }
  const rows = objects.flatMap(({ object, copies }) =>
    copies.map(({ osd, state, version = "", size, digest = "", data = "" }, index): Cell[] => [
      index === 0 ? object : "",
      `osd.${osd}`,
      state === "there" ? version : { text: state, style: "bad" },
      size === undefined ? "" : formatBytes(size),
      digest.slice(0, DIGEST_SHOWN),
      data.slice(0, DIGEST_SHOWN),
    ]),
  );
  return tableLines(COLUMNS, rows, options);
}

function osdNames(osds: readonly number[]): string {
  return osds.length === 0 ? "nobody" : osds.map((osd) => `osd.${osd}`).join(", ");
}
