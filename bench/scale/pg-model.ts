/**
 * A model of the PGs of one replicated pool. It stores no data, but asks the controller for the
 * same map changes as osd/pg does:
 *
 *   new interval -> peering -> pg_temp, if the acting set has an OSD without data -> new interval
 *                           -> up_thru -> backfill -> remove pg_temp -> new interval -> ... -> clean
 *
 * Peering and backfill take random times. An OSD is the source of one backfill at a time and the
 * target of one, as with a `backfills-max` of 1.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Epoch, OsdId, PoolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBetween } from "../../cluster/base/prng.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import {
  isSameList,
  isSamePgMapping,
  membersOf,
  type PgMapping,
  pgMappingOf,
} from "../../cluster/map/pg-interval.ts";
import { type PgStateName, pgState } from "../../cluster/map/pg-state.ts";
import type { PgStat } from "../../cluster/message/osd-report.ts";
import { chooseFinalActing } from "../../osd/pg/peering/authoritative-log.ts";

export const POOL_SIZE = 3;
const PEERING_MS = [20, 200] as const;
const BACKFILL_MS = [1_000, 3_000] as const;
const OBJECT_BYTES = 1 << 20;
const CLEAN = pgState("active", "clean");

/** What a PG needs from the OSD that is its primary. */
export interface PgListener {
  primaryChanged(seed: number, from: OsdId | undefined, to: OsdId): void;
  stateChanged(seed: number, primary: OsdId): void;
  requestUpThru(primary: OsdId, since: Epoch): void;
  requestPgTemp(primary: OsdId, pg: PgId, osds: readonly OsdId[]): void;
}

/** One interval of a PG that is not clean. */
interface Interval {
  readonly pg: PgId;
  readonly mapping: PgMapping;
  readonly primary: OsdId;
  readonly since: Epoch;
  readonly lastClean: Epoch;
  /** The OSDs that are up and have all of the PG's objects. */
  readonly complete: OsdId[];
  phase: "peering" | "activating" | "active" | "backfill_wait" | "backfilling";
}

export class PgModel {
  readonly #pool: PoolId;
  readonly #clock: Clock;
  readonly #listener: PgListener;
  readonly #prng = createPrng(1);
  /** The acting set of each PG when it was last clean, POOL_SIZE entries per seed. */
  readonly #cleanSets: Int32Array;
  readonly #unclean = new Map<number, Interval>();
  readonly #awaitingUpThru = new Set<Interval>();
  readonly #awaitingBackfill = new Set<Interval>();
  readonly #busySources = new Set<OsdId>();
  readonly #busyTargets = new Set<OsdId>();
  #map: OsdMap;
  #sequence = 0;
  backfillCount = 0;
  /** The number of objects in each PG. */
  objectCount = 5_000;

  constructor(map: OsdMap, pool: PoolId, clock: Clock, listener: PgListener) {
    this.#map = map;
    this.#pool = pool;
    this.#clock = clock;
    this.#listener = listener;
    const { osds, primaries } = placementOf(map).mapPool(pool, "acting");
    this.#cleanSets = osds;
    for (const [seed, primary] of primaries.entries())
      listener.primaryChanged(seed, undefined, primary as OsdId);
  }

  get uncleanCount(): number {
    return this.#unclean.size;
  }

