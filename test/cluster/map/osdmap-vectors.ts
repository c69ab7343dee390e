/** Evaluates the OSD maps in test/golden/crush, which were recorded with Ceph's osdmaptool. */
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { type PgTable, pgTable } from "../../../cluster/map/pg-table.ts";
import {
  CrushMapper,
  type OsdOrNone,
  Placement,
  type PlacementMap,
} from "../../../cluster/map/placement.ts";
import { objectToPg, type PlacementPool } from "../../../cluster/map/pool.ts";
import { compileText } from "../../../crush/format/text.ts";
import { NONE, RULE_TYPE } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";

interface OsdmapRequest {
  readonly mapText: string;
  readonly osdmap: OsdmapJson;
  readonly objects: readonly (readonly [pool: number, name: string])[];
}

export interface OsdmapJson {
  readonly osds: readonly { exists: boolean; up: boolean; weight: number }[];
  readonly pools: readonly PoolJson[];
  readonly pgTemp: readonly Entry<number[]>[];
  readonly primaryTemp: readonly Entry<number>[];
  /** Indexed by OSD ID; empty if no affinity was ever set. */
  readonly primaryAffinity: readonly number[];
  readonly pgUpmap: readonly Entry<number[]>[];
  readonly pgUpmapItems: readonly Entry<[from: number, to: number][]>[];
}

interface PoolJson {
  readonly id: number;
  readonly type: number;
  readonly size: number;
  readonly rule: number;
  readonly objectHash: number;
  readonly pgNum: number;
  readonly pgpNum: number;
  readonly flags: number;
}

type Entry<T> = readonly [pool: number, seed: number, value: T];

/** The OSDs and the primary of the raw, up and acting sets, in that order. */
type PgRow = (readonly number[] | number)[];

interface OsdmapResponse {
  readonly pgs: Readonly<Record<string, PgRow[]>>;
  readonly objects: (readonly [
    pool: number,
    name: string,
    seed: number,
    acting: readonly number[],
  ])[];
}

/** Maps every PG and the requested objects of an OSDMap given as JSON. */
export function evaluateOsdmap({ mapText, osdmap, objects }: OsdmapRequest): OsdmapResponse {
  const placement = new Placement(toPlacementMap(mapText, osdmap));
  const { pools } = placement.map;
  return {
    pgs: Object.fromEntries([...pools].map(([id, pool]) => [id, mapPool(placement, pool)])),
    objects: objects.map(([poolNumber, name]) => {
      const pool = pools.get(poolId(poolNumber));
      if (pool === undefined) throw new TypeError(`object "${name}" refers to an unknown pool`);
      const pg = objectToPg(pool, name);
      return [poolNumber, name, pg.seed, placement.pgToActing(pg).osds];
    }),
  };
}

/** Ceph's pg_pool_t::FLAG_HASHPSPOOL. */
const HASHPSPOOL = 1;

function toPlacementMap(mapText: string, json: OsdmapJson): PlacementMap {
  const pools = json.pools.map(toPool);
  return {
    crush: new CrushMapper(compileText(mapText)),
    osds: json.osds.map((osd, id) => ({
      ...osd,
      primaryAffinity: json.primaryAffinity[id] ?? WEIGHT_ONE,
    })),
    pools: new Map(pools.map((pool) => [pool.id, pool])),
    pgUpmap: toPgTable(json.pgUpmap, (osds) => osds.map(osdId)),
    pgUpmapItems: toPgTable(json.pgUpmapItems, (pairs) =>
      pairs.map(([from, to]) => ({ from: osdId(from), to: osdId(to) })),
    ),
    pgTemp: toPgTable(json.pgTemp, (osds) =>
      osds.map((osd): OsdOrNone => (osd === NONE ? NONE : osdId(osd))),
    ),
    primaryTemp: toPgTable(json.primaryTemp, osdId),
  };
}

function toPool({ id, type, flags, ...pool }: PoolJson): PlacementPool {
  return {
    ...pool,
    id: poolId(id),
    type: type === RULE_TYPE.erasure ? "erasure" : "replicated",
    hashpspool: (flags & HASHPSPOOL) !== 0,
  };
}

function toPgTable<From, To>(
  entries: readonly Entry<From>[],
  to: (value: From) => To,
): PgTable<To> {
  return pgTable(
    entries.map(([pool, seed, value]): readonly [PgId, To] => [
      { pool: poolId(pool), seed },
      to(value),
    ]),
  );
}

function mapPool(placement: Placement, { id: pool, pgNum }: PlacementPool): PgRow[] {
  return Array.from({ length: pgNum }, (_, seed) => {
    const pg = { pool, seed };
    const stages = [placement.pgToRaw(pg), placement.pgToUp(pg), placement.pgToActing(pg)];
    return stages.flatMap(({ osds, primary }) => [osds, primary ?? -1]);
  });
}
