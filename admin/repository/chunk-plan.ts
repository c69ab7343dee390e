/**
 * Decides how a backup stores each chunk of an image. image-writer.ts performs the I/O.
 *
 * `planChunk` decides whether a chunk must be read from the source. If so, `planObject` decides from
 * the hash of its data which object stores it, and whether that object must be uploaded.
 *
 * A *series* holds the backups of one image, and the *base* is its newest backup. A *shared series*
 * holds only chunks that clones have in common, and is *retired* as a whole once no backup needs it.
 * An object's name starts with the ID of the backup that uploaded it.
 *
 * A chunk's *origin* names the immutable data that it was read from. A rollback of the cluster can
 * reuse such a name, so an origin includes a *timeline* ID that a rollback changes (invariant P10).
 * A *legacy* entry was written by a version of Kelp whose origins had no timeline.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import type { StoredObject } from "./repository.ts";
import { type IndexEntry, numberOf } from "./series.ts";

/** The name of a shared series, or undefined for the image's own series, as in `IndexEntry.shared`. */
export type Holder = string | undefined;
const OWN_SERIES: Holder = undefined;

/** "source" ignores the origins of chunks. "all" also downloads each object that is reused. */
export type Verification = "source" | "all";

export interface ChunkIdentity {
  readonly position: number;
  /** Identifies immutable data. A chunk whose origin is unchanged is not read again. */
  readonly origin?: string;
  /** The origin without its timeline. It is only used to detect wrong legacy entries. */
  readonly legacyOrigin?: string;
  /** The shared series in which other volumes would look for this chunk. */
  readonly shared?: string | undefined;
}

/** The objects that a new backup may reuse in one page of one series. */
export interface Survey {
  /**
   * Pruning may delete the objects up to this ID that the series' newest manifest does not refer to
   * (invariant P12). It is the ID of that manifest, or 0. In a shared series, that is a retirement.
   */
  readonly maxPrunableId: number;
  /** The ETags of the reusable objects that the remote has, by name. */
  readonly listed: ReadonlyMap<string, string>;
  /** The entries of the base's index, followed by those of an interrupted backup. */
  readonly known: readonly IndexEntry[];
  /** The reusable names, by their suffix (see `suffixOf`). */
  readonly reusable: ReadonlyMap<string, string>;
}

export interface PageFacts {
  /** The ID of the new backup. */
  readonly id: number;
  readonly verify: Verification | undefined;
  readonly own: Survey;
  /** Has `own`, and each shared series that the backup may refer to. */
  readonly surveys: ReadonlyMap<Holder, Survey>;
  /** The entries of `own.known`. */
  readonly byOrigin: ReadonlyMap<string | undefined, IndexEntry>;
  readonly byPosition: ReadonlyMap<number, IndexEntry>;
  /** The objects in the indexes of all surveys, by `identify`. */
  readonly recorded: ReadonlySet<string>;
}

export type ChunkPlan =
  { readonly type: "keep"; readonly entry: IndexEntry } | { readonly type: "read" };

export type ObjectPlan = {
  readonly holder: Holder;
  readonly name: string;
  /** An earlier backup chose the name, so an upload also repairs that backup. */
  readonly isRepair: boolean;
  /** Whether an index already has the object with its current ETag. */
  readonly isRecorded: boolean;
} & (
  | { readonly type: "upload" }
  | { readonly type: "reuse"; readonly etag: string }
  /** Download the object, and upload it again unless it has the chunk's data. */
  | { readonly type: "compare"; readonly etag: string }
);

export function gatherFacts(
  surveys: ReadonlyMap<Holder, Survey>,
  { id, verify }: { readonly id: number; readonly verify?: Verification | undefined },
): PageFacts {
  const own = assertDefined(surveys.get(undefined), "the survey of the image's own series");
  const entries = [...surveys.values()].flatMap(({ known }) => known);
  const objects = entries.flatMap(({ object }) => object ?? []);
  return {
    id,
    verify,
    own,
    surveys,
    byOrigin: new Map(own.known.map((entry) => [entry.origin, entry])),
    byPosition: new Map(own.known.map((entry) => [entry.position, entry])),
    recorded: new Set(objects.map(identify)),
  };
}

