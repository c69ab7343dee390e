/** Updates the tags, lock and Swift metadata of a copied version (invariant G33). */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { ObjectLock } from "../../client/class/bucket-index/index-values.ts";
import { isValidVersionId } from "../../client/class/bucket-index/version-id.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import type { Bucket, Buckets } from "../store/buckets.ts";
import { isIndexError, toServiceError } from "../store/operation.ts";
import { checkCopiedLock, checkNotManifest, hasObjectLock } from "./object-lock.ts";
import { listedContentType, type ObjectMetadata, objectMetadata } from "./object-metadata.ts";

export interface CopiedState {
  /** The version ID, or "null". */
  readonly id: string;
  /** An older revision can only add to the lock. An import has none. */
  readonly revision?: number | undefined;
  /** The ETag and the time tell different null versions apart. */
  readonly etag?: string | undefined;
  readonly modifiedAtMs?: number | undefined;
  readonly tags: Uint8Array;
  readonly lock?: ObjectLock | undefined;
  /** The fields that a Swift POST replaces. */
  readonly swift?:
    | (Pick<ObjectMetadata, "headers" | "updatedAtMs"> & { expiresAtMs?: number | undefined })
    | undefined;
}

/** Returns false if the bucket lacks the version. Call it within `ObjectService.commit`. */
export async function applyCopiedState(
  buckets: Buckets,
  current: Bucket,
  key: string,
  { id, revision, etag, modifiedAtMs, tags, lock, swift }: CopiedState,
): Promise<boolean> {
  if (id !== "null" && !isValidVersionId(id)) return false;
  checkCopiedLock(current, lock);
  if (swift !== undefined && hasObjectLock(current)) checkNotManifest(swift.headers, undefined);
  const selector = id === "null" ? ({ type: "null" } as const) : ({ type: "id", id } as const);
  try {
    const { version, stored } = await current.index.callByKey(indexClass.get, key, { selector });
    if (etag !== undefined && etag !== version.summary.etag) return false;
    if (modifiedAtMs !== undefined && modifiedAtMs !== version.modifiedAtMs) return false;
    if (stored === undefined) return true;
    const old = decode(objectMetadata, stored.details.metadata);
    const { headers, updatedAtMs } = swift && isEdited(old, swift) ? swift : old;
    const metadata = encode(objectMetadata, { ...old, headers, updatedAtMs });
    const contentType = listedContentType(headers);
    await buckets.mutate(current, indexClass.updateCopy, key, {
      sequence: version.sequence,
      revision,
      tags,
      lock,
      swift: swift && { metadata, contentType, expiresAtMs: swift.expiresAtMs },
    });
    return true;
  } catch (error) {
    if (isIndexError(error, "NO_VERSION")) return false;
    throw toServiceError(error, key);
  }
}

/** Ignores the order of the headers, which the transport need not preserve. */
function isEdited(old: ObjectMetadata, { headers, updatedAtMs }: ObjectMetadata): boolean {
  if (updatedAtMs !== old.updatedAtMs || headers.size !== old.headers.size) return true;
  return [...headers].some(([name, value]) => old.headers.get(name) !== value);
}
