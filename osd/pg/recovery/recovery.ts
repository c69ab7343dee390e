/**
 * Log-based recovery. The primary pulls the objects in its own missing set, then pushes to each
 * peer the objects in that peer's missing set.
 *
 * Callers hold the object's lock, so the object cannot change during a transfer. Recovery that a
 * client is waiting for bypasses the background scheduler.
 */

import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { ObjectLocks } from "../../../cluster/base/object-locks.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { RecoveryCursor } from "../../message/peer-messages.ts";
import type { PositionRange } from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type { WriteBlocker } from "../backend/chunk.ts";
import { type PgContext, recordDamage, requestHeader } from "../backend/pg-context.ts";
import type { BackgroundWork } from "../backend/pg-host.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import { removalChange } from "../backend/pg-writer.ts";
import type { Replication } from "../backend/replication.ts";
import { isUndecided, type MissingObject } from "../state/missing-set.ts";
import { findLostOsds } from "../state/past-intervals.ts";
import { buildRecoveryChunk, chunkBytes, openReadable } from "./push-builder.ts";
import { PushReceiver } from "./push-receiver.ts";
import { decideVersion, isVoteFor, listHolders, type Vote } from "./version-vote.ts";

export interface RecoveryContext extends PgContext {
  readonly locks: ObjectLocks;
  readonly replication: Replication;
  readonly peers: readonly PgPeer[];
  /** OSDs from earlier intervals that may have objects of the PG. */
  readonly mightHaveUnfound: () => readonly OsdId[];
}

/** The state of an activated primary, shared by client operations, backfill and scrub. */
export interface ActiveContext extends RecoveryContext {
  readonly recovery: Recovery;
  readonly writeBlocker: WriteBlocker;
}

/** Delay before retrying a failed push or pull. */
const RETRY_MS = 100;

/** The background work that needs an object recovered, or "client" if a client is waiting. */
type RecoveryCause = BackgroundWork | "client";
export type RecoveryOutcome = "recovered" | "unfound";

export class Recovery {
  /** Missing objects for which no readable copy was found. */
  readonly unfound = new Set<string>();
  readonly #context: RecoveryContext;
  readonly #receiver: PushReceiver;
  readonly #running = new Map<string, Promise<RecoveryOutcome>>();

