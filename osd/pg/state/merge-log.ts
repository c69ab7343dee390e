/**
 * Merges the authoritative log into the local PG log (Ceph's PGLog::merge_log).
 *
 * Divergent entries are rewound and new entries appended. No object data is transferred: each
 * affected object is either listed for removal or added to the missing set for recovery.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { LogEntry, ObjectRef } from "../../types/log-entry.ts";
import type { MissingSet } from "./missing-set.ts";
import type { PgLog } from "./pg-log.ts";

export interface MergeResult {
  /** Local entries that are not in the authoritative log. */
  readonly divergent: readonly LogEntry[];
  /** Objects to remove from the store. */
  readonly removed: readonly ObjectRef[];
  /** Objects whose missing-set entry may have changed. */
  readonly affectedObjects: ReadonlySet<string>;
}

export interface AuthoritativeLog {
  /** The newest version that the two logs share. */
  readonly base: ObjectVersion;
  readonly entries: readonly LogEntry[];
}

/**
 * Objects for which `isTracked` is false are skipped: backfill will handle them, or a split has
 * assigned them to another PG.
 */
export function mergeLog(
  { log, missing }: { readonly log: PgLog; readonly missing: MissingSet },
  { base, entries }: AuthoritativeLog,
  isTracked: (object: ObjectRef) => boolean,
): MergeResult {
  const removed = new Map<string, ObjectRef>();
  const affectedObjects = new Set<string>();
  const divergent = log.rewindTo(base);
  for (const entry of divergent) {
    const { object, hash, prior } = entry;
    // The object's first divergent entry names the version to restore.
    if (affectedObjects.has(object) || !isTracked(entry)) continue;
    affectedObjects.add(object);
    if (prior.number === VERSION_ZERO.number) {
      missing.delete(object);
      removed.set(object, { object, hash });
    } else missing.set({ object, hash, need: prior, have: undefined, omapKeys: [] });
  }
  for (const entry of entries) {
    log.append(entry);
    if (!isTracked(entry)) continue;
    const { object, hash } = entry;
    affectedObjects.add(object);
    if (entry.isRemoval) {
      missing.delete(object);
      removed.set(object, { object, hash });
    } else missing.addEntry(entry);
  }
  for (const object of affectedObjects) {
    assert(
      missing.has(object) || removed.has(object),
      "every affected object must be recovered or removed",
    );
  }
  return { divergent, removed: [...removed.values()], affectedObjects };
}
