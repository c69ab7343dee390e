/**
 * Maps a PG to its OSDs exactly as Ceph 16 does, in four stages:
 *
 *   raw      the CRUSH result, without nonexistent OSDs
 *   upmap    after applying the PG's upmaps
 *   up       without down OSDs; the primary is chosen by primary affinity
 *   acting   the up set, unless pg_temp or primary_temp override it
 *
 * Pools with sticky positions differ from Ceph's erasure-coded pools: the holes of the raw mapping
 * are filled where possible, the first OSD is the primary, and pg_temp has no holes.
 * The replicated rules that the controller generates have their holes filled too.
 */

import { type ChooseArgs, type CrushMap, chooseArgsFor, NONE } from "../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { type CompiledMap, compile } from "../../crush/mapper/compiled.ts";
import { hash2 } from "../../crush/mapper/hash.ts";
import { assert, assertDefined } from "../base/assert.ts";
import type { OsdId, PoolId } from "../base/ids.ts";
import { fillHoles } from "./fill-holes.ts";
import type { PgId } from "./pg-id.ts";
import { type PgTable, pgEntry } from "./pg-table.ts";
import { type PlacementPool, placementSeed, ruleIdOf } from "./pool.ts";
import { allowsUpmap, analyzeRule, type RuleConstraints } from "./rule-constraints.ts";

/** A CRUSH map and its compiled forms, built on demand. Shared by all epochs with that map. */
export class CrushMapper {
  readonly map: CrushMap;
  /** Keyed by choose_args, so most pools share one entry. */
  readonly #compiled = new Map<ChooseArgs | undefined, CompiledMap>();
  /** Keyed by the OSD table, which most epochs share, and then by rule and size. */
  readonly #constraints = new WeakMap<object, Map<string, RuleConstraints | undefined>>();

  constructor(map: CrushMap) {
    this.map = map;
  }

  forPool(pool: PoolId): CompiledMap {
    const args = chooseArgsFor(this.map, pool);
    const compiled = this.#compiled.get(args) ?? compile(this.map, args);
    this.#compiled.set(args, compiled);
    return compiled;
  }

  analyze(ruleId: number, size: number, osds: readonly PlacementOsd[]) {
    const known = this.#constraints.get(osds) ?? new Map<string, RuleConstraints | undefined>();
    const key = `${ruleId} ${size}`;
    if (!known.has(key)) {
      const options = { size, reweights: osds.map(({ weight }) => weight) };
      this.#constraints.set(osds, known.set(key, analyzeRule(this.map, ruleId, options)));
    }
    return known.get(key);
  }
}

export interface PlacementOsd {
  readonly exists: boolean;
  readonly up: boolean;
  /** The reweight, in 16.16 fixed point. 0 means out. */
  readonly weight: number;
  /** In 16.16 fixed point. */
  readonly primaryAffinity: number;
}

/** NONE is a hole in the OSD list of an erasure-coded PG. */
export type OsdOrNone = OsdId | typeof NONE;

/** A pg_upmap_items entry: use `to` instead of `from`. */
export interface UpmapPair {
  readonly from: OsdId;
  readonly to: OsdId;
}

/** The subset of the OSD map that determines placement. */
export interface PlacementMap {
  readonly crush: CrushMapper;
  /** Indexed by OSD ID. */
  readonly osds: readonly PlacementOsd[];
  readonly pools: ReadonlyMap<PoolId, PlacementPool>;
  /** Replaces the whole CRUSH result. */
  readonly pgUpmap: PgTable<readonly OsdId[]>;
  /** Applied in order, after `pgUpmap`. */
  readonly pgUpmapItems: PgTable<readonly UpmapPair[]>;
  /** The PGs whose upmap items an operator has set. */
  readonly pinnedUpmaps?: PgTable<true>;
  /** Ignore upmap items that would violate the rule, which Ceph does not do (invariant C25). */
  readonly checksUpmaps?: boolean;
  /** Overrides the acting set while the up set is not ready to serve. */
  readonly pgTemp: PgTable<readonly OsdOrNone[]>;
  readonly primaryTemp: PgTable<OsdId>;
}

export interface OsdSet {
  readonly osds: readonly OsdOrNone[];
  readonly primary: OsdId | undefined;
}

const EMPTY_SET: OsdSet = { osds: [], primary: undefined };

/** The mappings of all PGs in a pool. */
export interface PoolMappings {
  readonly size: number;
  /** The OSDs of seed s start at index s * size, padded with NONE. */
  readonly osds: Int32Array;
  /** Indexed by seed. NONE if the PG has no primary. */
  readonly primaries: Int32Array;
}

export type PlacementStage = "raw" | "upmap" | "up" | "acting";

