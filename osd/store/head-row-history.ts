/** Earlier encodings of an object's head, which head-row.ts migrates. Never edit them. */
import { objectVersion } from "../../cluster/message/object-version.ts";
import {
  bytes,
  list,
  map,
  optional,
  record,
  str,
  u32,
  u53,
  u64,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";

/** Each chunk has at most one extent, which starts at the beginning of the chunk. */
export const headRowV1 = versioned(
  1,
  record({
    version: objectVersion,
    size: u53,
    omap: u53,
    attributes: map(str, bytes, { max: 256 }),
    extentMap: list(record({ index: u32, extent: u53, length: u32, checksum: u64 }), { max: 512 }),
    inline: optional(bytes),
  }),
);
