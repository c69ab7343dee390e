/**
 * Stores a whole replica on every member (Ceph's ReplicatedBackend). To recover an object, the
 * primary pulls it if necessary, and then pushes it to its peers.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { compareVersions, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { ListedObject, OpenObject } from "../../store/object-store.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type {
  BackendPlan,
  ClientRequest,
  ObjectCopies,
  PgBackend,
  RecoveryOutcome,
  RestoreOptions,
} from "../backend/pg-backend.ts";
import { requestHeader } from "../backend/pg-context.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import type { RecoveryCursor } from "../message/peer-messages.ts";
import type { MissingObject } from "../state/missing-set.ts";
import { buildRecoveryChunk, openReadable } from "./push-builder.ts";
import { RETRY_MS, type Recovery, type RecoveryContext } from "./recovery.ts";
import { isVoteFor, queryVersion } from "./version-vote.ts";

/** "full" means that the receiving OSD has refused a chunk for lack of space. */
type TransferResult = "complete" | "full" | "failed";

export class ReplicatedBackend implements PgBackend {
  readonly allowsOverwrites = true;
  readonly #context: RecoveryContext;
  readonly #recovery: Recovery;

  constructor(context: RecoveryContext, recovery: Recovery) {
    this.#context = context;
    this.#recovery = recovery;
  }

  checkSteps(): undefined {}

  plan(object: OpenObject, request: ClientRequest): Promise<BackendPlan> {
    const { operation, payload, client, readMode } = request;
    const source = { readMode, isNearlyFull: this.#isNearlyFull };
    return this.#context.host.planner.plan(object, operation.steps, payload, client, source);
  }

  readonly #isNearlyFull = (): boolean => {
    const { host, interval } = this.#context;
    const { acting, up } = interval.mapping;
    return [...membersOf(acting), ...membersOf(up)].some(
      (osd) => host.isFailsafeFull(osd) || host.map.osds.get(osd)?.fullness !== "ok",
    );
  };

  isReadable(object: string): boolean {
    const { local, peers, interval } = this.#context;
    if (local.missing.has(object)) return false;
    let holders = 1;
    for (const { isComplete, missing } of peers)
      if (isComplete && !missing.has(object)) holders += 1;
    return holders >= interval.mapping.minSize;
  }

  withObjectSizes(listed: readonly ListedObject[]): Promise<readonly ListedObject[]> {
    return Promise.resolve(listed);
  }

