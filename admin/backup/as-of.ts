/** Reads a repository as it was at an earlier time, by the remote's dates (invariant B23). */
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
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

export class AsOfStore implements ObjectStore {
  readonly #store: S3Store;
  readonly #timeMs: number;
  readonly #directories = new PromiseCache<Map<string, StoredVersion>>(
    { nowMs: () => 0 },
    // A directory that exceeded the cache would be listed again for each of its objects.
    {
      ttlMs: Infinity,
      maxSize: MAX_CACHED_VERSIONS,
      sizeOf: ({ size }) => Math.min(size + 1, MAX_CACHED_VERSIONS / 4),
    },
  );

  constructor(store: S3Store, timeMs: number) {
    this.#store = store;
    this.#timeMs = timeMs;
  }

  readonly put = refuseWrite;
  readonly remove = refuseWrite;

  async get(name: string): Promise<Uint8Array | undefined> {
    const directory = directoryOf(name);
    const version = (await this.#select(directory)).get(name.slice(directory.length));
    return version && (await this.#store.get(name, version.versionId));
  }

  async list(directory: string): Promise<StoredObject[]> {
    return [...(await this.#select(directory)).values()];
  }

  #select(directory: string) {
    return this.#directories.get(directory, async () => {
      const selected = new Map<string, StoredVersion>();
      for await (const version of scanRevealing(this.#store, directory)) {
        const { name, modifiedMs } = version;
        // MinIO lists only the object if it has the name of a series' directory.
        const series = /^[\da-f]{32}\/?$/.test(name) && `${name.slice(0, 32)}/`;
        if (series) {
          if (selected.size < MAX_DIRECTORIES)
            selected.set(series, { ...version, name: series, isDeleteMarker: false });
        } else if (modifiedMs < this.#timeMs && modifiedMs > (selected.get(name)?.modifiedMs ?? 0))
          selected.set(name, version);
        if (selected.size > MAX_LISTED_OBJECTS) throw tooManyObjects(directory);
      }
      return new Map([...selected].filter(([, { isDeleteMarker }]) => !isDeleteMarker));
    });
  }
}

async function refuseWrite(): Promise<never> {
  throw new OperationError("REJECTED", "cannot change an earlier state of the backups");
}

/**
 * MinIO lists nothing in `a/` while there is an object `a`, which an intruder can lock. It does list
 * longer prefixes if the object `a/` also exists, so this creates that empty object.
 */
async function* scanRevealing(store: S3Store, directory: string): AsyncGenerator<StoredVersion> {
  if ((yield* store.scan(directory)) > 0) return;
  const response = await ignoreStatus(store.send({ method: "HEAD" }), ...REFUSALS);
  const { server } = response?.headers ?? {};
  if (server !== "MinIO") return;
  const marker = await ignoreStatus(store.put(directory, EMPTY_BYTES), ...REFUSALS);
  let count = 0;
  for (const initial of INITIALS) count += yield* store.scan(directory, { initial });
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
    let newer: StoredVersion | undefined;
    for await (const version of scanRevealing(store, `${directory}${name}manifest/`)) {
      if (version.isDeleteMarker) continue;
      // A retried upload leaves two equal versions.
      if (newer?.name === version.name && newer.etag !== version.etag)
        firstMs = Math.min(firstMs, newer.modifiedMs);
      newer = version;
    }
  }
  let suggestedMs: number | undefined;
  for await (const { name, modifiedMs, isDeleteMarker } of scanRevealing(store, directory)) {
    if (name !== "inventory" || !(modifiedMs < firstMs)) continue;
    if (isDeleteMarker) [firstMs, suggestedMs] = [modifiedMs, undefined];
    else suggestedMs ??= modifiedMs + 1;
  }
  return { isTampered: firstMs !== Infinity, suggestedMs };
}
