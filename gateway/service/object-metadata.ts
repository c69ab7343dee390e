/** Stored metadata of objects and multipart uploads. To the index, it is opaque bytes. */

import {
  MAX_LISTED_TYPE_SIZE,
  MAX_PARTS,
  objectLock,
} from "../../client/class/bucket-index/index-values.ts";
import { CHECKSUM_ALGORITHMS } from "../../client/s3/checksums.ts";
import { utf8Size } from "../../cluster/base/bytes.ts";
import {
  bytes,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";

const MAX_HEADERS = 2_048;
/** An index entry has room for the base64 SHA-256 of every part, but not for its SHA-512. */
const MAX_PART_CHECKSUM_BYTES = 44 * MAX_PARTS;

/** A composite checksum covers the checksums of the parts, and not the object's bytes. */
export const CHECKSUM_TYPES = ["COMPOSITE", "FULL_OBJECT"] as const;
export type ChecksumType = (typeof CHECKSUM_TYPES)[number];

const checksumFields = {
  algorithm: oneOf(...CHECKSUM_ALGORITHMS),
  type: oneOf(...CHECKSUM_TYPES),
} as const;

/** The wrapped data key of an encrypted object or multipart upload (encryption.ts). */
const envelope = record({
  mode: oneOf("SSE-S3", "SSE-KMS", "SSE-C"),
  /** The master key and the ID of its version. SSE-C has only a sealed salt as its version. */
  keyName: str,
  keyVersion: str,
  /** A digest of the bucket ID and the object key. */
  binding: bytes,
  wrappedKey: bytes,
  /** Authenticates the segments of a striped version. */
  manifestTag: optional(bytes),
});
export type Envelope = TypeOf<typeof envelope>;

export const objectMetadata = extendedRecord(
  {
    /** The HTTP headers to return with the object, including user metadata. */
    headers: map(str, str, { max: MAX_HEADERS }),
    checksum: optional(record({ ...checksumFields, value: str })),
    /** Multipart objects only. The ID lets the gateway recognize a retried completion. */
    upload: optional(record({ id: str, checksums: list(str, { max: MAX_PARTS }) })),
  },
  /** Set by the object service, which ignores a value from its caller. */
  { envelope: optional(envelope) },
  /** When a Swift POST last replaced the headers. */
  { updatedAtMs: optional(u53) },
);
export type ObjectMetadata = TypeOf<typeof objectMetadata>;

export const uploadMetadata = extendedRecord(
  {
    headers: map(str, str, { max: MAX_HEADERS }),
    checksum: optional(record(checksumFields)),
    initiator: str,
  },
  { lock: optional(objectLock), envelope: optional(envelope) },
  /** The ACL and condition headers of the first request, which apply to the later ones. */
  { aclHeaders: optional(map(str, str, { max: MAX_HEADERS })) },
  /** Lets an SSE-C upload complete without the customer's key. Needs the feature "release-0-4". */
  { wrappedSigningKey: optional(bytes) },
);
export type UploadMetadata = TypeOf<typeof uploadMetadata>;

/** Stored in the `checksum` field of an uploaded part. */
export const partMetadata = extendedRecord(
  { checksum: optional(record({ algorithm: oneOf(...CHECKSUM_ALGORITHMS), value: str })) },
  /** Authenticates the segment of an encrypted part until the upload is completed. */
  { tag: optional(bytes) },
);
export type PartMetadata = TypeOf<typeof partMetadata>;

/** Replaces the envelope, which the caller may have copied from another object. */
export function withEnvelope(
  metadata: ObjectMetadata,
  envelope: Envelope | undefined,
): ObjectMetadata {
  return metadata.envelope === envelope ? metadata : { ...metadata, envelope };
}

/** Omits the checksums of the parts if they do not fit. The object's own checksum remains. */
export function limitPartChecksums(metadata: ObjectMetadata): ObjectMetadata {
  const { upload } = metadata;
  if (!upload || upload.checksums.join("").length <= MAX_PART_CHECKSUM_BYTES) return metadata;
  return { ...metadata, upload: { id: upload.id, checksums: [] } };
}

export function listedContentType(headers: ObjectMetadata["headers"]): string | undefined {
  const type = headers.get("content-type");
  return type !== undefined && utf8Size(type) <= MAX_LISTED_TYPE_SIZE ? type : undefined;
}

/** An imported version keeps its source's ETag, which can have any form even without parts. */
export function hasMd5Form(etag: string): boolean {
  return /^[0-9a-f]{32}$/.test(etag);
}