/** Computes PG mappings for one epoch. A nonexistent PG maps to the empty set. */
export class Placement {
  readonly map: PlacementMap;
  readonly #weights: Uint32Array;
  readonly #affinities: Uint32Array;
  readonly #exists: Uint8Array;
  readonly #isUp: Uint8Array;
  readonly #ruleIds: ReadonlyMap<PoolId, number | undefined>;
  readonly #constraints = new Map<PoolId, RuleConstraints | undefined>();

  constructor(map: PlacementMap) {
    const { osds, pools, crush } = map;
    this.map = map;
    this.#weights = new Uint32Array(osds.length);
    this.#affinities = new Uint32Array(osds.length);
    this.#exists = new Uint8Array(osds.length);
    this.#isUp = new Uint8Array(osds.length);
    // This runs for every epoch, and `TypedArray.from` is slow with 10,000 OSDs.
    for (const [id, { exists, up, weight, primaryAffinity }] of osds.entries()) {
      this.#weights[id] = weight;
      this.#affinities[id] = primaryAffinity;
      this.#exists[id] = Number(exists);
      this.#isUp[id] = Number(exists && up);
    }
    this.#ruleIds = new Map([...pools].map(([id, pool]) => [id, ruleIdOf(crush.map, pool)]));
  }

  /** Undefined if no rule matches the pool. Its PGs then map to the empty set. */
  ruleIdOf(pool: PoolId): number | undefined {
    return this.#ruleIds.get(pool);
  }

  /** Undefined if no rule matches the pool, or the rule cannot be analyzed. */
  constraintsOf(pool: PoolId): RuleConstraints | undefined {
    const [ruleId, size] = [this.ruleIdOf(pool), this.map.pools.get(pool)?.size];
    if (ruleId !== undefined && size !== undefined && !this.#constraints.has(pool)) {
      this.#constraints.set(pool, this.map.crush.analyze(ruleId, size, this.map.osds));
    }
    return this.#constraints.get(pool);
  }

