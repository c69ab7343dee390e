/**
 * The backups of one volume, bucket or file system (see tree.ts), or of the cluster state.
 *
 *   SERIES/manifest/ID           the indexes of backup ID, and the list of kept backups
 *   SERIES/PAGE/ID-index-HASH    the chunks of one page, which covers 1 GiB
 *   SERIES/PAGE/ID-chunk-HASH    1 MiB of data; chunks of zeros are not stored
 *   SERIES/PAGE/locks            when the locks of the page's objects end (see locks.ts)
 *   shared/SERIES/...            the chunks that several volumes refer to (see shared-series.ts)
 *
 * An object's name has the ID of the backup that uploaded it. The manifest is written last and
 * describes the whole image, so there is no chain of increments to replay.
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
export const LOCK_RECEIPT = "locks";
export const SHARED_DIRECTORY = "shared/";
/** The name of the cluster state's series, which is not a valid name for a volume. */
export const STATE = "@state";

export type SeriesKind = "state" | "volume" | "bucket" | "fs";

/** A series is named `s3://BUCKET`, `fs:NAME`, STATE, or after a volume, whose name has no colon. */
export function kindOfSeries(name: string): SeriesKind {
  if (name === STATE) return "state";
  if (!name.includes(":")) return "volume";
  return name.startsWith("fs:") ? "fs" : "bucket";
}

const backupSummary = record({
  id: u53,
  createdMs: u53,
  size: u53,
  /** "partial" is unfinished, or lacks damaged records. "absent" stands for a removal or exclusion. */
  kind: oneOf("complete", "partial", "absent"),
});
export type BackupSummary = TypeOf<typeof backupSummary>;

const backupNote = record({
  /** The retention that the backup was made with (invariant P35). */
  keepMs: u53,
  /** "unverified": made without a timeline (invariant P10). "suspect": names were also reused. */
  doubt: optional(oneOf("unverified", "suspect")),
});
export type BackupNote = TypeOf<typeof backupNote>;
export type KeptBackup = BackupSummary & Partial<BackupNote>;

/** `id` is the last complete backup before the cause. The next backup began at `supersededMs`. */
const backupPin = record({ cause: str, id: optional(u53), supersededMs: u53 });
export type Pin = TypeOf<typeof backupPin>;

/** The backups from `firstId` to `lastId` may refer to the shared series. The last one used `bytes` of it. */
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
    /** Covers this backup and the earlier ones, by ID. */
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
    /** Covers this backup and the earlier ones (invariant P33). */
    shared: optional(list(sharedUse, { max: MAX_SHARED_SERIES * (MAX_BACKUPS + MAX_PINS + 1) })),
  },
  { rateLimit: optional(volumeRateLimit) },
);
export type Manifest = TypeOf<typeof backupManifest>;

/** Oldest first. */
export function listKept(newest: Manifest | undefined): KeptBackup[] {
  if (newest === undefined) return [];
  const { name, earlier, backup, notes } = newest;
  // Every backup of the state reads all of it.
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
export const backupIndex = extended(
  extended(
    versioned(1, record({ chunks: list(record(entryFields), { max: PAGE_CHUNKS }) })),
    record({ chunks: list(record(treeFields), { max: PAGE_CHUNKS }) }),
    ({ chunks }) => chunks[0]?.size !== undefined,
  ),
  record({ chunks: list(indexEntry, { max: PAGE_CHUNKS }) }),
  ({ chunks }) => chunks.some(({ shared }) => shared !== undefined),
);

/** Returns the number at the start of a name. For a foreign name it is NaN, which no comparison matches. */
export function numberOf(name: string): number {
  return Number(/^\d{1,15}\b/.exec(name)?.[0]);
}

/** Each page costs several round trips, and 20 TB has 20,000 pages. */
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

  /** A versioned MinIO bucket still lists a directory after all its objects are deleted. */
  async isEmpty(): Promise<boolean> {
    const { store } = this.repository;
    for (const { name } of await store.list(this.directory))
      if ((await store.list(this.directory + name)).length > 0) return false;
    return true;
  }

  readManifest(id: number): Promise<Manifest | undefined> {
    return this.repository.readRecord(this.pathOf("manifest", id), backupManifest);
  }

  /** A page without an index has no chunks. Returns undefined if the index is missing or damaged. */
  async readIndex(
    page: number,
    name: string | undefined,
  ): Promise<readonly IndexEntry[] | undefined> {
    if (name === undefined) return [];
    const data = await this.#readHashed(page, name, this.directory);
    return data && decode(backupIndex, data).chunks;
  }

  /** Returns undefined unless the data has the hash in the chunk's name (invariant P11). */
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

  /** Downloads the share of a page's chunks that is due after `base`, and yields the names of the damaged ones. */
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

  /** Includes the position, so that the remote does not learn which chunks are equal. */
  hashTreeChunk(position: number, digest: string): string {
    return this.repository.digest(`${position} ${digest}`, this.directory);
  }

  /** The hashes of an image's indexes, and of early builds' chunks, have no scope. */
  #readHashed(page: number, name: string, scope: string) {
    return this.repository.readMatching(this.pathOf(page, name), (data) =>
      [scope, ""].some((each) => name.endsWith(this.repository.digest(data, each))),
    );
  }

  /** Yields the entries of the chunks that `readChunks` would yield, except those that `other` has too. */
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
   * Yields the chunks at or after offset `from`. Without `onDamage`, a damaged one is an error.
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
   * Deletes the objects that only the backups before `id` need. A backup never refers to an older object that
   * its predecessor has dropped, so manifest `id` alone decides this, and a deletion is harmless
   * however late it arrives (invariant P12). Data behind a damaged record stays until a later call.
   * A pinned backup refers to no later object, so all objects up to its ID stay (invariant P26).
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

  /** Deletes the objects in a directory whose IDs are above `afterId` and at most `id`. */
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
