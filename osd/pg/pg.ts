/**
 * A placement group on one OSD: its persistent state and its current role (primary, replica or
 * stray).
 *
 * Each new map is checked for an interval change, which cancels all work of the old interval
 * (invariant O5). This corresponds to Ceph's PG class.
 */

import { assert } from "../../cluster/base/assert.ts";
import { successorOf } from "../../cluster/base/bytes.ts";
import { type Epoch, epoch, type OsdId } from "../../cluster/base/ids.ts";
import type { Write } from "../../cluster/kv/store.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  isMemberOf,
  isSamePgMapping,
  type PgMapping,
  pgMappingOf,
} from "../../cluster/map/pg-interval.ts";
import { childSeedsOf } from "../../cluster/map/pool.ts";
import { MAX_PG_COUNT } from "../../cluster/map/validate.ts";
import { VERSION_ZERO } from "../../cluster/message/object-version.ts";
import type { OutboundMessage } from "../../cluster/net/transport.ts";
import { positionsOfPg } from "../store/position.ts";
import { scan } from "./backend/chunk.ts";
import { Interval, IntervalEnded } from "./backend/interval.ts";
import { type PgContext, requestHeader, runInTurn } from "./backend/pg-context.ts";
import type { PgHost } from "./backend/pg-host.ts";
import { PgWriter } from "./backend/pg-writer.ts";
import { invalidateOtherPositions } from "./erasure/fragment-queries.ts";
import type { OsdMessage, OsdMessageOf, ScrubbedObject } from "./message/peer-messages.ts";
import { type QueryContext, readLogPage, readMissingPage } from "./peer-queries.ts";
import { Primary } from "./primary.ts";
import { readRecoveryChunk } from "./recovery/push-builder.ts";
import { readStoredVersion } from "./recovery/version-vote.ts";
import { Replica } from "./replica.ts";
import { buildScrubMap } from "./scrub/scrub.ts";
import type { LocalPg } from "./state/local-pg.ts";
import { addPastInterval, toPastInterval } from "./state/past-intervals.ts";
import { isUnverified } from "./state/pg-damage.ts";
import { NOTHING_BACKFILLED } from "./state/pg-info.ts";
import { PgKeys } from "./state/pg-keys.ts";

const REMOVAL_BATCH_SIZE = 64;

/**
 * Delay between notify messages to the primary. A member of the up or acting set repeats its notify
 * until the primary activates it. A stray repeats it until it is told to delete its copy of the PG.
 */
const MEMBER_NOTIFY_MS = 1_000;
const STRAY_NOTIFY_MS = 5_000;

type OsdResponse = OutboundMessage<OsdMessage>;

export class Pg {
  readonly local: LocalPg;
  primary: Primary | undefined;
  replica: Replica | undefined;
  readonly #host: PgHost;
  readonly #writer: PgWriter;
  readonly #children: Pg[] = [];
  #mapping: PgMapping | undefined;
  #interval: Interval | undefined;
  /** Until this time, an earlier primary may hold a read lease from this OSD (invariant O2). */
  #leaseExpiresAtMs: number;
  /** The interval that has removed all objects. A later write would leave a record behind. */
  #emptiedIn: Interval | undefined;
  #lastScrubMap: { readonly id: string; readonly objects: Promise<ScrubbedObject[]> } | undefined;

  constructor(
    host: PgHost,
    local: LocalPg,
    initial: { readonly mapping: PgMapping | undefined; readonly leaseExpiresAtMs: number },
  ) {
    this.#host = host;
    this.local = local;
    this.#writer = new PgWriter(host.store, local, host.fail);
    this.#mapping = initial.mapping;
    this.#leaseExpiresAtMs = initial.leaseExpiresAtMs;
  }

  get mapping(): PgMapping | undefined {
    return this.#mapping;
  }

  /** Whether this OSD is outside the up set, so that its copy will be removed. */
  get isLeaving(): boolean {
    return !this.#mapping?.up.osds.includes(this.#host.self);
  }

  /**
   * Whether same_interval_since is known. False after a gap in the map history or the loss of the
   * PG info, until a peer supplies it.
   */
  get knowsInterval(): boolean {
    return this.local.sameIntervalSince !== UNKNOWN_EPOCH;
  }

