/** The part of the bucket index class that moves stripes for a plan (osd/class/bucket-index/relocation.ts). */
import {
  bool,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";
import { cleanup, query } from "../class-method.ts";
import { pastRef } from "./history-class.ts";
import { id, MAX_PAGE_ITEMS, position, stripes } from "./index-values.ts";

/** Maximum segments that one call of `transition` or `relocate` replaces. */
export const MAX_MOVED_SEGMENTS = 64;
const MAX_POOLS = 256;

/** The kinds of entries that reference stripes (index-keys.ts). Stripes usually pass through them in this order. */
export const OWNER_KINDS = ["i", "p", "e", "v", "h", "x"] as const;
export type OwnerKind = (typeof OWNER_KINDS)[number];

/** An undefined pool is the default data pool. */
const pools = list(optional(u32), { max: MAX_POOLS });

const stripeOwner = record({
  key: str,
  pools,
  /** Set for a version, whether it is live or retained by the history. */
  version: optional(record({ ref: pastRef, storageClass: str })),
});
export type OwnerEntry = TypeOf<typeof stripeOwner>;

/** These methods also work on the shards of a deleted bucket, and on full OSDs. */
export const relocationSignatures = {
  /** Searches a page of one kind of entries for stripes outside `exceptPools`. */
  findStripes: query(
    { bucket: id, kind: oneOf(...OWNER_KINDS), from: position, exceptPools: pools },
    { items: list(stripeOwner, { max: MAX_PAGE_ITEMS }), end: optional(position) },
  ),
  /** Like `intend`, for the copies that `relocate` commits. */
  intendCopy: cleanup({ bucket: id, key: str, stripes, isRenewal: bool }, {}),
  /** Like `transition`, for a version as `readPast` has found it. It keeps the storage class. */
  relocate: cleanup(
    {
      bucket: id,
      key: str,
      sequence: u53,
      holder: optional(u53),
      moved: map(str, str, { max: MAX_MOVED_SEGMENTS }),
    },
    {},
  ),
} as const;
