/** CopyObject, and the handling of x-amz-copy-source that it shares with UploadPartCopy. */

import { hasReplicationFields } from "../../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { type ChecksumAlgorithm, startHash } from "../../../client/s3/checksums.ts";
import { DYNAMIC_MANIFEST, REDIRECT_HEADER } from "../../../client/s3/protocol/object-headers.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { hasDefaultEncryption } from "../../service/encryption.ts";
import { hasMd5Form } from "../../service/object-metadata.ts";
import type { OpenRange, ReadableContent } from "../../service/object-service.ts";
import { checkExpectedOwner } from "../access/authorize.ts";
import { invalidValue, type ObjectChecksum, parseAlgorithm } from "../body/checksums.ts";
import { checkCopyConditions, toIndexCondition } from "../protocol/conditions.ts";
import {
  customerKeyParameters,
  encryptionHeaders,
  readCustomerKey,
} from "../protocol/encryption.ts";
import { copiedXml } from "../protocol/multipart.ts";
import { isReplacing, readCopySource } from "../protocol/names.ts";
import { readTaggingHeader, type Tags, tagMap } from "../protocol/tagging.ts";
import { type ApiCall, type S3Response, xmlResponse } from "./call.ts";
import { type FoundObject, findObject, newVersionHeader } from "./find-object.ts";
import { encodeSettings, MAX_UPLOAD_BYTES, readObjectSettings } from "./put-object.ts";
import { putOnce } from "./retried-write.ts";
import { getAccessSettings } from "./stored-settings.ts";

export async function copyObject(call: ApiCall): Promise<S3Response> {
  const { range, "x-amz-copy-source-range": sourceRange } = call.headers;
  if ((range ?? sourceRange) !== undefined)
    throw new S3Error("InvalidRequest", "CopyObject cannot copy a range. Use UploadPartCopy.");
  await call.bucket();
  return await call.gateway.objects.copy(
    call.ticket,
    () => findCopySource(call),
    (source, open) => copyToObject(call, source, open),
  );
}

async function copyToObject(
  call: ApiCall,
  source: FoundObject,
  open: OpenRange,
): Promise<S3Response> {
  const { headers, key } = call;
  const replacesHeaders = isReplacing(headers["x-amz-metadata-directive"]);
  const replacesTags = isReplacing(headers["x-amz-tagging-directive"]);
  const tags = replacesTags
    ? readTaggingHeader(headers["x-amz-tagging"])
    : copiedTags(call, source);
  call.addParameters({ tags, metadataDirective: headers["x-amz-metadata-directive"] });
  const bucket = await call.authorizeBucket();
  const settings = readObjectSettings(call, bucket);
  const isSelf = source.bucket.id === bucket.id && source.key === key;
  const isEncrypted = settings.encryption !== undefined || hasDefaultEncryption(bucket);
  const redirect = settings.headers.get(REDIRECT_HEADER);
  const changesEncryption = isEncrypted || source.metadata.envelope?.mode === "SSE-C";
  const hasChanges =
    replacesHeaders ||
    replacesTags ||
    changesEncryption ||
    redirect !== undefined ||
    headers["x-amz-storage-class"] !== undefined;
  if (isSelf && source.isCurrent && !hasChanges) throw illegalCopy();
  const { summary, extras } = source.version;
  if (extras?.largeObject !== undefined) {
    const message = "The source is the manifest of a Swift large object. Copy it with Swift.";
    throw new S3Error("InvalidRequest", message);
  }
  if (summary.size > MAX_UPLOAD_BYTES) {
    throw new S3Error(
      "InvalidRequest",
      `The specified copy source is larger than the maximum allowable size for a copy source: ${MAX_UPLOAD_BYTES}`,
    );
  }
  const inherited = new Map(source.metadata.headers);
  // Only Swift checks that the writer of a manifest may read its segments (invariant G13).
  if (!isSelf) inherited.delete(DYNAMIC_MANIFEST);
  // As in S3, a copy has only the website redirect of its request.
  if (redirect === undefined) inherited.delete(REDIRECT_HEADER);
  else inherited.set(REDIRECT_HEADER, redirect);
  const checksummer = startChecksum(checksumToCompute(call, source));
  // A copy is a single-part object, so clients expect its ETag to be the MD5 of its data.
  // The ETag of an encrypted version from another server may only look like an MD5.
  const mayBeForeign = source.metadata.envelope && hasReplicationFields(source.version);
  const md5 = mayBeForeign || !hasMd5Form(summary.etag) ? startHash("MD5") : undefined;
  const hashes = [checksummer, md5].filter((hash) => hash !== undefined);
  const body = open({ offset: 0, length: summary.size }, hashes);
  const { newVersion, version, modifiedAtMs, envelope } = await putOnce(
    call,
    settings,
    body,
    () => ({
      size: summary.size,
      etag: md5?.digest().toString("hex") ?? summary.etag,
      metadata: {
        headers: replacesHeaders ? settings.headers : inherited,
        checksum: checksummer?.finish() ?? source.metadata.checksum,
      },
      condition: toIndexCondition(call.parameters.condition),
      ...encodeSettings(call, bucket, settings),
    }),
  );
  const copied = { etag: newVersion.etag, modifiedAtMs, checksum: newVersion.metadata.checksum };
  return xmlResponse(copiedXml("CopyObjectResult", copied), {
    ...encryptionHeaders(envelope, headers),
    ...newVersionHeader(version),
    ...sourceVersionHeader(source),
  });
}

