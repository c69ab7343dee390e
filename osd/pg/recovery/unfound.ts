/**
 * Reverts or deletes unfound objects at an operator's request (Ceph's mark_unfound_lost).
 *
 * Reverting restores the newest readable version. Both actions are logged as ordinary writes, so
 * all members agree, and an OSD that later returns with the lost version discards it.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, successorOf } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  compareVersions,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type { RecoveryCursor } from "../../message/peer-messages.ts";
import type { OpenObject } from "../../store/object-store.ts";
import { positionOf } from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type { ObjectChange } from "../../types/object-change.ts";
import type { WriteBlocker } from "../backend/chunk.ts";
import { removalChange } from "../backend/pg-writer.ts";
import type { MissingObject } from "../state/missing-set.ts";
import { buildRecoveryChunk, openReadable } from "./push-builder.ts";
import type { Recovery, RecoveryContext } from "./recovery.ts";

export interface UnfoundContext extends RecoveryContext {
  readonly recovery: Recovery;
  readonly gate: WriteBlocker;
}

export interface LostCounts {
  readonly reverted: number;
  readonly deleted: number;
}

export async function markUnfoundLost(
  context: UnfoundContext,
  shouldRevert: boolean,
): Promise<LostCounts> {
  const { recovery, locks, local, gate } = context;
  const counts = { reverted: 0, deleted: 0 };
  for (const name of [...recovery.unfound]) {
    await locks.acquire(name, true);
    try {
      const missing = local.missing.get(name);
      if (missing === undefined) continue;
      // Keep scrub and backfill from comparing the object in the meantime.
      const from = positionOf({ hash: missing.hash, name });
      const range = { from, until: successorOf(from) };
      const outcome = await gate.withWritesBlocked(range, () =>
        markLost(context, missing, shouldRevert),
      );
      if (outcome !== undefined) counts[outcome] += 1;
    } finally {
      locks.release(name);
    }
  }
  return counts;
}

/** Returns undefined if the object could be recovered after all. */
async function markLost(
  context: UnfoundContext,
  missing: MissingObject,
  shouldRevert: boolean,
): Promise<keyof LostCounts | undefined> {
  const { recovery, locks, gate } = context;
  assert(
    locks.isHeld(missing.object) && gate.isBlocking,
    "an object must be locked while it is marked lost",
  );
  if ((await recovery.recover(missing)) === "recovered") return undefined;
  const isReverted = shouldRevert && (await restoreOlderVersion(context, missing));
  await logLostObject(
    context,
    missing,
    isReverted ? unchangedContents : () => removalChange(VERSION_ZERO),
  );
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
  context: UnfoundContext,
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
  { host: { store }, local }: UnfoundContext,
  { object, hash }: ObjectRef,
): Promise<boolean> {
  const opened = await openReadable(store, { pool: local.pg.pool, hash, name: object });
  if (opened === undefined) return false;
  try {
    let cursor: RecoveryCursor | undefined;
    do {
      const next = await buildRecoveryChunk(store, opened, cursor, undefined);
      if (next === "corrupt") return false;
      cursor = next.piece.next;
    } while (cursor !== undefined);
    return true;
  } finally {
    opened.close();
  }
}

/** Returns the versions of the object that any OSD still stores, newest first. */
async function findSurvivingVersions(
  context: UnfoundContext,
  object: ObjectRef,
): Promise<SurvivingVersion[]> {
  const { host, local, recovery, peers, mightHaveUnfound } = context;
  const from = positionOf({ hash: object.hash, name: object.object });
  const range = { from, until: successorOf(from) };
  const stored = await host.store.list({ pool: local.pg.pool, ...range, limit: 1 });
  const found: SurvivingVersion[] = stored.map(({ version }) => ({ osd: host.self, version }));
  for (const osd of new Set([...peers.map((peer) => peer.osd), ...mightHaveUnfound()])) {
    const version = await recovery.queryVersion(osd, object);
    if (version !== undefined) found.push({ osd, version });
  }
  return found.sort((left, right) => compareVersions(right.version, left.version));
}

/** Logs and replicates the write that reverts or deletes the object. */
async function logLostObject(
  { host, local, interval, replication, peers }: UnfoundContext,
  { object: name, hash, need }: MissingObject,
  buildChange: (size: number) => ObjectChange,
): Promise<void> {
  const key = { pool: local.pg.pool, hash, name };
  const object: OpenObject =
    (await openReadable(host.store, key)) ?? (await host.store.openForReplace(key));
  try {
    interval.throwIfEnded();
    const { head } = object;
    const version = { epoch: host.map.epoch, number: local.log.head.number + 1 };
    const change = { ...buildChange(head?.size ?? 0), version };
    const entry = {
      version,
      // Record the lost version as the prior one, not the local version. If this entry becomes
      // divergent, the lost version must be marked missing again.
      prior: need,
      object: name,
      hash,
      isRemoval: !change.exists,
      request: undefined,
      results: [],
      rows: undefined,
      objects: change.exists ? 0 : -1,
      bytes: 0,
    };
    for (const peer of peers) {
      if (change.exists) {
        peer.missing.set({ object: name, hash, need: version, have: undefined, rows: [] });
      }
    }
    await replication.submit({ object, entry, change, payload: [EMPTY_BYTES] });
  } finally {
    object.close();
  }
}

/** A change that keeps the object's contents. */
function unchangedContents(size: number): ObjectChange {
  return { ...removalChange(VERSION_ZERO), exists: true, keepBytes: size, size };
}
