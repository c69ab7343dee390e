/**
 * Reverts or deletes unfound objects at an operator's request (Ceph's mark_unfound_lost), and rolls
 * back interrupted creates in erasure-coded pools.
 *
 * Reverting restores the newest readable version. These actions are logged as ordinary writes, so
 * all members agree, and an OSD that later returns with the lost version discards it.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import {
  compareVersions,
  formatVersion,
  type ObjectVersion,
} from "../../../cluster/message/object-version.ts";
import type { OpenObject } from "../../store/object-store.ts";
import type { ObjectRef, RequestId } from "../../types/log-entry.ts";
import { rangeOfObject } from "../backend/chunk.ts";
import { removalChange } from "../backend/pg-writer.ts";
import type { LocalPg } from "../state/local-pg.ts";
import type { MissingObject } from "../state/missing-set.ts";
import { openReadable } from "./push-builder.ts";
import type { ActiveContext } from "./recovery.ts";

interface LostCounts {
  readonly reverted: number;
  readonly deleted: number;
  /** Objects that stay unfound, because the primary has no room for their older version. */
  readonly full: number;
}

/** Some objects stay unfound for lack of space. The others have been reverted or deleted. */
export class NoRoomToRevert extends Error {
  override readonly name = "NoRoomToRevert";
}

/** Returns a summary for the operator. Throws NoRoomToRevert. */
export async function giveUpUnfound(
  context: ActiveContext,
  shouldRevert: boolean,
): Promise<string> {
  const { host, local } = context;
  const { reverted, deleted, full } = await markUnfoundLost(context, shouldRevert);
  const summary = `PG ${local.name}: ${reverted} objects reverted to an older version, ${deleted} deleted`;
  if (full === 0) return summary;
  throw new NoRoomToRevert(
    `${summary}. osd.${host.self} has no room to revert ${full} more; free space on it, and run the command again`,
  );
}

async function markUnfoundLost(context: ActiveContext, shouldRevert: boolean): Promise<LostCounts> {
  const { recovery, locks, local, writeBlocker } = context;
  const counts = { reverted: 0, deleted: 0, full: 0 };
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

/** Removes an object if its create is still abandoned once the object is locked (invariant E4). */
export async function rollBackCreate(context: ActiveContext, object: ObjectRef): Promise<void> {
  const { host, local, locks, backend, recovery, writeBlocker } = context;
  const { object: name } = object;
  await locks.acquire(name, true);
  try {
    await writeBlocker.withWritesBlocked(rangeOfObject(object), async () => {
      const missing = local.missing.get(name);
      if (missing === undefined || backend.findInterruptedCreate(name) !== "abandoned") return;
      recovery.unfound.delete(name);
      await logLostObject(context, missing, false, rollbackRequestId(missing.need));
      host.log.info(`PG ${local.name}: rolled back the unacknowledged create of ${name}`);
    });
  } finally {
    locks.release(name);
  }
}

/** Whether the create with this version was rolled back, so that its retry must execute again. */
export function isRolledBack(local: LocalPg, version: ObjectVersion): boolean {
  return local.findResult(rollbackRequestId(version)) !== undefined;
}

function rollbackRequestId(version: ObjectVersion): RequestId {
  return { client: `rollback ${formatVersion(version)}`, sequence: 0, oldestInFlight: 0 };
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

/** Returns undefined if the object has been found after all, even if an OSD has no room for it. */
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
  if ((await recovery.recover(missing)) !== "unfound") return undefined;
  const restored = shouldRevert ? await context.backend.restoreOlderVersion(missing) : "unfound";
  if (restored === "full") return "full";
  const isReverted = restored === "recovered";
  await logLostObject(context, missing, isReverted);
  recovery.unfound.delete(missing.object);
  await recovery.recover(missing);
  return isReverted ? "reverted" : "deleted";
}

/** Logs and replicates the write that reverts or deletes the object. */
async function logLostObject(
  { host, local, interval, backend, replication, peers }: ActiveContext,
  { object: name, hash, need }: MissingObject,
  isReverted: boolean,
  request = giveUpRequestId(name),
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
      request,
      results: [],
      omapKeys: undefined,
      objectCountDelta: change.exists ? 0 : -1,
      sizeDelta: 0 - (backend.findUnfoundBytes(name) ?? 0),
    };
    for (const peer of isReverted ? peers : []) {
      peer.missing.set({ object: name, hash, need: version, have: undefined, omapKeys: [] });
    }
    await replication.submit({ object, entry, change, payload: [EMPTY_BYTES] });
  } finally {
    object.close();
  }
}
