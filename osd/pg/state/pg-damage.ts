/** An OSD's persistent record of damage to a PG, and of the deep scrub that is looking for more. */
import { epochCodec, osdIdCodec } from "../../../cluster/map/osd-info.ts";
import { objectVersion } from "../../../cluster/message/object-version.ts";
import {
  bool,
  bytes,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
  u64,
} from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";
import { MAX_ACTING } from "./pg-info.ts";

/** Limits of a PG's list of inconsistent objects. Further ones are only counted. */
export const MAX_LISTED_INCONSISTENT = 1_000;
const MAX_LISTED_BYTES = 1 << 20;

/** A scrub's summary of one copy of an object. */
export const scrubbedObject = record({
  name: str,
  hash: u32,
  version: objectVersion,
  size: u53,
  /** Covers the attributes, and in a deep scrub also the omap. */
  metadataDigest: u64,
  /** Set only by a deep scrub. */
  dataDigest: optional(u64),
  isCorrupt: bool,
});

const inconsistentObject = record({
  object: str,
  hash: u32,
  /** `copy` is undefined if the OSD does not have the object. */
  copies: list(record({ osd: osdIdCodec, copy: optional(scrubbedObject) }), {
    max: 2 * MAX_ACTING,
  }),
});
export type InconsistentObject = TypeOf<typeof inconsistentObject>;

/** The objects that scrubs could not repair. Every member stores them (invariant O13). */
export const scrubErrors = record({
  listed: list(inconsistentObject, { max: MAX_LISTED_INCONSISTENT }),
  unlistedCount: u53,
});
export type ScrubErrors = TypeOf<typeof scrubErrors>;

/**
 * Records that an OSD discarded a damaged PG log, or returned from an older image. It may lack any
 * write of the intervals that had begun by `epoch` (invariants O12 and O15).
 */
export const lostLog = record({
  epoch: epochCodec,
  /** An operator has allowed the PG to continue without those writes. */
  isAccepted: bool,
});
export type LostLog = TypeOf<typeof lostLog>;

/**
 * An unfinished deep scrub with repair has compared this copy's objects before `next`. `faults` is
 * the copy's fault count at the start of that scrub (invariant O13).
 */
export const scrubProgress = record({ next: bytes, faults: u53 });

export const pgDamage = extendedRecord(
  {
    lostLog: optional(lostLog),
    /** Counts the signs that this copy of the PG may have undetected damage, such as corrupt reads. */
    faults: u53,
    /** The value of `faults` at the start of the last complete deep scrub with repair. */
    scrubbedFaults: u53,
    scrubErrors,
  },
  { scrubProgress: optional(scrubProgress) },
);
export type PgDamage = TypeOf<typeof pgDamage>;

export const NO_DAMAGE: PgDamage = {
  faults: 0,
  scrubbedFaults: 0,
  scrubErrors: { listed: [], unlistedCount: 0 },
};

/**
 * Whether an object may be absent from this copy because its disk lost it. A deep scrub does not
 * rule that out, because it cannot restore unfound objects (invariant E4).
 */
export function mayHaveLostObjects({ faults }: PgDamage): boolean {
  return faults > 0;
}

/** Whether a copy of a PG needs a deep scrub before it can be relied on. */
export function isUnverified(copy: Pick<PgDamage, "faults" | "scrubbedFaults">): boolean {
  return copy.faults > copy.scrubbedFaults;
}

/** Whether a copy may have damage that disk verification has already passed (invariant O22). */
export function isSuspect(damage: PgDamage): boolean {
  return isUnverified(damage) || countScrubErrors(damage.scrubErrors) > 0;
}

export function countScrubErrors({ listed, unlistedCount }: ScrubErrors): number {
  return listed.length + unlistedCount;
}

/** Returns the union, within the limits of the list. The last entry for an object is kept. */
export function mergeScrubErrors(sources: readonly ScrubErrors[]): ScrubErrors {
  const all = new Map(sources.flatMap(({ listed }) => listed.map((each) => [each.object, each])));
  let size = 0;
  const listed = [...all.values()].slice(0, MAX_LISTED_INCONSISTENT).filter((each) => {
    size += encode(inconsistentObject, each).byteLength;
    return size <= MAX_LISTED_BYTES;
  });
  const count = Math.max(all.size, ...sources.map(countScrubErrors));
  const hasUnlisted = sources.some(({ unlistedCount }) => unlistedCount > 0);
  return { listed, unlistedCount: Math.max(count - listed.length, Number(hasUnlisted)) };
}

/** Like `mergeScrubErrors`, for two ranges of a PG, whose unlisted errors are different objects. */
export function addScrubErrors(left: ScrubErrors, right: ScrubErrors): ScrubErrors {
  const sum = mergeScrubErrors([left, right].map(({ listed }) => ({ listed, unlistedCount: 0 })));
  return { ...sum, unlistedCount: sum.unlistedCount + left.unlistedCount + right.unlistedCount };
}
