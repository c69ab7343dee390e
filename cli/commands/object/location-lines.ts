/** Why an object is where it is, step by step, for somebody who wants to understand placement. */
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import type { ObjectLocation } from "../../../cluster/client/locate.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatCount, formatNumberOf } from "../../output/amount.ts";
import { type Cell, type TableOptions, tableLines } from "../../output/table.ts";
import { type PgMapping, pgMapping, type Stage } from "../pg/pg-mapping.ts";

export interface LocatedOsd {
  readonly osd: OsdId;
  readonly role: "primary" | "replica";
  readonly host: string;
  readonly address: string;
}

export interface ObjectLocationReport extends PgMapping {
  /** Those that serve the object now, its primary first. */
  readonly osds: readonly LocatedOsd[];
}

export function locationReport(
  map: OsdMap,
  { name, hash, pg }: ObjectLocation,
): ObjectLocationReport {
  const mapping = pgMapping(map, pg, { name, hash, pg });
  const { osds, primary } = mapping.acting;
  const located = osds.flatMap((id): LocatedOsd[] => {
    const osd = id === null ? undefined : osdId(id);
    const info = osd === undefined ? undefined : map.osds.get(osd);
    if (osd === undefined || info === undefined) return [];
    const { host, address } = info;
    return [{ osd, role: osd === primary ? "primary" : "replica", host, address }];
  });
  return { ...mapping, osds: located.sort((left, right) => rank(left) - rank(right)) };
}

function rank({ role }: LocatedOsd): number {
  return role === "primary" ? 0 : 1;
}

export function locationLines(
  report: ObjectLocationReport,
  pgNum: number,
  options: TableOptions,
): string[] {
  const steps = stepsOf(report, pgNum).map((text, index): Cell[] => [`${index + 1}.`, text]);
  const columns = [{ title: "" }, { title: "" }];
  return [
    ...tableLines(columns, steps, { ...options, withoutTitles: true }),
    "\n",
    ...osdLines(report, options),
  ];
}

function stepsOf(report: ObjectLocationReport, pgNum: number): string[] {
  const { object = "", hash = 0, pg, pool, rule, epoch, raw, upmap, up, acting } = report;
  const pgs = formatNumberOf(pgNum, "PG");
  const byRule =
    rule === null ? "CRUSH has no rule that fits the pool" : `CRUSH, by its rule ${rule},`;
  return [
    `The name ${JSON.stringify(object)} has the hash 0x${hash.toString(16).padStart(8, "0")}.`,
    `Pool ${pool} has ${pgs} (placement groups); the end of the hash chooses ${pg}.`,
    rule === null ? `${byRule}: the PG is nowhere.` : `${byRule} gives that PG to ${osdsOf(raw)}.`,
    ...changed(raw, upmap, "Upmaps move it"),
    ...changed(upmap, up, "Of these are up, the first as leader"),
    ...changed(up, acting, "Until those have its data, others serve it"),
    acting.primary === null
      ? `Nobody serves it in epoch ${formatCount(epoch)}: reads and writes wait.`
      : `Clients read from osd.${acting.primary} and write to it; it keeps the others alike.`,
  ];
}

/** A step that changes nothing is none. */
function changed(before: Stage, after: Stage, what: string): string[] {
  const isSame = osdsOf(before) === osdsOf(after) && before.primary === after.primary;
  if (isSame && after.remarks.length === 0) return [];
  const why = after.remarks.length === 0 ? "" : ` (${after.remarks.join("; ")})`;
  return [`${what}: ${osdsOf(after)}${why}.`];
}

function osdsOf({ osds }: Stage): string {
  const names = osds.flatMap((osd) => (osd === null ? [] : [`osd.${osd}`]));
  const last = names.pop();
  if (last === undefined) return "nobody";
  return names.length === 0 ? last : `${names.join(", ")} and ${last}`;
}

const COLUMNS = [{ title: "OSD" }, { title: "ROLE" }, { title: "HOST" }, { title: "ADDRESS" }];

function osdLines({ osds }: ObjectLocationReport, options: TableOptions): string[] {
  const rows = osds.map(({ osd, role, host, address }) => [`osd.${osd}`, role, host, address]);
  return tableLines(COLUMNS, rows, options);
}
