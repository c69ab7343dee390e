/** Small OSD maps and reports for tests of PG and OSD statistics. */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, type OsdId, osdId, type PoolId } from "../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import {
  DEFAULT_REWEIGHT,
  NEW_OSD,
  type OsdInfo,
  type OsdReweight,
} from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { type PgId, parsePgId } from "../../../cluster/map/pg-id.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { PoolInfo, PoolSettings } from "../../../cluster/map/pool-info.ts";
import type { OsdStat, PgStat } from "../../../cluster/message/osd-report.ts";
import type { StatsReport } from "../../../controller/stats/pg-stats.ts";
import { compileText } from "../../../crush/format/text.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { buildPool } from "../../cluster/map/osd-map-fixture.ts";
import { crushText, osdCountOf, RULES, type Tree } from "../../cluster/map/placement-fixture.ts";

const FOUR_HOSTS: Tree = { racks: 1, hosts: 4, osds: 1 };

export interface GivenPool extends Partial<PoolInfo>, Partial<PoolSettings> {}

export interface GivenMap {
  readonly tree?: Tree;
  readonly steps?: readonly string[];
  /** Pool overrides, by pool ID. */
  readonly pools?: Readonly<Record<number, GivenPool>>;
}

const crushes = new Map<string, CrushMap>();

/** A map of epoch 10 with all OSDs up and in. An OSD's nonce is its ID plus 100. */
export function osdMap({
  tree = FOUR_HOSTS,
  steps = RULES.host,
  pools = {},
}: GivenMap = {}): OsdMap {
  const text = crushText(tree, steps);
  const crush = crushes.get(text) ?? compileText(text);
  crushes.set(text, crush);
  const ids = Array.from({ length: osdCountOf(tree) }, (_, id) => osdId(id));
  const map: OsdMap = {
    ...EMPTY_MAP,
    epoch: epoch(10),
    crush,
    osds: new Map(ids.map((id) => [id, { ...NEW_OSD, up: true, nonce: 100 + id, isNew: false }])),
    reweights: new Map(ids.map((id) => [id, DEFAULT_REWEIGHT])),
  };
  return Object.entries(pools).reduce(
    (result, [id, given]) => withPool(result, Number(id), given),
    map,
  );
}

/** Adds or replaces a pool. Omitted fields get default values. */
export function withPool(map: OsdMap, id: number, given: GivenPool = {}): OsdMap {
  const defaults = { pgNum: 8, minSize: 2, rule: 0, application: "s3" };
  const pool = buildPool({ ...defaults, ...given }, id);
  return {
    ...map,
    pools: new Map(map.pools).set(pool.id, pool.info),
    poolSettings: new Map(map.poolSettings).set(pool.id, pool.settings),
  };
}

export function withoutPool(map: OsdMap, id: number): OsdMap {
  const others = <T>(table: ReadonlyMap<PoolId, T>): Map<PoolId, T> =>
    new Map([...table].filter(([pool]) => pool !== id));
  return { ...map, pools: others(map.pools), poolSettings: others(map.poolSettings) };
}

/** Increments the epoch. */
export function next(map: OsdMap): OsdMap {
  return { ...map, epoch: epoch(map.epoch + 1) };
}

export function withOsd(map: OsdMap, id: number, change: Partial<OsdInfo>): OsdMap {
  const info = map.osds.get(osdId(id)) ?? NEW_OSD;
  return { ...map, osds: new Map([...map.osds, [osdId(id), { ...info, ...change }]]) };
}

export function withReweight(map: OsdMap, id: number, change: Partial<OsdReweight>): OsdMap {
  const reweight = map.reweights.get(osdId(id)) ?? DEFAULT_REWEIGHT;
  return {
    ...map,
    reweights: new Map([...map.reweights, [osdId(id), { ...reweight, ...change }]]),
  };
}

export function withDown(map: OsdMap, ...ids: readonly number[]): OsdMap {
  return ids.reduce((result, id) => withOsd(result, id, { up: false }), map);
}

export function withOut(map: OsdMap, ...ids: readonly number[]): OsdMap {
  return ids.reduce((result, id) => withReweight(result, id, { weight: 0 }), map);
}

export function pg(text: string): PgId {
  return assertDefined(parsePgId(text), `the PG ${text}`);
}

export function primary(map: OsdMap, of: PgId): OsdId {
  return assertDefined(placementOf(map).pgToActing(of).primary, "a primary");
}

const CLEAN: readonly PgStateName[] = ["active", "clean"];

export interface GivenStat extends Partial<Omit<PgStat, "pg" | "state">> {
  readonly states?: readonly PgStateName[];
}

export function pgStat(of: PgId, { states = CLEAN, ...given }: GivenStat = {}): PgStat {
  return {
    pg: of,
    state: pgState(...states),
    sequence: 1,
    up: [],
    acting: [],
    lastClean: epoch(5),
    objects: 0,
    bytes: 0,
    degraded: 0,
    misplaced: 0,
    unfound: 0,
    scrubErrors: 0,
    transfers: [],
    ...given,
  };
}

export function osdStat(given: Partial<OsdStat> = {}): OsdStat {
  return {
    totalBytes: 1000,
    usedBytes: 0,
    wallMs: 0,
    slowOps: 0,
    oldestSlowMs: 0,
    readOps: 0,
    writeOps: 0,
    readBytes: 0,
    writtenBytes: 0,
    recoveredObjects: 0,
    recoveredBytes: 0,
    readMs: 0,
    writeMs: 0,
    commitMs: 0,
    ...given,
  };
}

/** A report from the OSD's current incarnation, at the map's epoch. */
export function report(map: OsdMap, osd: number, given: Partial<StatsReport> = {}): StatsReport {
  return {
    osd: osdId(osd),
    nonce: map.osds.get(osdId(osd))?.nonce ?? 0,
    epoch: map.epoch,
    stat: osdStat(),
    pgs: [],
    ...given,
  };
}

/** One report per primary. PGs for which `statOf` returns undefined are omitted. */
export function fullReports(
  map: OsdMap,
  statOf: (of: PgId) => GivenStat | undefined = () => ({}),
): StatsReport[] {
  const byOsd = new Map<OsdId, PgStat[]>();
  for (const [pool, { pgNum }] of map.pools) {
    for (let seed = 0; seed < pgNum; seed++) {
      const acting = placementOf(map).pgToActing({ pool, seed }).primary;
      const stat = statOf({ pool, seed });
      if (acting === undefined || stat === undefined) continue;
      const stats = byOsd.get(acting) ?? [];
      byOsd.set(acting, stats);
      stats.push(pgStat({ pool, seed }, stat));
    }
  }
  return [...byOsd].map(([osd, pgs]) => report(map, osd, { pgs }));
}

export function creatingAt(entries: Readonly<Record<string, number>>): OsdMap["creating"] {
  return pgTable(Object.entries(entries).map(([text, created]) => [pg(text), epoch(created)]));
}
