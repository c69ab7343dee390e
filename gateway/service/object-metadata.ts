/** Stored metadata of objects and multipart uploads. To the index, it is opaque bytes. */

import { MAX_PARTS, objectLock } from "../../cluster/client/class/bucket-index/index-rows.ts";
import { list, map, oneOf, optional, record, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { extendedRecord, versioned } from "../../cluster/wire/versioned.ts";

const MAX_HEADERS = 2_048;

export const CHECKSUM_ALGORITHMS = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"] as const;
export type ChecksumAlgorithm = (typeof CHECKSUM_ALGORITHMS)[number];

/** A composite checksum covers the checksums of the parts, and not the object's bytes. */
export const CHECKSUM_TYPES = ["COMPOSITE", "FULL_OBJECT"] as const;
export type ChecksumType = (typeof CHECKSUM_TYPES)[number];

const checksumFields = {
  algorithm: oneOf(...CHECKSUM_ALGORITHMS),
  type: oneOf(...CHECKSUM_TYPES),
} as const;

export const objectMetadata = versioned(
  1,
  record({
    /** The HTTP headers to return with the object, including user metadata. */
    headers: map(str, str, { max: MAX_HEADERS }),
    checksum: optional(record({ ...checksumFields, value: str })),
    /** Multipart objects only. The ID lets the gateway recognize a retried completion. */
    upload: optional(record({ id: str, checksums: list(str, { max: MAX_PARTS }) })),
  }),
);
export type ObjectMetadata = TypeOf<typeof objectMetadata>;

export const uploadMetadata = extendedRecord(
  {
    headers: map(str, str, { max: MAX_HEADERS }),
    checksum: optional(record(checksumFields)),
    initiator: str,
  },
  { lock: optional(objectLock) },
);
export type UploadMetadata = TypeOf<typeof uploadMetadata>;

/** The checksum of an uploaded part, if it has one. */
export const partChecksum = versioned(
  1,
  optional(record({ algorithm: oneOf(...CHECKSUM_ALGORITHMS), value: str })),
);
