/**
 * `kelp pg map`: computes each stage of a PG's mapping (CRUSH, upmap, up, acting) from the cluster
 * map.
 */

import { checkPg, unknownPgError } from "../../../admin/cluster/cluster.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import type { OsdOrNone } from "../../../cluster/map/placement.ts";
import { isOsd, type OsdSet } from "../../../cluster/map/placement.ts";
import { HASH_COUNT, type ObjectLocator, objectToPg } from "../../../cluster/map/pool.ts";
import { placementPool } from "../../../cluster/map/pool-info.ts";
import { type Cell, formatFields, type TableOptions } from "../../output/table.ts";
import { requirePool } from "../pool/pool-list.ts";

interface MappingStage {
  /** Null marks a position with no OSD. */
  readonly osds: readonly (number | null)[];
  readonly primary: number | null;
  /** Reasons why this stage differs from the previous one. */
  readonly remarks: readonly string[];
}

export interface PgMapping {
  readonly epoch: number;
  readonly pg: string;
  readonly pool: string;
  readonly rule: string | null;
  readonly object?: string;
  readonly hash?: number;
  readonly raw: MappingStage;
  readonly upmap: MappingStage;
  readonly up: MappingStage;
  readonly acting: MappingStage;
}

export interface NamedObject extends ObjectLocator {
  readonly pool: string;
  readonly name: string;
}

export interface FoundObject {
  readonly name: string;
  /** Hash of the object's name or locator key, which selects the PG. */
  readonly hash: number;
  readonly pg: PgId;
}

/** Throws OperationError if the pool does not exist. */
export function findObject(map: OsdMap, { pool, name, ...locator }: NamedObject): FoundObject {
  const { pool: id } = requirePool(map, pool);
  const info = map.pools.get(id);
  const settings = map.poolSettings.get(id);
  if (info === undefined || settings === undefined)
    throw unknownPgError(map, { pool: id, seed: 0 });
  const poolPlacement = placementPool(id, info, settings);
  // With one PG per hash, the seed equals the hash.
  const { seed: hash } = objectToPg({ ...poolPlacement, pgNum: HASH_COUNT }, name, locator);
  return { name, hash, pg: objectToPg(poolPlacement, name, locator) };
}

export function buildPgMapping(
  map: OsdMap,
  pg: PgId,
  { name: object, hash }: Partial<FoundObject> = {},
): PgMapping {
  const settings = map.poolSettings.get(pg.pool);
  if (settings === undefined) throw unknownPgError(map, pg);
  checkPg(map, pg);
  const placement = placementOf(map);
  const ruleId = placement.ruleIdOf(pg.pool);
  const [raw, upmap] = [placement.pgToRaw(pg), placement.pgToUpmap(pg)];
  const [up, acting] = [placement.pgToUp(pg), placement.pgToActing(pg)];
  return {
    epoch: map.epoch,
    pg: formatPgId(pg),
    pool: settings.name,
    rule: ruleId === undefined ? null : (map.crush.ruleNames.get(ruleId) ?? String(ruleId)),
    ...(object !== undefined && { object }),
    ...(hash !== undefined && { hash }),
    raw: stage(
      raw,
      raw.osds.length === 0 ? ["no rule matches the pool, or the rule selects no OSDs"] : [],
    ),
    upmap: stage(upmap, upmapRemarks(map, pg)),
    up: stage(up, [...downRemarks(map, upmap.osds), ...primaryRemarks(map, upmap, up)]),
    acting: stage(acting, actingRemarks(map, pg)),
  };
}

function stage({ osds, primary }: OsdSet, remarks: readonly string[]): MappingStage {
  return { osds: osds.map((osd) => (isOsd(osd) ? osd : null)), primary: primary ?? null, remarks };
}

function upmapRemarks(map: OsdMap, pg: PgId): string[] {
  const explicit = pgEntry(map.pgUpmap, pg);
  const items = pgEntry(map.pgUpmapItems, pg) ?? [];
  const outOsds = [...(explicit ?? []), ...items.map(({ to }) => to)].filter(
    (osd) => map.reweights.get(osd)?.weight === 0,
  );
  return [
    ...(explicit === undefined ? [] : [`pg_upmap ${formatRawSet(explicit)}`]),
    ...items.map(({ from, to }) => `pg_upmap_items osd.${from} -> osd.${to}`),
    ...outOsds.map((osd) => `osd.${osd} is out: its upmap has no effect`),
  ];
}

function downRemarks({ osds }: OsdMap, mapped: readonly OsdOrNone[]): string[] {
  return mapped.filter(isOsd).flatMap((osd) => {
    const info = osds.get(osd);
    if (info === undefined) return [`osd.${osd} does not exist`];
    return info.up ? [] : [`osd.${osd} is down`];
  });
}

function primaryRemarks({ osds, slowOsds }: OsdMap, upmap: OsdSet, up: OsdSet): string[] {
  const first = upmap.osds.find((osd) => isOsd(osd) && osds.get(osd)?.up === true);
  if (first === undefined || first === up.primary || up.primary === undefined) return [];
  if (isOsd(first) && slowOsds.has(first)) return [`osd.${first} is marked slow`];
  return [`osd.${first} is not primary because of its primary affinity`];
}

function actingRemarks(map: OsdMap, pg: PgId): string[] {
  const temporary = pgEntry(map.pgTemp, pg);
  const primary = pgEntry(map.primaryTemp, pg);
  return [
    ...(temporary === undefined ? [] : [`pg_temp ${formatRawSet(temporary)}`]),
    ...(primary === undefined ? [] : [`primary_temp osd.${primary}`]),
  ];
}

export function formatPgMapping(mapping: PgMapping, options: TableOptions = {}): string[] {
  const { epoch, pg, pool, rule, object, hash = 0 } = mapping;
  const isSame = (left: MappingStage, right: MappingStage): boolean =>
    left.osds.join() === right.osds.join() && left.primary === right.primary;
  const stageFields = (
    name: string,
    { osds, primary, remarks }: MappingStage,
  ): [string, Cell][] => {
    const first = `${formatOsdSet(osds)}${primary === null ? "" : `, primary osd.${primary}`}`;
    return [[name, first], ...remarks.map((remark): [string, Cell] => ["", `  ${remark}`])];
  };
  const isRemapped = !isSame(mapping.up, mapping.acting);
  const fields: [string, Cell][] = [
    ["epoch", String(epoch)],
    ...(object === undefined ? [] : objectFields(object, hash)),
    ["pg", `${pg} of pool ${pool}`],
    ["rule", rule ?? { text: "no matching rule", style: "bad" }],
    ...stageFields("crush", mapping.raw),
    ...stageFields("upmap", mapping.upmap),
    ...stageFields("up", mapping.up),
    ...stageFields("acting", mapping.acting),
    ...(isRemapped ? [REMAPPED] : []),
  ];
  return formatFields(fields, options);
}

function objectFields(object: string, hash: number): [string, Cell][] {
  return [
    ["object", object],
    ["hash", `0x${hash.toString(16).padStart(8, "0")}`],
  ];
}

const REMAPPED: [string, Cell] = [
  "",
  {
    text: "  remapped: the acting set serves I/O until the up set is backfilled",
    style: "warning",
  },
];

/** Formats an OSD set as "[3,7,1]", with "-" for an empty position. */
export function formatOsdSet(osds: readonly (number | null)[]): string {
  return `[${osds.map((osd) => osd ?? "-").join(",")}]`;
}

function formatRawSet(osds: readonly OsdOrNone[]): string {
  return formatOsdSet(osds.map((osd) => (isOsd(osd) ? osdId(osd) : null)));
}