/** Returns the source's tags. A copy discloses them, so GetObjectTagging must not be denied. */
function copiedTags(call: ApiCall, { bucket, key, versionId, tags }: FoundObject): Tags {
  const action = versionId === undefined ? "s3:GetObjectTagging" : "s3:GetObjectVersionTagging";
  if (tags.length > 0)
    call.checkNotDenied(bucket, action, {
      key,
      objectTags: () => tagMap(tags),
      parameters: { versionId },
    });
  return tags;
}

/** Looks up x-amz-copy-source, and checks read permission and the copy conditions. */
export async function findCopySource(call: ApiCall): Promise<FoundObject & ReadableContent> {
  const { "x-amz-copy-source": header = "" } = call.headers;
  const { key, versionId, ...address } = readCopySource(header);
  const bucket = await call.findBucket(address);
  checkExpectedOwner(getAccessSettings(bucket), call.headers["x-amz-source-expected-bucket-owner"]);
  const action = versionId === undefined ? "s3:GetObject" : "s3:GetObjectVersion";
  const parameters = { versionId, encryption: customerKeyParameters(call.headers, "source") };
  const source = await findObject(call, { bucket, key, versionId }, action, parameters).catch(
    rejectDeleteMarker,
  );

  const { summary, modifiedAtMs } = source.version;
  checkCopyConditions(call.headers, {
    etag: summary.etag,
    modifiedAtMs,
    nowMs: call.options.nowMs,
  });
  return { customerKey: readCustomerKey(call, "source"), ...source };
}

/** S3 reports a delete marker as InvalidRequest for a copy, and MethodNotAllowed for a GET. */
function rejectDeleteMarker(error: unknown): never {
  if (!(error instanceof S3Error) || error.code !== "MethodNotAllowed") throw error;
  throw new S3Error(
    "InvalidRequest",
    "The source of a copy request may not specifically refer to a delete marker by version id.",
    { cause: error },
  );
}

export function sourceVersionHeader({ bucket, version }: FoundObject) {
  return bucket.versioning === "off"
    ? {}
    : { "x-amz-copy-source-version-id": formatVersionId(version) };
}

function illegalCopy(): S3Error {
  return new S3Error(
    "InvalidRequest",
    "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.",
  );
}

/** A composite checksum cannot be inherited, because the copy has no parts. */
function checksumToCompute(
  call: ApiCall,
  { metadata }: FoundObject,
): ChecksumAlgorithm | undefined {
  const { "x-amz-checksum-algorithm": name } = call.headers;
  const requested = name === undefined ? undefined : parseAlgorithm(name);
  if (name !== undefined && requested === undefined) throw invalidValue("x-amz-checksum-algorithm");
  const { algorithm, type } = metadata.checksum ?? {};
  if (requested !== undefined && requested !== algorithm) return requested;
  return type === "COMPOSITE" ? algorithm : undefined;
}

/** Starts a full-object checksum of the copied bytes, if an algorithm is given. */
export function startChecksum(algorithm: ChecksumAlgorithm | undefined) {
  if (algorithm === undefined) return undefined;
  const hash = startHash(algorithm);
  return {
    update: (bytes: Uint8Array) => hash.update(bytes),
    finish(): ObjectChecksum {
      return { algorithm, type: "FULL_OBJECT", value: hash.digest().toString("base64") };
    },
  };
}
