/** The part of the bucket index class that keeps history (see osd/class/bucket-index/history.ts). */
import {
  bool,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { cleanup, query } from "../class-method.ts";
import {
  historyPolicyFields,
  id,
  indexedVersion,
  MAX_PAGE_ITEMS,
  position,
  storedDetails,
  versionDetails,
} from "./index-values.ts";

/** The version that had the ID `id` before its key's changes with sequence numbers from `from`. */
export const pastRef = record({ id: str, from: u53 });
export type PastRef = TypeOf<typeof pastRef>;

/** An undo record: the state that a transaction replaced (invariant H2). */
const keyChange = record({
  atMs: u53,
  /** Undefined if the key had no version. */
  version: optional(indexedVersion),
  wasCurrent: bool,
  /** A removed version keeps its details entry, and so its data, until the change expires. */
  isRemoved: bool,
  /** The version's old details, if they are no longer those in its details entry. */
  details: optional(versionDetails),
  /** The version to which a restore has passed the data. */
  revivedAs: optional(pastRef),
});
export type KeyChange = TypeOf<typeof keyChange>;
export const storedChange = versioned(1, keyChange);

/** Returns the removed version whose data the change owns, if any. */
export function retainedVersionOf({ version, isRemoved, revivedAs }: KeyChange) {
  return isRemoved && revivedAs === undefined && !version?.isDeleteMarker ? version : undefined;
}

const listedChange = record({ key: str, sequence: u53, change: keyChange });
export type ListedChange = TypeOf<typeof listedChange>;

const rangeFields = { bucket: id, from: position, until: optional(position) } as const;
/** `end` is where the range continues, in this shard or the next. */
const endFields = { end: optional(position) } as const;

/** These methods also work on the shards of a deleted bucket. */
export const historySignatures = {
  /** The highest generation wins. */
  configureHistory: cleanup({ bucket: id, ...historyPolicyFields }, { to: optional(position) }),
  /** Declares that the shard which owns `from` may lack any change until now. */
  restartHistory: cleanup(rangeFields, endFields),
  /** Lists changes by key, oldest first. The shard has all that are later than `sinceMs`. */
  listChanges: query(
    { ...rangeFields, limit: u32 },
    {
      items: list(listedChange, { max: MAX_PAGE_ITEMS }),
      sinceMs: optional(u53),
      nowMs: u53,
      ...endFields,
    },
  ),
  /** Follows a version through a page of changes. Returns either `found`, or `next` for another call. */
  readPast: query(
    { bucket: id, key: str, ref: pastRef },
    {
      /** The first details that a change has replaced. */
      details: optional(versionDetails),
      /** `holder` is the change that owns the data, unless a live version does. */
      found: optional(
        record({ version: indexedVersion, stored: storedDetails, holder: optional(u53) }),
      ),
      next: optional(pastRef),
    },
  ),
  /** Removes a page of expired changes. `horizonMs` is the history clock's horizon for `periodMs`. */
  expireChanges: cleanup(
    { bucket: id, periodMs: u53, horizonMs: u53, from: optional(position) },
    { cursor: optional(position) },
  ),
  /** Removes a page of changes, whatever the period and the holds. */
  purgeChanges: cleanup({ ...rangeFields, untilMs: u53, isWholeBucket: bool }, endFields),
} as const;
