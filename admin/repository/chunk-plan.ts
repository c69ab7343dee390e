/**
 * Decides how a backup stores each chunk of an image. image-writer.ts performs the I/O.
 *
 * `planChunk` decides whether a chunk must be read from the source. If so, `planObject` decides from
 * the hash of its data which object stores it, and whether that object must be uploaded. Both choose
 * among the objects that survey.ts has found reusable, and image-writer.ts asserts that pruning
 * cannot delete their choice (invariant P12).
 *
 * A *series* holds the backups of one image, and the *base* is its newest backup. A *shared series*
 * holds only chunks that clones have in common, and is *retired* as a whole once no backup needs it.
 *
 * A chunk's *origin* names the immutable data that it was read from. A rollback of the cluster can
 * reuse such a name, so an origin includes a *timeline* ID that a rollback changes (invariant P10).
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { hasLegacyEntry, type LegacyIdentity } from "./legacy-origins.ts";
import type { StoredObject } from "./repository.ts";
import type { IndexEntry } from "./series.ts";
import { isSafeFromPruning, type Survey } from "./survey.ts";

export const OWN_SERIES = Symbol("the image's own series");
/** The series that stores an object: the image's own, or the shared series of this name. */
export type Holder = typeof OWN_SERIES | string;

/** "source" ignores the origins of chunks. "all" also downloads each object that is reused. */
export type Verification = "source" | "all";

export interface ChunkIdentity extends LegacyIdentity {
  readonly position: number;
  /** Identifies immutable data. A chunk whose origin is unchanged is not read again. */
  readonly origin?: string;
  /** The shared series in which other volumes would look for this chunk, if there is one. */
  readonly shared?: string | undefined;
}

export interface PageFacts {
  /** The ID of the new backup. */
  readonly id: number;
  readonly verify: Verification | undefined;
  /** Has OWN_SERIES, and each shared series that the backup may refer to. */
  readonly surveys: ReadonlyMap<Holder, Survey>;
  /** The image's previous index entries, by origin. */
  readonly previousByOrigin: ReadonlyMap<string, IndexEntry>;
  /** The image's previous index entries, by position. */
  readonly previousByPosition: ReadonlyMap<number, IndexEntry>;
  /** The name and ETag (see `identify`) of each object in the index entries of any survey. */
  readonly indexedObjects: ReadonlySet<string>;
}

export type ChunkPlan =
  { readonly type: "keep"; readonly entry: IndexEntry } | { readonly type: "read" };

export type ObjectPlan = {
  readonly holder: Holder;
  readonly name: string;
  /** An earlier backup chose the name, so an upload also repairs that backup. */
  readonly isRepair: boolean;
  /** Whether an index already has the object with its current ETag. */
  readonly isIndexed: boolean;
} & (
  | { readonly type: "upload" }
  | { readonly type: "reuse"; readonly etag: string }
  /** Download the object, and upload it again unless it has the chunk's data. */
  | { readonly type: "compare"; readonly etag: string }
);

/** A series that may store a chunk's data. */
interface Place {
  readonly holder: Holder;
  readonly suffix: string;
  /** The name under which the series has, or has lost, that data. */
  readonly reusableName: string | undefined;
}

export function holderOf({ shared }: IndexEntry): Holder {
  return shared ?? OWN_SERIES;
}

export function surveyOf<T extends Survey>(surveys: ReadonlyMap<Holder, T>, holder: Holder): T {
  return assertDefined(surveys.get(holder), "the survey of a series");
}

export function gatherFacts(
  surveys: ReadonlyMap<Holder, Survey>,
  { id, verify }: { readonly id: number; readonly verify?: Verification | undefined },
): PageFacts {
  const previous = surveyOf(surveys, OWN_SERIES).indexEntries;
  const previousByOrigin = new Map<string, IndexEntry>();
  for (const entry of previous)
    if (entry.origin !== undefined) previousByOrigin.set(entry.origin, entry);
  const entries = [...surveys.values()].flatMap(({ indexEntries }) => indexEntries);
  const objects = entries.flatMap(({ object }) => object ?? []);
  return {
    id,
    verify,
    surveys,
    previousByOrigin,
    previousByPosition: new Map(previous.map((entry) => [entry.position, entry])),
    indexedObjects: new Set(objects.map(identify)),
  };
}