  /** Whether the PG's metadata on this OSD has been found damaged or outdated (O12, O15). */
  get hasLostLog(): boolean {
    return this.local.damage.lostLog !== undefined;
  }

  /**
   * Processes the next epoch. If the epoch ends the interval, returns a promise that resolves when
   * the updated PG info is durable; otherwise returns undefined. Epochs may be replayed after a
   * restart.
   */
  advanceMap(before: OsdMap, map: OsdMap): Promise<void> | undefined {
    const mapping = pgMappingOf(map, this.local.pg);
    if (isSamePgMapping(this.#mapping, mapping)) return undefined;
    const old = this.#mapping;
    this.#mapping = mapping;
    this.endInterval();
    const { sameIntervalSince: since } = this.local;
    if (since >= map.epoch) return Promise.resolve();
    if (since === UNKNOWN_EPOCH) {
      // A damaged copy may be the last one, so it cannot wait for a peer to supply the interval.
      return this.#saveInterval(this.hasLostLog ? { sameIntervalSince: map.epoch } : {}, old);
    }
    const { pastIntervals, history } = this.local.info;
    const pastInterval = old && toPastInterval(before, old, since);
    const primary = old?.acting.primary;
    if (primary !== undefined && primary !== this.#host.self) {
      this.#leaseExpiresAtMs = Math.max(this.#leaseExpiresAtMs, this.#host.grantedUntilMs(primary));
    }
    const changes = {
      sameIntervalSince: map.epoch,
      ...(pastInterval && {
        pastIntervals: addPastInterval(pastIntervals, history, pastInterval, before),
      }),
    };
    return this.#saveInterval(changes, old);
  }

  /**
   * If `map` splits the PG, ends its interval. Returns a promise if the PG cannot split yet because
   * it has queued transactions. Call again once that promise resolves.
   */
  prepareForMap(map: OsdMap): Promise<void> | undefined {
    if (!this.#splitsAt(map.pools.get(this.local.pg.pool)?.pgNum, this.#mapping)) return undefined;
    this.endInterval();
    return this.#writer.hasQueued ? this.#writer.flush() : undefined;
  }

  /** The pg_num that defines the PG's stored range, given the mapping that it had until now. */
  #storedPgNum(old: PgMapping | undefined): number {
    return this.local.info.pgNum || (old?.pgNum ?? 0);
  }

  #splitsAt(pgNum: number | undefined, old: PgMapping | undefined): pgNum is number {
    const stored = this.#storedPgNum(old);
    if (pgNum === undefined || stored === 0 || pgNum <= stored) return false;
    return childSeedsOf(this.local.pg.seed, stored, pgNum).length > 0;
  }

  /**
   * Persists the end of an interval. If the new mapping splits the PG, the same transaction creates
   * the children, which therefore inherit that interval (invariant O9).
   */
  #saveInterval(
    changes: Parameters<LocalPg["updateInfo"]>[0],
    old: PgMapping | undefined,
    records: readonly Write[] = [],
  ): Promise<void> {
    const info = this.local.updateInfo({ ...changes, pgNum: this.#storedPgNum(old) });
    const pgNum = this.#mapping?.pgNum;
    if (!this.#splitsAt(pgNum, old)) return this.#writer.write([...records, info]);
    assert(!this.#writer.hasQueued, "a PG must not split while it has queued transactions");
    const split = this.local.split(pgNum, this.#host.clock.nowMs());
    const durable = this.#writer.write([...records, ...split.records]);
    for (const local of split.children) {
      const mapping = pgMappingOf(this.#host.map, local.pg);
      const child = new Pg(this.#host, local, {
        mapping,
        leaseExpiresAtMs: this.#leaseExpiresAtMs,
      });
      child.#writer.orderAfter(durable);
      this.#children.push(child);
    }
    return durable;
  }

  /** Returns the PGs that have split off since the last call. The caller must register them. */
  takeChildren(): Pg[] {
    return this.#children.splice(0);
  }

  /**
   * Assumes the role that the map assigns to this OSD. Does nothing if the interval has already
   * started.
   */
  startInterval(): void {
    const { sameIntervalSince: since } = this.local;
    if (this.#interval?.since === since) return;
    this.endInterval();
    const mapping = this.#mapping;
    assert(
      mapping !== undefined || !this.#host.map.pools.has(this.local.pg.pool),
      `PG ${this.local.name} was split off in an epoch that is not in the map history`,
    );
    const isNeeded =
      mapping !== undefined && (this.hasLostLog || isMemberOf(mapping, this.#host.self));
    if (since === UNKNOWN_EPOCH && isNeeded) return;
    // If both the pool and the PG info are gone, only the narrowest range is known to be this PG's.
    const pgNum = this.local.info.pgNum || MAX_PG_COUNT;
    const interval = new Interval(since, mapping ?? { ...UNMAPPED, pgNum }, this.#host.clock);
    this.#interval = interval;
    assert(
      this.primary === undefined && this.replica === undefined,
      "the previous role must end before an interval starts",
    );
    const { primary } = interval.mapping.acting;
    const isObsolete = mapping === undefined || since === UNKNOWN_EPOCH;
    if (isObsolete) this.#run(interval, () => this.#remove(interval));
    else if (primary === this.#host.self) this.#startPrimary(interval);
    else if (primary !== undefined) this.#startReplica(interval, primary);
  }

  /** Cancels all work. The PG is inactive until `startInterval` is called. */
  endInterval(): void {
    this.#interval?.end();
    this.#interval = undefined;
    this.primary = undefined;
    this.replica = undefined;
  }

  /**
   * Discards the PG's log and past intervals. Called when this OSD has missed map epochs that have
   * since been trimmed, so the PG's history can no longer be reconstructed.
   */
  resetAfterMapGap(map: OsdMap): Promise<void> {
    this.endInterval();
    const old = this.#mapping;
    this.#mapping = pgMappingOf(map, this.local.pg);
    const records = this.local.reset(EMPTY_STATE);
    if (this.hasLostLog) records.push(this.local.updateDamage({ lostLog: undefined }));
    return this.#saveInterval(
      { sameIntervalSince: UNKNOWN_EPOCH, pastIntervals: [] },
      old,
      records,
    );
  }

  /** Persists a newly created PG. */
  save(): Promise<void> {
    return this.#writer.write([this.local.infoWrite()]);
  }

  /** Whether `since` identifies the current interval and that interval has started on this OSD. */
  isCurrent(since: Epoch): boolean {
    return this.#interval !== undefined && this.local.sameIntervalSince === since;
  }

  async handleRequest(from: OsdId, message: OsdMessage, payload: Uint8Array): Promise<OsdResponse> {
    const { store } = this.#host;
    const context: QueryContext = { store, local: this.local, writer: this.#writer };
    switch (message.type) {
      case "queryInfo":
        await this.#writer.flush();
        return {
          message: {
            type: "info",
            info: this.local.info,
            leaseRemainingMs: this.#leaseRemainingMs(),
            lostLog: this.local.damage.lostLog,
          },
        };
      case "acceptLostLog":
        await this.#writer.write([this.local.acceptLostLog()]);
        return { message: { type: "done" } };
      case "queryLog":
        return { message: await readLogPage(context, message) };
      case "queryMissing":
        return { message: readMissingPage(context, message) };
      case "queryVersion": {
        const version = await readStoredVersion({ host: this.#host, local: this.local }, message);
        return { message: { type: "storedVersion", version } };
      }
      case "pull": {
        const result = await readRecoveryChunk(context, message);
        return {
          message: { type: "pulled", chunk: result?.chunk },
          ...(result !== undefined && { payload: result.parts }),
        };
      }
      case "scan": {
        await this.#writer.flush();
        const { objects: stored, until } = await scan(context, message);
        const objects = await invalidateOtherPositions(store, this.local, stored);
        return { message: { type: "scanned", objects, until } };
      }
      case "requestVerification": {
        const percent = await this.#host.requestVerification(message.maxAgeMs);
        return { message: { type: "verification", percent } };
      }
      case "scrub":
        return { message: { type: "scrubbed", objects: await this.#buildScrubMapOnce(message) } };
      case "notify": {
        this.primary?.handleNotify(from);
        const shouldRemove = this.primary?.mayRemoveStray(from, message.info) === true;
        return { message: { type: "notifyAck", shouldRemove } };
      }
      default:
        return await this.#handlePrimaryRequest(from, message, payload);
    }
  }

  receive(from: OsdId, message: OsdMessage, payload: Uint8Array): void {
    if (message.type === "replicated") this.primary?.handleAck(from, message);
    if (message.type === "scrubWanted")
      this.primary?.scrubScheduler?.noteFaults(from, message.faults);
    if (from !== this.#mapping?.acting.primary) return;
    if (message.type === "replicate") this.replica?.replicate(message, payload);
    if (message.type === "requestAck") this.replica?.handleAckRequest(message);
    if (message.type === "repairing") this.replica?.recordDamage(message.needsScrub);
  }

  /** Requests a deep scrub after a direct read has found a corrupt copy. The scrub counts the repair. */
  noteCorruptCopy(): void {
    if (this.#interval === undefined || this.#mapping === undefined) return;
    if (isMemberOf(this.#mapping, this.#host.self) && !isUnverified(this.local.damage))
      this.#writer.write([this.local.addFault()]).catch(() => {}); // PgWriter reports failures.
  }

  /** Durably marks this copy as needing a deep scrub, even if one is already running. */
  async addFaultIfOwner(object: { readonly pool: number; readonly hash: number }): Promise<void> {
    if (object.pool !== this.local.pg.pool || !this.local.owns(object)) return;
    if (this.#emptiedIn?.hasEnded !== false) await this.#writer.write([this.local.addFault()]);
  }

  tick(nowMs: number): void {
    this.primary?.tick(nowMs);
    this.replica?.tick(nowMs);
  }

  /** Handles the requests that only the primary may send. */
  async #handlePrimaryRequest(
    from: OsdId,
    message: OsdMessage,
    payload: Uint8Array,
  ): Promise<OsdResponse> {
    const { replica } = this;
    try {
      if (replica !== undefined && from === this.#mapping?.acting.primary) {
        if (message.type === "activate") return { message: await replica.activate(message) };
        if (message.type === "push") return { message: await replica.push(message, payload) };
        if (message.type === "pushBatch")
          return { message: await replica.pushBatch(message, payload) };
        if (message.type === "pushOmap") return { message: await replica.pushOmap(message) };
        if (message.type === "backfillProgress")
          return { message: await replica.advanceBackfill(message) };
        if (message.type === "discard") return { message: await replica.discard(message) };
        if (message.type === "history") return { message: await replica.updateHistory(message) };
        if (message.type === "scrubStatus")
          return { message: await replica.updateScrubStatus(message) };
      }
    } catch (error) {
      if (!(error instanceof IntervalEnded)) throw error;
    }
    return { message: { type: "staleInterval", epoch: this.#host.map.epoch } };
  }

  /**
   * A large omap can take longer to read than the request's timeout. A retry therefore shares the
   * first attempt's result. Otherwise none would succeed, and the chunk's writes would stay blocked.
   */
  async #buildScrubMapOnce(request: OsdMessageOf<"scrub">): Promise<ScrubbedObject[]> {
    const id = `${request.since}.${request.sequence}`;
    if (this.#lastScrubMap?.id !== id) {
      const build = () => buildScrubMap(this.#host, this.local, request);
      this.#lastScrubMap = { id, objects: this.#writer.flush().then(build) };
    }
    try {
      return await this.#lastScrubMap.objects;
    } catch (error) {
      this.#lastScrubMap = undefined;
      throw error;
    }
  }

  #leaseRemainingMs(): number {
    return Math.max(0, this.#leaseExpiresAtMs - this.#host.clock.nowMs());
  }

  #contextOf(interval: Interval): PgContext {
    return { host: this.#host, local: this.local, writer: this.#writer, interval };
  }

  #startPrimary(interval: Interval): void {
    const leaseRemainingMs = () => this.#leaseRemainingMs();
    const primary = new Primary({ ...this.#contextOf(interval), leaseRemainingMs });
    this.primary = primary;
    this.#run(interval, () => primary.run());
  }

  #startReplica(interval: Interval, primary: OsdId): void {
    this.replica = new Replica(this.#contextOf(interval), primary);
    this.#run(interval, () => this.#notifyPrimary(interval, primary));
  }

  /**
   * Sends notify messages to the primary, which may not know of the PG yet. The response tells a
   * stray OSD when to delete its copy of the PG.
   */
  async #notifyPrimary(interval: Interval, primary: OsdId): Promise<void> {
    const isMember = isMemberOf(interval.mapping, this.#host.self);
    for (;;) {
      if (isMember && this.replica?.hasReceivedActivate) return;
      await this.#writer.flush();
      interval.throwIfEnded();
      const header = requestHeader(this.#contextOf(interval));
      const notify = { type: "notify", ...header, info: this.local.info } as const;
      const response = await this.#host.call(interval, primary, notify, "notifyAck");
      if (response?.message.shouldRemove) {
        await this.#remove(interval);
        return this.#host.log.info(`PG ${this.local.name}: removed the stray copy`);
      }
      await interval.sleep(isMember ? MEMBER_NOTIFY_MS : STRAY_NOTIFY_MS);
    }
  }

  /**
   * Resets the PG info durably before deleting objects, so that a half-removed PG never looks
   * complete (invariant O6).
   */
  async #remove(interval: Interval): Promise<void> {
    interval.throwIfEnded();
    await this.#writer.write(this.local.reset(EMPTY_STATE));
    interval.throwIfEnded();
    await removeObjects(this.#contextOf(interval));
    this.#emptiedIn = interval;
    await removeRecords(this.#contextOf(interval));
    // If the interval has ended, the PG info has been written again. Unregistering the PG now would
    // leave that info on disk, and a restart would load a PG that has missed later maps.
    interval.throwIfEnded();
    this.#host.unregisterPg(this.local.pg);
  }

  #run(interval: Interval, work: () => Promise<void>): void {
    work().catch((error: unknown) => {
      if (!(error instanceof IntervalEnded) || !interval.hasEnded) this.#host.fail(error);
    });
  }
}

/**
 * PG state with an empty log and no backfill progress. Peering ignores any objects that are still
 * stored.
 */
const EMPTY_STATE = {
  version: VERSION_ZERO,
  lastBackfill: NOTHING_BACKFILLED,
  counts: { objects: 0, bytes: 0 },
};
/** Value of `sameIntervalSince` after a gap in the map history or the loss of the PG info. */
const UNKNOWN_EPOCH = epoch(0);

/** Mapping of a PG whose pool has been deleted. */
const UNMAPPED: Omit<PgMapping, "pgNum"> = {
  up: { osds: [], primary: undefined },
  acting: { osds: [], primary: undefined },
  size: 0,
  minSize: 0,
  hashBits: 0,
  upFrom: [],
};

/** Deletes a PG's objects in throttled batches. The caller must reset the PG info first. */
async function removeObjects(context: PgContext): Promise<void> {
  const { host, local, writer, interval } = context;
  const { pool } = local.pg;
  let { from, until } = positionsOfPg(local.pg, interval.mapping.pgNum);
  const removeBatch = async (): Promise<boolean> => {
    const listed = await host.store.list({ pool, from, until, limit: REMOVAL_BATCH_SIZE });
    interval.throwIfEnded();
    const last = listed.at(-1);
    if (last === undefined) return false;
    const objects = listed.map(({ key: { name, hash } }) => ({ object: name, hash }));
    await writer.remove(objects, []);
    from = successorOf(last.position);
    return true;
  };
  let hasMore = true;
  while (hasMore) hasMore = await runInTurn(context, "trim", removeBatch);
}

async function removeRecords({ host, local, writer, interval }: PgContext): Promise<void> {
  await writer.flush();
  const records = [];
  for await (const [key] of host.store.scanRecords(new PgKeys(local.pg).range)) {
    records.push({ type: "delete", key: Uint8Array.from(key) } as const);
  }
  interval.throwIfEnded();
  await writer.write(records);
}
