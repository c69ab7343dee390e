/**
 * The PGs of an OSD, which advance through map epochs together.
 *
 * A new epoch ends intervals immediately, but new intervals start only after the epoch and the PGs'
 * changes are durable. A restarted OSD therefore resumes from an epoch that all its PGs have
 * processed (invariant O29).
 */
import { assert } from "../../cluster/base/assert.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import type { Write } from "../../cluster/kv/store.ts";
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { isSamePgMapping, mayMovePgs, pgMappingOf } from "../../cluster/map/pg-interval.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import type { PgHost } from "../pg/backend/pg-host.ts";
import { Pg } from "../pg/pg.ts";
import { LocalPg } from "../pg/state/local-pg.ts";
import { NOTHING_BACKFILLED, type PgInfo } from "../pg/state/pg-info.ts";
import type { ImageCheck } from "./image-check.ts";
import { GRANT_MS } from "./leases.ts";
import type { MapStore } from "./map-store.ts";

export interface PgRegistryOptions {
  readonly host: PgHost;
  readonly clock: Clock;
  readonly mapStore: MapStore;
  readonly imageCheck: ImageCheck;
  /** The PGs loaded from the store. All of them have processed `map`. */
  readonly localPgs: readonly LocalPg[];
  readonly map: OsdMap;
  /** Whether a map shows this incarnation up. PGs are inactive otherwise (invariant C5). */
  readonly isUpIn: (map: OsdMap) => boolean;
}

/** A PG's history as reported by a peer whose map was at `epoch`. */
export interface PeerHistory {
  readonly epoch: Epoch;
  readonly info: Pick<PgInfo, "history" | "pastIntervals">;
}

/**
 * Number of maps kept for validating a peer's PG history. A history from an older epoch is ignored.
 */
const RECENT_MAPS = 64;

export class PgRegistry {
  readonly imageCheck: ImageCheck;
  readonly #options: PgRegistryOptions;
  readonly #pgs = new Map<string, Pg>();
  /** PGs whose next interval starts once the given epoch is durable. */
  readonly #pendingStarts = new Map<Pg, Epoch>();
  #map: OsdMap;
  #persisting: Promise<void> = Promise.resolve();
  readonly #changeWaiters = new Waiters();
  #persistedEpoch: Epoch;
  /** Oldest first. */
  readonly #recentMaps: OsdMap[] = [];

  constructor(options: PgRegistryOptions) {
    const { host, clock, map, localPgs } = options;
    this.#options = options;
    this.imageCheck = options.imageCheck;
    this.#map = map;
    this.#persistedEpoch = map.epoch;
    // Leases granted before the restart are unknown, so assume that one was granted just now
    // (invariant O2).
    const leaseExpiresAtMs = clock.nowMs() + GRANT_MS;
    for (const local of localPgs) {
      const initialState = { mapping: pgMappingOf(map, local.pg), leaseExpiresAtMs };
      this.#pgs.set(local.name, new Pg(host, local, initialState));
    }
  }

  /** The newest durable epoch, from which a restart would resume. */
  get persistedEpoch(): Epoch {
    return this.#persistedEpoch;
  }

  get(pg: PgId): Pg | undefined {
    return this.#pgs.get(formatPgId(pg));
  }

  [Symbol.iterator](): IterableIterator<Pg> {
    return this.#pgs.values();
  }

