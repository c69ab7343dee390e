/** Summary of a PG's state on one OSD, exchanged during peering (Ceph's pg_info_t). */

import { epoch } from "../../../cluster/base/ids.ts";
import { epochCodec, osdIdCodec } from "../../../cluster/map/osd-info.ts";
import { objectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import {
  bytes,
  type Codec,
  f64,
  list,
  optional,
  record,
  type TypeOf,
  u8,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";

export const MAX_ACTING = 64;
export const MAX_PAST_INTERVALS = 1_024;

/** A past interval that may have accepted writes. Other intervals are not recorded. */
const pastInterval = record({
  first: epochCodec,
  last: epochCodec,
  acting: list(osdIdCodec, { max: MAX_ACTING }),
  primary: osdIdCodec,
});
export type PastInterval = TypeOf<typeof pastInterval>;

/** Facts about the PG as a whole (Ceph's pg_history_t). Histories merge by taking the maximum. */
export const pgHistory = record({
  /** First epoch of the last interval in which the PG went active. */
  lastIntervalStarted: epochCodec,
  /** First epoch of the last interval in which the PG was clean. */
  lastIntervalClean: epochCodec,
});
export type PgHistory = TypeOf<typeof pgHistory>;

export interface PgCounts {
  readonly objects: number;
  readonly bytes: number;
  /** A split divided the counts without reading the objects. The primary will recount them. */
  readonly isEstimate?: boolean | undefined;
}

const storedCounts = record({ objects: f64, bytes: f64 });

/**
 * An estimate is encoded with half an object added. The flag thus fits into every message and
 * record that has counts, without a new version of each.
 */
export const pgCounts: Codec<PgCounts> = {
  encode: (out, { objects, bytes, isEstimate }) =>
    storedCounts.encode(out, { objects: isEstimate ? objects + 0.5 : objects, bytes }),
  decode(input) {
    const counts = storedCounts.decode(input);
    if (Number.isInteger(counts.objects)) return counts;
    return { objects: Math.floor(counts.objects), bytes: counts.bytes, isEstimate: true };
  },
  minSize: storedCounts.minSize ?? 0,
};

export const scrubTimes = record({ shallowMs: u53, deepMs: u53 });

export const pgInfo = extendedRecord(
  {
    /** Version of the newest log entry. */
    lastUpdate: objectVersion,
    /** The log contains every entry after this version. */
    logTail: objectVersion,
    /**
     * Objects before this position are consistent with the log; later ones are untrusted. Undefined
     * means that the PG is complete (invariant O6).
     */
    lastBackfill: optional(bytes),
    /** First epoch of the last interval in which this OSD activated with `minActiveSize` members. */
    lastIntervalStarted: epochCodec,
    history: pgHistory,
    /** First epoch of the current interval. */
    sameIntervalSince: epochCodec,
    /** Intervals since the PG was last clean, oldest first (invariant O29). */
    pastIntervals: list(pastInterval, { max: MAX_PAST_INTERVALS }),
    /** Totals of the PG at `lastUpdate`, including objects that this OSD is missing. */
    counts: pgCounts,
    /** Times of the last scrubs by the primary's wall clock; 0 for never. Shown by `pg info`. */
    lastScrub: scrubTimes,
    /**
     * The pg_num that defines the PG's range on this OSD, even after the pool is deleted. It is 0 in
     * infos that predate splitting, until the PG's next interval.
     */
    pgNum: u32,
  },
  {
    /** Which fragments of an erasure-coded PG this copy stores. Set on activation (invariant E3). */
    fragmentPosition: optional(u8),
  },
);
export type PgInfo = TypeOf<typeof pgInfo>;

/** The minimum `lastBackfill`, which sorts before every position. */
export const NOTHING_BACKFILLED = new Uint8Array(0);
const NEVER = epoch(0);

export const EMPTY_PG_INFO: PgInfo = {
  lastUpdate: VERSION_ZERO,
  logTail: VERSION_ZERO,
  lastBackfill: undefined,
  lastIntervalStarted: NEVER,
  history: { lastIntervalStarted: NEVER, lastIntervalClean: NEVER },
  sameIntervalSince: NEVER,
  pastIntervals: [],
  counts: { objects: 0, bytes: 0 },
  lastScrub: { shallowMs: 0, deepMs: 0 },
  pgNum: 0,
};

export function mergeHistory(left: PgHistory, right: PgHistory): PgHistory {
  return {
    lastIntervalStarted: epoch(Math.max(left.lastIntervalStarted, right.lastIntervalStarted)),
    lastIntervalClean: epoch(Math.max(left.lastIntervalClean, right.lastIntervalClean)),
  };
}
