/** ListObjects, ListObjectsV2 and ListObjectVersions. */

import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterKey,
  positionAfterPrefix,
  positionAfterVersion,
  positionOfKey,
  positionOfPrefix,
} from "../../../client/class/bucket-index/index-keys.ts";
import type { IndexedVersion } from "../../../client/class/bucket-index/index-values.ts";
import { decodeListedItems } from "../../../client/class/bucket-index/listed-items.ts";
import { CHECKSUM_ALGORITHMS } from "../../../client/s3/checksums.ts";
import { CHECKSUM_TYPES } from "../../service/object-metadata.ts";
import { collectPages } from "../../store/bucket-index.ts";
import type { Bucket } from "../../store/buckets.ts";
import { isIndexError } from "../../store/operation.ts";
import {
  type Cursor,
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
import { formatVersionId, parseVersionId } from "../protocol/names.ts";
import { type ApiCall, type S3Response, xmlResponse } from "./call.ts";
import type { Users } from "./gateway.ts";

export async function listObjects(call: ApiCall): Promise<S3Response> {
  const bucket = await call.authorizeBucket();
  const query = readObjectsQuery(call.query);
  const { users } = call.gateway;
  const { items, isComplete } = await collectPages(bucket, {
    ...query,
    from: positionAfter(query.after),
    async fetchPage(page) {
      const { items, ...end } = await bucket.index.listPage(indexClass.list, page);
      return { items: decodeListedItems(items), ...end };
    },
  });
  const entries: ListedObject[] = [];
  const commonPrefixes: string[] = [];
  for (const item of items) {
    if (item.type === "commonPrefix") commonPrefixes.push(item.prefix);
    else entries.push(toListedObject(item.key, item, users));
  }
  const last = isComplete ? undefined : items.at(-1);
  return xmlResponse(
    objectsXml(bucket.name, query, { entries, commonPrefixes, next: last && cursorOf(last) }),
  );
}

export async function listObjectVersions(call: ApiCall): Promise<S3Response> {
  const bucket = await call.authorizeBucket();
  const query = readVersionsQuery(call.query);
  const { users } = call.gateway;
  const { items, isComplete } = await collectPages(bucket, {
    ...query,
    from: await positionAfterVersionCursor(bucket, query.after),
    fetchPage: (page) => bucket.index.listPage(indexClass.listVersions, page),
  });
  const entries: ListedVersion[] = [];
  const commonPrefixes: string[] = [];
  for (const item of items) {
    if (item.type === "commonPrefix") commonPrefixes.push(item.prefix);
    else entries.push(toListedVersion(item, users));
  }
  const last = isComplete ? undefined : items.at(-1);
  const next = last && {
    ...cursorOf(last),
    versionId: last.type === "commonPrefix" ? undefined : formatVersionId(last.version),
  };
  return xmlResponse(versionsXml(bucket.name, query, { entries, commonPrefixes, next }));
}

function positionAfter(cursor: Cursor | undefined): IndexPosition | undefined {
  if (cursor === undefined) return positionOfPrefix("");
  return cursor.isCommonPrefix ? positionAfterPrefix(cursor.key) : positionAfterKey(cursor.key);
}

export async function positionAfterVersionCursor(
  bucket: Bucket,
  cursor: VersionCursor | undefined,
): Promise<IndexPosition | undefined> {
  if (cursor?.versionId === undefined) return positionAfter(cursor);
  const { key, versionId } = cursor;
  const selector = parseVersionId(versionId);
  if (selector.type === "sequence") return positionAfterVersion(key, selector.sequence);
  // Only the index knows the position of the null version. If that version has been deleted,
  // restart at the key: repeating some versions is better than skipping them.
  const found = await bucket.index
    .callByKey(indexClass.get, key, { selector })
    .catch((error: unknown) => {
      if (!isIndexError(error, "NO_VERSION")) throw error;
      return undefined;
    });
  return found === undefined
    ? positionOfKey(key)
    : positionAfterVersion(key, found.version.sequence);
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
