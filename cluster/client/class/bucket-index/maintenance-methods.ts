/** Methods of the bucket index class for shard splits and garbage collection. */

import { bool, bytes, list, optional, record, str, u32, u53 } from "../../../wire/codec.ts";
import { versioned } from "../../../wire/versioned.ts";
import { id, nothing, PAGE_MAX, position } from "./index-fields.ts";
import { PARTS_MAX, shardCounts, stripes } from "./index-rows.ts";

const splitFields = { bucket: id, token: id } as const;
const abortResult = versioned(1, record({ isEnded: bool }));
/** A row that a split copies. `value` is undefined if the row was deleted. */
const movedRow = record({ key: bytes, value: optional(bytes) });

const rows = list(bytes, { max: PAGE_MAX });
/** Pages through rows at least `ageMs` old by the OSD's clock. `from` is the last page's `end`. */
const agePageFields = { from: optional(bytes), limit: u32, ageMs: u53 } as const;

export const maintenanceMethods = {
  // Splitting a shard: see osd/class/bucket-index/splitting.ts.
  beginSplit: {
    isMutation: true,
    /** `written` is the key whose write made the shard too large. */
    input: versioned(1, record({ ...splitFields, target: id, written: str })),
    /** The shard is frozen immediately if only a few rows have to move. */
    output: versioned(1, record({ at: position, isFrozen: bool })),
  },
  /** Returns a page of the rows that move to the new shard. */
  readMoving: {
    isMutation: false,
    input: versioned(1, record({ ...splitFields, after: optional(bytes) })),
    output: versioned(
      1,
      record({
        rows: list(record({ key: bytes, value: bytes }), { max: PAGE_MAX }),
        after: optional(bytes),
      }),
    ),
  },
  /** Returns the rows changed during the split, starting after change number `after`. */
  readChanged: {
    isMutation: false,
    input: versioned(1, record({ ...splitFields, after: u32 })),
    output: versioned(1, record({ rows: list(movedRow, { max: PAGE_MAX }), last: u32, left: u32 })),
  },
  /** Writes copied rows to the new shard. Keys must be unique within one call. */
  fill: {
    isMutation: true,
    input: versioned(1, record({ ...splitFields, rows: list(movedRow, { max: PAGE_MAX }) })),
    output: nothing,
  },
  freeze: { isMutation: true, input: versioned(1, record(splitFields)), output: nothing },
  closeSplit: {
    isMutation: true,
    input: versioned(1, record({ ...splitFields, moved: shardCounts })),
    output: versioned(1, record({ sequence: u53 })),
  },
  openFilled: {
    isMutation: true,
    input: versioned(1, record({ ...splitFields, sequence: u53 })),
    output: nothing,
  },
  /** If this returns `isEnded`, the split can never commit and the new shard was never used. */
  abortSplit: { isMutation: true, input: versioned(1, record(splitFields)), output: abortResult },
  trim: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id })),
    output: versioned(1, record({ isDone: bool })),
  },

  /** Lists old write intents, whose gateways may have crashed (invariant G4). */
  oldIntents: {
    isMutation: false,
    input: versioned(1, record({ bucket: id, ...agePageFields })),
    output: versioned(1, record({ intents: rows, end: optional(bytes) })),
  },
  /** Turns intents into deferred deletes. Their writes can no longer commit. */
  abandon: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id, intents: rows })),
    output: nothing,
  },
  /** Aborts up to `limit` multipart uploads of a bucket that is being deleted. */
  abandonUploads: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id, limit: u32 })),
    output: versioned(1, record({ isDone: bool })),
  },
  /** Removes an empty shard of a deleted bucket. */
  discard: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id })),
    output: versioned(1, record({ next: optional(id) })),
  },
  /** Lists deferred deletes that are at least `ageMs` old (invariant G7). */
  oldDeletes: {
    isMutation: false,
    input: versioned(1, record({ bucket: id, ...agePageFields })),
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
   * Sets a row even if the OSD is full. Used for the bookkeeping that freeing space depends on:
   * long-read records, and the owner's entry for a bucket that is being deleted.
   */
  setRowEvenIfFull: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ key: bytes, value: bytes })),
    output: nothing,
  },
  /** Completes deferred deletes after their stripes have been removed. */
  deleted: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ bucket: id, deletes: rows })),
    output: nothing,
  },
} as const;
