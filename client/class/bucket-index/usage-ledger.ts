/** Declaration of the usage ledger class (see osd/class/usage-ledger.ts). */
import {
  bytes,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";
import { cleanup, declareClass, query } from "../class-method.ts";
import { id } from "./index-values.ts";

export const MAX_REPORTS = 100;

export const usage = record({ objects: u53, bytes: u53 });
export type Usage = TypeOf<typeof usage>;
export const NO_USAGE: Usage = { objects: 0, bytes: 0 };

export const usageTotal = record({ objects: u53, bytes: u53, shards: u53, buckets: u53 });
export type UsageTotal = TypeOf<typeof usageTotal>;

/** `name` is a bucket ID, a user ID, or empty for the cluster. */
const scope = record({ type: oneOf("bucket", "owner", "cluster"), name: str });
export type UsageScope = TypeOf<typeof scope>;

const rangeReport = record({
  bucket: id,
  from: bytes,
  to: optional(bytes),
  /** Undefined if the bucket is being deleted. */
  usage: optional(usage),
});
export type RangeReport = TypeOf<typeof rangeReport>;

export const ledgerClass = declareClass("usage-ledger", {
  total: query({ scope }, { total: optional(usageTotal) }),
  /** Returns the name of a bucket's object, which its shards do not know. */
  findBucket: query({ bucket: id }, { object: optional(str) }),
  revision: query({}, { revision: u53 }),
  /**
   * Records the owners of buckets, and replaces the usage of key ranges. `revision` must have been
   * read before the buckets and shards. Returns how many of the reports were applied in full, or
   * undefined if the revision is out of date.
   */
  report: cleanup(
    {
      revision: u53,
      owners: list(record({ bucket: id, owner: str, object: str }), { max: MAX_REPORTS }),
      reports: list(rangeReport, { max: MAX_REPORTS }),
    },
    { appliedCount: optional(u32) },
  ),
  /** Removes the entries of a deleted bucket. */
  forget: cleanup({ bucket: id }, {}),
});
