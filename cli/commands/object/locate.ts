/** `kelp object locate`: explains step by step how an object maps to its OSDs. */

import type { ObjectLocation } from "../../../client/routing.ts";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { type Cell, formatTable, type TableOptions } from "../../output/table.ts";
import { buildPgMapping, type MappingStage, type PgMapping } from "../pg/pg-mapping.ts";

export interface LocatedOsd {
  readonly osd: OsdId;
  readonly role: "primary" | "replica";
  readonly host: string;
  readonly address: string;
}

export interface ObjectLocationReport extends PgMapping {
  /** The acting set, primary first. */
  readonly osds: readonly LocatedOsd[];
}

export function buildLocationReport(
  map: OsdMap,
  { name, hash, pg }: ObjectLocation,
): ObjectLocationReport {
  const mapping = buildPgMapping(map, pg, { name, hash, pg });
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

export function formatLocation(
  report: ObjectLocationReport,
  pgNum: number,
  options: TableOptions,
): string[] {
  const steps = explainMapping(report, pgNum).map((text, index): Cell[] => [`${index + 1}.`, text]);
  const columns = [{ title: "" }, { title: "" }];
  return [
    ...formatTable(columns, steps, { ...options, omitHeader: true }),
    "\n",
    ...formatOsdTable(report, options),
  ];
}

function explainMapping(report: ObjectLocationReport, pgNum: number): string[] {
  const { object = "", hash = 0, pg, pool, rule, epoch, raw, upmap, up, acting } = report;
  const pgs = formatQuantity(pgNum, "PG");
  const byRule = rule === null ? "No CRUSH rule matches the pool" : `CRUSH rule "${rule}"`;
  return [
    `The name ${JSON.stringify(object)} hashes to 0x${hash.toString(16).padStart(8, "0")}.`,
    `Pool ${pool} has ${pgs} (placement groups); the hash's low bits select ${pg}.`,
    rule === null
      ? `${byRule}, so the PG is unmapped.`
      : `${byRule} maps that PG to ${formatOsds(raw)}.`,
    ...explainStage(raw, upmap, "After upmaps"),
    ...explainStage(upmap, up, "The up set, primary first"),
    ...explainStage(up, acting, "The acting set during backfill"),
    acting.primary === null
      ? `The PG has no primary in epoch ${formatCount(epoch)}: reads and writes block.`
      : `Clients send reads and writes to the primary, osd.${acting.primary}.`,
  ];
}

/** Describes a mapping stage, or returns nothing if the stage had no effect. */
function explainStage(before: MappingStage, after: MappingStage, what: string): string[] {
  const isSame = formatOsds(before) === formatOsds(after) && before.primary === after.primary;
  if (isSame && after.remarks.length === 0) return [];
  const why = after.remarks.length === 0 ? "" : ` (${after.remarks.join("; ")})`;
  return [`${what}: ${formatOsds(after)}${why}.`];
}

function formatOsds({ osds }: MappingStage): string {
  const names = osds.flatMap((osd) => (osd === null ? [] : [`osd.${osd}`]));
  const last = names.pop();
  if (last === undefined) return "no OSDs";
  return names.length === 0 ? last : `${names.join(", ")} and ${last}`;
}

const COLUMNS = [{ title: "OSD" }, { title: "ROLE" }, { title: "HOST" }, { title: "ADDRESS" }];

function formatOsdTable({ osds }: ObjectLocationReport, options: TableOptions): string[] {
  const rows = osds.map(({ osd, role, host, address }) => [`osd.${osd}`, role, host, address]);
  return formatTable(COLUMNS, rows, options);
}
