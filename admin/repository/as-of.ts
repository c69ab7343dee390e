/**
 * Reads a repository as it was at an earlier time, from the old versions of its objects
 * (invariant P23). This is for restores after a break-in.
 *
 * An intruder who has the cluster's keys can add versions and delete markers, and can seal forged
 * objects. Only the dates that the remote has given to the versions are trusted.
 */
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import type { ObjectStore, Repository, StoredObject } from "./repository.ts";
import {
  directoryOf,
  MAX_LISTED_OBJECTS,
  REFUSALS,
  type S3Store,
  type StoredVersion,
  tooManyObjects,
} from "./s3-store.ts";

const MAX_CACHED_VERSIONS = 1 << 17;
/**
 * Maximum series directories in a listing. Directories have no dates, so those of an intruder
 * cannot be filtered out. A series that is cut off is still found through the inventory.
 */
const MAX_DIRECTORIES = 1 << 14;
/** The first characters of the names that a restore reads: IDs, hashes and "inventory". */
const INITIALS = "0123456789abcdefi";
/**
 * Matches the directory of a series. The slash is optional: if an object has the same name as the
 * directory, MinIO lists only the object.
 */
const SERIES_DIRECTORY = /^[\da-f]{32}\/?$/;

/**
 * A view of the versions that are dated before `timeMs`. It refuses `put` and `remove`, but a
 * listing on MinIO can create an empty object (see `scanRevealing`).
 *
 * Reading a directory of manifests throws if one of them has differing versions before that time.
 * With `allowsConflicts`, the later version is used instead, although it may be forged.
 */
