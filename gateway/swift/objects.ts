/** Authorized reads and writes of single objects, from which the handlers are composed. */
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type {
  IndexedVersion,
  VersionExtras,
} from "../../client/class/bucket-index/index-values.ts";
import {
  formatVersionId,
  type VersionIdFields,
} from "../../client/class/bucket-index/version-id.ts";
import { REDIRECT_HEADER } from "../../client/s3/protocol/object-headers.ts";
import type { ByteRange } from "../../client/striping.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { privateAcl } from "../s3/access/acl.ts";
import type { OperationParameters } from "../s3/access/operation-parameters.ts";
import { ChunkQueue } from "../s3/body/upload-body.ts";
import { MAX_UPLOAD_BYTES } from "../s3/handlers/put-object.ts";
import { readObjectAcl, storedAcl } from "../s3/handlers/stored-settings.ts";
import { describeEncryption } from "../s3/protocol/encryption.ts";
import { parseVersionId } from "../s3/protocol/names.ts";
import { storedTags, tagMap } from "../s3/protocol/tagging.ts";
import { keyIdOf } from "../service/encryption.ts";
import type { ByteSource } from "../service/object-data.ts";
import { hasObjectLock } from "../service/object-lock.ts";
import type {
  CommitGuard,
  NewVersion,
  VersionContent,
  WriteTarget,
} from "../service/object-service.ts";
import { getClassSetting } from "../service/storage-classes.ts";
import { readSwiftQuota } from "../store/bucket-quota.ts";
import { type Bucket, cachePerBucket } from "../store/buckets.ts";
import type { AccessDetails, SwiftCall } from "./call.ts";
import { rejectNul } from "./names.ts";
import { DELETE_MARKER_TYPE, type StoredHeaders } from "./object-headers.ts";
import { SwiftError } from "./swift-error.ts";

const NO_TAGS = encode(storedTags, []);

export interface ObjectRef {
  readonly bucket: Bucket;
  readonly key: string;
  readonly versionId?: string | undefined;
}

export interface FoundObject extends ObjectRef {
  readonly version: IndexedVersion;
  readonly content: VersionContent;
}

function objectNotFound(marker?: VersionIdFields): SwiftError {
  const headers = marker
    ? { "x-object-version-id": formatVersionId(marker), "content-type": DELETE_MARKER_TYPE }
    : {};
  return new SwiftError(404, "The object does not exist.", { headers });
}

/** Looks up a version and checks that the requester may read it. */
export async function findObject(
  call: SwiftCall,
  ref: ObjectRef,
  { writeTo }: Pick<AccessDetails, "writeTo"> = {},
): Promise<FoundObject> {
  const { bucket, key, versionId } = ref;
  const action = versionId === undefined ? "s3:GetObject" : "s3:GetObjectVersion";
  const found = await call.gateway.objects.lookUp(bucket, key, parseVersionId(versionId));
  const parameters = { versionId };
  if (found?.content === undefined) {
    call.authorizeMissing(bucket, action, { key, parameters, writeTo });
    throw objectNotFound(versionId === undefined ? undefined : found?.version);
  }
  const { version, content } = found;
  call.authorize(bucket, action, {
    key,
    objectAcl: readObjectAcl(bucket, content.details.acl),
    objectTags: () => tagMap(decode(storedTags, content.details.tags)),
    parameters,
    writeTo,
  });
  rejectCustomerKeyObject(content);
  return { bucket, key, versionId, version, content };
}

/** Swift cannot carry a customer key, and S3 needs that key even for the object's metadata. */
function rejectCustomerKeyObject({ metadata }: VersionContent): void {
  if (metadata.envelope?.mode !== "SSE-C") return;
  throw new SwiftError(400, "The object is encrypted with a customer key (SSE-C). Use S3 instead.");
}

/**
 * Reads the stored bytes of a version. It is looked up again, because data is protected from
 * garbage collection only if the read began before the lookup (invariant G7).
 */
