/** Declaration of the usage ledger class (see osd/class/usage-ledger.ts). */
import {
  bytes,
  list,
  oneOf,
  optional,
  type RecordOf,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";
import { cleanup, declareClass, query } from "../class-method.ts";
import { id, isRetaining, type ShardHeader } from "./index-values.ts";

export const MAX_REPORTS = 100;

export const usage = record({ objects: u53, bytes: u53 });
export type Usage = TypeOf<typeof usage>;
export const NO_USAGE: Usage = { objects: 0, bytes: 0 };

/** Unset without history. */
export const historyUsageFields = { historyObjects: optional(u53), historyBytes: optional(u53) };
export type HistoryUsage = RecordOf<typeof historyUsageFields>;

/** The cost of each shard of a deleted bucket, which bounds cycles of creating and deleting buckets. */
const CLOSED_SHARD_BYTES = 16 << 10;

/** The counters of a closed shard cover its unfinished uploads. */
export function historyUsageOf({ state, history, retained, counts }: ShardHeader): HistoryUsage {
  const kept = retained ? { historyObjects: retained.objects, historyBytes: retained.bytes } : {};
  if (state !== "closing" || !isRetaining(history)) return kept;
  const historyBytes = counts.bytes + CLOSED_SHARD_BYTES;
  return addHistory(kept, { historyObjects: counts.objects + 1, historyBytes });
}

export function addHistory(left: HistoryUsage, right: HistoryUsage, sign = 1): HistoryUsage {
  return {
    historyObjects: (left.historyObjects ?? 0) + sign * (right.historyObjects ?? 0) || undefined,
    historyBytes: (left.historyBytes ?? 0) + sign * (right.historyBytes ?? 0) || undefined,
  };
}

export const usageTotal = record({ objects: u53, bytes: u53, shards: u53, buckets: u53 });
export type UsageTotal = TypeOf<typeof usageTotal> & HistoryUsage;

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
export type RangeReport = TypeOf<typeof rangeReport> & HistoryUsage;

export const ledgerClass = declareClass("usage-ledger", {
  total: query({ scope }, extendedRecord({ total: optional(usageTotal) }, historyUsageFields)),
  /** Returns the name of a bucket's object, which its shards do not know. */
  findBucket: query({ bucket: id }, { object: optional(str) }),
  revision: query({}, { revision: u53 }),
  /**
   * Records the owners of buckets, and replaces the usage of key ranges. `revision` must have been
   * read before the buckets and shards. Returns how many of the reports were applied in full, or
   * undefined if the revision is out of date.
   */
  report: cleanup(
    extendedRecord(
      {
        revision: u53,
        owners: list(record({ bucket: id, owner: str, object: str }), { max: MAX_REPORTS }),
        reports: list(rangeReport, { max: MAX_REPORTS }),
      },
      // One item for each report.
      { histories: optional(list(record(historyUsageFields), { max: MAX_REPORTS })) },
    ),
    { appliedCount: optional(u32) },
  ),
  /** Removes the entries of a deleted bucket. */
  forget: cleanup({ bucket: id }, {}),
});