export function planChunk(facts: PageFacts, chunk: ChunkIdentity): ChunkPlan {
  const { position, origin } = chunk;
  if (facts.verify !== undefined) return { type: "read" };
  if (origin === undefined) return { type: "read" };
  const previous = facts.previousByOrigin.get(origin);
  if (previous === undefined) return { type: "read" };
  // An entry without an object stands for zeros.
  if (previous.object === undefined) return { type: "keep", entry: { position, origin } };
  if (!isIntact(facts.surveys.get(holderOf(previous)), previous.object)) return { type: "read" };
  if (canMoveToShared(facts, chunk, previous)) return { type: "read" };
  return { type: "keep", entry: { ...previous, position } };
}

/** `suffixIn` returns the suffix that the chunk's data has in a series. Each series hashes differently. */
export function planObject(
  facts: PageFacts,
  chunk: ChunkIdentity,
  suffixIn: (holder: Holder) => string,
): ObjectPlan {
  const places = listHolders(facts, chunk).map((holder): Place => {
    const suffix = suffixIn(holder);
    const reusableName =
      holder === OWN_SERIES
        ? findInOwnSeries(facts, suffix)
        : findInSharedSeries(facts, holder, suffix);
    return { holder, suffix, reusableName };
  });
  // Prefer a series that has the data, so that neither cloning nor flattening uploads it again.
  const existing = places.find(({ reusableName }) => reusableName !== undefined);
  const { holder, suffix, reusableName } = existing ?? assertDefined(places[0], "a series");
  const name = reusableName ?? facts.id + suffix;
  const target = { holder, name, isRepair: reusableName !== undefined } as const;

  const etag = surveyOf(facts.surveys, holder).remoteEtags.get(name);
  if (etag === undefined) return { ...target, type: "upload", isIndexed: false };
  const isIndexed = facts.indexedObjects.has(identify({ name, etag }));
  const isTrusted = isIndexed && facts.verify !== "all";
  return { ...target, type: isTrusted ? "reuse" : "compare", etag, isIndexed };
}

/** Returns the series that may store the chunk. New data goes to the first. */
function listHolders(facts: PageFacts, chunk: ChunkIdentity): Holder[] {
  const previous = facts.previousByPosition.get(chunk.position);
  const holders = new Set<Holder>([chooseHolderForNewData(facts, chunk)]);
  if (previous !== undefined && facts.surveys.has(holderOf(previous)))
    holders.add(holderOf(previous));
  return [...holders.add(OWN_SERIES)];
}

function chooseHolderForNewData(facts: PageFacts, chunk: ChunkIdentity): Holder {
  if (chunk.shared === undefined) return OWN_SERIES;
  if (!facts.surveys.has(chunk.shared)) return OWN_SERIES;
  if (hasLegacyEntry(facts.previousByOrigin, chunk)) return OWN_SERIES;
  return chunk.shared;
}

function findInOwnSeries({ surveys }: PageFacts, suffix: string): string | undefined {
  return surveyOf(surveys, OWN_SERIES).namesBySuffix.get(suffix);
}

/**
 * Prefers the name that the image's base uses, because the shared series does not list a lost
 * object, and an upload to that name repairs the earlier backups. The name is unusable if the shared
 * series has been retired since its upload.
 */
function findInSharedSeries(
  { surveys }: PageFacts,
  shared: string,
  suffix: string,
): string | undefined {
  const survey = surveyOf(surveys, shared);
  const nameInBase = surveyOf(surveys, OWN_SERIES).sharedNames.get(shared)?.get(suffix);
  if (nameInBase !== undefined && isSafeFromPruning(survey, nameInBase)) return nameInBase;
  return survey.namesBySuffix.get(suffix);
}

/** `survey` is undefined for a shared series that the backup may no longer refer to. */
function isIntact(survey: Survey | undefined, { name, etag }: StoredObject): boolean {
  return survey?.remoteEtags.get(name) === etag;
}

/** A volume gives up its copy once a clone has uploaded the chunk to their shared series. */
function canMoveToShared(facts: PageFacts, chunk: ChunkIdentity, previous: IndexEntry): boolean {
  if (chunk.shared === undefined || chunk.shared === previous.shared) return false;
  const entries = facts.surveys.get(chunk.shared)?.indexEntries ?? [];
  return entries.some(({ position }) => position === chunk.position);
}

function identify({ name, etag }: StoredObject): string {
  return `${name} ${etag}`;
}