export async function* readStored(
  { gateway: { objects }, ticket }: SwiftCall,
  { bucket, key, version }: FoundObject,
  range: ByteRange = { offset: 0, length: version.summary.size },
): AsyncGenerator<Uint8Array> {
  const { body } = await objects.read(ticket, async () => {
    const found = await objects.lookUp(bucket, key, {
      type: "sequence",
      sequence: version.sequence,
    });
    if (found?.content !== undefined) return { bucket, range, ...found.content };
    throw new SwiftError(409, "The object was replaced while it was being read. Try again.");
  });
  if (body instanceof Uint8Array) yield body;
  else yield* body;
}

export interface NewObject
  extends Pick<VersionExtras, "expiresAtMs" | "largeObject">,
    Pick<AccessDetails, "writeTo"> {
  readonly bucket: Bucket;
  readonly key: string;
  readonly headers: StoredHeaders;
  /** For If-None-Match: *. */
  readonly isExclusive?: boolean;
  readonly encryption?: WriteTarget["encryption"];
  /** The object whose data is copied. */
  readonly source?: FoundObject;
  /** For a POST: the current version, whose owner, ACL, tags and storage class are kept. */
  readonly original?: FoundObject;
}

/** Swift cannot request encryption, so a copy keeps its source's. KMS keys stay in their tenant. */
export function encryptionOfCopy(source: FoundObject, target: Bucket): NewObject["encryption"] {
  const { envelope } = source.content.metadata;
  if (envelope === undefined) return undefined;
  const keepsKey = envelope.mode === "SSE-KMS" && source.bucket.tenant === target.tenant;
  return keepsKey ? { mode: "SSE-KMS", keyId: keyIdOf(envelope) } : { mode: "SSE-S3" };
}

/** Returns the parameters of the PutObject or CopyObject that would store the same object. */
function describeWrite(object: NewObject): OperationParameters {
  const { headers, isExclusive, encryption, source, original } = object;
  const keepsHeaders =
    source !== undefined && isDeepStrictEqual(headers, source.content.metadata.headers);
  return {
    createsObject: true,
    condition: isExclusive ? { ifNoneMatch: "*" } : undefined,
    copySource: source,
    metadataDirective: source && (keepsHeaders ? "COPY" : "REPLACE"),
    encryption: encryption && describeEncryption(encryption),
    storageClass: storageClassOf(object),
    tags: original && decode(storedTags, original.content.details.tags),
    redirectLocation: headers.get(REDIRECT_HEADER),
  };
}

function storageClassOf({ bucket, original }: NewObject): string {
  return original?.version.summary.storageClass ?? getClassSetting(bucket).name;
}

/** Authorizes a write, and returns the guard that authorizes it again when it commits. */
export function authorizeWrite(call: SwiftCall, object: NewObject): CommitGuard {
  const { bucket, key, expiresAtMs, writeTo } = object;
  const parameters = describeWrite(object);
  return call.guard(bucket, (current) => {
    call.authorize(current, "s3:PutObject", { key, parameters, writeTo });
    if (expiresAtMs === undefined) return;
    call.authorize(current, "s3:DeleteObject", { key, writeTo });
    if (hasObjectLock(current)) {
      throw new SwiftError(409, "Objects cannot expire in a container that has object lock.");
    }
  });
}

/** A body that computes its MD5 as it is read. */
export interface Upload {
  readonly source: ByteSource & { finish(): Promise<{ size: number; md5: string }> };
  readonly size: number | undefined;
  /** The ETag that the client expects, in lowercase. */
  readonly etag?: string | undefined;
}

/** As in Swift, every object belongs to the account, whichever user wrote it. */
const resolveAcl = cachePerBucket(({ owner }) => ({
  owner,
  acl: encode(storedAcl, privateAcl(owner)),
}));

function inheritFrom({ version, content }: FoundObject, headers: StoredHeaders) {
  const { acl, tags } = content.details;
  const { checksum } = content.metadata;
  return {
    // The copy has no parts, so a composite checksum does not apply to it.
    metadata: { headers, checksum: checksum?.type === "FULL_OBJECT" ? checksum : undefined },
    tags,
    condition: { ifMatch: {} },
    predecessor: { sequence: version.sequence, acl, tags },
    resolveAcl: () => ({ owner: version.summary.owner, acl }),
  } satisfies Partial<NewVersion>;
}

