/** Creates, configures, lists and deletes containers. A container is a bucket. */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { MAX_PAGE_ITEMS } from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { formatHttpDate } from "../../client/s3/protocol/timestamp.ts";
import { decodeUri } from "../../client/s3/protocol/uri.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { privateAcl } from "../s3/access/acl.ts";
import { type Headers, NO_CONTENT, type S3Response } from "../s3/handlers/call.ts";
import { getAccessSettings, storedAcl } from "../s3/handlers/stored-settings.ts";
import { quoteEtag } from "../s3/protocol/conditions.ts";
import { hasObjectLock } from "../service/object-lock.ts";
import { isServiceError } from "../service-error.ts";
import { formatRequester } from "../store/bucket-changes.ts";
import { getBucketQuota, storedSwiftSettings } from "../store/bucket-quota.ts";
import type { BucketSetting } from "../store/bucket-record.ts";
import type { Bucket } from "../store/buckets.ts";
import { isIndexError } from "../store/operation.ts";
import { DEFAULT_MAX_BUCKETS, tenantOf } from "../users/user.ts";
import { STORAGE_POLICY } from "./account.ts";
import { findContainer, type SwiftCall } from "./call.ts";
import { checkGrantees, isPublicContainerAcl, normalizeAcl } from "./container-acl.ts";
import {
  formatListingTime,
  formatTimestamp,
  type IndexEntry,
  type ListingRow,
  listEntries,
  listingResponse,
  negotiateType,
  readListingQuery,
} from "./listing.ts";
import { checkContainerName } from "./names.ts";
import { DEFAULT_CONTENT_TYPE, DELETE_MARKER_TYPE } from "./object-headers.ts";
import {
  applyChanges,
  domainSettingOf,
  getContainerSettings,
  HISTORY_LOCATION,
  isAccessSetting,
  NO_SETTINGS,
  READ_ACL,
  readBoolean,
  readChanges,
  type Settings,
  VERSIONS_LOCATION,
  visibleSettings,
  WRITE_ACL,
} from "./settings.ts";
import { SwiftError, unsupported } from "./swift-error.ts";

const EMPTY_MD5 = "d41d8cd98f00b204e9800998ecf8427e";

export async function headContainer(call: SwiftCall): Promise<S3Response> {
  const bucket = await call.container();
  call.authorize(bucket, "s3:ListBucket");
  return { status: 204, headers: await containerHeaders(call, bucket) };
}

export async function listObjects(call: SwiftCall): Promise<S3Response> {
  const query = readListingQuery(call.route.query);
  const type = negotiateType(call, query.hasAllVersions ? ["application/json"] : undefined);
  const bucket = await call.container();
  const entries = await listEntries(call, bucket, query);
  const rows = entries.map((entry) => toRow(entry, query.hasAllVersions));
  // Permission to list a prefix does not cover the totals and metadata of the whole container.
  const headers = call.isAllowed(bucket, "s3:ListBucket")
    ? await containerHeaders(call, bucket)
    : {};
  return listingResponse({ type, root: "container", name: bucket.name, rows }, headers);
}

function toRow({ name, version, isCurrent }: IndexEntry, hasAllVersions: boolean): ListingRow {
  if (version === undefined) return { subdir: name };
  const { summary, extras, isDeleteMarker, modifiedAtMs } = version;
  const { largeObject, contentType = DEFAULT_CONTENT_TYPE } = extras ?? {};
  return {
    name,
    hash: isDeleteMarker ? EMPTY_MD5 : summary.etag,
    bytes: largeObject?.size ?? summary.size,
    content_type: isDeleteMarker ? DELETE_MARKER_TYPE : decodeHeaderValue(contentType),
    last_modified: formatListingTime(modifiedAtMs),
    slo_etag: largeObject && quoteEtag(largeObject.etag),
    version_id: hasAllVersions ? formatVersionId(version) : undefined,
    is_latest: hasAllVersions ? isCurrent : undefined,
  };
}

/** A header value has one character per byte, and Swift clients send UTF-8. */
function decodeHeaderValue(value: string): string {
  return Buffer.from(value, "latin1").toString();
}

async function containerHeaders(call: SwiftCall, bucket: Bucket): Promise<Headers> {
  const { objects, bytes } = await call.gateway.buckets.usage(bucket);
  const { versioning, createdMs } = bucket;
  const { bytesMax, objectsMax } = getBucketQuota(bucket);
  const settings = call.gateway.swift.keys.open(bucket.owner, getContainerSettings(bucket));
  return {
    ...visibleSettings(settings, call.hasFullControl()),
    ...(bytesMax !== undefined && { "x-container-meta-quota-bytes": String(bytesMax) }),
    ...(objectsMax !== undefined && { "x-container-meta-quota-count": String(objectsMax) }),
    ...(versioning !== "off" && {
      "x-versions-enabled": versioning === "enabled" ? "True" : "False",
    }),
    "x-container-object-count": String(objects),
    "x-container-bytes-used": String(bytes),
    "x-storage-policy": STORAGE_POLICY,
    "x-timestamp": formatTimestamp(createdMs),
    "last-modified": formatHttpDate(createdMs),
    "accept-ranges": "bytes",
  };
}

