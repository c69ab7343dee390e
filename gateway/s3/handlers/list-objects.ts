/** ListObjects in both versions, and ListObjectVersions. */
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterKey,
  positionAfterPrefix,
  positionAfterVersion,
  positionOfKey,
  positionOfPrefix,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import type { IndexedVersion } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { decodeListed } from "../../../cluster/client/class/bucket-index/listed-items.ts";
import type { Bucket } from "../../store/buckets.ts";
import { collectPages } from "../../store/listing.ts";
import { isRefused } from "../../store/operation.ts";
import { CHECKSUM_ALGORITHMS } from "../body/checksums.ts";
import { CHECKSUM_TYPES } from "../protocol/checksum-xml.ts";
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
import { type Answer, document } from "./answer.ts";
import type { Call } from "./call.ts";
import type { Users } from "./gateway.ts";
import { versionIdOf, whichVersion } from "./version-id.ts";

export async function listObjects(call: Call): Promise<Answer> {
  const bucket = await call.allowedBucket();
  const query = readObjectsQuery(call.query);
  const { users } = call.gateway;
  const { items, isComplete } = await collectPages(bucket, {
    ...query,
    from: positionAfter(query.after),
    async ask(position, page) {
      const { items, ...end } = await bucket.index.at(indexClass.list, position, page);
      return { items: decodeListed(items), ...end };
    },
  });
  const entries: ListedObject[] = [];
  const groups: string[] = [];
  for (const item of items) {
    if (item.type === "group") groups.push(item.prefix);
    else entries.push(listedObject(item.key, item, users));
  }
  const last = isComplete ? undefined : items.at(-1);
  return document(
    objectsXml(bucket.name, query, { entries, groups, next: last && cursorOf(last) }),
  );
}

export async function listObjectVersions(call: Call): Promise<Answer> {
  const bucket = await call.allowedBucket();
  const query = readVersionsQuery(call.query);
  const { users } = call.gateway;
  const { items, isComplete } = await collectPages(bucket, {
    ...query,
    from: await positionAfterVersionCursor(bucket, query.after),
    ask: (position, page) => bucket.index.at(indexClass.listVersions, position, page),
  });
  const entries: ListedVersion[] = [];
  const groups: string[] = [];
  for (const item of items) {
    if (item.type === "group") groups.push(item.prefix);
    else entries.push(listedVersion(item, users));
  }
  const last = isComplete ? undefined : items.at(-1);
  const next = last && {
    ...cursorOf(last),
    versionId: last.type === "group" ? undefined : versionIdOf(last.version),
  };
  return document(versionsXml(bucket.name, query, { entries, groups, next }));
}

function positionAfter(cursor: Cursor | undefined): IndexPosition | undefined {
  if (cursor === undefined) return positionOfPrefix("");
  return cursor.isGroup ? positionAfterPrefix(cursor.key) : positionAfterKey(cursor.key);
}

async function positionAfterVersionCursor(
  bucket: Bucket,
  cursor: VersionCursor | undefined,
): Promise<IndexPosition | undefined> {
  if (cursor?.versionId === undefined) return positionAfter(cursor);
  const { key, versionId } = cursor;
  const which = whichVersion(versionId);
  if (which.type === "sequence") return positionAfterVersion(key, which.sequence);
  // Where the null version stands only the index knows. If it has gone, better list some versions twice than none of the rest.
  const found = await bucket.index.atKey(indexClass.get, key, { which }).catch((error: unknown) => {
    if (!isRefused(error, "NO_VERSION")) throw error;
    return undefined;
  });
  return found === undefined
    ? positionOfKey(key)
    : positionAfterVersion(key, found.version.sequence);
}

type Item =
  | { readonly type: "group"; readonly prefix: string }
  | { readonly type: "object" | "version"; readonly key: string };

function cursorOf(item: Item): Cursor {
  if (item.type === "group") return { key: item.prefix, isGroup: true };
  return { key: item.key, isGroup: false };
}

export function ownerOf(id: string, users: Users): Owner {
  return { id, displayName: users.byId(id)?.displayName ?? id };
}

/** By what the index says of them. */
const SHOWN_CHECKSUMS: ReadonlyMap<string, ListedObject["checksum"]> = new Map(
  CHECKSUM_ALGORITHMS.flatMap((algorithm) =>
    CHECKSUM_TYPES.map((type) => [`${algorithm} ${type}`, { algorithm, type }] as const),
  ),
);

function listedObject(
  key: string,
  { shown, modifiedMs }: Pick<IndexedVersion, "shown" | "modifiedMs">,
  users: Users,
): ListedObject {
  const { etag, size, storageClass, owner: id, checksum } = shown;
  return {
    key,
    modifiedMs,
    etag,
    size,
    storageClass,
    owner: ownerOf(id, users),
    checksum: SHOWN_CHECKSUMS.get(checksum),
  };
}

function listedVersion(
  { key, version, isCurrent }: { key: string; version: IndexedVersion; isCurrent: boolean },
  users: Users,
): ListedVersion {
  const place = { versionId: versionIdOf(version), isLatest: isCurrent };
  const { isDeleteMarker, modifiedMs, shown } = version;
  if (!isDeleteMarker) return { ...place, ...listedObject(key, version, users), isDeleteMarker };
  return { ...place, key, modifiedMs, owner: ownerOf(shown.owner, users), isDeleteMarker };
}
