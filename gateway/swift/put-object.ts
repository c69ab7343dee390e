/** PUT, COPY and POST of an object. */

import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { DYNAMIC_MANIFEST, STATIC_MANIFEST } from "../../client/s3/protocol/object-headers.ts";
import { formatHttpDate } from "../../client/s3/protocol/timestamp.ts";
import { decodeUri, encodeUri } from "../../client/s3/protocol/uri.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { privateAcl } from "../s3/access/acl.ts";
import { ANY_SUFFIX, hasExceptions } from "../s3/access/policy.ts";
import { UploadBody, uploadLength } from "../s3/body/upload-body.ts";
import type { Headers, S3Response } from "../s3/handlers/call.ts";
import { MAX_UPLOAD_BYTES } from "../s3/handlers/put-object.ts";
import { getAccessSettings } from "../s3/handlers/stored-settings.ts";
import { quoteEtag, readRange, unquoteEtag } from "../s3/protocol/conditions.ts";
import { describeSegments } from "../service/static-manifest.ts";
import { isServiceError } from "../service-error.ts";
import { readReplication, readSite } from "../store/bucket-replication.ts";
import { MIN_TRANSFER_BYTES } from "../ticket.ts";
import { putWithArchive } from "./archive.ts";
import { type SwiftCall, UNSIGNED } from "./call.ts";
import { toByteRange } from "./get-object.ts";
import { manifestBytes, openContent, storedContent, wantsManifest } from "./large-objects.ts";
import { authorizeListing, MAX_LISTING_LIMIT } from "./listing.ts";
import { authorizeNesting, checkManifestCopy, receiveManifest } from "./manifest.ts";
import { accountOfOwner, type ObjectPath, ownerOfAccount, readObjectHeader } from "./names.ts";
import {
  readDynamicManifest,
  readExpiry,
  readStoredHeaders,
  type StoredHeaders,
  toResponseHeaders,
  withoutReplaced,
} from "./object-headers.ts";
import {
  authorizeDelete,
  authorizeWrite,
  encryptionOfCopy,
  type FoundObject,
  findObject,
  type NewObject,
  type ObjectRef,
  readStored,
  type StoredObject,
  storeObject,
  withUpload,
} from "./objects.ts";
import { findPart, requirePartRange } from "./parts.ts";
import { readBoolean } from "./settings.ts";
import { SwiftError, unsupported } from "./swift-error.ts";

export async function putObject(call: SwiftCall): Promise<S3Response> {
  const { key, query } = call.route;
  const bucket = await call.container();
  const versionId = query.get("version-id");
  if (versionId !== undefined) {
    // Makes an old version current again.
    checkNoBody(call);
    const source = await findObject(call, { bucket, key, versionId });
    return created(await copy(call, source, { bucket, key }, true));
  }
  const object = readNewObject(call, { bucket, key });
  if (query.get("multipart-manifest") === "put") return await putManifest(call, object);
  if (object.headers.has(DYNAMIC_MANIFEST)) await authorizeSegments(call, object);
  const size = uploadLength(call.headers, UNSIGNED);
  const source = new UploadBody(call.body, {
    payload: UNSIGNED,
    length: size,
    declared: {},
    maxBytes: MAX_UPLOAD_BYTES,
    clock: call.gateway.clock,
  });
  return created(await putWithArchive(call, object, { source, size, etag: readEtag(call) }));
}

function readNewObject(
  { headers, nowMs }: SwiftCall,
  { bucket, key }: ObjectRef,
  inherited?: StoredHeaders,
): NewObject {
  const { "if-none-match": noneMatch } = headers;
  if (noneMatch !== undefined && noneMatch !== "*") throw unsupported("If-None-Match other than *");
  return {
    bucket,
    key,
    headers: readStoredHeaders(key, headers, inherited),
    expiresAtMs: readExpiry(headers, nowMs),
    isExclusive: noneMatch === "*",
  };
}

function readEtag({ headers: { etag } }: SwiftCall): string | undefined {
  return etag ? unquoteEtag(etag).toLowerCase() : undefined;
}

function created({ newVersion, version, modifiedAtMs }: StoredObject, more?: Headers): S3Response {
  const { largeObject } = newVersion.extras ?? {};
  const headers: Record<string, string> = {
    etag: largeObject === undefined ? newVersion.etag : quoteEtag(largeObject.etag),
    "last-modified": formatHttpDate(modifiedAtMs),
  };
  if (!version.isNull) headers["x-object-version-id"] = formatVersionId(version);
  return { status: 201, headers: more === undefined ? headers : { ...more, ...headers } };
}

