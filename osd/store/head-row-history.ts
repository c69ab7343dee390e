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
import { EXTENT_BYTES } from "./object-data.ts";

/** Each chunk has at most one extent, which starts at the beginning of the chunk. */
const headRowV1 = versioned(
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

/** Version 2 of the head row, which does not record the omap's size. */
export const headRowV2 = versioned(
  2,
  record({
    version: objectVersion,
    size: u53,
    omap: u53,
    attributes: map(str, bytes, { max: 256 }),
    extentMap: list(record({ offset: u32, extent: u53, length: u32, checksum: u64 }), {
      max: 8_704,
    }),
    inline: optional(bytes),
  }),
  {
    previous: headRowV1,
    migrate: (old) => ({
      ...old,
      extentMap: old.extentMap.map(({ index, ...rest }) => ({
        offset: index * EXTENT_BYTES,
        ...rest,
      })),
    }),
  },
);
