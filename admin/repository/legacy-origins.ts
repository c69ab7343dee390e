/**
 * Detects wrong data in backups from versions of Kelp whose origins had no timeline (invariant P10).
 * See chunk-plan.ts for the terms.
 *
 * The *legacy entries* of such a backup match no current origin, so their chunks are read again. If
 * a chunk then has other data than its legacy entry, a rollback of the cluster has reused the
 * origin, and the backups that relied on origins without a timeline become suspect.
 */
import type { IndexEntry } from "./series.ts";
import { suffixOf } from "./survey.ts";

export interface LegacyIdentity {
  /** The chunk's origin without its timeline. */
  readonly legacyOrigin?: string;
}

type EntriesByOrigin = ReadonlyMap<string, IndexEntry>;

/**
 * A chunk with a legacy entry must not go to a new shared series. Each series hashes differently, so
 * `contradictsLegacyEntries` could not compare the two.
 */
export function hasLegacyEntry(previous: EntriesByOrigin, chunk: LegacyIdentity): boolean {
  return findLegacyEntry(previous, chunk) !== undefined;
}

/** Whether any chunk differs from its legacy entry. `entries` has the new entry of each chunk. */
export function contradictsLegacyEntries(
  previous: EntriesByOrigin,
  chunks: readonly LegacyIdentity[],
  entries: readonly IndexEntry[],
): boolean {
  return chunks.some((chunk, index) => {
    const legacy = findLegacyEntry(previous, chunk);
    return legacy !== undefined && hashOf(legacy) !== hashOf(entries[index]);
  });
}

function findLegacyEntry(previous: EntriesByOrigin, { legacyOrigin }: LegacyIdentity) {
  return legacyOrigin === undefined ? undefined : previous.get(legacyOrigin);
}

/** Returns undefined for zeros. */
function hashOf(entry: IndexEntry | undefined): string | undefined {
  return entry?.object && suffixOf(entry.object.name);
}
