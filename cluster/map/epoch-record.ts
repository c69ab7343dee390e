/**
 * The stored record of one epoch: the incremental (the map's changed key-value entries),
 * its authors, and the requests it completed.
 */
import { list, optional, record, str, type TypeOf, u53, u64 } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import { extendedRecord, versioned } from "../wire/versioned.ts";
import { applyIncremental, incrementalEntries, nextEpoch, sectionOf } from "./incremental.ts";
import { epochCodec } from "./osd-info.ts";
import type { OsdMap } from "./osd-map.ts";
import { undoEntries } from "./undo.ts";

export const MAX_REQUESTS_PER_EPOCH = 4_096;

const requestResult = record({ text: str, json: optional(str) });
export type RequestResult = TypeOf<typeof requestResult>;

export const epochRecord = extendedRecord(
  {
    epoch: epochCodec,
    /** The controller's wall clock. */
    wallMs: u53,
    /** The controller that published it. */
    controller: str,
    /** The author and description (`what`) of each change in this epoch. */
    causes: list(record({ author: str, what: str }), { max: MAX_REQUESTS_PER_EPOCH }),
    /** IDs of the completed requests, used to deduplicate retries (invariant C2). */
    requests: list(str, { max: MAX_REQUESTS_PER_EPOCH }),
    /** The map entries that this epoch sets or deletes, like Ceph's OSDMap::Incremental. */
    entries: incrementalEntries,
    /** Digest of the resulting map. */
    digest: u64,
  },
  {
    /** The result of each of `requests`. */
    results: optional(list(requestResult, { max: MAX_REQUESTS_PER_EPOCH })),
  },
);
export type EpochRecord = TypeOf<typeof epochRecord>;

/** Whether the epoch both contains an operator's command and changes configuration. */
export function isConfigurationCommand({ requests, entries }: EpochRecord): boolean {
  return requests.length > 0 && entries.some(({ section }) => sectionOf(section).isUndoable);
}

/**
 * Returns the next epoch's map. Throws CodecError if the record is not for the next epoch or the
 * resulting digest does not match.
 */
export function applyRecord(map: OsdMap, { epoch, entries, digest }: EpochRecord): OsdMap {
  if (epoch !== nextEpoch(map)) {
    throw new CodecError("OUT_OF_RANGE", `epoch ${epoch} does not follow ${map.epoch}`, 0);
  }
  const next = applyIncremental(map, entries);
  if (next.digest === digest) return next;
  throw new CodecError("BAD_CHECKSUM", `map digest mismatch after applying epoch ${epoch}`, 0);
}

/**
 * The data needed to undo an epoch. `undoEntries` holds the old and new value of each configuration
 * entry that the epoch's incremental changed (see undo.ts).
 */
export const undoRecord = versioned(1, record({ epoch: epochCodec, undoEntries }));
export type UndoRecord = TypeOf<typeof undoRecord>;
