/**
 * A copy takes over the log that counts: entries of its own that nobody else followed are taken back, those that it lacks are
 * added. Log and data part here: what those entries did to objects is either undone by a removal, or the object counts as
 * missing and is recovered later.
 */
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { LogEntry } from "../state/log-entry.ts";
import type { MissingSet } from "../state/missing-set.ts";
import type { PgLog } from "../state/pg-log.ts";

export interface NamedObject {
  readonly object: string;
  readonly hash: number;
}

export interface Adoption {
  /** Entries that were taken back. */
  readonly undone: readonly LogEntry[];
  /** Objects that must not be there any more. */
  readonly removed: readonly NamedObject[];
  /** Objects about which the missing set says something else now. */
  readonly touched: ReadonlySet<string>;
}

export interface AdoptedLog {
  /** An entry that both have, or where both begin. */
  readonly base: ObjectVersion;
  readonly entries: readonly LogEntry[];
}

/** `holds`: whether the copy is to have an object at all by now; a backfill has not come to the others yet. */
export function adoptLog(
  { log, missing }: { readonly log: PgLog; readonly missing: MissingSet },
  { base, entries }: AdoptedLog,
  holds: (object: NamedObject) => boolean,
): Adoption {
  const removed = new Map<string, NamedObject>();
  const touched = new Set<string>();
  const undone = log.rewindTo(base);
  for (const entry of undone) {
    const { object, hash, prior } = entry;
    // The first that was taken back knows what there was before all of them.
    if (touched.has(object) || !holds(entry)) continue;
    touched.add(object);
    if (isNone(prior)) {
      missing.delete(object);
      removed.set(object, { object, hash });
    } else missing.set({ object, hash, need: prior, have: undefined, rows: [] });
  }
  for (const entry of entries) {
    log.append(entry);
    if (!holds(entry)) continue;
    const { object, hash } = entry;
    touched.add(object);
    if (entry.isRemoval) {
      missing.delete(object);
      removed.set(object, { object, hash });
    } else missing.missed(entry);
  }
  return { undone, removed: [...removed.values()], touched };
}

function isNone(version: ObjectVersion): boolean {
  return version.number === VERSION_ZERO.number;
}