/** Authorizes and stores an object. `beforeCommit` runs once the body has been verified. */
export async function storeObject(
  call: SwiftCall,
  object: NewObject,
  upload: Upload,
  beforeCommit?: () => Promise<void>,
) {
  const { objects, swift, quotas } = call.gateway;
  const { bucket, key, headers, isExclusive, expiresAtMs, largeObject, encryption } = object;
  rejectNul(key);
  const guard = authorizeWrite(call, object);
  const quota = readSwiftQuota("account", await swift.accounts.get(bucket.owner));
  return await quotas.withAccountReservation({ id: bucket.owner, quota }, async (reserve) => {
    await reserve(upload.size ?? 0);
    const describe = async (): Promise<NewVersion> => {
      const { size, md5: etag } = await upload.source.finish();
      if ((upload.etag ?? etag) !== etag) {
        throw new SwiftError(422, `The ETag header does not match the body's MD5, ${etag}.`);
      }
      await reserve(size);
      if (call.principal.revalidate !== undefined) await call.principal.revalidate();
      if (beforeCommit !== undefined) await beforeCommit();
      return {
        size,
        etag,
        metadata: { headers },
        tags: NO_TAGS,
        extras: { expiresAtMs, largeObject },
        condition: isExclusive ? { ifNoneMatch: {} } : undefined,
        resolveAcl,
        ...(object.original && inheritFrom(object.original, headers)),
      };
    };
    const storageClass = storageClassOf(object);
    return await objects.put(guard, { key, storageClass, encryption }, upload, describe);
  });
}
export type StoredObject = Awaited<ReturnType<typeof storeObject>>;

/** Passes `size` bytes from `chunks` to `store`, and closes `chunks` even if that fails. */
export async function withUpload<T>(
  chunks: AsyncIterable<Uint8Array> | readonly Uint8Array[],
  size: number,
  store: (upload: Upload) => Promise<T>,
): Promise<T> {
  if (size > MAX_UPLOAD_BYTES) {
    throw new SwiftError(413, `The object has ${size} bytes; the limit is ${MAX_UPLOAD_BYTES}.`);
  }
  const iterator =
    Symbol.asyncIterator in chunks ? chunks[Symbol.asyncIterator]() : chunks.values();
  const [queue, hash] = [new ChunkQueue(), createHash("md5")];
  const source: Upload["source"] = {
    async next(wanted) {
      while (queue.size < wanted) {
        const { done, value } = await iterator.next();
        if (done) break;
        hash.update(value);
        queue.add(value);
      }
      return queue.size === 0 ? [] : queue.take(wanted);
    },
    finish: async () => ({ size, md5: hash.digest("hex") }),
  };
  try {
    return await store({ source, size });
  } finally {
    await iterator.return?.();
  }
}

export function authorizeDelete(call: SwiftCall, ref: ObjectRef): CommitGuard {
  const { bucket, key, versionId } = ref;
  const action = versionId === undefined ? "s3:DeleteObject" : "s3:DeleteObjectVersion";
  const details = { key, parameters: { versionId } };
  return call.guard(bucket, (current) => call.authorize(current, action, details));
}

/** Authorizes a deletion, and returns the deleted version or the new delete marker. */
export async function removeObject(call: SwiftCall, ref: ObjectRef) {
  const guard = authorizeDelete(call, ref);
  const selector = parseVersionId(ref.versionId);
  const { objects } = call.gateway;
  const { bucket, key } = ref;
  const addsMarker = bucket.versioning !== "off" && selector.type === "current";
  const isMissing = addsMarker && !(await objects.lookUp(bucket, key, selector))?.content;
  // While versioning is enabled, Swift records a delete marker even though it responds with 404.
  if (isMissing && bucket.versioning !== "enabled") throw objectNotFound();
  const deletion = { selector, condition: undefined, owner: bucket.owner };
  const { version } = await objects.delete(guard, key, () => deletion);
  if (version === undefined || isMissing) throw objectNotFound(version);
  return version;
}