  async restore(
    object: ObjectRef,
    { listTargets }: RestoreOptions,
  ): Promise<RecoveryOutcome | undefined> {
    const { local, interval } = this.#context;
    const missing = local.missing.get(object.object);
    const pulled = missing === undefined ? "complete" : await this.#pull(missing);
    if (pulled === "failed") return "unfound";
    if (pulled === "full") return "full";
    interval.throwIfEnded();
    const pushed = await Promise.all(listTargets().map((peer) => this.#push(peer, object)));
    interval.throwIfEnded();
    if (!pushed.includes("failed")) return pushed.includes("full") ? "full" : "recovered";
    // Either the local copy is corrupt, or a peer is down and the interval is about to end.
    await this.#recovery.markCorrupt(object);
    return undefined;
  }

  async backfill(target: PgPeer, object: ObjectRef, version: ObjectVersion): Promise<boolean> {
    if ((await this.#push(target, object)) === "complete") return true;
    if (target.isTooFull) return false;
    await this.#recovery.markCorrupt(object, version.number > 0 ? version : undefined);
    return false;
  }

  async restoreOlderVersion(missing: MissingObject): Promise<RecoveryOutcome> {
    const context = this.#context;
    for (const candidate of await findSurvivingVersions(context, missing)) {
      const result = await this.#restoreVersion(missing, candidate);
      context.interval.throwIfEnded();
      if (result === "complete") return "recovered";
      // Lack of space must not count as failure, because the caller would then delete the object.
      if (result === "full") return "full";
    }
    return "unfound";
  }

  /** A replica that has logged a write also has all of its data. */
  findInterruptedCreate(): undefined {}

  findUnfoundBytes(): undefined {}

  toComparable(copies: ObjectCopies): ObjectCopies {
    return copies;
  }

  /**
   * Puts a version older than the one that the log requires on the primary. The object stays in the
   * missing set until a write supersedes it.
   */
  async #restoreVersion(
    missing: MissingObject,
    { osd, version }: SurvivingVersion,
  ): Promise<TransferResult> {
    const { host, local, writer, interval } = this.#context;
    const { object, hash, need } = missing;
    if (osd === host.self)
      return (await isReadableLocally(this.#context, missing)) ? "complete" : "failed";
    // The local version is about to be replaced, so it can no longer be the base of a partial pull.
    await writer.write([local.markMissing({ object, hash }, need)]);
    interval.throwIfEnded();
    const older = { object, hash, need: version, have: undefined, omapKeys: [] };
    return await this.#pullFrom(osd, older);
  }

  /** Pushes the local object to a peer. The caller holds its lock or has blocked writes to it. */
  async #push(peer: PgPeer, object: ObjectRef): Promise<TransferResult> {
    const { host, local, interval } = this.#context;
    const { store } = host;
    const missing = peer.missing.get(object.object);
    let delta = missing?.have !== undefined ? { omapKeys: missing.omapKeys } : undefined;
    const key = { pool: local.pg.pool, hash: object.hash, name: object.object };
    const opened = await openReadable(store, key);
    if (opened === undefined) return "failed";
    try {
      if (missing !== undefined && !isVoteFor(opened.head?.version, missing.need)) return "failed";
      let cursor: RecoveryCursor | undefined;
      for (;;) {
        const next = await buildRecoveryChunk(store, opened, cursor, delta);
        interval.throwIfEnded();
        if (next === "corrupt") return "failed";
        const result = await this.#recovery.deliver(peer.osd, next);
        if (result !== "more" && result !== "unexpected") return result ?? "failed";
        cursor = result === "unexpected" ? undefined : next.chunk.next;
        if (result === "more") continue;
        // The peer rejects a full push until it has received the write that produced this version.
        if (delta === undefined) await interval.sleep(RETRY_MS);
        delta = undefined;
      }
    } finally {
      opened.close();
    }
  }

  /** Pulls the needed version from the first OSD that has it. */
  async #pull(missing: MissingObject): Promise<TransferResult> {
    const { peers, replication, mightHaveUnfound } = this.#context;
    const holders = peers
      .filter((peer) => peer.isBackfilled(missing) && !peer.missing.has(missing.object))
      .map(({ osd }) => osd);
    // A holder may not have received an uncommitted version yet.
    const isCommitted = !replication.hasUncommittedWrite(missing.object);
    const damaged: OsdId[] = [];
    for (const osd of new Set([...holders, ...mightHaveUnfound()])) {
      const result = await this.#pullFrom(osd, missing);
      if (result === "full") return result;
      if (result === "complete") {
        for (const holder of damaged) this.#recovery.reportDamage(holder, missing, true);
        await this.#recovery.markMissingOn(damaged, missing, missing.need);
        return result;
      }
      if (isCommitted && holders.includes(osd)) damaged.push(osd);
    }
    return "failed";
  }

  async #pullFrom(
    osd: OsdId,
    { object, hash, need, have, omapKeys }: MissingObject,
  ): Promise<TransferResult> {
    const { host, interval } = this.#context;
    const header = { ...requestHeader(this.#context), object, hash, need };
    let isPartial = have !== undefined;
    let cursor: RecoveryCursor | undefined;
    for (;;) {
      const known = isPartial ? { have, omapKeys } : { omapKeys: [] };
      const pull = { type: "pull", ...header, ...known, cursor } as const;
      const response = await host.call(interval, osd, pull, "pulled");
      const chunk = response?.message.chunk;
      if (response === undefined || chunk === undefined) return "failed";
      const parts = [response.payload];
      const result = await this.#recovery.deliver(host.self, { chunk, parts }, need);
      if (result === "complete" || result === "full") return result;
      if (result === "unexpected") isPartial = false;
      cursor = result === "unexpected" ? undefined : chunk.next;
    }
  }
}

interface SurvivingVersion {
  readonly osd: OsdId;
  readonly version: ObjectVersion;
}

async function isReadableLocally(
  { host: { store }, local }: RecoveryContext,
  { object, hash }: ObjectRef,
): Promise<boolean> {
  const opened = await openReadable(store, { pool: local.pg.pool, hash, name: object });
  if (opened === undefined) return false;
  try {
    let cursor: RecoveryCursor | undefined;
    do {
      const next = await buildRecoveryChunk(store, opened, cursor, undefined);
      if (next === "corrupt") return false;
      cursor = next.chunk.next;
    } while (cursor !== undefined);
    return true;
  } finally {
    opened.close();
  }
}

/** Returns the versions of the object that any OSD still stores, newest first. */
async function findSurvivingVersions(
  context: RecoveryContext,
  object: ObjectRef,
): Promise<SurvivingVersion[]> {
  const { host, peers, mightHaveUnfound } = context;
  const found: SurvivingVersion[] = [];
  for (const osd of new Set([host.self, ...peers.map((peer) => peer.osd), ...mightHaveUnfound()])) {
    const version = await queryVersion(context, osd, object);
    if (version !== undefined && version.number > 0) found.push({ osd, version });
  }
  return found.sort((left, right) => compareVersions(right.version, left.version));
}
