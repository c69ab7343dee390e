/**
 * Swift's legacy versioning, which copies an object to an archive container before it is replaced.
 * With X-Versions-Location, DELETE restores the newest copy. With X-History-Location, DELETE
 * archives the object too.
 *
 * As in Swift, the steps are not atomic. Each needs the requester's own permission (invariant G13).
 * A container's write ACL covers archiving, but not restoring, which would disclose the archive.
 */

import { decodeUri } from "../../client/s3/protocol/uri.ts";
import { utf8Size } from "../../cluster/base/bytes.ts";
import { checkKey } from "../s3/protocol/names.ts";
import type { Bucket } from "../store/buckets.ts";
import type { SwiftCall } from "./call.ts";
import { formatTimestamp, listEntries } from "./listing.ts";
import { DELETE_MARKER_TYPE } from "./object-headers.ts";
import {
  authorizeDelete,
  authorizeWrite,
  encryptionOfCopy,
  type FoundObject,
  findObject,
  type NewObject,
  type ObjectRef,
  readStored,
  removeObject,
  storeObject,
  type Upload,
  withUpload,
} from "./objects.ts";
import { getContainerSettings, HISTORY_LOCATION, VERSIONS_LOCATION } from "./settings.ts";
import { ignoreMissing, SwiftError } from "./swift-error.ts";

/** Stores an object, and archives the one that it replaces. */
export function putWithArchive(call: SwiftCall, object: NewObject, upload: Upload) {
  const location = getLocation(object.bucket);
  if (location === undefined || object.isExclusive) return storeObject(call, object, upload);
  return storeObject(call, object, upload, async () => {
    // A write that has lost its permission must not leave a copy behind.
    authorizeWrite(call, object);
    await archiveCurrent(call, object, await findArchive(call, object.bucket, location));
  });
}

/** Deletes an object. Returns the deleted version or delete marker, unless a copy was restored. */
export async function deleteWithArchive(call: SwiftCall, ref: ObjectRef) {
  const { bucket, key, versionId } = ref;
  const location = getLocation(bucket);
  const isCurrent =
    versionId === undefined || (versionId === "null" && bucket.versioning === "off");
  if (location === undefined || !isCurrent) return await removeObject(call, ref);
  authorizeDelete(call, ref);
  const archive = await findArchive(call, bucket, location);
  if (getContainerSettings(bucket).has(HISTORY_LOCATION)) {
    const current = await archiveCurrent(call, ref, archive);
    await archiveMarker(call, ref, archive, current?.version.modifiedAtMs);
    return await removeObject(call, ref);
  }
  const query = { prefix: archivePrefix(key), limit: 2, isReverse: true };
  const [newest, older] = await listEntries(call, archive, query);
  if (newest === undefined) return await removeObject(call, ref);
  const previous = await findObject(call, { bucket: archive, key: newest.name });
  if (!isMarker(previous)) return await restore(call, previous, ref);
  // History mode left a marker. If the object is still missing, this undoes that deletion.
  authorizeDelete(call, previous);
  const deleted = await removeObject(call, ref).catch(ignoreMissing);
  if (deleted !== undefined) return deleted;
  const hidden = older && (await findObject(call, { bucket: archive, key: older.name }));
  if (hidden !== undefined && !isMarker(hidden)) await restore(call, hidden, ref);
  await removeObject(call, previous);
  return undefined;
}

function isMarker({ content }: FoundObject): boolean {
  return content.metadata.headers.get("content-type") === DELETE_MARKER_TYPE;
}

/** Moves an archived copy back to its container. */
async function restore(call: SwiftCall, copy: FoundObject, target: ObjectRef): Promise<undefined> {
  authorizeDelete(call, copy);
  await copyVerbatim(call, copy, target);
  await removeObject(call, copy);
}

function getLocation(bucket: Bucket): string | undefined {
  const settings = getContainerSettings(bucket);
  return settings.get(VERSIONS_LOCATION) ?? settings.get(HISTORY_LOCATION);
}

async function findArchive(call: SwiftCall, { owner }: Bucket, location: string): Promise<Bucket> {
  const archive = await call.container(decodeUri(location), owner).catch(ignoreMissing);
  if (archive !== undefined) return archive;
  throw new SwiftError(412, `The archive container ${location} does not exist.`);
}

async function archiveCurrent(call: SwiftCall, { bucket, key }: ObjectRef, archive: Bucket) {
  const current = await findObject(call, { bucket, key }, { writeTo: bucket }).catch(ignoreMissing);
  if (current === undefined) return undefined;
  const { modifiedAtMs, sequence } = current.version;
  const name = archiveName(key, modifiedAtMs, sequence);
  await copyVerbatim(call, current, { bucket: archive, key: name }, bucket);
  return current;
}

async function archiveMarker(
  call: SwiftCall,
  { bucket, key }: ObjectRef,
  archive: Bucket,
  afterMs = 0,
) {
  const name = archiveName(key, Math.max(Math.floor(call.nowMs), afterMs + 1), 0);
  const headers = new Map([["content-type", DELETE_MARKER_TYPE]]);
  const marker = { bucket: archive, key: name, headers, writeTo: bucket };
  await withUpload([], 0, (upload) => storeObject(call, marker, upload));
}

function archivePrefix(key: string): string {
  const prefix = `${utf8Size(key).toString(16).padStart(3, "0")}${key}/`;
  checkKey(prefix);
  return prefix;
}

/** The last two decimals tell apart versions that were written in the same millisecond. */
function archiveName(key: string, timeMs: number, sequence: number): string {
  const suffix = String(sequence % 100).padStart(2, "0");
  const name = `${archivePrefix(key)}${formatTimestamp(timeMs).slice(0, -2)}${suffix}`;
  checkKey(name);
  return name;
}

/** Copies an object or manifest with its headers, expiry time and encryption. */
function copyVerbatim(
  call: SwiftCall,
  source: FoundObject,
  { bucket, key }: ObjectRef,
  writeTo?: Bucket,
) {
  const { summary, extras } = source.version;
  const { expiresAtMs, largeObject } = extras ?? {};
  const { headers } = source.content.metadata;
  const encryption = encryptionOfCopy(source, bucket);
  const copy = { bucket, key, headers, expiresAtMs, largeObject, encryption, source, writeTo };
  return withUpload(readStored(call, source), summary.size, (upload) =>
    storeObject(call, copy, upload),
  );
}
