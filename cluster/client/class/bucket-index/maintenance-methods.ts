/** Methods of the bucket index class for shard splits and garbage collection. */

import { bool, bytes, list, optional, record, str, u32, u53 } from "../../../wire/codec.ts";
import { versioned } from "../../../wire/versioned.ts";
import { id, nothing, PAGE_MAX, position } from "./index-fields.ts";
import { PARTS_MAX, shardCounts, stripes } from "./index-rows.ts";

const ofSplit = { bucket: id, token: id } as const;
const ended = versioned(1, record({ isEnded: bool }));
/** Undefined: it is gone. */
const movedRow = record({ key: bytes, value: optional(bytes) });

const rows = list(bytes, { max: PAGE_MAX });
/** `from`: where the page before ended. By the clock of the OSD, which also wrote down when they began. */
const aged = { from: optional(bytes), limit: u32, ageMs: u53 } as const;

export const maintenanceMethods = {
  // Splitting a shard: see osd/class/bucket-index/splitting.ts.
  beginSplit: {
    isMutation: true,
    /** `written`: the key whose write made it too large. */
    input: versioned(1, record({ ...ofSplit, target: id, written: str })),
    /** Where there is almost nothing to move, the shard is frozen at once. */
    output: versioned(1, record({ at: position, isFrozen: bool })),
  },
  /** Rows that are to move, from a row on. */
  readMoving: {
    isMutation: false,
    input: versioned(1, record({ ...ofSplit, after: optional(bytes) })),
    output: versioned(
      1,
      record({
        rows: list(record({ key: bytes, value: bytes }), { max: PAGE_MAX }),
        after: optional(bytes),
      }),
    ),
  },
  /** Those that have changed since the split began, behind the change of that number. */
  readChanged: {
    isMutation: false,
    input: versioned(1, record({ ...ofSplit, after: u32 })),
    output: versioned(1, record({ rows: list(movedRow, { max: PAGE_MAX }), last: u32, left: u32 })),
  },
  /** No row twice. */
  fill: {
    isMutation: true,
    input: versioned(1, record({ ...ofSplit, rows: list(movedRow, { max: PAGE_MAX }) })),
    output: nothing,
  },
  freeze: { isMutation: true, input: versioned(1, record(ofSplit)), output: nothing },
  closeSplit: {
    isMutation: true,
    input: versioned(1, record({ ...ofSplit, moved: shardCounts })),
    output: versioned(1, record({ sequence: u53 })),
  },
  openFilled: {
    isMutation: true,
    input: versioned(1, record({ ...ofSplit, sequence: u53 })),
    output: nothing,
  },
  /** Once it has ended that split, nobody can close it any more, and nobody has been sent to the new shard. */
  abortSplit: { isMutation: true, input: versioned(1, record(ofSplit)), output: ended },
  trim: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id })),
    output: versioned(1, record({ isDone: bool })),
  },

  /** Intents that are so old, for the collector: their writers may be gone (G4). */
  oldIntents: {
    isMutation: false,
    input: versioned(1, record({ bucket: id, ...aged })),
    output: versioned(1, record({ intents: rows, end: optional(bytes) })),
  },
  /** Gives intents up: their stripes are deleted later, and whoever was writing them cannot commit any more. */
  abandon: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id, intents: rows })),
    output: nothing,
  },
  /** Of a bucket that is being deleted: some uploads more go, with their parts. */
  abandonUploads: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id, limit: u32 })),
    output: versioned(1, record({ isDone: bool })),
  },
  /** The shard of a deleted bucket goes if nothing is left in it. */
  discard: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id })),
    output: versioned(1, record({ next: optional(id) })),
  },
  /** Stripes that nobody has referred to for so long (G7). */
  oldDeletes: {
    isMutation: false,
    input: versioned(1, record({ bucket: id, ...aged })),
    output: versioned(
      1,
      record({
        deletes: list(
          record({ row: bytes, stripes: list(stripes, { max: PARTS_MAX }), bytes: u53 }),
          {
            max: PAGE_MAX,
          },
        ),
        end: optional(bytes),
      }),
    ),
  },
  /**
   * Sets a bookkeeping row outside the shards that deleting depends on: a long read, or a bucket
   * that is being deleted. Unlike a plain row write, a full OSD accepts it.
   */
  setRowEvenIfFull: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ key: bytes, value: bytes })),
    output: nothing,
  },
  /** They are gone. */
  deleted: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id, deletes: rows })),
    output: nothing,
  },
} as const;