  constructor(context: RecoveryContext) {
    this.#context = context;
    this.#receiver = new PushReceiver(context.host.store, context.local, context.writer);
    context.interval.onEnd(() => this.#receiver.clear());
  }

  /**
   * Whether any member is missing the object. A write waits until all members have the object; a
   * read needs only min_size copies.
   */
  isDegraded(object: string): boolean {
    const { local, peers } = this.#context;
    return local.missing.has(object) || peers.some(({ missing }) => missing.has(object));
  }

  isReadable(object: string): boolean {
    const { local, peers, interval } = this.#context;
    if (local.missing.has(object)) return false;
    let holders = 1;
    for (const { isComplete, missing } of peers)
      if (isComplete && !missing.has(object)) holders += 1;
    return holders >= interval.mapping.minSize;
  }

  /** Recovers the object on every member. The caller holds its lock. */
  async recover(object: ObjectRef, kind: RecoveryCause = "client"): Promise<RecoveryOutcome> {
    const { object: name } = object;
    await this.#context.replication.untilObjectCommitted(name);
    const outcome = await this.#pullAndPush(object, kind);
    if (outcome === "recovered") this.unfound.delete(name);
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
    const { host, local, peers, interval } = this.#context;
    const change = { ...removalChange(VERSION_ZERO), resetsObject: true };
    const chunk = { ...object, change, next: undefined, isPartial: false };
    const header = requestHeader(this.#context);
    for (const { osd, missing } of peers.filter((peer) => osds.includes(peer.osd))) {
      const push = { type: "push", ...header, logPosition: local.log.head.number, chunk } as const;
      const response = await host.call(interval, osd, push, "pushed");
      interval.throwIfEnded();
      if (response?.message.result === "complete") missing.delete(object.object);
    }
    if (osds.includes(host.self)) await this.#receiver.receive({ chunk, payload: EMPTY_BYTES });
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
    const { local } = this.#context;
    const need = local.log.latestVersionOf(object);
    // The latest write removed the object.
    if (need === undefined) return;
    if (peer === undefined) await this.markCorrupt({ object, hash });
    else peer.missing.set({ object, hash, need, have: undefined, omapKeys: [] });
    const { missing } = peer ?? local;
    while (missing.has(object) && !this.unfound.has(object)) {
      await this.#pullAndPush({ object, hash }, "client");
    }
  }

  /**
   * Pulls a version older than the one that the log requires. The object stays in the missing set
   * until a write supersedes it.
   */
  async pullVersion(
    { object, hash, need }: MissingObject,
    { osd, version }: { readonly osd: OsdId; readonly version: ObjectVersion },
  ): Promise<boolean> {
    const { local, writer, interval } = this.#context;
    // The local version is about to be replaced, so it can no longer be the base of a partial pull.
    await writer.write([local.markMissing({ object, hash }, need)]);
    interval.throwIfEnded();
    const older = { object, hash, need: version, have: undefined, omapKeys: [] };
    return await this.#pullFrom(osd, older, "client");
  }

  /** Recovers the objects that the primary is missing in a range, on behalf of a client. */
  async recoverRange(range: PositionRange): Promise<void> {
    for (const missing of this.#context.local.missing.within(range)) {
      await this.#recoverLocked(missing, "client");
    }
  }

  /** Whether the primary or any peer has missing objects. */
  get hasMissing(): boolean {
    const { local, peers } = this.#context;
    return local.missing.size > 0 || peers.some(({ missing }) => missing.size > 0);
  }

  /**
   * Whether a full OSD has missing objects. Background recovery skips that OSD, but recovery for
   * other OSDs and on behalf of clients continues, so that deletes can free space.
   */
  get isTooFull(): boolean {
    const { host, local, peers } = this.#context;
    if (local.missing.size > 0 && this.#isFull(host.self)) return true;
    return peers.some(({ osd, missing }) => missing.size > 0 && this.#isFull(osd));
  }

  /**
   * Recovers missing objects, several at a time, until the rest are unfound or blocked by full
   * OSDs.
   */
  async run(): Promise<void> {
    const { host, interval } = this.#context;
    const queue = this.#recoverableObjects();
    // Request admission one at a time, so that the scheduler's queue is bounded by the number of
    // PGs.
    let admitted = Promise.resolve();
    const work = async (): Promise<void> => {
      for (let next = queue.next(); !next.done; next = queue.next()) {
        admitted = admitted.then(() => host.admit("recovery", 0, interval.signal));
        await admitted;
        interval.throwIfEnded();
        await this.#recoverLocked(next.value, "recovery");
        interval.throwIfEnded();
      }
    };
    await Promise.all(Array.from({ length: host.settings.recoveriesMax }, work));
  }

  /** Whether any missing object is neither unfound nor blocked by a full OSD. */
  get hasWork(): boolean {
    return [...this.#recoverableObjects()].some(({ object }) => !this.unfound.has(object));
  }

  /** Pushes the local object to a peer. The caller holds its lock or has blocked writes to it. */
  async push(peer: PgPeer, object: ObjectRef, kind: RecoveryCause): Promise<boolean> {
    const { host, local, interval } = this.#context;
    const { store } = host;
    const missing = peer.missing.get(object.object);
    let delta = missing?.have !== undefined ? { omapKeys: missing.omapKeys } : undefined;
    const key = { pool: local.pg.pool, hash: object.hash, name: object.object };
    const opened = await openReadable(store, key);
    if (opened === undefined) return false;
    try {
      if (missing !== undefined && !isVoteFor(opened.head?.version, missing.need)) return false;
      let cursor: RecoveryCursor | undefined;
      for (;;) {
        const next = await buildRecoveryChunk(store, opened, cursor, delta);
        interval.throwIfEnded();
        if (next === "corrupt") return false;
        const { chunk, payload } = next;
        const bytes = chunkBytes(next);
        if (kind !== "client") host.charge(kind, bytes);
        const header = requestHeader(this.#context);
        const push = {
          type: "push",
          ...header,
          logPosition: local.log.head.number,
          chunk,
        } as const;
        const response = await host.call(interval, peer.osd, push, "pushed", payload);
        if (response === undefined) return false;
        const { result } = response.message;
        host.recordRecovery(result === "complete" ? 1 : 0, bytes);
        if (result === "complete") break;
        cursor = result === "unexpected" ? undefined : chunk.next;
        if (result === "more") continue;
        // The peer rejects a full push until it has received the write that produced this version.
        if (delta === undefined) await interval.sleep(RETRY_MS);
        delta = undefined;
      }
    } finally {
      opened.close();
    }
    peer.missing.delete(object.object);
    return true;
  }

  async #recoverLocked(object: ObjectRef, kind: RecoveryCause): Promise<void> {
    const { locks, interval } = this.#context;
    await locks.acquire(object.object, true);
    try {
      interval.throwIfEnded();
      await this.recover(object, kind);
    } finally {
      locks.release(object.object);
    }
  }

  /**
   * Pulls the object if necessary and pushes it to the peers missing it. Concurrent calls share one
   * run.
   */
  #pullAndPush(object: ObjectRef, kind: RecoveryCause): Promise<RecoveryOutcome> {
    const { object: name } = object;
    const known = this.#running.get(name);
    if (known !== undefined) return known;
    const running = this.#runPullAndPush(object, kind).finally(() => this.#running.delete(name));
    this.#running.set(name, running);
    return running;
  }

  async #runPullAndPush(object: ObjectRef, kind: RecoveryCause): Promise<RecoveryOutcome> {
    const { local, interval, peers } = this.#context;
    const { object: name } = object;
    const needsVote = (): boolean =>
      listHolders(this.#context, object).some(({ missing }) => isUndecided(missing.get(name)));
    for (;;) {
      const isDecided = !needsVote() || (await this.resolveVersion(object));
      if (isDecided && needsVote()) {
        // A peer has not removed its copy, or a concurrent read has marked the object again.
        await interval.sleep(RETRY_MS);
        continue;
      }
      const missing = local.missing.get(name);
      if (!isDecided || (missing !== undefined && !(await this.#pull(missing, kind)))) {
        this.unfound.add(name);
        return "unfound";
      }
      interval.throwIfEnded();
      const hasSpace = (osd: OsdId): boolean => kind !== "recovery" || !this.#isFull(osd);
      const targets = peers.filter(({ osd, missing }) => missing.has(name) && hasSpace(osd));
      const pushed = await Promise.all(targets.map((peer) => this.push(peer, object, kind)));
      interval.throwIfEnded();
      if (pushed.every((isPushed) => isPushed)) return "recovered";
      // Either the local copy is corrupt, or a peer is down and the interval is about to end.
      await this.markCorrupt(object);
      await interval.sleep(RETRY_MS);
    }
  }

  /** Pulls the needed version from the first OSD that has it. */
  async #pull(missing: MissingObject, kind: RecoveryCause): Promise<boolean> {
    const { peers, replication, mightHaveUnfound } = this.#context;
    const holders = peers
      .filter((peer) => peer.isBackfilled(missing) && !peer.missing.has(missing.object))
      .map(({ osd }) => osd);
    // A holder may not have received an uncommitted version yet.
    const isCommitted = !replication.hasUncommittedWrite(missing.object);
    const damaged: OsdId[] = [];
    for (const osd of new Set([...holders, ...mightHaveUnfound()])) {
      if (await this.#pullFrom(osd, missing, kind)) {
        for (const holder of damaged) this.reportDamage(holder, missing, true);
        await this.markMissingOn(damaged, missing, missing.need);
        return true;
      }
      if (isCommitted && holders.includes(osd)) damaged.push(osd);
    }
    return false;
  }

  async #pullFrom(
    osd: OsdId,
    { object, hash, need, have, omapKeys }: MissingObject,
    kind: RecoveryCause,
  ): Promise<boolean> {
    const { host, interval } = this.#context;
    const header = { ...requestHeader(this.#context), object, hash, need };
    let isPartial = have !== undefined;
    let cursor: RecoveryCursor | undefined;
    for (;;) {
      const known = isPartial ? { have, omapKeys } : { omapKeys: [] };
      const pull = { type: "pull", ...header, ...known, cursor } as const;
      const response = await host.call(interval, osd, pull, "pulled");
      const chunk = response?.message.chunk;
      if (response === undefined || chunk === undefined) return false;
      const { payload } = response;
      const bytes = chunkBytes({ chunk, payload });
      if (kind !== "client") host.charge(kind, bytes);
      interval.throwIfEnded();
      const result = await this.#receiver.receive({ chunk, payload }, need);
      interval.throwIfEnded();
      host.recordRecovery(result === "complete" ? 1 : 0, bytes);
      if (result === "complete") return true;
      if (result === "unexpected") isPartial = false;
      cursor = result === "unexpected" ? undefined : chunk.next;
    }
  }

  /** Yields missing objects, except those that would have to be written to a full OSD. */
  *#recoverableObjects(): Generator<ObjectRef> {
    const { host, local, peers } = this.#context;
    for (const { osd, missing } of [{ osd: host.self, missing: local.missing }, ...peers]) {
      for (const object of [...missing]) {
        const primaryHasObject = !local.missing.has(object.object);
        const hasSpace = !this.#isFull(osd) && (primaryHasObject || !this.#isFull(host.self));
        if (hasSpace && missing.has(object.object)) yield object;
      }
    }
  }

  #isFull(osd: OsdId): boolean {
    const { host } = this.#context;
    return host.map.osds.get(osd)?.fullness === "full" || host.isFailsafeFull(osd);
  }
}