  pgToRaw(pg: PgId): OsdSet {
    const pool = this.#poolOf(pg);
    return pool === undefined ? EMPTY_SET : withFirstAsPrimary(this.#raw(pool, pg));
  }

  pgToUpmap(pg: PgId): OsdSet {
    const pool = this.#poolOf(pg);
    return pool === undefined ? EMPTY_SET : withFirstAsPrimary(this.#upmap(pool, pg));
  }

  pgToUp(pg: PgId): OsdSet {
    const pool = this.#poolOf(pg);
    return pool === undefined ? EMPTY_SET : this.#up(pool, pg);
  }

  pgToActing(pg: PgId): OsdSet {
    const pool = this.#poolOf(pg);
    return pool === undefined ? EMPTY_SET : this.#acting(pool, pg);
  }

  /** The PG's upmap items, without those that `checksUpmaps` ignores. */
  validUpmapItemsOf(pg: PgId): UpmapPair[] {
    const pool = this.#poolOf(pg);
    const ignored = new Set<number>();
    if (pool !== undefined) this.#upmap(pool, pg, (index) => ignored.add(index));
    return pgEntry(this.map.pgUpmapItems, pg)?.filter((_, index) => !ignored.has(index)) ?? [];
  }

  /** Whether one of the PG's items replaces an OSD, which may be the target of an earlier item. */
  appliesUpmapItem(pg: PgId, item: UpmapPair): boolean {
    let osds = [...(pgEntry(this.map.pgUpmap, pg) ?? this.pgToRaw(pg).osds)];
    for (const pair of this.validUpmapItemsOf(pg)) {
      const next = this.#applyPair(osds, pair);
      if (pair === item) return next !== osds;
      osds = next;
    }
    return false;
  }

  mapPool(id: PoolId, stage: PlacementStage): PoolMappings {
    const { size, pgNum } = assertDefined(this.map.pools.get(id), `pool ${id}`);
    const map = {
      raw: (pg: PgId) => this.pgToRaw(pg),
      upmap: (pg: PgId) => this.pgToUpmap(pg),
      up: (pg: PgId) => this.pgToUp(pg),
      acting: (pg: PgId) => this.pgToActing(pg),
    }[stage];
    const osds = new Int32Array(pgNum * size).fill(NONE);
    const primaries = new Int32Array(pgNum);
    for (let seed = 0; seed < pgNum; seed++) {
      const set = map({ pool: id, seed });
      assert(set.osds.length <= size, `PG ${id}.${seed} has more OSDs than its pool's size`);
      osds.set(set.osds, seed * size);
      primaries[seed] = set.primary ?? NONE;
    }
    return { size, osds, primaries };
  }

  #poolOf({ pool: id, seed }: PgId): PlacementPool | undefined {
    const pool = this.map.pools.get(id);
    return pool !== undefined && seed < pool.pgNum ? pool : undefined;
  }

  #raw(pool: PlacementPool, { seed }: PgId): OsdOrNone[] {
    const ruleId = this.#ruleIds.get(pool.id);
    if (ruleId === undefined) return [];
    const x = placementSeed(pool, seed);
    const mapper = this.map.crush.forPool(pool.id);
    const list = mapper.doRule(ruleId, x, pool.size, this.#weights) as OsdOrNone[];
    const osds = filterOsds(pool, list, this.#exists);
    if (pool.fillsHoles && (osds.length < pool.size || osds.includes(NONE))) {
      const [block, ...others] = this.constraintsOf(pool.id)?.blocks ?? [];
      if (block !== undefined && others.length === 0) fillHoles(osds, block, x);
      return filterOsds(pool, osds, this.#exists);
    }
    return osds;
  }

  #upmap(pool: PlacementPool, pg: PgId, onIgnored?: (index: number) => void): OsdOrNone[] {
    const list = this.#raw(pool, pg);
    const fullUpmap = pgEntry(this.map.pgUpmap, pg);
    // As in Ceph, one out target disables all of the PG's upmaps.
    if (fullUpmap?.some((osd) => this.#isOut(osd))) return list;
    const base = fullUpmap === undefined ? list : [...fullUpmap];
    const pairs = pgEntry(this.map.pgUpmapItems, pg);
    if (pairs === undefined) return base;
    const upmapped = pairs.reduce((osds, pair) => this.#applyPair(osds, pair), base);
    const constraints = this.map.checksUpmaps ? this.constraintsOf(pool.id) : undefined;
    if (constraints === undefined || allowsUpmap(constraints, upmapped)) return upmapped;
    // The raw mapping has changed since the items were set. Keep those that are still valid.
    return pairs.reduce((osds, pair, index) => {
      const next = this.#applyPair(osds, pair);
      if (allowsUpmap(constraints, next)) return next;
      onIgnored?.(index);
      return osds;
    }, base);
  }

  #applyPair(list: OsdOrNone[], { from, to }: UpmapPair): OsdOrNone[] {
    const position = list.indexOf(from);
    return position < 0 || list.includes(to) || this.#isOut(to) ? list : list.with(position, to);
  }

  #up(pool: PlacementPool, pg: PgId): OsdSet {
    const list = filterOsds(pool, this.#upmap(pool, pg), this.#isUp);
    const primaryIndex = this.#choosePrimary(list, placementSeed(pool, pg.seed));
    const primary = list[primaryIndex];
    if (primary === undefined || !isOsd(primary)) return { osds: list, primary: undefined };
    // In a replicated pool the primary moves to the front.
    if (pool.type === "replicated" && primaryIndex > 0)
      list.unshift(...list.splice(primaryIndex, 1));
    if (pool.hasStickyPositions) {
      const first = list.findIndex(isOsd);
      list[primaryIndex] = list[first] as OsdId;
      list[first] = primary;
    }
    return { osds: list, primary };
  }

  /**
   * Returns the position of the primary. An OSD accepts the role with probability affinity / 65536,
   * decided by a hash. If all decline, the first OSD is the primary.
   */
  #choosePrimary(list: readonly OsdOrNone[], x: number): number {
    const accepts = (osd: OsdOrNone): boolean => {
      const affinity = this.#affinities[osd] ?? WEIGHT_ONE;
      return isOsd(osd) && (affinity >= WEIGHT_ONE || hash2(x, osd) >>> 16 < affinity);
    };
    const accepted = list.findIndex(accepts);
    return accepted >= 0 ? accepted : list.findIndex(isOsd);
  }

  #acting(pool: PlacementPool, pg: PgId): OsdSet {
    const listed = filterOsds(pool, pgEntry(this.map.pgTemp, pg) ?? [], this.#isUp);
    const temporary = pool.hasStickyPositions ? listed.filter(isOsd) : listed;
    // primary_temp applies even if that OSD is down, until it is cleared.
    const primaryTemp = pgEntry(this.map.primaryTemp, pg);
    if (temporary.length > 0) {
      return { osds: temporary, primary: primaryTemp ?? temporary.find(isOsd) };
    }
    const up = this.#up(pool, pg);
    return { osds: up.osds, primary: primaryTemp ?? up.primary };
  }

  /** IDs beyond the end of the map do not count as out. */
  #isOut(osd: OsdId): boolean {
    return this.#weights[osd] === 0;
  }
}

export function isOsd(entry: OsdOrNone): entry is OsdId {
  return entry !== NONE;
}

function withFirstAsPrimary(osds: readonly OsdOrNone[]): OsdSet {
  return { osds, primary: osds.find(isOsd) };
}

/** Keeps the OSDs whose flag is set. In an erasure-coded pool the others leave holes. */
function filterOsds(
  pool: PlacementPool,
  list: readonly OsdOrNone[],
  flags: Uint8Array,
): OsdOrNone[] {
  if (pool.type === "replicated") return list.filter((osd) => flags[osd] === 1);
  return list.map((osd) => (flags[osd] === 1 ? osd : NONE));
}