interface ContainerChanges {
  readonly settings: Settings;
  readonly isVersioned: boolean | undefined;
}

function readContainerChanges({ headers, route }: SwiftCall): ContainerChanges {
  const { "x-storage-policy": policy, "x-versions-enabled": versioning } = headers;
  if (policy && policy.toUpperCase() !== STORAGE_POLICY) {
    throw unsupported(`Storage policy ${JSON.stringify(policy)}`);
  }
  const settings = readChanges("container", headers);
  for (const name of [READ_ACL, WRITE_ACL]) {
    const acl = settings.get(name);
    if (acl !== undefined) settings.set(name, normalizeAcl(name, acl));
  }
  const locations = [VERSIONS_LOCATION, HISTORY_LOCATION];
  const [location, conflicting] = locations.flatMap((name) => settings.get(name) || []);
  if (conflicting !== undefined) {
    throw new SwiftError(400, "Specify either X-Versions-Location or X-History-Location.");
  }
  if (location !== undefined) checkContainerName(decodeUri(location));
  if (location !== undefined && decodeUri(location) === route.container) {
    throw new SwiftError(400, "A container cannot be its own archive container.");
  }
  // The two headers are modes of one setting, so changing either replaces the other.
  if (locations.some((name) => settings.has(name))) {
    for (const name of locations) settings.set(name, settings.get(name) ?? "");
  }
  return { settings, isVersioned: versioning === undefined ? undefined : readBoolean(versioning) };
}

/** Authorizes the changes to `bucket`, or to a container that is about to be created. */
function authorizeChanges(call: SwiftCall, changes: ContainerChanges, bucket?: Bucket): void {
  const authorize = (action: Parameters<SwiftCall["authorize"]>[1]) =>
    bucket ? call.authorize(bucket, action) : call.authorizeInAccount(action, call.route.container);
  if (changes.isVersioned !== undefined) authorize("s3:PutBucketVersioning");
  const actions = new Set<Parameters<typeof authorize>[0]>();
  for (const name of changes.settings.keys()) {
    const isLocation = name === VERSIONS_LOCATION || name === HISTORY_LOCATION;
    if (isAccessSetting(name) || isLocation || name.startsWith("x-container-meta-quota-")) {
      call.requireFullControl(`change ${name}`);
    }
    if (isAccessSetting(name)) actions.add("s3:PutBucketAcl");
    else if (isLocation) actions.add("s3:PutBucketVersioning");
    else if (name.startsWith("x-container-meta-access-control-")) actions.add("s3:PutBucketCORS");
    else actions.add("s3:PutBucketTagging");
  }
  for (const action of actions) authorize(action);
}

/** Checks the grantees of new ACLs, and binds their Keystone names to the account's domain. */
function resolveAcls(
  { gateway, principal: { project }, route: { owner } }: SwiftCall,
  changes: Settings,
): Settings {
  const { users } = gateway;
  const { tempAuth, keystone } = gateway.swift;
  const domain = project?.owner === owner ? project.domain : undefined;
  const resolved = new Map(changes);
  for (const name of [READ_ACL, WRITE_ACL]) {
    const acl = changes.get(name);
    if (acl === undefined) continue;
    checkGrantees(acl, { owner, users, tempAuth, domain, hasKeystone: keystone !== undefined });
    resolved.set(domainSettingOf(name), domain ?? "");
  }
  return resolved;
}

/** Returns the container's new settings. Throws if they conflict with its other settings. */
function resolveSettings(
  call: SwiftCall,
  { settings, isVersioned }: ContainerChanges,
  bucket?: Bucket,
): Settings {
  const { keys } = call.gateway.swift;
  const { owner } = call.route;
  const current = bucket ? keys.open(owner, getContainerSettings(bucket)) : NO_SETTINGS;
  const next = keys.seal(owner, applyChanges("container", current, resolveAcls(call, settings)));
  const hasArchive = next.has(VERSIONS_LOCATION) || next.has(HISTORY_LOCATION);
  const setsArchive = settings.has(VERSIONS_LOCATION);
  if (hasArchive && (isVersioned ?? (setsArchive && bucket?.versioning === "enabled"))) {
    throw new SwiftError(
      400,
      "A container with X-Versions-Enabled cannot have an archive container.",
    );
  }
  if (bucket === undefined) return next;
  if (isVersioned === false && hasObjectLock(bucket)) {
    throw new SwiftError(409, "Versioning cannot be suspended, because object lock is enabled.");
  }
  const { ownership, publicAccessBlock } = getAccessSettings(bucket);
  const acls = [READ_ACL, WRITE_ACL].flatMap((name) => settings.get(name) || []);
  if (acls.length > 0 && ownership === "BucketOwnerEnforced") {
    throw new SwiftError(400, "The bucket's BucketOwnerEnforced setting disables ACLs.");
  }
  const { blockPublicAcls, ignorePublicAcls } = publicAccessBlock ?? {};
  if ((blockPublicAcls || ignorePublicAcls) && acls.some(isPublicContainerAcl)) {
    throw new SwiftError(403, "The bucket's public access block disables public ACLs.");
  }
  return next;
}

