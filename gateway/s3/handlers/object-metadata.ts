/** What the gateway keeps of a version besides what listings show: the index stores it as bytes. */
import {
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
} from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { CHECKSUM_ALGORITHMS } from "../body/checksums.ts";
import { PARTS_MAX } from "../protocol/part-number.ts";

const HEADERS_MAX = 2_048;

const checksumFields = {
  algorithm: oneOf(...CHECKSUM_ALGORITHMS),
  type: oneOf("COMPOSITE", "FULL_OBJECT"),
} as const;

export const objectAbout = versioned(
  1,
  record({
    /** Those that return with it (object-headers.ts). */
    headers: map(str, str, { max: HEADERS_MAX }),
    checksum: optional(record({ ...checksumFields, value: str })),
    /** Of an upload in parts: its id, for who completes it once more, and the checksums of the parts in their order. */
    upload: optional(record({ id: str, checksums: list(str, { max: PARTS_MAX }) })),
  }),
);
export type ObjectAbout = TypeOf<typeof objectAbout>;

export const uploadAbout = versioned(
  1,
  record({
    headers: map(str, str, { max: HEADERS_MAX }),
    checksum: optional(record(checksumFields)),
    initiator: str,
  }),
);
export type UploadAbout = TypeOf<typeof uploadAbout>;

/** Of a part; empty if it has none. */
export const partChecksum = versioned(
  1,
  optional(record({ algorithm: oneOf(...CHECKSUM_ALGORITHMS), value: str })),
);
