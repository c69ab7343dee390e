/**
 * Log-based recovery: decides which version of a missing object is needed and when to recover it.
 * The PG's backend then copies or reconstructs it.
 *
 * Callers hold the object's lock, so the object cannot change during a transfer. Recovery that a
 * client is waiting for bypasses the background scheduler.
 */
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { ObjectLocks } from "../../../cluster/base/object-locks.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { BackgroundKind } from "../../scheduler/scheduler.ts";
import type { PositionRange } from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type { WriteBlocker } from "../backend/chunk.ts";
import { IntervalEnded } from "../backend/interval.ts";
import type { PgBackend, RecoveryOptions, RecoveryOutcome } from "../backend/pg-backend.ts";
import { type PgContext, recordDamage, requestHeader, runInTurn } from "../backend/pg-context.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import { removalChange } from "../backend/pg-writer.ts";
import type { Replication } from "../backend/replication.ts";
import { isUndecided, type MissingObject, type MissingSet } from "../state/missing-set.ts";
import { findLostOsds } from "../state/past-intervals.ts";
import { PushBatcher } from "./push-batcher.ts";
import { chunkBytes, type OutgoingChunk } from "./push-builder.ts";
import { PushReceiver, type PushResult } from "./push-receiver.ts";
import { StaleObjects, toBatches } from "./stale-objects.ts";
import { decideVersion, isVoteFor, listHolders, queryVersion, type Vote } from "./version-vote.ts";

export interface RecoveryContext extends PgContext {
  readonly locks: ObjectLocks;
  readonly replication: Replication;
  readonly peers: readonly PgPeer[];
  /** OSDs from earlier intervals that may have objects of the PG. */
  readonly mightHaveUnfound: () => readonly OsdId[];
}

/** The state of an activated primary, shared by client operations, backfill and scrub. */
export interface ActiveContext extends RecoveryContext {
  readonly backend: PgBackend;
  readonly recovery: Recovery;
  readonly writeBlocker: WriteBlocker;
}

/** Delay before retrying a failed push or pull. */
export const RETRY_MS = 100;
/** A PG starts to recover objects for this long, and then lets another PG have a turn. */
export const TURN_MS = 200;

export class Recovery {
  /** Missing objects for which no readable copy was found. */
  readonly unfound = new Set<string>();
  readonly backend: PgBackend;
  readonly staleObjects: StaleObjects;
  readonly #context: RecoveryContext;
  /** Whether a full member stores an old version of a missing object, by its missing-set entry. */
  readonly #hasOldVersion = new WeakMap<MissingObject, boolean>();
  readonly #receiver: PushReceiver;
  readonly #batchers = new Map<OsdId, PushBatcher>();
  readonly #running = new Map<string, Promise<RecoveryOutcome>>();

