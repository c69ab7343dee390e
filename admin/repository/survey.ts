/**
 * Decides which objects on the remote a new backup may refer to (invariant P12).
 *
 * An object's name starts with the ID of the backup that uploaded it. Pruning deletes the objects up
 * to a manifest's ID that this manifest does not refer to, and such a deletion can arrive arbitrarily
 * late. An object is therefore *reusable* only if the newest manifest of its series refers to it, or
 * if its ID is higher than that manifest's.
 *
 * - In the image's own series, the newest manifest is the base. Objects with higher IDs are from
 *   interrupted backups.
 * - In a shared series, the newest manifest is that of the last retirement, and refers to no
 *   objects. Objects with higher IDs are from the backups of any clone since then.
 */
import type { StoredObject } from "./repository.ts";
import { type IndexEntry, numberOf } from "./series.ts";

/** What the remote has for one page of one series. */
export interface PageContents {
  /** The ID of the series' newest manifest, or 0 if it has none. */
  readonly manifestId: number;
  /** The entries of that manifest's index. Empty if the index is missing or damaged. */
  readonly manifestEntries: readonly IndexEntry[];
  /** The entries of the index that `findLaterIndex` has chosen, if it is readable. */
  readonly laterEntries: readonly IndexEntry[];
  /** The listing of the page's directory. */
  readonly objects: readonly StoredObject[];
}

/** The reusable objects in one page of one series. */
export interface Survey {
  /** Pruning may delete any object up to this ID, except those in `keptNames`. */
  readonly maxPrunableId: number;
  /** The objects of this series that its newest manifest refers to. */
  readonly keptNames: ReadonlySet<string>;
  /** The reusable names, by `suffixOf`. The remote may have lost the object of such a name. */
  readonly namesBySuffix: ReadonlyMap<string, string>;
  /** The current ETags of the reusable objects that the remote has, by name. */
  readonly remoteEtags: ReadonlyMap<string, string>;
  /** The entries of the newest manifest's index, followed by those of a later index. */
  readonly indexEntries: readonly IndexEntry[];
  /**
   * The names that the newest manifest uses in shared series, by series and then by suffix. Only the
   * survey of that shared series shows whether such a name is still reusable.
   */
  readonly sharedNames: ReadonlyMap<string, ReadonlyMap<string, string>>;
}

export function buildSurvey(contents: PageContents): Survey {
  const { manifestId, manifestEntries, laterEntries, objects } = contents;
  const keptNames = listNames(manifestEntries.filter(({ shared }) => shared === undefined));
  const reusableNames = new Set([...listLaterNames(objects, manifestId), ...keptNames]);
  const reusableObjects = objects.filter(({ name }) => reusableNames.has(name));

  // An interrupted backup may have had an older base, and so refer to objects that are now garbage.
  const indexEntries = [...manifestEntries, ...laterEntries].filter(({ object, shared }) => {
    if (object === undefined) return true;
    // The survey of a shared series decides whether its objects may be reused.
    if (shared !== undefined) return true;
    return reusableNames.has(object.name);
  });

  const sharedNames = new Map<string, ReadonlyMap<string, string>>();
  for (const [shared, entries] of Map.groupBy(manifestEntries, (entry) => entry.shared))
    if (shared !== undefined) sharedNames.set(shared, mapBySuffix(listNames(entries)));

  return {
    maxPrunableId: manifestId,
    keptNames,
    namesBySuffix: mapBySuffix(reusableNames),
    remoteEtags: new Map(reusableObjects.map(({ name, etag }) => [name, etag])),
    indexEntries,
    sharedNames,
  };
}

/** Whether a new backup may refer to this name in the surveyed series (invariant P12). */
export function isSafeFromPruning({ maxPrunableId, keptNames }: Survey, name: string): boolean {
  return numberOf(name) > maxPrunableId || keptNames.has(name);
}

/** Returns the name of the newest index that was uploaded after manifest `manifestId`. */
export function findLaterIndex(
  objects: readonly StoredObject[],
  manifestId: number,
): string | undefined {
  return listLaterNames(objects, manifestId).findLast((name) => name.includes("-index-"));
}

/** Returns a survey in which the named objects are missing, so that they are uploaded again. */
export function withoutObjects(survey: Survey, names: ReadonlySet<string>): Survey {
  const remoteEtags = new Map([...survey.remoteEtags].filter(([name]) => !names.has(name)));
  return { ...survey, remoteEtags };
}

/** Returns the part of an object's name after the backup's ID: a hash of its data and directory. */
export function suffixOf(name: string): string {
  return name.slice(name.indexOf("-"));
}

/** Returns the names of the objects that were uploaded after manifest `manifestId`, oldest first. */
function listLaterNames(objects: readonly StoredObject[], manifestId: number): string[] {
  return objects
    .map(({ name }) => name)
    .filter((name) => numberOf(name) > manifestId)
    .sort((left, right) => numberOf(left) - numberOf(right));
}

function listNames(entries: readonly IndexEntry[]): Set<string> {
  return new Set(entries.flatMap(({ object }) => object?.name ?? []));
}

function mapBySuffix(names: ReadonlySet<string>): Map<string, string> {
  return new Map(names.values().map((name) => [suffixOf(name), name]));
}