  primaryOf(pg: PgId): OsdId | undefined {
    return pgMappingOf(this.#map, pg)?.acting.primary;
  }

  /**
   * Resolves after the next map is durable and its intervals have started, or when `signal` is
   * aborted.
   */
  nextChange(signal?: AbortSignal): Promise<void> {
    return this.#changeWaiters.wait(signal);
  }

  /**
   * Stops the PGs that `map` splits. If the result is a promise, wait for it and call again.
   * Otherwise call `advanceMap` at once.
   */
  prepareForMap(map: OsdMap): Promise<unknown> | undefined {
    if (map.pools === this.#map.pools) return undefined;
    const flushes = [...this.#pgs.values()].flatMap((pg) => pg.prepareForMap(map) ?? []);
    return flushes.length === 0 ? undefined : Promise.all(flushes);
  }

  advanceMap(map: OsdMap, record: EpochRecord | undefined): void {
    const { host, mapStore, isUpIn } = this.#options;
    const before = this.#map;
    const wasUp = isUpIn(before);
    this.#map = map;
    this.#recentMaps.push(map);
    if (this.#recentMaps.length > RECENT_MAPS) this.#recentMaps.shift();
    const pgWrites: Promise<void>[] = [];
    const hasGap = record === undefined && before.epoch > 0;
    if (hasGap) pgWrites.push(...this.#resetAfterMapGap());
    const isUp = isUpIn(map);
    const records = this.imageCheck.advanceMap(host, { before, map, record, isUp });
    if (isUp && !wasUp) records.push(...this.#markOutdatedPgs());
    if (!hasGap && mayMovePgs(before, map)) {
      for (const pg of [...this.#pgs.values()]) {
        const ended = pg.advanceMap(before, map);
        if (ended === undefined) continue;
        pgWrites.push(ended);
        this.#scheduleStart(pg);
      }
    }
    pgWrites.push(...this.#create(map));
    if (!isUp) for (const pg of this.#pgs.values()) pg.endInterval();
    else if (!wasUp) for (const pg of this.#pgs.values()) this.#pendingStarts.set(pg, map.epoch);
    records.push(...mapStore.writesFor(map, before.epoch === 0 ? undefined : record));
    this.#persisting = this.#persisting
      .then(() => Promise.all(pgWrites))
      .then(() => host.store.commit({ sequencer: "map", records }))
      .then(
        () => this.#startIntervals(map.epoch),
        (error: unknown) => host.fail(error),
      );
  }

  /**
   * Creates a PG, or revives one after a map gap, from a peer's history (invariant O29). Returns
   * undefined if the interval may have ended since the peer's epoch; the peer will retry.
   */
  createFromPeer(
    pg: PgId,
    { since, peerHistory }: { readonly since: Epoch; readonly peerHistory: PeerHistory },
  ): Pg | undefined {
    if (!this.#isUnchangedSince(pg, peerHistory.epoch)) return undefined;
    const { history, pastIntervals } = peerHistory.info;
    const existing = this.get(pg);
    const local = existing?.local ?? new LocalPg(pg);
    local.updateInfo({
      sameIntervalSince: since,
      history,
      pastIntervals,
      lastBackfill: NOTHING_BACKFILLED,
    });
    // This mark need not be durable, because every boot repeats it.
    this.imageCheck.markPg(local);
    const created = existing ?? this.#register(local);
    created.startInterval();
    return created;
  }

  /** Waits for the PG's pending interval to start. Returns undefined if none is pending. */
  untilStarted(pg: Pg): Promise<void> | undefined {
    return this.#pendingStarts.has(pg) ? this.#persisting : undefined;
  }

  unregister(pg: PgId): void {
    this.#pgs.delete(formatPgId(pg));
  }

  canExtendLogs(): boolean {
    const { pgLogEntries, pgLogExtraEntries } = this.#options.host.settings;
    let count = 0;
    for (const { local } of this.#pgs.values()) count += local.countExtraEntries(pgLogEntries);
    return count < pgLogExtraEntries;
  }

  /** Resolves when the effects of all maps so far are durable. */
  untilPersisted(): Promise<void> {
    return this.#persisting;
  }

  /** After a map gap only a primary is marked, because the mark would keep a stray from removal. */
  #markOutdatedPgs(): Write[] {
    return [...this.#pgs.values()]
      .filter((pg) => pg.knowsInterval || this.primaryOf(pg.local.pg) === this.#options.host.self)
      .flatMap(({ local }) => this.imageCheck.markPg(local));
  }

  #register(local: LocalPg): Pg {
    const mapping = pgMappingOf(this.#map, local.pg);
    local.updateInfo({ pgNum: mapping?.pgNum ?? 0 });
    return this.#add(new Pg(this.#options.host, local, { mapping, leaseExpiresAtMs: 0 }));
  }

  #add(pg: Pg): Pg {
    assert(!this.#pgs.has(pg.local.name), "a PG must be registered only once");
    this.#pgs.set(pg.local.name, pg);
    return pg;
  }

  /** Creates the PGs that the map lists as creating and for which this OSD is the primary. */
  *#create(map: OsdMap): Generator<Promise<void>> {
    const { host, isUpIn } = this.#options;
    if (!isUpIn(map)) return;
    for (const [pg] of pgEntries(map.creating)) {
      if (this.get(pg) !== undefined) continue;
      if (pgMappingOf(map, pg)?.acting.primary !== host.self) continue;
      const local = new LocalPg(pg);
      local.updateInfo({ sameIntervalSince: map.epoch });
      const created = this.#register(local);
      this.#pendingStarts.set(created, map.epoch);
      yield created.save();
    }
  }

  /**
   * Resets all PGs after a gap in the map history. Epochs are trimmed only when no PG needs them,
   * so each PG must have become clean on other OSDs during the gap, and its local state is obsolete
   * (invariant O29).
   */
  *#resetAfterMapGap(): Generator<Promise<void>> {
    for (const pg of [...this.#pgs.values()]) {
      yield pg.resetAfterMapGap(this.#map);
      this.#scheduleStart(pg);
    }
  }

  /** Starts the PG, and any children that it has just split off, once this epoch is durable. */
  #scheduleStart(parent: Pg): void {
    const children = parent.takeChildren();
    for (const child of children) this.#add(child);
    for (const pg of [parent, ...children]) this.#pendingStarts.set(pg, this.#map.epoch);
  }

  /** Whether the PG's mapping is known to be unchanged since the given epoch. */
  #isUnchangedSince(pg: PgId, since: Epoch): boolean {
    const maps = this.#recentMaps.filter((map) => map.epoch >= since);
    if (maps[0]?.epoch !== since) return false;
    const mapping = pgMappingOf(this.#map, pg);
    return maps.every((map) => isSamePgMapping(pgMappingOf(map, pg), mapping));
  }

  #startIntervals(persistedEpoch: Epoch): void {
    this.#persistedEpoch = persistedEpoch;
    if (!this.#options.isUpIn(this.#map)) return;
    for (const [pg, epoch] of this.#pendingStarts) {
      if (epoch > persistedEpoch) continue;
      this.#pendingStarts.delete(pg);
      if (this.#pgs.get(pg.local.name) === pg) pg.startInterval();
    }
    this.#changeWaiters.wakeAll();
  }
}
