/** Uploads in parts. */
import { createHash } from "node:crypto";
import { utf8Size } from "../../../cluster/base/bytes.ts";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { ID_SIZE_MAX } from "../../../cluster/client/class/bucket-index/index-fields.ts";
import {
  positionAfterKey,
  positionAfterPrefix,
  positionAfterUpload,
  positionOfPrefix,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import type {
  StartedUpload,
  UploadedPart,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import type { Bucket } from "../../store/buckets.ts";
import { collectPages } from "../../store/listing.ts";
import { isRefused } from "../../store/operation.ts";
import type { Read } from "../../store/readers.ts";
import { checkNotBlocked } from "../access/requested-acl.ts";
import { announcedDigests, checksumHeaders } from "../body/checksum-headers.ts";
import { startHash } from "../body/checksums.ts";
import {
  checkObjectChecksum,
  objectChecksum,
  partDigests,
  uploadChecksum,
} from "../body/multipart-checksum.ts";
import { UploadBody, uploadLength } from "../body/upload-body.ts";
import { quoted } from "../protocol/etag.ts";
import { readPartsQuery, readUploadsQuery, type UploadCursor } from "../protocol/listing-query.ts";
import { type ListedUpload, partsXml, uploadsXml } from "../protocol/listing-xml.ts";
import {
  type CompletedPart,
  checkObjectSize,
  completedXml,
  copiedXml,
  initiatedXml,
  readCompletedParts,
} from "../protocol/multipart.ts";
import { readPartNumber } from "../protocol/part-number.ts";
import { readCopyRange } from "../protocol/range.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { refuseUnsupportedHeaders } from "../protocol/unsupported-header.ts";
import { readWriteCondition } from "../protocol/write-condition.ts";
import { XML_SIZE_MAX } from "../xml/xml-reader.ts";
import { type Answer, document, NOTHING } from "./answer.ts";
import { factsOf, storedAcl, storedTags } from "./bucket-facts.ts";
import type { Call } from "./call.ts";
import { CopiedBytes, copySource, sourceVersion } from "./copy-object.ts";
import { madeVersionHeader } from "./found-object.ts";
import { ownerOf } from "./list-objects.ts";
import { objectAbout, partChecksum, type UploadAbout, uploadAbout } from "./object-metadata.ts";
import {
  asIndexCondition,
  splitSoon,
  storedVersion,
  UPLOAD_BYTES_MAX,
  wantedObject,
} from "./put-object.ts";
import { type StoredPlace, storeStripes, withQuota } from "./stored-body.ts";
import { whichVersion } from "./version-id.ts";
import { writeRefusal } from "./write-refusal.ts";

/** Of every part but the last. */
const PART_BYTES_MIN = 5 << 20;

interface FoundUpload {
  readonly bucket: Bucket;
  readonly id: string;
  readonly started: StartedUpload;
  readonly about: UploadAbout;
}

export async function createMultipartUpload(call: Call): Promise<Answer> {
  refuseUnsupportedHeaders(call.options.request);
  const bucket = await call.allowedBucket();
  const { key, gateway } = call;
  const checksum = uploadChecksum(call.headers);
  const upload = gateway.newId();
  await call.commit((current) => {
    const { headers, acl, tags, storageClass } = wantedObject(call, current);
    const initiator = call.options.user?.id ?? acl.owner;
    const details = {
      about: encode(uploadAbout, { headers, checksum, initiator }),
      acl: encode(storedAcl, acl),
      tags: encode(storedTags, tags),
    };
    const input = { upload, owner: acl.owner, storageClass, details };
    return gateway.buckets.mutate(current, indexClass.beginUpload, key, input);
  });
  const about = { bucket: bucket.name, key, uploadId: upload };
  return document(initiatedXml(about), {
    ...(checksum && {
      "x-amz-checksum-algorithm": checksum.algorithm,
      "x-amz-checksum-type": checksum.type,
    }),
  });
}

async function findUpload(call: Call): Promise<FoundUpload> {
  const bucket = await call.bucket();
  const id = call.query.get("uploadId") ?? "";
  if (utf8Size(id) > ID_SIZE_MAX) {
    call.authorize(bucket, call.action);
    throw new S3Error("NoSuchUpload");
  }
  const { upload: started } = await bucket.index
    .atKey(indexClass.getUpload, call.key, { upload: id })
    .catch((error: unknown) => {
      call.authorize(bucket, call.action);
      throw writeRefusal(error, call.key);
    });
  const about = decode(uploadAbout, started.details.about);
  await call.allowedBucket({ uploaderId: about.initiator });
  return { bucket, id, started, about };
}

export async function uploadPart(call: Call): Promise<Answer> {
  refuseUnsupportedHeaders(call.options.request);
  const { headers, gateway, key } = call;
  const { identity, body: source } = call.options;
  const number = partNumber(call);
  const upload = await findUpload(call);
  const length = uploadLength(headers, identity.body);
  const body = new UploadBody(source, {
    form: identity.body,
    length,
    announced: partDigests(announcedDigests(headers, identity.body), upload.about.checksum),
    sizeMax: UPLOAD_BYTES_MAX,
    clock: gateway.clock,
  });
  return await withQuota({ gateway, bucket: upload.bucket, key }, 0, async (place) => {
    const { id: stripes, size } = await storeStripes(place, body, { size: length });
    const { md5: etag, checksum } = await body.finish();
    const part = { size, etag, checksum: encode(partChecksum, checksum), stripes };
    await putPart(call, place, { upload: upload.id, number, part });
    return { status: 200, headers: { etag: quoted(etag), ...checksumHeaders(checksum) } };
  });
}

async function putPart(
  call: Call,
  { gateway, key, reserve }: StoredPlace,
  input: StoredPart & { readonly upload: string },
): Promise<number> {
  await reserve(input.part.size);
  const { modifiedMs } = await call.commit((bucket) =>
    gateway.buckets.mutate(bucket, indexClass.putPart, key, input),
  );
  return modifiedMs;
}

function partNumber(call: Call): number {
  const number = readPartNumber(call.query);
  if (number === undefined) throw new S3Error("InvalidArgument", "A part needs a partNumber.");
  return number;
}

export function uploadPartCopy(call: Call): Promise<Answer> {
  return call.gateway.readers.during((read) => copyToPart(call, read));
}

async function copyToPart(call: Call, read: Read): Promise<Answer> {
  refuseUnsupportedHeaders(call.options.request);
  const { gateway, key, headers } = call;
  const number = partNumber(call);
  const upload = await findUpload(call);
  const source = await copySource(call, read);
  const { size: whole } = source.version.shown;
  const { first, last } = readCopyRange(headers["x-amz-copy-source-range"], whole) ?? {
    first: 0,
    last: whole - 1,
  };
  const range = { offset: first, length: last + 1 - first };
  if (range.length > UPLOAD_BYTES_MAX) throw new S3Error("EntityTooLarge");
  const bytes = new CopiedBytes(call, source, range);
  const md5 = startHash("MD5");
  bytes.alsoHash(md5);
  bytes.compute(upload.about.checksum?.algorithm);
  return await withQuota({ gateway, bucket: upload.bucket, key }, 0, async (place) => {
    const { id: stripes, size } = await storeStripes(place, bytes, { size: range.length });
    const [etag, checksum] = [md5.digest().toString("hex"), bytes.checksum()];
    const part = { size, etag, checksum: encode(partChecksum, checksum), stripes };
    const modifiedMs = await putPart(call, place, { upload: upload.id, number, part });
    const copied = { etag, modifiedMs, checksum };
    return document(copiedXml("CopyPartResult", copied), sourceVersion(source));
  });
}

export async function listParts(call: Call): Promise<Answer> {
  const query = readPartsQuery(call.query);
  const upload = await findUpload(call);
  const { bucket, id } = upload;
  const input = { upload: id, after: query.after, limit: query.limit };
  const { parts, isComplete } = await bucket.index.atKey(indexClass.listParts, call.key, input);
  const listed = parts.map(({ number, uploaded: { part, modifiedMs } }) => ({
    number,
    modifiedMs,
    etag: part.etag,
    size: part.size,
    checksum: decode(partChecksum, part.checksum),
  }));
  const about = listedUpload(call, { key: call.key, upload: id, started: upload.started });
  return document(partsXml(bucket.name, about, query, { parts: listed, isTruncated: !isComplete }));
}

interface UploadItem {
  readonly key: string;
  readonly upload: string;
  readonly started: StartedUpload;
}

function listedUpload({ gateway: { users } }: Call, item: UploadItem): ListedUpload {
  const { key, upload: uploadId, started } = item;
  const { checksum, initiator } = decode(uploadAbout, started.details.about);
  return {
    key,
    uploadId,
    initiator: ownerOf(initiator, users),
    owner: ownerOf(started.owner, users),
    storageClass: started.storageClass,
    initiatedMs: started.createdMs,
    ...(checksum && { checksum }),
  };
}

export async function listMultipartUploads(call: Call): Promise<Answer> {
  const bucket = await call.allowedBucket();
  const query = readUploadsQuery(call.query);
  const { items, isComplete } = await collectPages(bucket, {
    ...query,
    from: positionAfter(query.after),
    ask: (position, page) => bucket.index.at(indexClass.listUploads, position, page),
  });
  const entries = items.flatMap((item) =>
    item.type === "upload" ? [listedUpload(call, item)] : [],
  );
  const groups = items.flatMap((item) => (item.type === "group" ? [item.prefix] : []));
  const last = isComplete ? undefined : items.at(-1);
  const next = last && {
    key: last.type === "group" ? last.prefix : last.key,
    isGroup: last.type === "group",
    uploadId: last.type === "group" ? undefined : last.upload,
  };
  return document(uploadsXml(bucket.name, query, { entries, groups, next }));
}

function positionAfter(cursor: UploadCursor | undefined) {
  if (cursor === undefined) return positionOfPrefix("");
  if (cursor.isGroup) return positionAfterPrefix(cursor.key);
  if (cursor.uploadId === undefined) return positionAfterKey(cursor.key);
  return positionAfterUpload(cursor.key, cursor.uploadId);
}

export async function abortMultipartUpload(call: Call): Promise<Answer> {
  const { gateway, key } = call;
  const { id: upload } = await findUpload(call);
  await call.commit((bucket) =>
    gateway.buckets.mutate(bucket, indexClass.abortUpload, key, { upload }),
  );
  return NOTHING;
}

export async function completeMultipartUpload(call: Call): Promise<Answer> {
  const named = readCompletedParts(await call.xml(XML_SIZE_MAX, withoutChecksum(call)));
  const found = await findUpload(call).catch((error: unknown) => {
    if (!(error instanceof S3Error) || error.code !== "NoSuchUpload") throw error;
    return undefined;
  });
  // It may be this client's own request that came twice.
  if (found === undefined) return await completedBefore(call);
  const { bucket, id, started, about } = found;
  const parts = matchedParts(named, await allParts(call, found));
  const size = parts.reduce((sum, { part }) => sum + part.size, 0);
  checkObjectSize(call.headers, size);
  const checksums = parts.map(({ part }) => decode(partChecksum, part.checksum)?.value ?? "");
  const checksum =
    about.checksum &&
    objectChecksum(
      about.checksum,
      parts.map(({ part }, index) => ({ checksum: checksums[index] ?? "", size: part.size })),
    );
  checkObjectChecksum(call.headers, checksum);
  const etag = etagOfParts(parts.map(({ part }) => part.etag));
  const acl = decode(storedAcl, started.details.acl);
  const { shown, details } = storedVersion({
    about: { headers: about.headers, checksum, upload: { id, checksums } },
    acl,
    tags: decode(storedTags, started.details.tags),
    storageClass: started.storageClass,
    size,
    etag,
  });
  const condition = asIndexCondition(readWriteCondition(call.options.request));
  const manifest = parts.map(({ number, part }) => ({ number, stripes: part.stripes }));
  const input = { upload: id, parts: manifest, shown, details, condition };
  const { gateway, key } = call;
  const made = await withQuota({ gateway, bucket, key }, 1, async ({ reserve }) => {
    // The parts already count towards the byte quota.
    await reserve(0);
    return await call.commit((current) => {
      // Public ACLs may have been blocked since the upload was initiated.
      checkNotBlocked(acl, factsOf(current));
      return gateway.buckets.mutate(current, indexClass.completeUpload, key, input);
    });
  });
  if (made.isLarge) splitSoon(call.gateway, bucket, call.key);
  return completed(call, bucket, { etag, checksum }, made.version);
}

/** The checksum in the headers is that of the object, not of the document. */
function withoutChecksum({ headers }: Call): Call["headers"] {
  const others = Object.entries(headers).filter(([name]) => !name.startsWith("x-amz-checksum-"));
  return Object.fromEntries(others);
}

async function completedBefore(call: Call): Promise<Answer> {
  const bucket = await call.bucket();
  const { key } = call;
  const found = await bucket.index
    .atKey(indexClass.get, key, { which: whichVersion(undefined) })
    .catch((error: unknown) => {
      // Whoever hears that there is no upload believes that it failed, so what is not known must not be said.
      if (!isRefused(error, "NO_KEY")) throw error;
      return undefined;
    });
  const about = found?.stored && decode(objectAbout, found.stored.details.about);
  if (found === undefined || about?.upload?.id !== call.query.get("uploadId")) {
    throw new S3Error("NoSuchUpload");
  }
  const { etag } = found.version.shown;
  return completed(call, bucket, { etag, checksum: about?.checksum }, found.version);
}

function completed(
  call: Call,
  bucket: Bucket,
  { etag, checksum }: Pick<Parameters<typeof completedXml>[0], "etag" | "checksum">,
  version: Parameters<typeof madeVersionHeader>[0],
): Answer {
  const { key } = call;
  const location = call.urlOf({ bucket: bucket.name, key });
  const object = { bucket: bucket.name, key, location, etag, checksum };
  return document(completedXml(object), madeVersionHeader(version));
}

interface StoredPart {
  readonly number: number;
  readonly part: UploadedPart["part"];
}

async function allParts(call: Call, { bucket, id }: FoundUpload): Promise<readonly StoredPart[]> {
  const stored: StoredPart[] = [];
  for (;;) {
    const after = stored.at(-1)?.number ?? 0;
    const input = { upload: id, after, limit: 1_000 };
    const page = await bucket.index.atKey(indexClass.listParts, call.key, input);
    stored.push(...page.parts.map(({ number, uploaded: { part } }) => ({ number, part })));
    if (page.isComplete) return stored;
  }
}

/** S3 also wants the parts' checksums for a composite one. Ceph's gateway does not, and neither do clients that were made for it. */
function matchedParts(
  named: readonly CompletedPart[],
  stored: readonly StoredPart[],
): readonly StoredPart[] {
  const byNumber = new Map(stored.map((part) => [part.number, part]));
  return named.map(({ number, etag, checksums }, index) => {
    const found = byNumber.get(number);
    const checksum = found && decode(partChecksum, found.part.checksum);
    const isSame =
      found?.part.etag === etag &&
      checksums.every(
        ({ algorithm, value }) => algorithm === checksum?.algorithm && value === checksum.value,
      );
    if (found === undefined || !isSame) {
      const details = { PartNumber: String(number), ETag: etag };
      throw new S3Error("InvalidPart", undefined, { details });
    }
    if (found.part.size < PART_BYTES_MIN && index < named.length - 1) {
      const details = {
        ProposedSize: String(found.part.size),
        MinSizeAllowed: String(PART_BYTES_MIN),
        PartNumber: String(number),
        ETag: etag,
      };
      throw new S3Error("EntityTooSmall", undefined, { details });
    }
    return found;
  });
}

/** As S3 has it: the digest of the parts' digests, and how many they are. */
function etagOfParts(etags: readonly string[]): string {
  const digests = Buffer.concat(etags.map((etag) => Buffer.from(etag, "hex")));
  return `${createHash("md5").update(digests).digest("hex")}-${etags.length}`;
}
