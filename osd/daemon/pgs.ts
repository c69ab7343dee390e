/**
 * The PGs of an OSD: they follow the map together. An epoch ends intervals at once; new ones begin when it is on the disk which
 * they are, so that an OSD that starts again goes on from an epoch that all its PGs have seen.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { isSameSituation, mayMovePgs, situationOf } from "../../cluster/map/pg-interval.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import type { PgHost } from "../pg/backend/pg-host.ts";
import { Pg } from "../pg/pg.ts";
import { PgCopy } from "../pg/state/local-pg.ts";
import { NOTHING_BACKFILLED, type PgInfo } from "../pg/state/pg-info.ts";
import { GRANT_MS } from "./leases.ts";
import type { MapStore } from "./map-store.ts";

export interface PgsOptions {
  readonly host: PgHost;
  readonly clock: Clock;
  readonly mapStore: MapStore;
  /** What the store has, and the map that all of it has seen. */
  readonly copies: readonly PgCopy[];
  readonly map: OsdMap;
  /** Whether a map shows this process up: only then it has a part in anything (C5). */
  readonly isUpIn: (map: OsdMap) => boolean;
}

/** What somebody says of a PG, by the map of that epoch. */
export interface PgKnowledge {
  readonly epoch: Epoch;
  readonly info: Pick<PgInfo, "history" | "pastIntervals">;
}

/** What is said by an older map than these is not taken up. */
const RECENT_MAPS = 64;

export class Pgs {
  readonly #options: PgsOptions;
  readonly #pgs = new Map<string, Pg>();
  /** By PG, the epoch whose interval is to begin when that is on the disk. */
  readonly #beginning = new Map<Pg, Epoch>();
  #map: OsdMap;
  #saving: Promise<void> = Promise.resolve();
  readonly #changed = new Waiters();
  #savedEpoch: Epoch;
  /** From old to new, the newest last. */
  readonly #recent: OsdMap[] = [];

  constructor(options: PgsOptions) {
    const { host, clock, map, copies } = options;
    this.#options = options;
    this.#map = map;
    this.#savedEpoch = map.epoch;
    // Nobody remembers what the process before granted to whom (O2).
    const leaseEndMs = clock.nowMs() + GRANT_MS;
    for (const copy of copies) {
      const known = { situation: situationOf(map, copy.pg), leaseEndMs };
      this.#pgs.set(copy.name, new Pg(host, copy, known));
    }
  }

  /** What this OSD would know if it started anew now. */
  get savedEpoch(): Epoch {
    return this.#savedEpoch;
  }

  get(pg: PgId): Pg | undefined {
    return this.#pgs.get(formatPgId(pg));
  }

  [Symbol.iterator](): IterableIterator<Pg> {
    return this.#pgs.values();
  }

  primaryOf(pg: PgId): OsdId | undefined {
    return situationOf(this.#map, pg)?.acting.primary;
  }

  /** When a PG has begun an interval, or there is another one; or when the signal is aborted. */
  nextChange(signal?: AbortSignal): Promise<void> {
    return this.#changed.next(signal);
  }

  follow(map: OsdMap, record: EpochRecord | undefined): void {
    const { host, mapStore, isUpIn } = this.#options;
    const before = this.#map;
    const wasUp = isUpIn(before);
    this.#map = map;
    this.#recent.push(map);
    if (this.#recent.length > RECENT_MAPS) this.#recent.shift();
    const saved: Promise<void>[] = [];
    const isMissingEpochs = record === undefined && before.epoch > 0;
    if (isMissingEpochs) saved.push(...this.#forgetHistory());
    else if (mayMovePgs(before, map)) {
      for (const pg of this.#pgs.values()) {
        const ended = pg.follow(before, map);
        if (ended === undefined) continue;
        saved.push(ended);
        this.#beginning.set(pg, map.epoch);
      }
    }
    saved.push(...this.#create(map));
    const isUp = isUpIn(map);
    if (!isUp) for (const pg of this.#pgs.values()) pg.rest();
    else if (!wasUp) for (const pg of this.#pgs.values()) this.#beginning.set(pg, map.epoch);
    const rows = mapStore.rows(map, before.epoch === 0 ? undefined : record);
    this.#saving = this.#saving
      .then(() => Promise.all(saved))
      .then(() => host.store.commit({ lane: "map", rows }))
      .then(
        () => this.#begin(map.epoch),
        (error: unknown) => host.fail(error),
      );
  }

  /**
   * A PG that others know and this OSD does not, or not any more (C7). Undefined if its interval may have ended since they
   * said so: they will say it again.
   */
  learn(
    pg: PgId,
    { since, known }: { readonly since: Epoch; readonly known: PgKnowledge },
  ): Pg | undefined {
    if (!this.#isSame(pg, known.epoch)) return undefined;
    const { history, pastIntervals } = known.info;
    const existing = this.get(pg);
    const copy = existing?.copy ?? new PgCopy(pg);
    copy.set({ since, history, pastIntervals, backfilledTo: NOTHING_BACKFILLED });
    const learnt = existing ?? this.#place(copy);
    learnt.begin();
    return learnt;
  }

  /** Until a PG has begun the interval that the newest map gave it; undefined if it has. */
  untilBegun(pg: Pg): Promise<void> | undefined {
    return this.#beginning.has(pg) ? this.#saving : undefined;
  }

  forget(pg: PgId): void {
    this.#pgs.delete(formatPgId(pg));
  }

  /** Resolves when everything that the maps so far changed is on the disk. */
  saved(): Promise<void> {
    return this.#saving;
  }

  #place(copy: PgCopy): Pg {
    const known = { situation: situationOf(this.#map, copy.pg), leaseEndMs: 0 };
    const pg = new Pg(this.#options.host, copy, known);
    this.#pgs.set(copy.name, pg);
    return pg;
  }

  /** Those that nobody has yet and that this OSD leads. */
  *#create(map: OsdMap): Generator<Promise<void>> {
    const { host, isUpIn } = this.#options;
    if (!isUpIn(map)) return;
    for (const [pg] of pgEntries(map.creating)) {
      if (this.get(pg) !== undefined) continue;
      if (situationOf(map, pg)?.acting.primary !== host.self) continue;
      const copy = new PgCopy(pg);
      copy.set({ since: map.epoch });
      const created = this.#place(copy);
      this.#beginning.set(created, map.epoch);
      yield created.save();
    }
  }

  /**
   * Epochs are missing between the map before and this one. They are kept for as long as any PG needs them, so what this OSD
   * has of its PGs is older than a time at which all copies were whole elsewhere: it counts for nothing (C7).
   */
  *#forgetHistory(): Generator<Promise<void>> {
    for (const pg of this.#pgs.values()) {
      yield pg.becomeOutdated(this.#map);
      this.#beginning.set(pg, this.#map.epoch);
    }
  }

  /** Whether the PG has had the same members since that epoch. */
  #isSame(pg: PgId, since: Epoch): boolean {
    const maps = this.#recent.filter((map) => map.epoch >= since);
    if (maps[0]?.epoch !== since) return false;
    const situation = situationOf(this.#map, pg);
    return maps.every((map) => isSameSituation(situationOf(map, pg), situation));
  }

  #begin(saved: Epoch): void {
    this.#savedEpoch = saved;
    if (!this.#options.isUpIn(this.#map)) return;
    for (const [pg, epoch] of this.#beginning) {
      if (epoch > saved) continue;
      this.#beginning.delete(pg);
      if (this.#pgs.get(pg.copy.name) === pg) pg.begin();
    }
    this.#changed.wake();
  }
}