export class AsOfStore implements ObjectStore {
  readonly #store: S3Store;
  readonly #timeMs: number;
  readonly #allowsConflicts: boolean;
  readonly #directories = new PromiseCache<Map<string, StoredVersion>>(
    { nowMs: () => 0 },
    // Cap the size that a directory counts for. One that exceeded the cache would be evicted at
    // once, and listed again for each of its objects.
    {
      ttlMs: Infinity,
      maxSize: MAX_CACHED_VERSIONS,
      sizeOf: ({ size }) => Math.min(size + 1, MAX_CACHED_VERSIONS / 4),
    },
  );

  constructor(store: S3Store, timeMs: number, allowsConflicts = false) {
    this.#store = store;
    this.#timeMs = timeMs;
    this.#allowsConflicts = allowsConflicts;
  }

  readonly put = refuseWrite;
  readonly remove = refuseWrite;

  async get(name: string): Promise<Uint8Array | undefined> {
    const directory = directoryOf(name);
    const version = (await this.#getSelection(directory)).get(name.slice(directory.length));
    return version && (await readVersion(this.#store, directory, version));
  }

  /** Yields the versions of any date, even after `timeMs`. The caller checks their hashes. */
  async *getVersions(name: string): AsyncGenerator<Uint8Array | undefined> {
    const directory = directoryOf(name);
    for await (const version of scanAll(this.#store, directory, name.slice(directory.length))) {
      if (version.isDeleteMarker || directory + version.name !== name) continue;
      // Treat a timeout as an unreadable version, and go on to the next. A server that finds a
      // version corrupt fails the request in the same way as in an outage.
      yield await readVersion(this.#store, directory, version).catch((error: unknown) => {
        if (!isOperationError(error, "TIMEOUT")) throw error;
        return undefined;
      });
    }
  }

  async list(directory: string): Promise<StoredObject[]> {
    return [...(await this.#getSelection(directory)).values()];
  }

  #getSelection(directory: string) {
    return this.#directories.get(directory, () => this.#selectVersions(directory));
  }

  /** Returns the version that each name in the directory had at the time. */
  async #selectVersions(directory: string): Promise<Map<string, StoredVersion>> {
    const selected = new Map<string, StoredVersion>();
    const refusesConflicts = directory.endsWith("/manifest/") && !this.#allowsConflicts;
    let newer: StoredVersion | undefined;
    for await (const version of scanRevealing(this.#store, directory)) {
      const { name, modifiedMs } = version;
      const isEarlier = modifiedMs < this.#timeMs;
      if (refusesConflicts && isEarlier && !version.isDeleteMarker) {
        if (newer && (await isOverwritten(this.#store, directory, version, newer)))
          throw conflictError(version, newer);
        newer = version;
      }
      if (SERIES_DIRECTORY.test(name)) {
        const series = name.endsWith("/") ? name : `${name}/`;
        if (selected.size < MAX_DIRECTORIES)
          selected.set(series, { ...version, name: series, isDeleteMarker: false });
      } else {
        const isNewest = modifiedMs > (selected.get(name)?.modifiedMs ?? 0);
        if (isEarlier && isNewest) selected.set(name, version);
      }
      if (selected.size > MAX_LISTED_OBJECTS) throw tooManyObjects(directory);
    }
    return new Map([...selected].filter(([, { isDeleteMarker }]) => !isDeleteMarker));
  }
}

/**
 * Scans without the limit on pages. An intruder can add and lock any number of objects, which may
 * delay a restore but must not make it fail.
 */
function scanAll(store: S3Store, directory: string, initial = "") {
  return store.scan(directory, { initial, isUnlimited: true });
}

/**
 * Returns undefined if the version is unreadable. The remote responds with 400 for one that an
 * intruder has encrypted with SSE-C.
 */
function readVersion(store: S3Store, directory: string, { name, versionId }: StoredVersion) {
  return ignoreStatus(store.get(directory + name, versionId), 400);
}

/**
 * Whether two versions have the same name and different or unreadable data. This downloads both: a
 * retried upload leaves two equal versions, whose ETags differ if the remote encrypts them.
 */
async function isOverwritten(
  store: S3Store,
  directory: string,
  older: StoredVersion,
  newer: StoredVersion,
) {
  if (older.name !== newer.name) return false;
  const [left, right] = await Promise.all(
    [older, newer].map((each) => readVersion(store, directory, each)),
  );
  if (left === undefined || right === undefined) return true;
  return !equalBytes(left, right);
}

function conflictError(older: StoredVersion, newer: StoredVersion): Error {
  const dates = [older, newer].map(({ modifiedMs }) => new Date(modifiedMs).toISOString());
  return errorWithHint(
    "IO",
    `a backup was overwritten on the remote: its manifest has versions of ${dates.join(" and ")}`,
    "Choose an earlier --at. kelp backup restore --allow-damage uses the later version, which may be forged.",
  );
}

export async function refuseWrite(): Promise<never> {
  throw new OperationError("REJECTED", "this view of the backups is read-only");
}

export async function isMinio(store: S3Store): Promise<boolean> {
  const response = await ignoreStatus(store.send({ method: "HEAD" }), ...REFUSALS);
  const { server } = response?.headers ?? {};
  return server === "MinIO";
}

/**
 * Lists a directory even if an intruder has hidden it. This can write to the remote, unless the
 * store is read-only.
 *
 * MinIO lists nothing in `a/` while there is an object `a`, which an intruder can create and lock.
 * It does list longer prefixes if the object `a/` also exists. So if a directory appears empty on
 * MinIO, this creates that empty object, and lists each initial separately. It deletes the object
 * again if the directory really is empty.
 */
async function* scanRevealing(store: S3Store, directory: string): AsyncGenerator<StoredVersion> {
  const listedCount = yield* scanAll(store, directory);
  if (listedCount > 0) return;
  if (!(await isMinio(store))) return;
  const marker =
    !store.isReadOnly && (await ignoreStatus(store.put(directory, EMPTY_BYTES), ...REFUSALS));
  let count = 0;
  for (const initial of INITIALS) count += yield* scanAll(store, directory, initial);
  if (marker && count === 0)
    await ignoreStatus(store.send({ method: "DELETE", key: directory }), ...REFUSALS);
}

/**
 * Looks for changes that Kelp never makes: an overwritten manifest or a deleted inventory.
 * `suggestedMs` is a time to restore from: the end of the last run before those changes, if any.
 *
 * A negative result proves little. A forged backup under a new ID leaves no such trace, and nor
 * does any change on a remote without versioning.
 */
export async function findTampering(store: S3Store, { directory }: Repository) {
  if (!(await store.isVersioned())) return { isTampered: false, suggestedMs: undefined };
  let firstMs = Infinity;
  // No object is dated before time 0, so this lists only the directories of the series.
  for (const { name } of await new AsOfStore(store, 0).list(directory)) {
    const overwrittenMs = await findFirstOverwrite(store, `${directory}${name}manifest/`);
    firstMs = Math.min(firstMs, overwrittenMs);
  }
  let suggestedMs: number | undefined;
  // Each run ends with a new version of the inventory. The newest version comes first.
  for await (const { name, modifiedMs, isDeleteMarker } of scanRevealing(store, directory)) {
    const isEarlier = modifiedMs < firstMs;
    if (name !== "inventory" || !isEarlier) continue;
    if (isDeleteMarker) {
      firstMs = modifiedMs;
      suggestedMs = undefined;
    } else {
      suggestedMs ??= modifiedMs + 1;
    }
  }
  return { isTampered: firstMs !== Infinity, suggestedMs };
}

/** Returns when an object in the directory was first overwritten with other data, or Infinity. */
async function findFirstOverwrite(store: S3Store, directory: string): Promise<number> {
  let firstMs = Infinity;
  let newer: StoredVersion | undefined;
  for await (const version of scanRevealing(store, directory)) {
    if (version.isDeleteMarker) continue;
    if (newer && (await isOverwritten(store, directory, version, newer)))
      firstMs = Math.min(firstMs, newer.modifiedMs);
    newer = version;
  }
  return firstMs;
}
