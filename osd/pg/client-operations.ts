/**
 * Executes client operations on the primary (Ceph's PrimaryLogPG::do_op).
 *
 * An operation holds its object's lock only until it is planned. The next operation is planned
 * against the projected state, so writes to one object are pipelined and share syncs.
 *
 * No response depends on a write that could still be lost (invariant O3). A write is acknowledged
 * once it has committed. Reads and errors derived from object state wait for the writes that they
 * observed, and require a read lease (invariant O2).
 *
 * A write is planned only against a version that the PG log or a majority of the members confirms
 * (invariant O10), unless it creates an object under a name that has never been used.
 */

import { assert } from "../../cluster/base/assert.ts";
import { successorOf } from "../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { isFenceable, type OsdId, type PeerName } from "../../cluster/base/ids.ts";
import { isPoolClosed } from "../../cluster/map/applied-plan.ts";
import { hasLossSince } from "../../cluster/map/lost-pgs.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { FORK_ATTRIBUTE } from "../../cluster/message/fork-index.ts";
import type { Mark } from "../../cluster/message/object-mark.ts";
import {
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../cluster/message/object-version.ts";
import type { Failure } from "../../cluster/message/osd-op.ts";
import type { OutboundMessage } from "../../cluster/net/transport.ts";
import { recyclePayload, sharePayload } from "../../cluster/wire/payload-pool.ts";
import type { ListedObject, ObjectHead, OpenObject, Position } from "../store/object-store.ts";
import { type PositionRange, positionOf } from "../store/position.ts";
import type { LogEntry, ObjectRef } from "../types/log-entry.ts";
import { findCorruptHeads } from "./backend/chunk.ts";
import type { BackendPlan, ClientRequest } from "./backend/pg-backend.ts";
import type { OsdMessage, OsdMessageOf } from "./message/peer-messages.ts";
import { openReadable } from "./recovery/push-builder.ts";
import type { ActiveContext } from "./recovery/recovery.ts";
import { isRolledBack, mayHaveBeenDiscarded } from "./recovery/unfound.ts";
import { confirmVersion } from "./recovery/version-vote.ts";
import type { RecordedResult } from "./state/duplicates.ts";
import { type MissingObject, objectsWithin } from "./state/missing-set.ts";

/** Pause after a request for read leases that did not yield all of them. */
const LEASE_RETRY_MS = 10;
/**
 * Time from the start of an interval during which operations on unfound objects wait instead of
 * failing with UNFOUND, because the OSD that has the object may only be restarting.
 */
const UNFOUND_GRACE_MS = 15_000;
const UNFOUND_RETRY_MS = 250;
/** Writes wait this long for a read-only interval to end, because an OSD may only be restarting. */
const READ_ONLY_GRACE_MS = 5_000;
/** A head that is still corrupt after this many rounds of repair is listed, because it may exist. */
const MAX_LISTING_REPAIRS = 4;

type OsdResponse = OutboundMessage<OsdMessage>;
type WritePlan = Extract<BackendPlan, { readonly type: "change" }>;

export class ClientOperations {
  readonly #context: ActiveContext;

  constructor(context: ActiveContext) {
    this.#context = context;
  }

  /** Throws IntervalEnded if the outcome is unknown; the client then retries. */
  async operate(request: ClientRequest): Promise<OsdResponse> {
    const { host, locks, interval, backend } = this.#context;
    const { operation } = request;
    const unsupported = backend.checkSteps(operation.steps);
    if (unsupported !== undefined) return { message: { type: "failed", ...unsupported } };
    const isMutation = host.planner.isMutation(operation.steps);
    const waiting = locks.acquire(operation.object, isMutation);
    if (waiting !== undefined) await waiting;
    const running = new RunningOperation(this.#context, request, isMutation);
    let isHeld = true;
    const release = (): void => {
      if (isHeld) locks.release(operation.object);
      isHeld = false;
    };
    try {
      interval.throwIfEnded();
      if (isMutation && !interval.hasMinSize && !isClosedPoolRemoval(this.#context, request))
        await refuseWrite(this.#context);
      return await running.execute(release);
    } finally {
      release();
    }
  }

  /** A missing object may have any mark, so it is always listed (invariant G25). */
  async listMarked(
    range: PositionRange,
    limit: number,
    mark: Mark,
  ): Promise<OsdMessageOf<"objectList">> {
    const { host, local, interval, replication } = this.#context;
    const missing = objectsWithin(await this.#snapshotMissing(), range);
    const found = await host.store.listMarked({ pool: local.pg.pool, limit, ...range }, mark);
    const entries = found.map(({ name, ...rest }) => ({ key: { name }, size: 0, ...rest }));
    const listed = withUnfound(entries, missing, limit);
    await replication.untilAllCommitted();
    await waitForLease(this.#context);
    interval.throwIfEnded();
    return {
      type: "objectList",
      objects: listed.map(({ key: { name }, size, markMs = 0 }) => ({ name, size, markMs })),
      cursor: nextCursor(listed, limit),
    };
  }

  /** Lists one page of objects. It reflects every earlier acknowledged write (invariant O17). */
  async list(range: PositionRange, limit: number): Promise<OsdMessageOf<"objectList">> {
    const { interval, backend, replication } = this.#context;
    const { found, unfound, until } = await this.#scanRecovered(range, limit);
    const listed = withUnfound(await backend.withObjectSizes(found), unfound, limit);
    await replication.untilAllCommitted();
    await waitForLease(this.#context);
    interval.throwIfEnded();
    return {
      type: "objectList",
      objects: listed.map(({ key: { name }, size }) => ({ name, size })),
      cursor: nextCursor(listed, limit) ?? (until === range.until ? undefined : until),
    };
  }

  /**
   * Scans the range of one page until it has nothing left to recover. Only recovery can tell whether
   * an object with a corrupt head, or one that a scrub has marked missing, exists.
   */
  async #scanRecovered({ from, until }: PositionRange, limit: number) {
    const { host, local, locks, recovery } = this.#context;
    const isRecoverable = ({ object }: ObjectRef): boolean => !recovery.unfound.has(object);
    for (let round = 0; ; round++) {
      const allMissing = await this.#snapshotMissing();
      const found = await host.store.list({ pool: local.pg.pool, from, until, limit });
      until = nextCursor(found, limit) ?? until;
      const missing = objectsWithin(allMissing, { from, until });
      const canRepair = round < MAX_LISTING_REPAIRS && !recovery.isAtUnfoundLimit;
      const corrupt = canRepair ? findCorruptHeads(found) : [];
      if (![...missing, ...corrupt].some(isRecoverable)) return { found, unfound: missing, until };
      for (const object of corrupt) {
        await locks.acquire(object.object, true);
        await recovery.markCorrupt(object).finally(() => locks.release(object.object));
      }
      await recovery.recoverRange({ from, until });
    }
  }

  /**
   * Returns the objects that a scan of the store may lack from now on. An object leaves the missing
   * set when its transaction is submitted, but a scan sees it only once that is durable.
   */
  async #snapshotMissing(): Promise<Iterable<MissingObject>> {
    const { local, writer, replication } = this.#context;
    const missing = [...local.missing];
    await Promise.all([writer.untilSubmittedDurable(), replication.untilAllCommitted()]);
    return missing;
  }
}

/** A closed pool can be emptied with k members, so that it can be removed after a loss (invariant Y2). */
function isClosedPoolRemoval(
  { host, local, interval }: ActiveContext,
  { operation }: ClientRequest,
) {
  const isRemoval = operation.steps.some(({ type }) => type === "remove");
  return (
    isRemoval && interval.mapping.erasure !== undefined && isPoolClosed(host.map, local.pg.pool)
  );
}

/** Throws instead of returning a failure, because an earlier attempt may have taken effect. */
async function refuseWrite({ local, interval }: ActiveContext): Promise<never> {
  const remainingMs = READ_ONLY_GRACE_MS - interval.ageMs;
  if (remainingMs > 0) await interval.sleep(remainingMs);
  const { acting, minSize } = interval.mapping;
  throw new ClusterError(
    "PG_READ_ONLY",
    `PG ${local.name} is read-only: it has ${membersOf(acting).length} OSDs, and writes need ${minSize}`,
  );
}

type ListEntry = Pick<ListedObject, "position" | "size"> & {
  readonly key: { readonly name: string };
  readonly markMs?: number;
};

/**
 * Adds unfound objects to a listing. They still exist, although reading them fails with UNFOUND.
 */
function withUnfound(
  listed: readonly ListEntry[],
  missing: readonly MissingObject[],
  limit: number,
): readonly ListEntry[] {
  if (missing.length === 0) return listed;
  const names = new Set(listed.map(({ key }) => key.name));
  const unfound = missing
    .filter(({ object }) => !names.has(object))
    .map(({ object: name, hash }) => ({
      key: { name },
      position: positionOf({ hash, name }),
      size: 0,
    }));
  const all = [...listed, ...unfound];
  return all.sort((left, right) => Buffer.compare(left.position, right.position)).slice(0, limit);
}

/** Returns a BLOCKED failure if the client is on the blocklist. */
export function checkBlocklist({ blocklist }: OsdMap, client: PeerName): Failure | undefined {
  if (!blocklist.has(client)) return undefined;
  const detail = `${client} is blocklisted; run kelp cluster blocklist ls to see when the entry expires`;
  return { code: "BLOCKED", step: 0, detail };
}

function failFull(osd: OsdId): Failure {
  return { code: "FULL", step: 0, detail: `osd.${osd} is full` };
}

function totalBytes({ size, omapBytes }: Pick<ObjectHead, "size" | "omapBytes">): number {
  return size + omapBytes;
}

/** Returns the position after a full page, or undefined for the last page. */
function nextCursor(listed: readonly ListEntry[], limit: number): Position | undefined {
  const last = listed[limit - 1];
  return last && successorOf(last.position);
}

/**
 * Waits until this OSD holds a read lease from every replica, which proves that data read earlier
 * was not stale (invariant O2).
 */
async function waitForLease(context: ActiveContext): Promise<void> {
  const { host, interval } = context;
  while (!hasLease(context)) {
    await interval.waitFor(host.renewLeases(listReplicas(context)));
    if (!hasLease(context)) await interval.sleep(LEASE_RETRY_MS);
  }
}

function hasLease(context: ActiveContext): boolean {
  const { host, interval } = context;
  const replicas = listReplicas(context);
  return replicas.length === 0 || host.leaseUntilMs(replicas, interval.since) > host.clock.nowMs();
}

function listReplicas({ host, interval }: ActiveContext): readonly OsdId[] {
  return membersOf(interval.mapping.acting).filter((osd) => osd !== host.self);
}

/** One client operation, from the time it acquires its object's lock. */
class RunningOperation {
  readonly #context: ActiveContext;
  readonly #request: ClientRequest;
  readonly #isMutation: boolean;
  readonly #object: ObjectRef;
  /** The members have voted on the object's version during this operation. */
  #hasVoted = false;
  #isRepairRefused = false;

  constructor(context: ActiveContext, request: ClientRequest, isMutation: boolean) {
    this.#isMutation = isMutation;
    this.#context = context;
    this.#request = request;
    this.#object = { object: request.operation.object, hash: request.hash };
  }

  async execute(release: () => void): Promise<OsdResponse> {
    const { host, local, interval, backend, recovery, replication, writeBlocker } = this.#context;
    const isMutation = this.#isMutation;
    const { object: name, hash } = this.#object;
    for (;;) {
      if (this.#wouldRecoverInVain())
        return { message: { type: "failed", ...failFull(host.self) } };
      const obstacle = this.#isRecovered() ? undefined : await this.#waitForRecovery();
      if (obstacle === "full") return this.#askToRetry();
      if (obstacle !== undefined) {
        const response = await this.#handleUnfound(obstacle === "lost");
        if (response !== undefined) return response;
        continue;
      }
      const recorded = isMutation ? this.#replayDuplicate() : undefined;
      if (recorded !== undefined) return await recorded;
      if (this.#isRepairRefused) {
        const detail = `object ${name} is corrupt, and PG ${local.name} has too many unfound objects to repair it; raise unfound-max`;
        return { message: { type: "failed", code: "UNFOUND", step: 0, detail } };
      }
      const key = { pool: local.pg.pool, hash, name };
      const object = host.store.openNow(key) ?? (await this.#open(key));
      if (object === undefined) continue;
      try {
        const isCurrent = this.#verifyVersion(object);
        if (isCurrent !== true && !(await isCurrent)) continue;
        const plan = await backend.plan(object, this.#request);
        interval.throwIfEnded();
        // The client must learn of a loss before it sees a reverted object (invariant L24).
        if (hasLossSince(host.map, key.pool, this.#request.operation.epoch))
          return this.#askToRetry();
        if (plan.type === "corrupt") {
          await this.#markCorrupt(object.head?.version);
          continue;
        }
        if (plan.type === "change") {
          const unblocked = writeBlocker.untilUnblocked(this.#object);
          const isReady = unblocked === undefined && recovery.isWritable(name);
          if (isReady) return await this.#write(object, plan, release);
          // Scrub or recovery may replace the object that the plan is based on, so plan again.
          await unblocked;
          interval.throwIfEnded();
          continue;
        }
        const version = object.head?.version;
        const observedWrites = replication.untilObjectCommitted(name);
        release();
        return await this.#respondToRead(plan, version, observedWrites);
      } finally {
        object.close();
      }
    }
  }

  /**
   * Checks the stored version against the log, and before a write also against the replicas if the
   * log does not cover the object. Returns false if the operation must start over after a repair.
   */
  #verifyVersion({ head }: OpenObject): true | Promise<boolean> {
    const { local } = this.#context;
    const stored = head?.version ?? VERSION_ZERO;
    const logged = local.log.expectedVersionOf(this.#object.object);
    if (logged !== undefined) {
      return isSameVersion(logged, stored) || this.#markCorrupt().then(() => false);
    }
    const [first] = this.#request.operation.steps;
    if (head === undefined && first?.type === "writeFull" && first.isNewName) return true;
    return !this.#isMutation || this.#hasVoted || this.#confirmWithReplicas(stored);
  }

  /** At `unfound-max`, the operation fails instead, because the object might stay missing. */
  async #markCorrupt(stored?: ObjectVersion): Promise<void> {
    const { local, recovery } = this.#context;
    this.#isRepairRefused = recovery.isAtUnfoundLimit && !local.missing.has(this.#object.object);
    if (!this.#isRepairRefused) await recovery.markCorrupt(this.#object, stored);
  }

  async #confirmWithReplicas(stored: ObjectVersion): Promise<boolean> {
    if (await confirmVersion(this.#context, this.#object, stored)) return true;
    await this.#context.recovery.resolveVersion(this.#object);
    this.#hasVoted = true;
    return false;
  }

  /**
   * Recovers the object on the OSDs that this operation needs. If that fails, returns "full" if one
   * of them has no room, "unfound" if an OSD that is down may have the object, and otherwise "lost".
   */
  async #waitForRecovery(): Promise<"full" | "unfound" | "lost" | undefined> {
    const { host, backend, recovery, interval } = this.#context;
    const retry = this.#isMutation ? this.#request : undefined;
    // Recovery may push fragments of the payload, and a push can outlast this operation.
    sharePayload(this.#request.payload);
    while (!this.#isRecovered()) {
      const { map } = host;
      const outcome = await recovery.recover(this.#object, { retry });
      if (outcome === "full" && !this.#isRecovered()) return "full";
      if (outcome === "unfound") {
        // An immutable object can be deleted without knowing its contents.
        const isRemoval = this.#request.operation.steps[0]?.type === "remove";
        if (isRemoval && !backend.allowsOverwrites) return "lost";
        // The search has skipped any OSD that came up in the meantime.
        if (host.map === map && recovery.unqueriedOsds.size === 0) return "lost";
        if (interval.ageMs >= UNFOUND_GRACE_MS) return "unfound";
        await interval.sleep(UNFOUND_RETRY_MS);
      }
      interval.throwIfEnded();
    }
    return undefined;
  }

  /** Returns undefined if the operation must start over. */
  async #handleUnfound(isLost: boolean): Promise<OsdResponse | undefined> {
    // The unfound version may have been written by this very request.
    if (this.#isMutation && this.#findRecordedResult() !== undefined) return this.#askToRetry();
    const { object } = this.#object;
    // The rollback is waiting for this operation's lock.
    if (this.#context.backend.findInterruptedCreate(object) === "abandoned")
      return this.#askToRetry();
    if (isLost && (await this.#replacesWholeObject())) {
      return await (this.#replayDuplicate() ?? this.#replaceLostObject());
    }
    const lack = this.#context.interval.mapping.erasure ? "too few fragments" : "no usable replica";
    const detail = isLost
      ? `object ${object} has ${lack}; delete it, or run kelp pg give-up-unfound ${this.#context.local.name}`
      : `object ${object} is unfound: the OSDs that are up have ${lack} of its latest version`;
    return { message: { type: "failed", code: "UNFOUND", step: 0, detail } };
  }

  /**
   * A full write keeps xattrs and omap entries, and a removal keeps other forks, so they qualify
   * only if none are known to exist.
   */
  async #replacesWholeObject(): Promise<boolean> {
    const { host, local, backend } = this.#context;
    const type = this.#request.operation.steps[0]?.type;
    if (!backend.allowsOverwrites) return type === "remove";
    if (type !== "writeFull" && type !== "remove") return type === "removeForks";
    const { object: name, hash } = this.#object;
    const object = await openReadable(host.store, { pool: local.pg.pool, hash, name });
    const head = object?.head;
    object?.close();
    if (type === "remove") return head?.attributes.has(FORK_ATTRIBUTE) !== true;
    return head === undefined || (head.attributes.size === 0 && head.omapBytes === 0);
  }

  /** Executes the operation as if the object were empty. Returns undefined to start over. */
  async #replaceLostObject(): Promise<OsdResponse | undefined> {
    const { host, local, interval, recovery, writeBlocker } = this.#context;
    const { operation, client, payload } = this.#request;
    const { object: name, hash } = this.#object;
    const key = { pool: local.pg.pool, hash, name };
    // Load the old head if it is readable, so that its space is freed.
    const old = await openReadable(host.store, key);
    try {
      // Planning reads nothing from the store for an object without a head.
      const absent = { key, head: undefined, close: () => {} };
      const steps = [{ type: "create", isExclusive: false } as const, ...operation.steps];
      const plan = await host.planner.plan(absent, steps, payload, client);
      interval.throwIfEnded();
      if (plan.type === "failed") {
        return {
          message: { type: "failed", ...plan.failure, step: Math.max(0, plan.failure.step - 1) },
        };
      }
      assert(plan.type === "change", "replacing an object must not read it");
      const unblocked = writeBlocker.untilUnblocked(this.#object);
      if (unblocked !== undefined || !local.missing.has(name))
        return await unblocked?.then(() => undefined);
      const object = old ?? host.store.openForReplace(key);
      const written = this.#write(object, { ...plan, results: plan.results.slice(1) }, () => {});
      if (old === undefined) object.close();
      const response = await written;
      if (response.message.type !== "operationResult") return response;
      // Replicas that were missing the object have only logged the write.
      return (await recovery.recover(this.#object)) === "recovered" ? response : this.#askToRetry();
    } finally {
      old?.close();
    }
  }

  /** Whether the primary has no room for the object, and would refuse the write after pulling it. */
  #wouldRecoverInVain(): boolean {
    const { host, local } = this.#context;
    const { operation, payload } = this.#request;
    if (!local.missing.has(operation.object) || !host.isFailsafeFull(host.self)) return false;
    // A class method may be allowed on a full OSD.
    if (payload.byteLength === 0 || operation.steps.some((step) => "method" in step)) return false;
    return this.#findRecordedResult() === undefined;
  }

  #isRecovered(): boolean {
    const { backend, recovery } = this.#context;
    const { object } = this.#object;
    return this.#isMutation ? recovery.isWritable(object) : backend.isReadable(object);
  }

  /** Whether the object is unfound, in which case its committed writes may have no readable copy. */
  #isUnfound(): boolean {
    return this.#context.recovery.unfound.has(this.#object.object);
  }

  /** Returns the response for an operation whose outcome is unknown (invariant O8). */
  #askToRetry(): OsdResponse {
    return { message: { type: "retarget", epoch: this.#context.host.map.epoch } };
  }

  /** The result recorded in the log or the duplicate table, if this request is a retry. */
  #findRecordedResult(): RecordedResult | undefined {
    const { local } = this.#context;
    const { client, operation } = this.#request;
    const result = local.findResult({ client, sequence: operation.sequence });
    return result && !isRolledBack(local, result.version) ? result : undefined;
  }

  /**
   * Returns the recorded response to a retried request, which must not execute twice
   * (invariant O4).
   */
  #replayDuplicate(): OsdResponse | Promise<OsdResponse> | undefined {
    const { local, replication } = this.#context;
    const { client, operation } = this.#request;
    const recorded = this.#findRecordedResult();
    if (
      recorded === undefined &&
      local.duplicates.isStaleRetry({ client, sequence: operation.sequence })
    ) {
      const detail = "stale retry: the client has already received the response to this request";
      return { message: { type: "failed", code: "INVALID", step: 0, detail } };
    }
    if (recorded === undefined) return undefined;
    if (mayHaveBeenDiscarded(local, operation.object, recorded.version)) return this.#askToRetry();
    const version = recorded.isRemoval ? undefined : recorded.version;
    const message = { type: "operationResult", version, results: recorded.results } as const;
    const committed = replication.untilCommitted(recorded.version.number);
    return committed.then(() => (this.#isUnfound() ? this.#askToRetry() : { message }));
  }

  /** Opens the object. If it is corrupt, marks it missing and returns undefined. */
  async #open(key: OpenObject["key"]): Promise<OpenObject | undefined> {
    const { host, interval } = this.#context;
    try {
      const object = await host.store.open(key);
      if (!interval.hasEnded) return object;
      object.close();
    } catch (error) {
      if (!isClusterError(error, "STORE_CORRUPT")) throw error;
      await this.#markCorrupt();
    }
    interval.throwIfEnded();
    return undefined;
  }

  async #write(object: OpenObject, plan: WritePlan, release: () => void): Promise<OsdResponse> {
    const { host, local, interval, locks, recovery, replication } = this.#context;
    const removesFragments = interval.mapping.erasure !== undefined && !plan.change.exists;
    assert(interval.hasMinSize || removesFragments, "a PG below min_size must not store data");
    assert(
      locks.isHeld(this.#object.object),
      "an object must stay locked until its write is logged",
    );
    const { results, data, changedOmapKeys, payload, changeFor } = plan;
    const { head } = object;
    if (this.#mayHaveMissedBlocklist()) return this.#askToRetry();
    const failure = this.#checkWritable(plan, head?.size ?? 0);
    if (failure !== undefined) return { message: { type: "failed", ...failure } };
    const { client, operation, hash } = this.#request;
    const { sequence, oldestInFlight } = operation;
    const version = { epoch: host.map.epoch, number: local.log.head.number + 1 };
    const change = { version, ...plan.change };
    const lost = local.missing.get(operation.object);
    const lostBytes = lost && this.#context.backend.findUnfoundBytes(operation.object);
    const priorBytes = lostBytes ?? (head === undefined ? 0 : totalBytes(head));
    const entry: LogEntry = {
      version,
      prior: lost?.need ?? head?.version ?? VERSION_ZERO,
      object: operation.object,
      hash,
      isRemoval: !change.exists,
      request: { client, sequence, oldestInFlight },
      // Copy to drop the array's spare capacity, because the log retains many entries.
      results: results.slice(),
      omapKeys: changedOmapKeys,
      objectCountDelta: Number(change.exists) - Number((lost ?? head) !== undefined),
      sizeDelta: (change.exists ? totalBytes(change) : 0) - priorBytes,
    };
    const committed = replication.submit({ object, entry, change, payload, changeFor });
    if (lost !== undefined) recovery.unfound.delete(operation.object);
    release();
    await committed;
    // The store has written the payload, and every peer has received it (invariant R19).
    recyclePayload(this.#request.payload);
    if (this.#isUnfound()) return this.#askToRetry();
    return {
      message: { type: "operationResult", version: change.exists ? version : undefined, results },
      payload: data,
    };
  }

  /**
   * Whether the client's blocklist entry may have come and gone since its map. Such a client must
   * catch up before it writes, and finds the entry on the way (invariant B2).
   */
  #mayHaveMissedBlocklist(): boolean {
    const { client, operation } = this.#request;
    return operation.epoch < this.#context.host.unblockedEpoch && isFenceable(client);
  }

  /**
   * Rejects a write that needs space when an OSD is full or the pool is over quota. Also rechecks
   * the blocklist, which may have changed while the operation waited.
   */
  #checkWritable({ change, allowedWhenFull }: WritePlan, size: number): Failure | undefined {
    const { host, local, interval } = this.#context;
    const { map } = host;
    const blocked = checkBlocklist(map, this.#request.client);
    if (blocked !== undefined) return blocked;
    const setsOmapValues = change.omapEntries.some(({ value }) => value !== undefined);
    // A write beside or over existing data may fill a hole, and takes a new extent in any case.
    const addsExtent = change.keepBytes > 0 && change.writes.length > 0;
    const isGrowing = change.exists && (change.size > size || setsOmapValues || addsExtent);
    // An overwrite of the same size takes space too, until the old data has been reclaimed.
    if (!isGrowing && change.writes.length === 0) return undefined;
    if (isPoolClosed(map, local.pg.pool))
      return { code: "FULL", step: 0, detail: "a plan has closed the pool to new data" };
    const { acting, up, erasure } = interval.mapping;
    // A conversion writes fragments in bulk, so it must stop at the failsafe limit (invariant F31).
    if (allowedWhenFull && !erasure) return undefined;
    const heedsFullFlag = isGrowing && !allowedWhenFull;
    // Backfill targets receive writes too.
    const writers = [...membersOf(acting), ...membersOf(up)];
    const full = writers.find(
      (osd) =>
        host.isFailsafeFull(osd) || (heedsFullFlag && map.osds.get(osd)?.fullness === "full"),
    );
    if (full !== undefined) return failFull(full);
    if (!isGrowing || map.pools.get(local.pg.pool)?.isQuotaFull !== true) return undefined;
    return { code: "FULL", step: 0, detail: "pool quota exceeded" };
  }

  async #respondToRead(
    plan: Exclude<BackendPlan, WritePlan | { readonly type: "corrupt" }>,
    version: ObjectVersion | undefined,
    observedWrites: Promise<void> | undefined,
  ): Promise<OsdResponse> {
    const { interval } = this.#context;
    if (observedWrites !== undefined) await observedWrites;
    if (this.#isUnfound()) return this.#askToRetry();
    if (!hasLease(this.#context)) await waitForLease(this.#context);
    interval.throwIfEnded();
    if (plan.type === "failed") return { message: { type: "failed", ...plan.failure } };
    return {
      message: { type: "operationResult", version, results: plan.results },
      payload: plan.data,
    };
  }
}
