/**
 * Reverts or deletes unfound objects at an operator's request (Ceph's mark_unfound_lost).
 *
 * Reverting restores the newest readable version. Both actions are logged as ordinary writes, so
 * all members agree, and an OSD that later returns with the lost version discards it.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { compareVersions, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { RecoveryCursor } from "../../message/peer-messages.ts";
import type { OpenObject } from "../../store/object-store.ts";
import type { ObjectRef, RequestId } from "../../types/log-entry.ts";
import { rangeOfObject } from "../backend/chunk.ts";
import { removalChange } from "../backend/pg-writer.ts";
import type { LocalPg } from "../state/local-pg.ts";
import type { MissingObject } from "../state/missing-set.ts";
import { buildRecoveryChunk, openReadable } from "./push-builder.ts";
import type { ActiveContext } from "./recovery.ts";
import { queryVersion } from "./version-vote.ts";

export interface LostCounts {
  readonly reverted: number;
  readonly deleted: number;
}

export async function markUnfoundLost(
  context: ActiveContext,
  shouldRevert: boolean,
): Promise<LostCounts> {
  const { recovery, locks, local, writeBlocker } = context;
  const counts = { reverted: 0, deleted: 0 };
  for (const name of [...recovery.unfound]) {
    await locks.acquire(name, true);
    try {
      const missing = local.missing.get(name);
      if (missing === undefined) continue;
      // Keep scrub and backfill from comparing the object in the meantime.
      const outcome = await writeBlocker.withWritesBlocked(rangeOfObject(missing), () =>
        markLost(context, missing, shouldRevert),
      );
      if (outcome !== undefined) counts[outcome] += 1;
    } finally {
      locks.release(name);
    }
  }
  return counts;
}

/**
 * Whether the object was reverted or deleted as unfound after the write with this version. The log
 * does not record which version a revert restored, so the write may also have survived.
 */
export function mayHaveBeenDiscarded(
  local: LocalPg,
  object: string,
  version: ObjectVersion,
): boolean {
  const givenUp = local.findResult(giveUpRequestId(object));
  return givenUp !== undefined && compareVersions(version, givenUp.version) < 0;
}

/**
 * Returns the request ID of the write that reverts or deletes an unfound object. With an ID, that
 * write stays in the duplicate table for longer than clients retry earlier writes (invariant O8).
 */
function giveUpRequestId(object: string): RequestId {
  return { client: `unfound ${object}`, sequence: 0, oldestInFlight: 0 };
}

/** Returns undefined if the object could be recovered after all. */
async function markLost(
  context: ActiveContext,
  missing: MissingObject,
  shouldRevert: boolean,
): Promise<keyof LostCounts | undefined> {
  const { recovery, locks, writeBlocker } = context;
  assert(
    locks.isHeld(missing.object) && writeBlocker.isBlocking,
    "an object must be locked while it is marked lost",
  );
  if ((await recovery.recover(missing)) === "recovered") return undefined;
  const isReverted = shouldRevert && (await restoreOlderVersion(context, missing));
  await logLostObject(context, missing, isReverted);
  recovery.unfound.delete(missing.object);
  await recovery.recover(missing);
  return isReverted ? "reverted" : "deleted";
}

interface SurvivingVersion {
  readonly osd: OsdId;
  readonly version: ObjectVersion;
}

/** Puts the newest readable version on the primary. Returns false if there is none. */
async function restoreOlderVersion(
  context: ActiveContext,
  missing: MissingObject,
): Promise<boolean> {
  const { host, interval, recovery } = context;
  for (const candidate of await findSurvivingVersions(context, missing)) {
    const isLocal = candidate.osd === host.self;
    const isRestored = await (isLocal
      ? isReadableLocally(context, missing)
      : recovery.pullVersion(missing, candidate));
    interval.throwIfEnded();
    if (isRestored) return true;
  }
  return false;
}

async function isReadableLocally(
  { host: { store }, local }: ActiveContext,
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
  context: ActiveContext,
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

/** Logs and replicates the write that reverts or deletes the object. */
async function logLostObject(
  { host, local, interval, replication, peers }: ActiveContext,
  { object: name, hash, need }: MissingObject,
  isReverted: boolean,
): Promise<void> {
  const key = { pool: local.pg.pool, hash, name };
  const object: OpenObject =
    (await openReadable(host.store, key)) ?? (await host.store.openForReplace(key));
  try {
    interval.throwIfEnded();
    const { head } = object;
    const version = { epoch: host.map.epoch, number: local.log.head.number + 1 };
    const { size = 0, omapBytes = 0 } = (isReverted ? head : undefined) ?? {};
    // A revert keeps the restored contents and changes only the version.
    const change = {
      ...removalChange(version),
      exists: isReverted,
      keepBytes: size,
      size,
      omapBytes,
    };
    const entry = {
      version,
      // Record the lost version as the prior one, not the local version. If this entry becomes
      // divergent, the lost version must be marked missing again.
      prior: need,
      object: name,
      hash,
      isRemoval: !change.exists,
      request: giveUpRequestId(name),
      results: [],
      omapKeys: undefined,
      objectCountDelta: change.exists ? 0 : -1,
      sizeDelta: 0,
    };
    for (const peer of isReverted ? peers : []) {
      peer.missing.set({ object: name, hash, need: version, have: undefined, omapKeys: [] });
    }
    await replication.submit({ object, entry, change, payload: [EMPTY_BYTES] });
  } finally {
    object.close();
  }
}
