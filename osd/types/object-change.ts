/**
 * The effect of an operation on one object, as replicated to every member of the PG.
 *
 * It describes the result, not the request, so replicas apply it without evaluating steps,
 * conditions or object classes. It is applied in this order:
 *
 * 1. Truncate the data to `keepBytes`, apply `writes`, and set the size. Gaps read as zeros.
 * 2. Set or remove `attributes`.
 * 3. Remove the omap ranges in `removedRanges`.
 * 4. Set or remove the `omapEntries`.
 */
import { objectVersion } from "../../cluster/message/object-version.ts";
import {
  MAX_ATTRIBUTES,
  MAX_OMAP_ENTRIES,
  MAX_OPERATION_STEPS,
} from "../../cluster/message/osd-op.ts";
import {
  bool,
  bytes,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../cluster/wire/codec.ts";

/** Maximum omap entries per change, including those that class methods set. */
export const MAX_CHANGED_OMAP_ENTRIES = 4 * MAX_OMAP_ENTRIES;

/** Only the change of a fork can have more writes than its operation has steps. */
const MAX_CHANGE_WRITES = 4_096;

export const omapRange = record({ from: bytes, until: optional(bytes) });

export function coversAllKeys({ from, until }: TypeOf<typeof omapRange>): boolean {
  return from.byteLength === 0 && until === undefined;
}

export const objectChange = record({
  version: objectVersion,
  /** If false, the object is removed and the remaining fields are ignored. */
  exists: bool,
  /** Discard the object's data, attributes and omap first. */
  resetsObject: bool,
  keepBytes: u53,
  size: u53,
  /** Ascending and non-overlapping. Their bytes are concatenated in the payload. */
  writes: list(record({ offset: u53, length: u53 }), { max: MAX_CHANGE_WRITES }),
  /** An undefined value removes the attribute. */
  attributes: list(record({ name: str, value: optional(bytes) }), { max: 2 * MAX_ATTRIBUTES }),
  removedRanges: list(omapRange, { max: MAX_OPERATION_STEPS }),
  omapEntries: list(record({ key: bytes, value: optional(bytes) }), {
    max: MAX_CHANGED_OMAP_ENTRIES,
  }),
  /** The size of the omap's keys and values afterwards. Used only for statistics. */
  omapBytes: u53,
});
export type ObjectChange = TypeOf<typeof objectChange>;

/** The base from which other changes are built. By itself, it truncates the data to zero bytes. */
export const EMPTY_CHANGE: Omit<ObjectChange, "version"> = {
  exists: true,
  resetsObject: false,
  keepBytes: 0,
  size: 0,
  writes: [],
  attributes: [],
  removedRanges: [],
  omapEntries: [],
  omapBytes: 0,
};