export function planChunk(facts: PageFacts, chunk: ChunkIdentity): ChunkPlan {
  const { position, origin } = chunk;
  if (facts.verify !== undefined) return { type: "read" };
  if (origin === undefined) return { type: "read" };
  const previous = facts.byOrigin.get(origin);
  if (previous === undefined) return { type: "read" };
  // An entry without an object stands for zeros.
  if (previous.object === undefined) return { type: "keep", entry: { position, origin } };
  if (!isIntact(facts.surveys.get(previous.shared), previous.object)) return { type: "read" };
  if (canMoveToShared(facts, chunk, previous)) return { type: "read" };
  return { type: "keep", entry: { ...previous, position } };
}

/** `suffixIn` returns the suffix that the chunk's data has in a series. Each series hashes differently. */
export function planObject(
  facts: PageFacts,
  chunk: ChunkIdentity,
  suffixIn: (holder: Holder) => string,
): ObjectPlan {
  const places = listHolders(facts, chunk).map((holder) => {
    const survey = assertDefined(facts.surveys.get(holder), "the survey of a series");
    const suffix = suffixIn(holder);
    return { holder, survey, suffix, knownName: findReusableName(facts.own, survey, suffix) };
  });
  // Prefer a series that has the data, so that neither cloning nor flattening uploads it again.
  const existing = places.find(({ knownName }) => knownName !== undefined);
  const { holder, survey, suffix, knownName } = existing ?? assertDefined(places[0], "a series");
  const name = knownName ?? facts.id + suffix;
  const target = { holder, name, isRepair: knownName !== undefined };

  const etag = survey.listed.get(name);
  if (etag === undefined) return { ...target, type: "upload", isRecorded: false };
  const isRecorded = facts.recorded.has(identify({ name, etag }));
  const isTrusted = isRecorded && facts.verify !== "all";
  return { ...target, type: isTrusted ? "reuse" : "compare", etag, isRecorded };
}

/** Whether a legacy entry has the chunk's origin but other data, so that a rollback has reused it. */
export function contradictsLegacyEntry(
  facts: PageFacts,
  chunk: ChunkIdentity,
  entry: IndexEntry,
): boolean {
  const legacy = findLegacyEntry(facts, chunk);
  if (legacy === undefined) return false;
  return suffixOf(legacy.object?.name) !== suffixOf(entry.object?.name);
}

/** Returns the part of an object's name after the backup's ID, which depends only on its data. */
export function suffixOf(name = ""): string {
  return name.slice(name.indexOf("-"));
}

/** Returns the series that may store the chunk. New data goes to the first. */
function listHolders(facts: PageFacts, chunk: ChunkIdentity): Holder[] {
  // `contradictsLegacyEntry` compares hashes, which requires the series that the legacy entry used.
  const isLegacy = findLegacyEntry(facts, chunk) !== undefined;
  const mayShare = facts.surveys.has(chunk.shared) && !isLegacy;
  const preferred = mayShare ? chunk.shared : OWN_SERIES;
  const previous = facts.byPosition.get(chunk.position)?.shared;
  const holders = new Set([preferred, previous, OWN_SERIES]);
  return [...holders].filter((holder) => facts.surveys.has(holder));
}

/**
 * Prefers the name that the image's base already uses for this data. The object of that name is not
 * reused from a shared series that has been retired since its upload, because it may be deleted.
 */
function findReusableName(own: Survey, holder: Survey, suffix: string): string | undefined {
  const name = own.reusable.get(suffix);
  if (name !== undefined && numberOf(name) > holder.maxPrunableId) return name;
  return holder.reusable.get(suffix);
}

function findLegacyEntry({ byOrigin }: PageFacts, { legacyOrigin }: ChunkIdentity) {
  return legacyOrigin === undefined ? undefined : byOrigin.get(legacyOrigin);
}

function isIntact(holder: Survey | undefined, { name, etag }: StoredObject): boolean {
  return holder?.listed.get(name) === etag;
}

/** A volume gives up its copy once a clone has uploaded the chunk to their shared series. */
function canMoveToShared(facts: PageFacts, chunk: ChunkIdentity, previous: IndexEntry): boolean {
  if (chunk.shared === undefined || chunk.shared === previous.shared) return false;
  const entries = facts.surveys.get(chunk.shared)?.known ?? [];
  return entries.some(({ position }) => position === chunk.position);
}

function identify({ name, etag }: StoredObject): string {
  return `${name} ${etag}`;
}
