/** ListObjects, ListObjectsV2 and ListObjectVersions. */

import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  objectKeyOf,
  omapKey,
  positionAfterKey,
  positionAfterPrefix,
  positionAfterVersion,
  positionOfKey,
  positionOfPrefix,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
} from "../../../client/class/bucket-index/index-values.ts";
import { decodeListedItems } from "../../../client/class/bucket-index/listed-items.ts";
import {
  createVersionId,
  formatVersionId,
  sequenceHintOf,
} from "../../../client/class/bucket-index/version-id.ts";
import { CHECKSUM_ALGORITHMS } from "../../../client/s3/checksums.ts";
import { BUCKET_ID_HEADER } from "../../../client/s3/deletion.ts";
import { CHECKSUM_TYPES } from "../../service/object-metadata.ts";
import { collectPages } from "../../store/bucket-index.ts";
import { publicIdOf } from "../../store/bucket-record.ts";
import { mayBeRaisedPast, readSite } from "../../store/bucket-replication.ts";
import type { Bucket } from "../../store/buckets.ts";
import { isIndexError } from "../../store/operation.ts";
import {
  type Cursor,
  type ObjectsQuery,
  readObjectsQuery,
  readVersionsQuery,
  type VersionCursor,
} from "../protocol/listing-query.ts";
import {
  type ListedObject,
  type ListedVersion,
  type Owner,
  objectsXml,
  versionsXml,
} from "../protocol/listing-xml.ts";
import { parseVersionId } from "../protocol/names.ts";
import { type ApiCall, type S3Response, xmlResponse } from "./call.ts";
import type { Users } from "./gateway.ts";
import { addMetadata, limitPageSize } from "./listed-metadata.ts";

/** After this many index reads without a result, ListObjectsV2 ends its page at the next shard. */
export const MAX_EMPTY_READS = 100;
const POSITION_SUFFIX = ".position";

export async function listObjects(call: ApiCall): Promise<S3Response> {
  const bucket = await call.authorizeBucket();
  const query = readObjectsQuery(call.query);
  const { users } = call.gateway;
  let emptyReads = 0;
  let earlyEnd: Cursor | undefined;
  const { items, isComplete } = await collectPages(bucket, {
    ...query,
    limit: limitPageSize(call, query.limit),
    from: positionAfter(query.after),
    async fetchPage(page) {
      const { items: encoded, end, to } = await bucket.index.listPage(indexClass.list, page);
      const items = decodeListedItems(encoded);
      if (items.length === 0 && ++emptyReads >= MAX_EMPTY_READS && end === undefined)
        earlyEnd = to && cursorAtShard(call, query, to);
      return earlyEnd === undefined ? { items, end, to } : { items };
    },
  });
  const entries: ListedObject[] = [];
  const commonPrefixes: string[] = [];
  for (const item of items) {
    if (item.type === "commonPrefix") commonPrefixes.push(item.prefix);
    else entries.push(toListedObject(item.key, item, users));
  }
  await addMetadata(call, entries);
  const last = isComplete ? undefined : items.at(-1);
  const next = last === undefined ? earlyEnd : cursorOf(last);
  // A user who may list only a folder cannot get the ID from HeadBucket.
  const headers = { [BUCKET_ID_HEADER]: publicIdOf(bucket) };
  return xmlResponse(objectsXml(bucket.name, query, { entries, commonPrefixes, next }), headers);
}

/**
 * Returns a cursor at the start of a shard, or undefined if the page must not end there. Clients of
 * version 1 continue from the last key of a page, so their pages cannot be empty.
 */
function cursorAtShard(
  call: ApiCall,
  { version, prefix }: ObjectsQuery,
  from: IndexPosition,
): Cursor | undefined {
  const key = objectKeyOf(omapKey("e", from));
  if (version === 1 || !key.startsWith(prefix)) return undefined;
  // The token reveals a key that may be deleted, or hidden by the delimiter.
  const parameters = { listing: { prefix } };
  if (!call.isAllowed(call.boundBucket, "s3:ListBucketVersions", { parameters })) return undefined;
  return { key, isCommonPrefix: false, isInclusive: true };
}

export async function listObjectVersions(call: ApiCall): Promise<S3Response> {
  const bucket = await call.authorizeBucket();
  const query = readVersionsQuery(call.query);
  const { users } = call.gateway;
  const { items, isComplete } = await collectPages(bucket, {
    ...query,
    limit: limitPageSize(call, query.limit),
    from: await positionAfterVersionCursor(bucket, query.after),
    fetchPage: (page) => bucket.index.listPage(indexClass.listVersions, page),
  });
  const entries: ListedVersion[] = [];
  const commonPrefixes: string[] = [];
  for (const item of items) {
    if (item.type === "commonPrefix") commonPrefixes.push(item.prefix);
    else entries.push(toListedVersion(item, users));
  }
  await addMetadata(call, entries);
  const last = isComplete ? undefined : items.at(-1);
  const next = last && {
    ...cursorOf(last),
    versionId: last.type === "commonPrefix" ? undefined : markerOf(last.version),
  };
  return xmlResponse(versionsXml(bucket.name, query, { entries, commonPrefixes, next }));
}

