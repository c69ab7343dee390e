/**
 * Divides the work of an episode into a copied and a remaining part.
 *
 * OSDs report a copy at once, but its PG may count it as pending for a few more seconds, for example
 * while the PG peers after backfill. Such copies are the *overlap*, and must be counted only once.
 */

/** PG statistics are assumed to reflect a copy within this time. */
export const MAX_OVERLAP_MS = 5_000;
const UNITS = ["objects", "bytes"] as const;

export type Amount = Record<(typeof UNITS)[number], number>;

export interface Work {
  /** The sum of the OSDs' counters. */
  readonly copied: Amount;
  /** The copies that the PG statistics listed as degraded or misplaced at the last sample. */
  pending: Amount;
  readonly overlap: Amount;
  /** The copies of the last MAX_OVERLAP_MS. */
  recent: (Amount & { readonly atMs: number })[];
}

export function createWork(): Work {
  const zero = (): Amount => ({ objects: 0, bytes: 0 });
  return { copied: zero(), pending: zero(), overlap: zero(), recent: [] };
}

export function addCopies(work: Work, copies: Amount, nowMs: number): void {
  work.recent.push({ ...copies, atMs: nowMs });
  for (const unit of UNITS) {
    work.copied[unit] += copies[unit];
    work.overlap[unit] = Math.min(work.overlap[unit] + copies[unit], work.pending[unit]);
  }
}

/**
 * A decrease of the pending work reduces the overlap. The overlap also expires, because new work can
 * cancel out that decrease, and would otherwise stay hidden.
 */
export function samplePending(work: Work, pending: Amount, nowMs: number): void {
  work.recent = work.recent.filter(({ atMs }) => nowMs - atMs < MAX_OVERLAP_MS);
  for (const unit of UNITS) {
    const decrease = Math.max(0, work.pending[unit] - pending[unit]);
    const recent = work.recent.reduce((sum, copies) => sum + copies[unit], 0);
    work.overlap[unit] = Math.min(Math.max(0, work.overlap[unit] - decrease), recent);
  }
  work.pending = pending;
}

/**
 * Until the episode is finished, one object counts as remaining even if it has been copied. That
 * object has the average size, but at most 1% of all bytes.
 */
export function divideWork(
  { copied, pending, overlap }: Work,
  isFinished: boolean,
): { readonly done: Amount; readonly remaining: Amount } {
  const done = { ...copied };
  const remaining = { objects: 0, bytes: 0 };
  if (isFinished) return { done, remaining };
  const totalOf = (unit: keyof Amount) => copied[unit] + pending[unit] - overlap[unit];
  const minimum = { objects: 1, bytes: totalOf("bytes") / Math.max(100, totalOf("objects")) };
  for (const unit of UNITS) {
    remaining[unit] = Math.max(pending[unit] - overlap[unit], minimum[unit]);
    done[unit] = Math.min(copied[unit], Math.max(0, totalOf(unit) - minimum[unit]));
  }
  return { done, remaining };
}
