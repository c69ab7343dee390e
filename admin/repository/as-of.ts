/** Reads a repository as it was at an earlier time, by the remote's dates (invariant P23). */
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
/** Directories have no dates, so an intruder can add any number. The inventory names further series. */
const MAX_DIRECTORIES = 1 << 14;
/** The first characters of the names that a restore reads. */
const INITIALS = "0123456789abcdefi";
/** MinIO lists only the object if one has the name of a series' directory, so the slash is optional. */
const SERIES_DIRECTORY = /^[\da-f]{32}\/?$/;

export class AsOfStore implements ObjectStore {
  readonly #store: S3Store;
  readonly #timeMs: number;
  readonly #allowsConflicts: boolean;
  readonly #directories = new PromiseCache<Map<string, StoredVersion>>(
    { nowMs: () => 0 },
    // A directory that exceeded the cache would be listed again for each of its objects.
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
    const version = (await this.#select(directory)).get(name.slice(directory.length));
    return version && (await readVersion(this.#store, directory, version));
  }

  async *getVersions(name: string): AsyncGenerator<Uint8Array | undefined> {
    const directory = directoryOf(name);
    for await (const version of scanAll(this.#store, directory, name.slice(directory.length))) {
      if (version.isDeleteMarker || directory + version.name !== name) continue;
      // A server that finds the version corrupt fails the request as it does in an outage.
      yield await readVersion(this.#store, directory, version).catch((error: unknown) => {
        if (!isOperationError(error, "TIMEOUT")) throw error;
        return undefined;
      });
    }
  }

  async list(directory: string): Promise<StoredObject[]> {
    return [...(await this.#select(directory)).values()];
  }

  #select(directory: string) {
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

/** An intruder can add and lock any number of objects, which must only delay a restore. */
function scanAll(store: S3Store, directory: string, initial = "") {
  return store.scan(directory, { initial, isUnlimited: true });
}

/** The remote returns 400 for a version that an intruder has encrypted with SSE-C. */
function readVersion(store: S3Store, directory: string, { name, versionId }: StoredVersion) {
  return ignoreStatus(store.get(directory + name, versionId), 400);
}

/** A retried upload leaves two equal versions, whose ETags differ if the remote encrypts them. */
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

async function refuseWrite(): Promise<never> {
  throw new OperationError("REJECTED", "cannot change an earlier state of the backups");
}

export async function isMinio(store: S3Store): Promise<boolean> {
  const response = await ignoreStatus(store.send({ method: "HEAD" }), ...REFUSALS);
  const { server } = response?.headers ?? {};
  return server === "MinIO";
}

/**
 * MinIO lists nothing in `a/` while there is an object `a`, which an intruder can lock. It does list
 * longer prefixes if the object `a/` also exists, so this creates that empty object.
 */
async function* scanRevealing(store: S3Store, directory: string): AsyncGenerator<StoredVersion> {
  const listedCount = yield* scanAll(store, directory);
  if (listedCount > 0) return;
  if (!(await isMinio(store))) return;
  const marker = await ignoreStatus(store.put(directory, EMPTY_BYTES), ...REFUSALS);
  let count = 0;
  for (const initial of INITIALS) count += yield* scanAll(store, directory, initial);
  if (marker && count === 0)
    await ignoreStatus(store.send({ method: "DELETE", key: directory }), ...REFUSALS);
}

/**
 * Looks for changes that Kelp never makes: an overwritten manifest or a deleted inventory. Suggests
 * the end of the last run before them. A forged backup under a new ID leaves no such trace.
 */
export async function findTampering(store: S3Store, { directory }: Repository) {
  if (!(await store.isVersioned())) return { isTampered: false, suggestedMs: undefined };
  let firstMs = Infinity;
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