/**
 * The writer of a dynamic manifest must be able to read its segments. Otherwise it could read them
 * through a temporary URL for the manifest, which acts as the account's owner.
 */
async function authorizeSegments(
  call: SwiftCall,
  { bucket: { owner }, headers }: Pick<NewObject, "bucket" | "headers">,
): Promise<void> {
  const manifest = readDynamicManifest(headers);
  if (manifest === undefined || call.hasFullControl(owner)) return;
  const { container, key: prefix } = manifest;
  const parent = await call.container(container, owner);
  authorizeListing(call, parent, { prefix, limit: MAX_LISTING_LIMIT });
  for (const key of [prefix, prefix + ANY_SUFFIX]) {
    call.authorize(parent, "s3:GetObject", { key, objectAcl: privateAcl(owner) });
  }
  const { identityPolicies } = call.principal.resolve(owner, parent);
  const policies = [...identityPolicies, getAccessSettings(parent).policy];
  if (policies.some((policy) => policy !== undefined && hasExceptions(policy, "s3:GetObject"))) {
    call.requireFullControl("write a dynamic manifest whose segments a policy restricts", owner);
  }
}

async function putManifest(call: SwiftCall, object: NewObject): Promise<S3Response> {
  if (object.headers.has(DYNAMIC_MANIFEST)) throw bothManifests();
  authorizeWrite(call, object);
  const segments = await receiveManifest(call, object);
  authorizeNesting(call, object, segments);
  const largeObject = describeSegments(segments);
  if (!Number.isSafeInteger(largeObject.size))
    throw new SwiftError(413, "The object is too large.");
  if ((readEtag(call) ?? largeObject.etag) !== largeObject.etag) {
    throw new SwiftError(
      422,
      `The ETag header does not match the manifest's, ${largeObject.etag}.`,
    );
  }
  const headers = new Map([...object.headers, [STATIC_MANIFEST, "True"]]);
  const json = utf8(JSON.stringify(segments));
  return await withUpload([json], json.byteLength, async (upload) =>
    created(await putWithArchive(call, { ...object, headers, largeObject }, upload)),
  );
}

function bothManifests(): SwiftError {
  return new SwiftError(400, "A static large object cannot have X-Object-Manifest.");
}

/** Handles COPY with Destination, and PUT with X-Copy-From. */
export async function copyObject(call: SwiftCall): Promise<S3Response> {
  const { route, request, headers } = call;
  checkNoBody(call);
  const isPut = request.method === "PUT";
  const header = isPut ? "x-copy-from" : "destination";
  const account = headers[`${header}-account`];
  const other: ObjectPath & { readonly owner: string } = {
    ...readObjectHeader(header, headers[header]),
    owner: account === undefined ? route.owner : ownerOfAccount(decodeUri(account)),
  };
  const [from, to] = isPut ? [other, route] : [route, other];
  const source = await findObject(call, {
    bucket: await call.container(from.container, from.owner),
    key: from.key,
    versionId: route.query.get("version-id"),
  });
  const target = { bucket: await call.container(to.container, to.owner), key: to.key };
  const stored = await copy(call, source, target, wantsManifest(call));
  const metadata = Object.entries(toResponseHeaders(stored.newVersion.metadata.headers));
  return created(stored, {
    ...Object.fromEntries(metadata.filter(([name]) => name.startsWith("x-object-meta-"))),
    "x-copied-from": encodeUri(`${from.container}/${from.key}`),
    "x-copied-from-account": encodeUri(accountOfOwner(from.owner)),
    "x-copied-from-last-modified": formatHttpDate(source.version.modifiedAtMs),
  });
}

function checkNoBody({ headers }: SwiftCall): void {
  if (Number(headers["content-length"] ?? 0) === 0) return;
  throw new SwiftError(400, "Copy requests require a zero byte body.");
}

