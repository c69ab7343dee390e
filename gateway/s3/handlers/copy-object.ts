/** CopyObject. Bytes are copied, never shared: each version has stripes of its own. */

import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Read } from "../../store/readers.ts";
import { type ByteRange, readStripes } from "../../store/stripes.ts";
import { checkExpectedOwner } from "../access/authorize.ts";
import type { ObjectChecksum } from "../body/checksum-headers.ts";
import { algorithmOf, invalidValue } from "../body/checksum-headers.ts";
import { type ChecksumAlgorithm, type Hash, startHash } from "../body/checksums.ts";
import { isReplacing, readCopySource } from "../protocol/copy-source.ts";
import { copiedXml } from "../protocol/multipart.ts";
import { checkCopyConditions } from "../protocol/read-condition.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { readTaggingHeader, type Tags, tagMap } from "../protocol/tagging.ts";
import { refuseUnsupportedHeaders } from "../protocol/unsupported-header.ts";
import { readWriteCondition } from "../protocol/write-condition.ts";
import { type Answer, document } from "./answer.ts";
import { factsOf } from "./bucket-facts.ts";
import type { Call } from "./call.ts";
import { type FoundObject, findObject, madeVersionHeader } from "./found-object.ts";
import { UPLOAD_BYTES_MAX, wantedObject, writeObject } from "./put-object.ts";
import { type ByteSource, storeBody } from "./stored-body.ts";
import { versionIdOf } from "./version-id.ts";

export function copyObject(call: Call): Promise<Answer> {
  return call.gateway.readers.during((read) => copyToObject(call, read));
}

async function copyToObject(call: Call, read: Read): Promise<Answer> {
  refuseUnsupportedHeaders(call.options.request);
  const { headers, key } = call;
  await call.bucket();
  const source = await copySource(call, read);
  const replacesHeaders = isReplacing(headers["x-amz-metadata-directive"]);
  const replacesTags = isReplacing(headers["x-amz-tagging-directive"]);
  const tags = replacesTags
    ? readTaggingHeader(headers["x-amz-tagging"])
    : copiedTags(call, source);
  const bucket = await call.allowedBucket({ tags: tagMap(tags) });
  const wanted = wantedObject(call, bucket, tags);
  const isSelf = source.bucket.id === bucket.id && source.key === key;
  const changes = replacesHeaders || replacesTags || headers["x-amz-storage-class"] !== undefined;
  if (isSelf && source.isCurrent && !changes) throw illegalCopy();
  const { shown } = source.version;
  if (shown.size > UPLOAD_BYTES_MAX) {
    throw new S3Error("InvalidRequest", "The object is too large for a copy; copy it in parts.");
  }
  const bytes = new CopiedBytes(call, source, { offset: 0, length: shown.size });
  bytes.compute(checksumToCompute(call, source));
  // The tag of an upload in parts is made of theirs. A copy is whole, and clients take its tag for the MD5 of its bytes.
  const md5 = shown.etag.includes("-") ? startHash("MD5") : undefined;
  if (md5 !== undefined) bytes.alsoHash(md5);
  const { made, version } = await writeObject(call, bucket, async (place) => {
    const data = await storeBody(place, bytes, shown.size);
    const checksum = bytes.checksum() ?? source.about.checksum;
    const etag = md5?.digest().toString("hex") ?? shown.etag;
    return {
      acl: wanted.acl,
      storageClass: wanted.storageClass,
      tags,
      about: { headers: replacesHeaders ? wanted.headers : source.about.headers, checksum },
      size: shown.size,
      etag,
      data,
      condition: readWriteCondition(call.options.request),
    };
  });
  const copied = {
    etag: version.etag,
    modifiedMs: made.modifiedMs,
    checksum: version.about.checksum,
  };
  return document(copiedXml("CopyObjectResult", copied), {
    ...madeVersionHeader(made.version),
    ...sourceVersion(source),
  });
}

/** The requester can read the tags of the copy, so inheriting them counts as reading them. */
function copiedTags(call: Call, { bucket, key, versionId, tags }: FoundObject): Tags {
  const action = versionId === undefined ? "s3:GetObjectTagging" : "s3:GetObjectVersionTagging";
  if (tags.length > 0) call.checkNotDenied(bucket, action, { key, objectTags: () => tagMap(tags) });
  return tags;
}