export async function putContainer(call: SwiftCall): Promise<S3Response> {
  const changes = readContainerChanges(call);
  const isCreated = await ensureContainer(call, call.route.container, changes);
  const remaining = isCreated ? { ...changes, settings: NO_SETTINGS } : changes;
  await updateContainer(call, await call.container(), remaining);
  return { status: isCreated ? 201 : 202 };
}

/** Creates a container unless it exists, and returns whether it did. */
export async function ensureContainer(
  call: SwiftCall,
  name: string,
  changes: ContainerChanges = { settings: NO_SETTINGS, isVersioned: undefined },
): Promise<boolean> {
  const { gateway } = call;
  const { owner } = call.route;
  call.authorizeInAccount("s3:CreateBucket", name);
  if ((await findContainer(gateway, owner, name)) !== undefined) return false;
  authorizeChanges(call, changes);
  const settings = new Map<BucketSetting, Uint8Array>([
    ["acl", encode(storedAcl, privateAcl(owner))],
    ["swift", encode(storedSwiftSettings, resolveSettings(call, changes))],
  ]);
  const bucketsMax = gateway.users.byId(owner)?.bucketsMax ?? DEFAULT_MAX_BUCKETS;
  try {
    await gateway.quotas.checkAllowance(gateway.users.byId(owner));
    await gateway.buckets.create({
      tenant: tenantOf(owner),
      name,
      owner,
      settings,
      bucketsMax,
      author: formatRequester(owner, call.request.remoteAddress),
    });
    return true;
  } catch (error) {
    if (isServiceError(error, "BUCKET_ALREADY_OWNED")) return false;
    throw error;
  }
}

export async function postContainer(call: SwiftCall): Promise<S3Response> {
  const changes = readContainerChanges(call);
  const bucket = await call.container();
  const isEmpty = changes.settings.size === 0 && changes.isVersioned === undefined;
  if (isEmpty) call.authorize(bucket, "s3:PutBucketTagging");
  await updateContainer(call, bucket, changes);
  return NO_CONTENT;
}

async function updateContainer(call: SwiftCall, bucket: Bucket, changes: ContainerChanges) {
  const { objects, buckets } = call.gateway;
  const { settings, isVersioned } = changes;
  const guard = call.guard(bucket, (current) => {
    authorizeChanges(call, changes, current);
    resolveSettings(call, changes, current);
  });
  if (settings.size > 0) {
    await objects.configure(guard, (current) =>
      buckets.set(
        current,
        "swift",
        encode(storedSwiftSettings, resolveSettings(call, changes, current)),
      ),
    );
  }
  if (isVersioned === undefined) return;
  await objects.configure(guard, async (current) => {
    if (!isVersioned && current.versioning === "off") return;
    await buckets.setVersioning(current, isVersioned ? "enabled" : "suspended");
  });
}

export async function deleteContainer(call: SwiftCall): Promise<S3Response> {
  await removeContainer(call, await call.container());
  return NO_CONTENT;
}

export async function removeContainer(call: SwiftCall, bucket: Bucket): Promise<void> {
  const { objects, buckets } = call.gateway;
  const guard = call.guard(bucket, (current) => call.authorize(current, "s3:DeleteBucket"));
  await objects.configure(guard, async (current) => {
    await removeExpiredObjects(call, current);
    await buckets.remove(current);
  });
}

/**
 * Listings omit expired objects, so a client cannot delete them before it deletes their container.
 * This deletes up to one page of them from each shard that holds only expired objects.
 */
async function removeExpiredObjects(call: SwiftCall, bucket: Bucket): Promise<void> {
  const { id, index, owner } = bucket;
  for await (const { header } of index.shards()) {
    if (header.counts.keys === 0) continue;
    const query = { bucket: id, from: undefined, limit: MAX_PAGE_ITEMS };
    const { due } = await index.callAt(indexClass.dueExpirations, header.from, query);
    if (due.length < header.counts.keys) return;
    await call.mapBatched(due, ({ key, sequence }) =>
      call.gateway.buckets
        .mutate(bucket, indexClass.removeExpired, key, { sequence, owner })
        .catch((error: unknown) => {
          if (!isIndexError(error, "PRECONDITION", "NO_VERSION", "CLOCK_SKEW")) throw error;
        }),
    );
  }
}