/** The copy of a large object is a plain object, unless `copiesManifest` is set. */
async function copy(
  call: SwiftCall,
  source: FoundObject,
  target: ObjectRef,
  copiesManifest: boolean,
): Promise<StoredObject> {
  const { range: rangeHeader, "x-fresh-metadata": fresh } = call.headers;
  const { headers } = source.content.metadata;
  const inherited = readBoolean(fresh) ? withoutReplaced(headers) : new Map(headers);
  const largeObject = copiesManifest ? source.version.extras?.largeObject : undefined;
  const dynamicManifest = copiesManifest ? headers.get(DYNAMIC_MANIFEST) : undefined;
  if (dynamicManifest === undefined) inherited.delete(DYNAMIC_MANIFEST);
  else inherited.set(DYNAMIC_MANIFEST, dynamicManifest);
  if (largeObject === undefined) inherited.delete(STATIC_MANIFEST);
  else if (rangeHeader !== undefined) throw unsupported("Copying a range of a manifest");
  const encryption = encryptionOfCopy(source, target.bucket);
  const requestedObject = readNewObject(call, target, inherited);
  // An expiry time applies to the current object, so a copy of a specific version has none.
  const keepsExpiry = !readBoolean(fresh) && source.versionId === undefined;
  const expiresAtMs =
    requestedObject.expiresAtMs ?? (keepsExpiry ? source.version.extras?.expiresAtMs : undefined);
  const object = { ...requestedObject, expiresAtMs, largeObject, encryption, source };
  if (largeObject !== undefined && object.headers.has(DYNAMIC_MANIFEST)) throw bothManifests();
  await authorizeSegments(call, object);
  await call.ticket.reserve(0, 2 * MIN_TRANSFER_BYTES + manifestBytes(source));
  if (largeObject !== undefined) {
    authorizeWrite(call, object);
    await checkManifestCopy(call, source, target);
  }
  const content = copiesManifest ? storedContent(call, source) : await openContent(call, source);
  const part = await findPart(call, source);
  const requested = part ? requirePartRange(part) : readRange(rangeHeader, content.size);
  if (rangeHeader !== undefined && requested === undefined) {
    throw new SwiftError(400, "The Range of a copy must be a single byte range.");
  }
  const range = toByteRange(requested ?? { first: 0, last: content.size - 1 });
  return await withUpload(whileConnected(call, content.read(range)), range.length, (upload) =>
    putWithArchive(call, object, { ...upload, etag: readEtag(call) }),
  );
}

/** Nested manifests can have billions of segments, so a copy must not outlive its connection. */
async function* whileConnected({ body }: SwiftCall, chunks: AsyncIterable<Uint8Array>) {
  for await (const chunk of chunks) {
    if (body.readableAborted) throw new SwiftError(400, "The connection was closed.");
    yield chunk;
  }
}

/**
 * Replaces the metadata and the expiry time of the current version, without copying its data. In
 * S3, that takes a copy of the object to itself, and the deletion of the version that it replaces.
 * A replicated bucket gets a new version instead, because a replica never changes its metadata
 * (invariant X33). If the cached bucket predates replication, the commit is retried (invariant G1).
 */
export async function postObject(call: SwiftCall): Promise<S3Response> {
  const { objects } = call.gateway;
  const { key } = call.route;
  const bucket = await call.container();
  const { headers: requested, expiresAtMs } = readNewObject(call, { bucket, key });
  await authorizeSegments(call, { bucket, headers: requested });
  // Every check depends on the version, so each attempt makes them all.
  const guard = call.guard(bucket, () => {});
  await objects.commit(guard, async (current) => {
    const source = await findObject(call, { bucket: current, key }, { writeTo: current });
    const { version, content } = source;
    const headers = readStoredHeaders(key, call.headers, withoutReplaced(content.metadata.headers));
    const encryption = encryptionOfCopy(source, current);
    const largeObject = version.extras?.largeObject;
    const changes = { headers, expiresAtMs };
    const object = {
      bucket: current,
      key,
      largeObject,
      encryption,
      source,
      original: source,
      ...changes,
    };
    authorizeWrite(call, object);
    const isPreserved = current.versioning === "enabled" || !version.isNull;
    if (isPreserved) authorizeDelete(call, { ...source, versionId: formatVersionId(version) });
    if (largeObject && headers.has(DYNAMIC_MANIFEST)) throw bothManifests();
    if (readSite(current) ?? readReplication(current)) await postAsCopy(call, source, object);
    else await objects.replaceHeaders(current, source, changes);
  });
  return { status: 202 };
}

async function postAsCopy(call: SwiftCall, source: FoundObject, object: NewObject): Promise<void> {
  await call.ticket.reserve(0, 2 * MIN_TRANSFER_BYTES);
  const chunks = whileConnected(call, readStored(call, source));
  const { size } = source.version.summary;
  await withUpload(chunks, size, (upload) => storeObject(call, object, upload)).catch((cause) => {
    if (!isServiceError(cause, "PRECONDITION_FAILED")) throw cause;
    throw new SwiftError(409, "The object changed during the copy. Try again.", { cause });
  });
}