/** What is named in x-amz-copy-source, if the requester may read it and its conditions hold. */
export async function copySource(call: Call, read: Read): Promise<FoundObject> {
  const { "x-amz-copy-source": header = "" } = call.headers;
  const { key, versionId, ...place } = readCopySource(header);
  const bucket = await call.bucketNamed(place);
  checkExpectedOwner(factsOf(bucket), call.headers["x-amz-source-expected-bucket-owner"]);
  const action = versionId === undefined ? "s3:GetObject" : "s3:GetObjectVersion";
  const source = await findObject(call, { bucket, key, versionId }, action).catch(notOfMarker);
  call.gateway.readers.pin(read, source.data);
  const { shown, modifiedMs } = source.version;
  checkCopyConditions(call.headers, { etag: shown.etag, modifiedMs, nowMs: call.options.nowMs });
  return source;
}

/** To read a delete marker is a wrong method, to copy one is a wrong request. */
function notOfMarker(error: unknown): never {
  if (!(error instanceof S3Error) || error.code !== "MethodNotAllowed") throw error;
  throw new S3Error(
    "InvalidRequest",
    "The source of a copy request may not specifically refer to a delete marker by version id.",
    { cause: error },
  );
}

export function sourceVersion({ bucket, version }: FoundObject) {
  return bucket.versioning === "off"
    ? {}
    : { "x-amz-copy-source-version-id": versionIdOf(version) };
}

function illegalCopy(): S3Error {
  return new S3Error(
    "InvalidRequest",
    "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.",
  );
}

/** A checksum of parts says nothing of an object that is whole. */
function checksumToCompute(call: Call, { about }: FoundObject): ChecksumAlgorithm | undefined {
  const { "x-amz-checksum-algorithm": name } = call.headers;
  const asked = name === undefined ? undefined : algorithmOf(name);
  if (name !== undefined && asked === undefined) throw invalidValue("x-amz-checksum-algorithm");
  const { algorithm, type } = about.checksum ?? {};
  if (asked !== undefined && asked !== algorithm) return asked;
  return type === "COMPOSITE" ? algorithm : undefined;
}

/** The bytes of an object, to be stored once more. */
export class CopiedBytes implements ByteSource {
  readonly #pieces: AsyncIterator<Uint8Array>;
  #left: Uint8Array[] = [];
  #algorithm: ChecksumAlgorithm | undefined;
  readonly #hashes: Hash[] = [];
  #checksum: Hash | undefined;

  constructor(call: Call, { data }: FoundObject, range: ByteRange) {
    const { offset, length } = range;
    this.#pieces =
      data.type === "inline"
        ? once(data.bytes.subarray(offset, offset + length))
        : readStripes(call.gateway.stripes, data.segments, range);
  }

  /** While they pass by. */
  compute(algorithm: ChecksumAlgorithm | undefined): void {
    if (algorithm === undefined) return;
    this.#algorithm = algorithm;
    this.#checksum = startHash(algorithm);
    this.#hashes.push(this.#checksum);
  }

  alsoHash(hash: Hash): void {
    this.#hashes.push(hash);
  }

  checksum(): ObjectChecksum | undefined {
    if (this.#algorithm === undefined || this.#checksum === undefined) return undefined;
    const value = this.#checksum.digest().toString("base64");
    return { algorithm: this.#algorithm, type: "FULL_OBJECT", value };
  }

  async next(size: number): Promise<readonly Uint8Array[]> {
    let available = this.#left.reduce((sum, { byteLength }) => sum + byteLength, 0);
    while (available < size) {
      const { done, value } = await this.#pieces.next();
      if (done) break;
      for (const hash of this.#hashes) hash.update(value);
      this.#left.push(value);
      available += value.byteLength;
    }
    const bytes = concatBytes(...this.#left);
    this.#left = bytes.byteLength > size ? [bytes.subarray(size)] : [];
    return bytes.byteLength === 0 ? [] : [bytes.subarray(0, size)];
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
