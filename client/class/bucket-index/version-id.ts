/**
 * The identity and the order of versions (invariant X32).
 *
 * A key's versions are ordered by sequence number. The numbers are divided into terms, and each
 * failover starts a new term, so its writes sort above all that the old site has made or will make.
 *
 * A version's ID is stored separately, and is the same in every cluster. It consists of the original
 * sequence number, as a lookup hint, and a unique suffix. An imported version keeps its foreign ID.
 */

/** Term 0 is larger than the others, because its versions are numbered by the microsecond. */
const FIRST_TERM_SIZE = 2 ** 52;
const TERM_SIZE = 2 ** 42;
/** Leaves one term unused, so that a counter at the end of the last term cannot overflow. */
export const MAX_TERM = 1_023;
export const MAX_VERSION_ID_LENGTH = 128;
const HINT_LENGTH = 16;

export function startOfTerm(term: number): number {
  return term === 0 ? 0 : FIRST_TERM_SIZE + (term - 1) * TERM_SIZE;
}

/** Also applies to revisions. */
export function termOfSequence(sequence: number): number {
  return Math.max(0, Math.floor((sequence - FIRST_TERM_SIZE) / TERM_SIZE) + 1);
}

/** Returns a number in the term that grows with the clock. Even a wrong clock leaves room above it. */
export function sequenceAtTime(term: number, wallMs: number): number {
  return startOfTerm(term) + Math.min(Math.floor(wallMs), 0.75 * TERM_SIZE);
}

/** A shard that has lost its counter continues from here, above the numbers that it had assigned. */
export function sequenceFloorAt(term: number, wallMs: number): number {
  return sequenceAtTime(term, wallMs) * (term === 0 ? 1_000 : 1);
}

export interface VersionIdFields {
  readonly sequence: number;
  readonly isNull: boolean;
  /** Undefined for null versions, and for versions from earlier builds, whose ID has no suffix. */
  readonly id?: string | undefined;
}

export function createVersionId(sequence: number, suffix: string): string {
  return sequence.toString(16).padStart(HINT_LENGTH, "0") + suffix;
}

export function formatVersionId({ sequence, isNull, id }: VersionIdFields): string {
  return isNull ? "null" : (id ?? createVersionId(sequence, ""));
}

/** Accepts the IDs of Kelp, AWS, MinIO and RGW, other than "null". */
export function isValidVersionId(id: string): boolean {
  return id.length >= HINT_LENGTH && id.length <= MAX_VERSION_ID_LENGTH && /^[\w.+/=-]+$/.test(id);
}

/** Returns the sequence number at which a version with this ID is stored unless it has an alias. */
export function sequenceHintOf(id: string): number | undefined {
  if (!/^00[01][0-9a-f]{13}/.test(id)) return undefined;
  return Number.parseInt(id.slice(0, HINT_LENGTH), 16);
}
