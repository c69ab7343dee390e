/**
 * What an OSD knows of its copy of a PG: how far it goes, and what happened to the PG that decides whose copy counts. It
 * travels with every answer in peering.
 */
import { epoch } from "../../../cluster/base/ids.ts";
import { epochCodec, osdIdCodec } from "../../../cluster/map/osd-info.ts";
import { objectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import {
  bytes,
  f64,
  list,
  optional,
  record,
  type TypeOf,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";

const ACTING_MAX = 64;
export const PAST_INTERVALS_MAX = 1_024;

/** An interval that may have taken writes: others leave nothing that anybody could miss. */
export const pastInterval = record({
  first: epochCodec,
  last: epochCodec,
  acting: list(osdIdCodec, { max: ACTING_MAX }),
  primary: osdIdCodec,
});
export type PastInterval = TypeOf<typeof pastInterval>;

/** What is true of the PG, whichever copy says it: the larger numbers are the newer ones. */
export const pgHistory = record({
  /** The first epoch of the last interval that was active: every member had the log that it began with. */
  started: epochCodec,
  /** The first epoch of the last interval in which every copy was whole and where it belongs. */
  clean: epochCodec,
});
export type PgHistory = TypeOf<typeof pgHistory>;

export const pgCounts = record({ objects: f64, bytes: f64 });
export type PgCounts = TypeOf<typeof pgCounts>;

export const pgInfo = record({
  /** The newest write that its log has. */
  lastUpdate: objectVersion,
  /** Its log has everything after it. */
  logTail: objectVersion,
  /**
   * It has the objects before this position as the log says, and of the others none that counts; undefined: it has all (O6).
   */
  backfilledTo: optional(bytes),
  /** The first epoch of the last interval with which this copy agreed about the log. */
  started: epochCodec,
  history: pgHistory,
  /** The first epoch of the present interval. */
  since: epochCodec,
  /** Since the PG was clean, from old to new (C7). */
  pastIntervals: list(pastInterval, { max: PAST_INTERVALS_MAX }),
  /** Of the whole PG at `lastUpdate`, whatever of it this copy misses. */
  counts: pgCounts,
  /** When it was last scrubbed, by the primary's wall clock; 0 if never. */
  scrubbed: record({ shallowMs: u53, deepMs: u53 }),
  /** Of its pool when that was last seen: by it a copy knows its objects from those of other PGs when the pool is gone. */
  pgNum: u32,
});
export type PgInfo = TypeOf<typeof pgInfo>;

/** Before every position. */
export const NOTHING_BACKFILLED = new Uint8Array(0);
const NEVER = epoch(0);

/** Of a PG that was never written to. */
export const NEW_PG: PgInfo = {
  lastUpdate: VERSION_ZERO,
  logTail: VERSION_ZERO,
  backfilledTo: undefined,
  started: NEVER,
  history: { started: NEVER, clean: NEVER },
  since: NEVER,
  pastIntervals: [],
  counts: { objects: 0, bytes: 0 },
  scrubbed: { shallowMs: 0, deepMs: 0 },
  pgNum: 0,
};

export function newerHistory(left: PgHistory, right: PgHistory): PgHistory {
  return {
    started: epoch(Math.max(left.started, right.started)),
    clean: epoch(Math.max(left.clean, right.clean)),
  };
}
