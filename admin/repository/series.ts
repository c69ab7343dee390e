/**
 * A series holds the backups of one subject: a volume, a bucket, a file system, or the cluster
 * state. A backup of a volume or the state is an "image", a range of bytes (see image-writer.ts). A
 * backup of a bucket or file system is a "tree" (see tree.ts). Both are stored as chunks, which are
 * grouped into pages of 1,024 positions.
 *
 *   SERIES/manifest/ID           the indexes of backup ID, and the list of kept backups
 *   SERIES/PAGE/ID-index-HASH    the chunks of one page, which covers 1 GiB of an image
 *   SERIES/PAGE/ID-chunk-HASH    1 MiB of an image; chunks of zeros are not stored
 *   SERIES/PAGE/locks            when the locks of the page's objects end (see locks.ts)
 *   shared/SERIES/...            the chunks that several volumes refer to (see shared-series.ts)
 *
 * SERIES is a keyed hash of the series' name. An object's name has the ID of the backup that
 * uploaded it, and later backups reuse the object. The manifest is written last and describes the
 * whole backup, so there is no chain of increments to replay. The "base" of a new backup is the
 * series' newest manifest.
 */
import { readAhead } from "../../block/transfer/changes.ts";
import { MAX_GRANTS, volumeRateLimit } from "../../block/volume/record.ts";
import type { ByteRange } from "../../client/striping.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import {
  bytes,
  decode,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u8,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { extended, extendedRecord, versioned } from "../../cluster/wire/versioned.ts";
import type { Repository } from "./repository.ts";

export const CHUNK_SIZE = 1 << 20;
export const PAGE_CHUNKS = 1_024;
export const PAGE_SIZE = PAGE_CHUNKS * CHUNK_SIZE;
export const MAX_PAGES = 1 << 16;
export const MAX_BACKUPS = 500;
export const MAX_PINS = 16;
const MAX_CONCURRENT_PAGES = 8;
/** Maximum shared series that one backup refers to. */
export const MAX_SHARED_SERIES = 16;
/** The name of the object that records the S3 object locks of a page. */
export const LOCK_RECEIPT = "locks";
export const SHARED_DIRECTORY = "shared/";
/** The name of the cluster state's series, which is not a valid name for a volume. */
export const STATE = "@state";

export type SeriesKind = "state" | "volume" | "bucket" | "fs";

/** A series is named `s3://BUCKET`, `fs:NAME`, STATE, or VOLUME. Volume names have no colon. */
export function kindOfSeries(name: string): SeriesKind {
  if (name === STATE) return "state";
  if (!name.includes(":")) return "volume";
  return name.startsWith("fs:") ? "fs" : "bucket";
}

const backupSummary = record({
  id: u53,
  createdMs: u53,
  size: u53,
  /**
   * "partial" is unfinished, or lacks damaged records. "absent" has no data: it marks a subject
   * that was removed or excluded, so that its earlier backups expire.
   */
  kind: oneOf("complete", "partial", "absent"),
});
export type BackupSummary = TypeOf<typeof backupSummary>;

const backupNote = record({
  /** The retention that the backup was made with (invariant P35). */
  keepMs: u53,
  /**
   * "unverified": made by a build that did not detect rollbacks of the cluster (invariant P10).
   * "suspect": a later backup also found other data under the name of one of the cluster's objects.
   */
  doubt: optional(oneOf("unverified", "suspect")),
});
export type BackupNote = TypeOf<typeof backupNote>;
export type KeptBackup = BackupSummary & Partial<BackupNote>;

/**
 * Keeps backup `id` beyond its retention (see pins.ts). That is the last complete backup before the
 * cause, if there was one. The next backup began at `supersededMs`.
 */
const backupPin = record({ cause: str, id: optional(u53), supersededMs: u53 });
export type Pin = TypeOf<typeof backupPin>;

/**
 * The backups from `firstId` to `lastId` may refer to the shared series `name`. The last one used
 * `bytes` of it, and the highest use was `peakBytes`.
 */
const sharedUse = record({ name: str, firstId: u53, lastId: u53, bytes: u53, peakBytes: u53 });