  constructor(context: RecoveryContext, createBackend: (recovery: Recovery) => PgBackend) {
    this.backend = createBackend(this);
    this.#context = context;
    this.staleObjects = new StaleObjects(context, this.unfound);
    this.#receiver = new PushReceiver(context.host, context.local, context.writer);
    context.interval.onEnd(() => this.#receiver.clear());
  }

  /** Whether any member is missing the object. A write waits until all members have it. */
  isDegraded(object: string): boolean {
    const { local, peers } = this.#context;
    return local.missing.has(object) || peers.some(({ missing }) => missing.has(object));
  }

  /**
   * Whether a write can proceed without recovering the object first. A replica at its failsafe limit
   * has no room for the object, and only logs the write if `min_size` others store it (invariant D10).
   */
  isWritable(object: string): boolean {
    if (!this.isDegraded(object)) return true;
    const { host, peers } = this.#context;
    if (!this.backend.allowsOverwrites || !this.backend.isReadable(object)) return false;
    if (this.#running.has(object)) return false;
    return peers
      .filter(({ missing }) => missing.has(object))
      .every(({ osd, missing }) => host.isFailsafeFull(osd) && !isUndecided(missing.get(object)));
  }

  /** Recovers the object on every member. The caller holds its lock. */
  async recover(object: ObjectRef, options?: RecoveryOptions): Promise<RecoveryOutcome> {
    const { object: name } = object;
    await this.#context.replication.untilObjectCommitted(name);
    const outcome = await this.#restore(object, options);
    if (outcome !== "unfound") this.unfound.delete(name);
    return outcome;
  }

  /** Former members that are down, and may therefore still have the unfound objects. */
  get unqueriedOsds(): ReadonlySet<OsdId> {
    const { host, local } = this.#context;
    const { history, pastIntervals: intervals } = local.info;
    return findLostOsds({ map: host.map, history, intervals }).down;
  }

  /**
   * Adds an object that is corrupt on the primary to the missing set. `stored` is the version in its
   * head, if that is readable. The head may be stale, so it counts only as a vote.
   */
  async markCorrupt(object: ObjectRef, stored?: Vote): Promise<void> {
    const { host, local, writer, interval } = this.#context;
    interval.throwIfEnded();
    if (local.missing.has(object.object)) return;
    this.reportDamage(host.self, object, true);
    const need = local.log.latestVersionOf(object.object);
    await writer.write([
      need ? local.markMissing(object, need) : local.markUndecided(object, stored),
    ]);
  }

  /** Logs a damaged copy, and has its OSD record it. */
  reportDamage(osd: OsdId, { object }: ObjectRef, needsScrub: boolean): void {
    const { host, local } = this.#context;
    host.log.warn(`PG ${local.name}: the copy of ${object} on osd.${osd} is corrupt; repairing`);
    if (osd === host.self) recordDamage(this.#context, needsScrub);
    else host.send(osd, { type: "repairing", needsScrub, ...requestHeader(this.#context) });
  }

  /** Marks the object as needing a full copy of version `need` on the given members. */
  async markMissingOn(
    osds: readonly OsdId[],
    object: ObjectRef,
    need: ObjectVersion,
  ): Promise<void> {
    const { host, local, writer, peers, interval } = this.#context;
    interval.throwIfEnded();
    for (const { osd, missing } of peers) {
      if (osds.includes(osd)) missing.set({ ...object, need, have: undefined, omapKeys: [] });
    }
    if (osds.includes(host.self)) await writer.write([local.markMissing(object, need)]);
    interval.throwIfEnded();
  }

  /**
   * Decides the object's correct version. Copies that differ are marked missing, or removed if the
   * object should not exist. Without a decision, every copy is kept, the object becomes missing on
   * the primary, and the result is false (invariant O11).
   *
   * The caller holds the object's lock or has blocked writes to it.
   */
  async resolveVersion(object: ObjectRef): Promise<boolean> {
    const { host, local, writer } = this.#context;
    const { version, votes } = await decideVersion(this.#context, object);
    if (version === undefined) {
      if (local.missing.has(object.object)) return false;
      host.log.error(
        `PG ${local.name}: the replicas of ${object.object} disagree, and none has a majority; run kelp pg info ${local.name}`,
      );
      await writer.write([local.markUndecided(object, votes.get(host.self))]);
      return false;
    }
    const wrong: OsdId[] = [];
    for (const { osd, missing } of listHolders(this.#context, object)) {
      const entry = missing.get(object.object);
      const isOutvoted =
        entry === undefined && votes.has(osd) && !isVoteFor(votes.get(osd), version);
      if (isOutvoted) this.reportDamage(osd, object, true);
      if (isOutvoted || isUndecided(entry)) wrong.push(osd);
    }
    if (version.number === 0) await this.#removeFrom(wrong, object);
    else await this.markMissingOn(wrong, object, version);
    return true;
  }

  /** Removes an object that should not exist from the given members. */
  async #removeFrom(osds: readonly OsdId[], object: ObjectRef): Promise<void> {
    const change = { ...removalChange(VERSION_ZERO), resetsObject: true };
    const chunk = { ...object, change, next: undefined, isPartial: false };
    // The primary is last, so that the object stays missing if the interval ends first.
    for (const osd of osds.toReversed()) await this.deliver(osd, { chunk, parts: [] });
  }

  /**
   * Repairs an object that a write found corrupt on `peer`, or on the primary if `peer` is
   * undefined.
   *
   * That write cannot commit before the repair, so this waits neither for in-flight writes nor for
   * the lock. Later writes wait because the object is degraded.
   *
   * Returns early if the object is unfound. It stays unfound until the write commits, so the write
   * is not acknowledged (invariant O8).
   */
  async repair({ object, hash }: ObjectRef, peer?: PgPeer): Promise<void> {
    const { local, interval } = this.#context;
    const need = local.log.latestVersionOf(object);
    // The latest write removed the object.
    if (need === undefined) return;
    if (peer === undefined) await this.markCorrupt({ object, hash });
    else peer.missing.set({ object, hash, need, have: undefined, omapKeys: [] });
    const { missing } = peer ?? local;
    while (missing.has(object) && !this.unfound.has(object)) {
      if ((await this.#restore({ object, hash })) === "full") await interval.sleep(RETRY_MS);
    }
  }

  /**
   * Recovers the objects that the primary is missing in a range, on behalf of a client. Throws
   * IntervalEnded if the primary has no room for one, so that the client retries.
   */
  async recoverRange(range: PositionRange): Promise<void> {
    const { local } = this.#context;
    for (const missing of local.missing.within(range)) {
      const outcome = await this.#recoverLocked(missing);
      if (outcome === "full" && local.missing.has(missing.object))
        throw new IntervalEnded("the primary has no room for a missing object");
    }
  }

  /** Whether the primary or any peer has missing objects. */
  get hasMissing(): boolean {
    const { local, peers } = this.#context;
    return local.missing.size > 0 || peers.some(({ missing }) => missing.size > 0);
  }

  /**
   * Whether an OSD has no room for a missing object. Background recovery skips that object, but
   * recovery for other OSDs and on behalf of clients continues, so that deletes can free space.
   */
  get isTooFull(): boolean {
    for (const { osd, missing } of this.#members) {
      if (!this.#isFull(osd)) continue;
      for (const object of missing) if (!this.#hasRoomFor(osd, object)) return true;
    }
    return false;
  }

  /**
   * Finds the old versions that full members store, so that `run` can replace them. A member at its
   * failsafe limit has no room even for that, and discards them instead (invariant O25).
   */
  async prepareFullMembers(): Promise<void> {
    if (!this.backend.allowsOverwrites) return;
    const { host } = this.#context;
    for (const { osd, missing } of this.#members.filter((member) => this.#isFull(member.osd))) {
      const unknown = [...missing].filter((object) => !this.#hasOldVersion.has(object));
      for (const batch of toBatches(unknown)) await this.#findOldVersions(osd, batch);
      const outdated = [...missing].filter(
        (object) => this.#hasOldVersion.get(object) && !isUndecided(object),
      );
      for (const batch of toBatches(outdated)) {
        if (!host.isFailsafeFull(osd)) break;
        for (const { object } of (await this.staleObjects.discard(osd, batch)) ?? []) {
          const entry = missing.get(object);
          if (entry !== undefined) this.#hasOldVersion.set(entry, false);
        }
      }
    }
  }

  async #findOldVersions(osd: OsdId, objects: readonly MissingObject[]): Promise<void> {
    const votes = await runInTurn(this.#context, "recovery", () =>
      Promise.all(objects.map((object) => queryVersion(this.#context, osd, object))),
    );
    for (const [index, object] of objects.entries())
      this.#hasOldVersion.set(object, votes[index]?.number !== 0);
  }

  /**
   * Recovers missing objects, several at a time, until the rest are unfound or blocked by full
   * OSDs.
   */
  async run(kind: BackgroundKind): Promise<void> {
    const { host, interval } = this.#context;
    const queue = this.#recoverableObjects();
    let next = queue.next();
    const work = async (untilMs: number): Promise<void> => {
      while (!next.done && host.clock.nowMs() < untilMs) {
        const object = next.value;
        next = queue.next();
        await this.#recoverLocked(object, { isBackground: true });
        interval.throwIfEnded();
      }
    };
    while (!next.done) {
      await runInTurn(this.#context, kind, () => {
        const untilMs = host.clock.nowMs() + TURN_MS;
        return Promise.all(
          Array.from({ length: host.settings.recoveriesMax }, () => work(untilMs)),
        );
      });
    }
  }

  /** Whether backfill and reads must stop adding unfound objects to the missing set. */
  get isAtUnfoundLimit(): boolean {
    return this.unfound.size >= this.#context.host.settings.unfoundMax;
  }

  /** Whether any missing object is neither unfound nor blocked by a full OSD. */
  get hasWork(): boolean {
    return [...this.#recoverableObjects()].some(({ object }) => !this.unfound.has(object));
  }

  /**
   * Applies a chunk on a member, which may be the primary. Returns undefined if the member is down.
   * `need` lets the primary accept another version than the one that it is missing.
   */
  async deliver(
    osd: OsdId,
    { chunk, parts }: OutgoingChunk,
    need?: ObjectVersion,
  ): Promise<PushResult | undefined> {
    const { host, interval, peers } = this.#context;
    interval.throwIfEnded();
    const result =
      osd === host.self
        ? await this.#receiver.receive({ chunk, payload: concatBytes(...parts) }, need)
        : await this.#batcherFor(osd).push({ chunk, parts });
    interval.throwIfEnded();
    const peer = peers.find((each) => each.osd === osd);
    if (peer && result === "full") peer.isTooFull = true;
    if (result !== undefined && result !== "full")
      host.recordRecovery(Number(result === "complete"), chunkBytes(chunk));
    if (result === "complete") peer?.missing.delete(chunk.object);
    return result;
  }

  #batcherFor(osd: OsdId): PushBatcher {
    const batcher = this.#batchers.get(osd) ?? new PushBatcher(this.#context, osd);
    this.#batchers.set(osd, batcher);
    return batcher;
  }

  async #recoverLocked(object: ObjectRef, options?: RecoveryOptions): Promise<RecoveryOutcome> {
    const { locks, interval } = this.#context;
    await locks.acquire(object.object, true);
    try {
      interval.throwIfEnded();
      return await this.recover(object, options);
    } finally {
      locks.release(object.object);
    }
  }

  /** Restores the object on the members that are missing it. Concurrent calls share one run. */
  #restore(object: ObjectRef, options: RecoveryOptions = {}): Promise<RecoveryOutcome> {
    const { object: name } = object;
    const known = this.#running.get(name);
    if (known !== undefined) return known;
    const running = this.#runRestore(object, options).finally(() => this.#running.delete(name));
    this.#running.set(name, running);
    return running;
  }

  async #runRestore(object: ObjectRef, options: RecoveryOptions): Promise<RecoveryOutcome> {
    const { interval, peers } = this.#context;
    const { object: name } = object;
    const isTarget = ({ osd, missing }: PgPeer): boolean => {
      const entry = missing.get(name);
      return entry !== undefined && (!options.isBackground || this.#hasRoomFor(osd, entry));
    };
    const listTargets = () => peers.filter(isTarget);
    const needsVote = (): boolean =>
      listHolders(this.#context, object).some(({ missing }) => isUndecided(missing.get(name)));
    for (;;) {
      const isDecided = !needsVote() || (await this.resolveVersion(object));
      if (isDecided && needsVote()) {
        // A peer has not removed its copy, or a concurrent read has marked the object again.
        await interval.sleep(RETRY_MS);
        continue;
      }
      const outcome = isDecided
        ? await this.backend.restore(object, { listTargets, ...options })
        : "unfound";
      if (outcome === "unfound") this.unfound.add(name);
      if (outcome !== undefined) return outcome;
      await interval.sleep(RETRY_MS);
    }
  }

  /**
   * Yields missing objects, except those for which an OSD has no room, and those that are known
   * to stay unfound. Those that the most members lack come first.
   */
  *#recoverableObjects(): Generator<ObjectRef> {
    const { host, local } = this.#context;
    const members = this.#members;
    const countLacking = ({ object }: ObjectRef): number =>
      members.filter(({ missing }) => missing.has(object)).length;
    const staysUnfound = this.backend.createUnfoundFilter?.();
    const needsWork = ({ object }: ObjectRef): boolean =>
      !(this.unfound.has(object) && staysUnfound?.(object));
    const queue = members
      .flatMap(({ osd, missing }) =>
        [...missing]
          .filter(needsWork)
          .map((object) => ({ osd, missing, object, lacking: countLacking(object) })),
      )
      .sort((left, right) => right.lacking - left.lacking);
    for (const { osd, missing, object } of queue) {
      const entry = missing.get(object.object);
      if (entry === undefined || !this.#hasRoomFor(osd, entry)) continue;
      // A peer gets the object through the primary.
      const own = local.missing.get(object.object);
      if (own === undefined || this.#hasRoomFor(host.self, own)) yield object;
    }
  }

  get #members(): readonly { readonly osd: OsdId; readonly missing: MissingSet }[] {
    const { host, local, peers } = this.#context;
    return [{ osd: host.self, missing: local.missing }, ...peers];
  }

  /** A full OSD takes no further object, but may replace one: that is how expiry frees space. */
  #hasRoomFor(osd: OsdId, object: MissingObject): boolean {
    if (!this.#isFull(osd)) return true;
    return !this.#context.host.isFailsafeFull(osd) && this.#hasOldVersion.get(object) === true;
  }

  #isFull(osd: OsdId): boolean {
    const { host } = this.#context;
    return host.map.osds.get(osd)?.fullness === "full" || host.isFailsafeFull(osd);
  }
}