function positionAfter(cursor: Cursor | undefined): IndexPosition | undefined {
  if (cursor === undefined) return positionOfPrefix("");
  if (cursor.isInclusive) return positionOfKey(cursor.key);
  return cursor.isCommonPrefix ? positionAfterPrefix(cursor.key) : positionAfterKey(cursor.key);
}

export async function positionAfterVersionCursor(
  bucket: Bucket,
  cursor: VersionCursor | undefined,
): Promise<IndexPosition | undefined> {
  if (cursor?.versionId === undefined) return positionAfter(cursor);
  const { key, versionId } = cursor;
  const hint = sequenceHintOf(versionId);
  const selector = parseVersionId(versionId);
  try {
    const { version } = await bucket.index.callByKey(indexClass.get, key, { selector });
    return positionAfterVersion(key, version.sequence);
  } catch (error) {
    if (!isIndexError(error, "NO_VERSION", "NO_KEY")) throw error;
  }
  // The version has been deleted. Repeating some versions is better than skipping them.
  const from = positionOfKey(key);
  if (hint === undefined) return from;
  const isPosition = versionId.endsWith(POSITION_SUFFIX);
  const limit = isPosition ? 2 : MAX_PAGE_ITEMS;
  const query = { bucket: bucket.id, from, prefix: key, delimiter: "", limit };
  const { items } = await bucket.index.listPage(indexClass.listVersions, query);
  const versions = items.flatMap((item) =>
    item.type === "version" && item.key === key ? item.version : [],
  );
  // Deleting the listed versions has raised the next one above the marker (invariant X44).
  const [current, next] = versions;
  if (current && mayBeRaisedPast(bucket, current, hint) && (next?.sequence ?? 0) < hint)
    return from;
  // Swift clients send a version's ID. If that was imported, its hint can be below older imports.
  const mayBeOlder = (version: IndexedVersion) =>
    version.revision && readSite(bucket)
      ? mayBeRaisedPast(bucket, version, hint)
      : hasAlias(version);
  const above = isPosition ? [] : versions.filter(mayBeOlder).map(({ sequence }) => sequence + 1);
  return positionAfterVersion(key, Math.max(hint, ...above));
}

function hasAlias({ id, sequence }: IndexedVersion): boolean {
  return id !== undefined && sequenceHintOf(id) !== sequence;
}

/** The marker must give the version's position even after the version has been deleted. */
function markerOf(version: IndexedVersion): string {
  if (hasAlias(version)) return createVersionId(version.sequence, POSITION_SUFFIX);
  return formatVersionId(version);
}

type Item =
  | { readonly type: "commonPrefix"; readonly prefix: string }
  | { readonly type: "object" | "version"; readonly key: string };

function cursorOf(item: Item): Cursor {
  if (item.type === "commonPrefix") return { key: item.prefix, isCommonPrefix: true };
  return { key: item.key, isCommonPrefix: false };
}

export function lookUpOwner(id: string, users: Users): Owner {
  return { id, displayName: users.byId(id)?.displayName ?? id };
}

/** Keyed by the checksum description stored in index entries. */
const LISTED_CHECKSUMS: ReadonlyMap<string, ListedObject["checksum"]> = new Map(
  CHECKSUM_ALGORITHMS.flatMap((algorithm) =>
    CHECKSUM_TYPES.map((type) => [`${algorithm} ${type}`, { algorithm, type }] as const),
  ),
);

function toListedObject(
  key: string,
  { summary, modifiedAtMs }: Pick<IndexedVersion, "summary" | "modifiedAtMs">,
  users: Users,
): ListedObject {
  const { etag, size, storageClass, owner: id, checksum } = summary;
  return {
    key,
    modifiedAtMs,
    etag,
    size,
    storageClass,
    owner: lookUpOwner(id, users),
    checksum: LISTED_CHECKSUMS.get(checksum),
  };
}

function toListedVersion(
  { key, version, isCurrent }: { key: string; version: IndexedVersion; isCurrent: boolean },
  users: Users,
): ListedVersion {
  const identity = { versionId: formatVersionId(version), isLatest: isCurrent };
  const { isDeleteMarker, modifiedAtMs, summary } = version;
  if (!isDeleteMarker)
    return { ...identity, ...toListedObject(key, version, users), isDeleteMarker };
  return {
    ...identity,
    key,
    modifiedAtMs,
    owner: lookUpOwner(summary.owner, users),
    isDeleteMarker,
  };
}