export const backupManifest = extendedRecord(
  {
    name: str,
    backup: backupSummary,
    /** The earlier backups that are kept, oldest first. */
    earlier: list(backupSummary, { max: MAX_BACKUPS + MAX_PINS }),
    volume: optional(
      record({ objectSize: u32, grants: map(str, oneOf("read", "write"), { max: MAX_GRANTS }) }),
    ),
    /** The name of each page's index. */
    pages: map(u32, str, { max: MAX_PAGES }),
  },
  {
    /** The name of the volume's data pool. */
    pool: optional(str),
    /** How many backups have scrubbed their share of the chunks. It selects the next share. */
    scrubCount: optional(u53),
  },
  {
    /** The notes of this backup and the earlier ones, by ID. */
    notes: optional(map(u53, backupNote, { max: MAX_BACKUPS + MAX_PINS + 1 })),
  },
  {
    /** The root node's position, and the fields of the TreeSource. */
    tree: optional(record({ root: u32, height: u8, missingCount: u53, scope: str, header: bytes })),
    /** A volume's provisioner. */
    owner: optional(str),
    historyMs: optional(u53),
  },
  {
    /** Oldest first (invariant P26). */
    pins: optional(list(backupPin, { max: MAX_PINS })),
  },
  {
    /** The first page that a partial tree has yet to check on the remote. */
    surveyFrom: optional(u32),
    /** The size of the data that is not in a shared series, before compression. */
    ownBytes: optional(u53),
    /** The shared series that this backup and the earlier ones use (invariant P33). */
    shared: optional(list(sharedUse, { max: MAX_SHARED_SERIES * (MAX_BACKUPS + MAX_PINS + 1) })),
  },
  { rateLimit: optional(volumeRateLimit) },
);
export type Manifest = TypeOf<typeof backupManifest>;

/** Returns the backups that a manifest keeps, including its own, oldest first. */
export function listKept(newest: Manifest | undefined): KeptBackup[] {
  if (newest === undefined) return [];
  const { name, earlier, backup, notes } = newest;
  // A backup without a note is from an earlier build, which could miss changes after a rollback.
  // That does not affect the state, because every backup reads all of it.
  const legacy = name === STATE ? {} : ({ doubt: "unverified" } as const);
  return [...earlier, backup].map((each) => ({ ...each, ...(notes?.get(each.id) ?? legacy) }));
}

const entryFields = {
  /** The chunk's position in the image, in units of CHUNK_SIZE. */
  position: u32,
  /** See `SourceChunk.origin`. */
  origin: optional(str),
  /** Undefined for zeros. */
  object: optional(record({ name: str, etag: str })),
};
/** The chunks of a tree also have their size, and how much of it the tree refers to. */
const treeFields = { ...entryFields, size: optional(u32), usedBytes: optional(u32) };
/** `shared` names the shared series that has the object. */
const indexEntry = record({ ...treeFields, shared: optional(str) });
export type IndexEntry = TypeOf<typeof indexEntry>;
/** The entries of one page. An index is encoded in the oldest version that has all its fields. */
export const backupIndex = extended(
  extended(
    versioned(1, record({ chunks: list(record(entryFields), { max: PAGE_CHUNKS }) })),
    record({ chunks: list(record(treeFields), { max: PAGE_CHUNKS }) }),
    ({ chunks }) => chunks[0]?.size !== undefined,
  ),
  record({ chunks: list(indexEntry, { max: PAGE_CHUNKS }) }),
  ({ chunks }) => chunks.some(({ shared }) => shared !== undefined),
);

/**
 * Returns the number at the start of a name, such as a backup ID or a page. Returns NaN for any
 * other name. Callers skip such names by relying on `<` and `>` being false for NaN.
 */
export function numberOf(name: string): number {
  return Number(/^\d{1,15}\b/.exec(name)?.[0]);
}

/** Visits pages concurrently: each costs several round trips, and 20 TB has 20,000 pages. */
export function forEachPage<T>(pages: Iterable<T>, visit: (page: T) => Promise<void>) {
  return forEachConcurrently(pages, new Semaphore(MAX_CONCURRENT_PAGES), visit);
}

export class Series {
  readonly repository: Repository;
  readonly directory: string;

  static named(repository: Repository, name: string): Series {
    return new Series(repository, `${repository.digest(name)}/`);
  }

  static shared(repository: Repository, name: string): Series {
    return new Series(repository, `${SHARED_DIRECTORY}${repository.digest(name)}/`);
  }

  /** Lists the subjects' series, or the shared series if `parent` is SHARED_DIRECTORY. */
  static async list(repository: Repository, parent = ""): Promise<Series[]> {
    const entries = await repository.store.list(repository.directory + parent);
    return entries
      .filter(({ name }) => name.endsWith("/") && name !== SHARED_DIRECTORY)
      .map(({ name }) => new Series(repository, parent + name));
  }

  private constructor(repository: Repository, subdirectory: string) {
    this.repository = repository;
    this.directory = repository.directory + subdirectory;
  }