  /** The seeds of the PGs that were on any of the OSDs when they were last clean. */
  findSeedsOn(osds: ReadonlySet<number>): Set<number> {
    const seeds = new Set<number>();
    this.#cleanSets.forEach((osd, index) => {
      if (osds.has(osd)) seeds.add(Math.floor(index / POOL_SIZE));
    });
    return seeds;
  }

  cleanSetOf(seed: number): OsdId[] {
    const osds: OsdId[] = [];
    for (let index = seed * POOL_SIZE; index < (seed + 1) * POOL_SIZE; index++)
      osds.push(this.#cleanSets[index] as OsdId);
    return osds;
  }

  advanceMap(map: OsdMap): void {
    const before = this.#map;
    this.#map = map;
    for (const seed of this.#findRemapCandidates(before, map)) this.#remap(seed, before);
    for (const interval of this.#awaitingUpThru) this.#activate(interval);
  }

  /** Starts the backfills whose source and targets are free. */
  startBackfills(): void {
    for (const interval of this.#awaitingBackfill) {
      if (this.#busySources.has(interval.primary)) continue;
      const targets = backfillTargetsOf(interval);
      if (targets.some((osd) => this.#busyTargets.has(osd))) continue;
      this.#awaitingBackfill.delete(interval);
      this.#busySources.add(interval.primary);
      for (const osd of targets) this.#busyTargets.add(osd);
      this.#setPhase(interval, "backfilling");
      this.#clock.after(randomBetween(this.#prng, ...BACKFILL_MS), () => {
        this.#busySources.delete(interval.primary);
        for (const osd of targets) this.#busyTargets.delete(osd);
        if (!this.#isCurrent(interval)) return;
        this.backfillCount += 1;
        interval.complete.push(...targets);
        this.#finishRecovery(interval);
      });
    }
  }

  buildStat(seed: number): PgStat {
    const interval = this.#unclean.get(seed);
    const acting = interval ? membersOf(interval.mapping.acting) : this.cleanSetOf(seed);
    const targets = interval ? backfillTargetsOf(interval) : [];
    const vacancies = POOL_SIZE - Math.min(POOL_SIZE, interval?.complete.length ?? POOL_SIZE);
    this.#sequence += 1;
    return {
      pg: { pool: this.#pool, seed },
      state: interval ? pgState(...listStates(interval)) : CLEAN,
      sequence: this.#sequence,
      up: interval ? membersOf(interval.mapping.up) : acting,
      acting,
      lastClean: interval?.lastClean ?? this.#map.epoch,
      objects: this.objectCount,
      bytes: this.objectCount * OBJECT_BYTES,
      degraded: vacancies * this.objectCount,
      misplaced: Math.max(0, targets.length - vacancies) * this.objectCount,
      unfound: 0,
      scrubErrors: 0,
      transfers: interval ? targets.map((to) => ({ from: interval.primary, to })) : [],
    };
  }

  /** Assumes that OSDs only go down or out, and only while there are no upmaps. */
  #findRemapCandidates(before: OsdMap, after: OsdMap): Set<number> {
    const changedOsds = new Set<number>();
    after.osds.forEach(({ up }, osd) => {
      const isReweighted = before.reweights.get(osd) !== after.reweights.get(osd);
      if (isReweighted || before.osds.get(osd)?.up !== up) changedOsds.add(osd);
    });
    const seeds = changedOsds.size === 0 ? new Set<number>() : this.findSeedsOn(changedOsds);
    for (const table of ["pgTemp", "pgUpmapItems"] as const) {
      const [old, current] = [before[table].get(this.#pool), after[table].get(this.#pool)];
      if (old === current) continue;
      for (const [seed, value] of old ?? []) if (current?.get(seed) !== value) seeds.add(seed);
      for (const seed of current?.keys() ?? []) if (old?.has(seed) !== true) seeds.add(seed);
    }
    return seeds;
  }

  #remap(seed: number, before: OsdMap): void {
    const pg = { pool: this.#pool, seed };
    const previous = this.#unclean.get(seed);
    const old = previous?.mapping ?? pgMappingOf(before, pg);
    const mapping = assertDefined(pgMappingOf(this.#map, pg), "the mapping of a PG");
    if (isSamePgMapping(old, mapping)) return;
    if (previous !== undefined) {
      this.#awaitingUpThru.delete(previous);
      this.#awaitingBackfill.delete(previous);
    }
    const holders = previous?.complete ?? this.cleanSetOf(seed);
    const interval: Interval = {
      pg,
      mapping,
      primary: assertDefined(mapping.acting.primary, "the primary of a PG"),
      since: this.#map.epoch,
      lastClean: previous?.lastClean ?? before.epoch,
      complete: holders.filter((osd) => this.#map.osds.get(osd)?.up === true),
      phase: "peering",
    };
    this.#unclean.set(seed, interval);
    this.#listener.primaryChanged(seed, old?.acting.primary, interval.primary);
    this.#clock.after(randomBetween(this.#prng, ...PEERING_MS), () => this.#peer(interval));
  }

  #peer(interval: Interval): void {
    if (!this.#isCurrent(interval)) return;
    const { pg, mapping, primary, since, complete } = interval;
    const [up, acting] = [membersOf(mapping.up), membersOf(mapping.acting)];
    const usable = [...up.slice(0, 1), primary, ...up, ...acting, ...complete].filter((osd) =>
      complete.includes(osd),
    );
    const wanted = [...new Set(usable)].slice(0, POOL_SIZE);
    const isActing = wanted.length === acting.length && acting.every((osd) => wanted.includes(osd));
    if (!isActing || wanted[0] !== primary) {
      this.#listener.requestPgTemp(primary, pg, wanted);
      return;
    }
    this.#setPhase(interval, "activating");
    this.#awaitingUpThru.add(interval);
    if (!this.#activate(interval)) this.#listener.requestUpThru(primary, since);
  }

  /** Returns false if the map does not record the primary's up_thru yet. */
  #activate(interval: Interval): boolean {
    if ((this.#map.osds.get(interval.primary)?.upThru ?? 0) < interval.since) return false;
    this.#awaitingUpThru.delete(interval);
    if (backfillTargetsOf(interval).length === 0) this.#finishRecovery(interval);
    else {
      this.#setPhase(interval, "backfill_wait");
      this.#awaitingBackfill.add(interval);
    }
    return true;
  }

  #finishRecovery(interval: Interval): void {
    const { pg, mapping, primary } = interval;
    this.#setPhase(interval, "active");
    const pgTemp = chooseFinalActing(mapping);
    if (pgTemp !== undefined) this.#listener.requestPgTemp(primary, pg, pgTemp);
    else if (mapping.acting.osds.length === POOL_SIZE) {
      this.#cleanSets.set(mapping.acting.osds, pg.seed * POOL_SIZE);
      this.#unclean.delete(pg.seed);
    }
  }

  #setPhase(interval: Interval, phase: Interval["phase"]): void {
    interval.phase = phase;
    this.#listener.stateChanged(interval.pg.seed, interval.primary);
  }

  #isCurrent(interval: Interval): boolean {
    return this.#unclean.get(interval.pg.seed) === interval;
  }
}

function backfillTargetsOf({ mapping, complete }: Interval): OsdId[] {
  return membersOf(mapping.up).filter((osd) => !complete.includes(osd));
}

function listStates({ phase, mapping: { up, acting }, complete }: Interval): PgStateName[] {
  if (phase === "peering" || phase === "activating") return [phase];
  const states: PgStateName[] = ["active", phase];
  if (acting.osds.length < POOL_SIZE) states.push("undersized");
  if (complete.length < POOL_SIZE) states.push("degraded");
  if (!isSameList(up.osds, acting.osds)) states.push("remapped");
  return states;
}