  pathOf(page: number | "manifest", name: string | number = ""): string {
    return `${this.directory}${page}/${name}`;
  }

  /** Returns the series that stores an entry's object. */
  holderOf({ shared }: Pick<IndexEntry, "shared">): Series {
    return shared === undefined ? this : Series.shared(this.repository, shared);
  }

  /** Returns the newest readable manifest, and the IDs of any newer ones. */
  async readNewest(): Promise<{ newest?: Manifest; damaged: number[] }> {
    const objects = await this.repository.store.list(this.pathOf("manifest"));
    const ids = objects.map(({ name }) => numberOf(name)).filter((id) => id > 0);
    const damaged: number[] = [];
    for (const id of ids.sort((left, right) => right - left)) {
      const newest = await this.readManifest(id);
      if (newest !== undefined) return { newest, damaged };
      damaged.push(id);
    }
    return { damaged };
  }

  /**
   * Whether the series has no objects. This looks into each subdirectory, because a versioned MinIO
   * bucket still lists a directory after all its objects are deleted.
   */
  async isEmpty(): Promise<boolean> {
    const { store } = this.repository;
    for (const { name } of await store.list(this.directory))
      if ((await store.list(this.directory + name)).length > 0) return false;
    return true;
  }

  /** Returns undefined if the manifest is missing or damaged. */
  readManifest(id: number): Promise<Manifest | undefined> {
    return this.repository.readRecord(this.pathOf("manifest", id), backupManifest);
  }

  /**
   * Returns the entries of the index `name`, or undefined if it is missing or damaged. An undefined
   * `name` stands for a page without an index, which has no entries.
   */
  async readIndex(
    page: number,
    name: string | undefined,
  ): Promise<readonly IndexEntry[] | undefined> {
    if (name === undefined) return [];
    const data = await this.#readHashed(page, name, this.directory);
    return data && decode(backupIndex, data).chunks;
  }

  /**
   * Returns a chunk's data if it has the hash in the chunk's name (invariant P11). Returns
   * undefined if the chunk is missing or damaged, and also for an entry of zeros, which has no
   * object.
   */
  async readChunk(
    page: number,
    { position, object, size, shared }: IndexEntry,
  ): Promise<Uint8Array | undefined> {
    if (object === undefined) return undefined;
    if (shared !== undefined)
      return await this.holderOf({ shared }).readChunk(page, { position, object });
    // Only the chunks of a tree record their size.
    if (size === undefined) return await this.#readHashed(page, object.name, this.pathOf(page));
    return await this.repository.readMatching(this.pathOf(page, object.name), (data) => {
      const digest = this.repository.digest(data, this.directory);
      return object.name.endsWith(this.hashTreeChunk(position, digest));
    });
  }

  /**
   * Downloads a share of a page's chunks, and yields the names of the damaged ones. The share
   * rotates with each backup, so `scrubCycle` backups cover all chunks. With 0 or undefined,
   * nothing is downloaded.
   */
  async *scrub(
    page: number,
    entries: readonly IndexEntry[],
    base: Manifest | undefined,
    scrubCycle: number | undefined,
  ): AsyncGenerator<string> {
    if (!scrubCycle) return;
    const share = (base?.scrubCount ?? 0) % scrubCycle;
    const due = entries.filter(({ position }) => position % scrubCycle === share);
    const byName = new Map(due.map((entry) => [entry.object?.name, entry]));
    const results = readAhead(byName, async ([name, entry]) => {
      if (name === undefined) return [];
      const data = await this.readChunk(page, entry);
      return data === undefined ? [name] : [];
    });
    for await (const damaged of results) yield* damaged;
  }

  /**
   * Returns the hash for the name of a tree's chunk. It includes the position, so that the remote
   * does not learn which chunks are equal.
   */
  hashTreeChunk(position: number, digest: string): string {
    return this.repository.digest(`${position} ${digest}`, this.directory);
  }

  /**
   * Reads an object whose name must end with the hash of its data, either in `scope` or without a
   * scope. An image's indexes, and the chunks of early builds, are hashed without one.
   */
  #readHashed(page: number, name: string, scope: string) {
    return this.repository.readMatching(this.pathOf(page, name), (data) =>
      [scope, ""].some((each) => name.endsWith(this.repository.digest(data, each))),
    );
  }

  /**
   * Yields the entries of an image's stored chunks at or after offset `from`, except those that
   * `other` has at the same position. It skips a damaged index silently, so use it only for
   * estimates.
   */
  async *listChunks({ pages }: Manifest, from = 0, other?: { series: Series; manifest: Manifest }) {
    const indexes = readAhead([...pages], async ([page, name]) => {
      const known = await other?.series.readIndex(page, other.manifest.pages.get(page));
      const names = new Map(known?.map(({ position, object }) => [position, object?.name]));
      const entries = (await this.readIndex(page, name)) ?? [];
      return entries.filter(
        ({ position, object }) => object && object.name !== names.get(position),
      );
    });
    for await (const entries of indexes)
      yield* entries.filter(({ position }) => position * CHUNK_SIZE >= from);
  }

  /**
   * Yields an image's chunks at or after offset `from`, except those of zeros. A damaged chunk or
   * index is passed to `onDamage` and skipped. Without `onDamage`, it throws.
   *
   * A chunk is not downloaded if `readLocal` returns data that has its hash (invariant P34).
   */
  async *readChunks(
    { backup, pages }: Manifest,
    from = 0,
    onDamage?: (problem: string) => void,
    readLocal?: (range: ByteRange) => Promise<Uint8Array | undefined>,
  ) {
    const report = (offset: number, length: number): void => {
      const last = Math.min(offset + length, backup.size) - 1;
      const problem = `bytes ${offset} to ${last} of backup ${backup.id} are missing or damaged`;
      if (onDamage === undefined)
        throw new OperationError("IO", problem, { reason: "DamagedBackup" });
      onDamage(problem);
    };
    for (const [page, name] of [...pages].sort(([left], [right]) => left - right)) {
      if ((page + 1) * PAGE_SIZE <= from) continue;
      const entries = await this.readIndex(page, name);
      if (entries === undefined) report(page * PAGE_SIZE, PAGE_SIZE);
      const results = readAhead(entries ?? [], async ({ position, object, shared }) => {
        const offset = position * CHUNK_SIZE;
        if (object === undefined || offset < from) return [];
        const length = Math.min(CHUNK_SIZE, backup.size - offset);
        const local = length > 0 ? await readLocal?.({ offset, length }) : undefined;
        const scope = this.holderOf({ shared }).pathOf(page);
        const isLocal = local && object.name.endsWith(this.repository.digest(local, scope));
        const data = isLocal ? local : await this.readChunk(page, { position, object, shared });
        if (data !== undefined) return [{ offset, data, local }];
        report(offset, CHUNK_SIZE);
        return [];
      });
      for await (const chunks of results) yield* chunks;
    }
  }

  /**
   * Deletes the objects that only the backups before `id` need.
   *
   * A backup never refers to an older object that its predecessor has dropped. Manifest `id` alone
   * therefore decides what is garbage, and a deletion is harmless however late it arrives
   * (invariant P12). If that manifest or one of its indexes is unreadable, the objects that it
   * covers stay until a later call.
   *
   * A pinned backup refers to no object with a higher ID than its own, so all chunks and indexes up
   * to the highest pinned ID stay (invariant P26).
   */
  async prune(id: number, pinnedIds: readonly number[] = []): Promise<void> {
    const manifest = await this.readManifest(id);
    if (manifest === undefined) return;
    await forEachPage(await this.repository.store.list(this.directory, true), async ({ name }) => {
      const page = numberOf(name);
      const index = manifest.pages.get(page);
      const entries = await this.readIndex(page, index);
      if (Number.isNaN(page) || entries === undefined) return;
      const needed = [index, ...entries.map(({ object }) => object?.name)];
      await this.removeUpTo(id, page, needed, Math.max(0, ...pinnedIds));
    });
    await this.removeUpTo(id - 1, "manifest", pinnedIds.map(String));
  }

  /**
   * Deletes a directory's objects with IDs above `afterId` and at most `id`, other than `except`.
   */
  async removeUpTo(
    id: number,
    page: number | "manifest",
    except: readonly (string | undefined)[] = [],
    afterId = 0,
  ): Promise<void> {
    const { store } = this.repository;
    const needed = new Set(except);
    const objects = await store.list(this.pathOf(page), true);
    const unpinned = objects.filter(({ name }) => numberOf(name) > afterId);
    const garbage = unpinned.filter(({ name }) => numberOf(name) <= id && !needed.has(name));
    const remainingCount = objects.length - garbage.length;
    const receipt = objects.find(({ name }) => name === LOCK_RECEIPT);
    // The receipt of the locks has no ID, and is deleted with the last object of its page.
    if (receipt !== undefined && remainingCount === 1) garbage.push(receipt);
    await store.remove(garbage.map(({ name }) => this.pathOf(page, name)));
  }
}
