/**
 * Leases between OSDs (O2). A primary reads only while every member of the PG lets it: whoever takes its place waits until that
 * is over. Both sides count on clocks of their own that never go back. The one who reads counts from before it asked, and the
 * one who waits from after it answered, and a tenth longer: so clocks that differ by less than a twentieth each do no harm.
 *
 * One lease between two OSDs is for all PGs that they share. It says by which map it was given, and so counts only for a PG
 * whose interval had begun by then.
 */
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";

export const LEASE_MS = 2_000;
export const GRANT_MS = 1.1 * LEASE_MS;

interface Lease {
  readonly untilMs: number;
  readonly epoch: Epoch;
}

export class LeaseBook {
  readonly #granted = new Map<OsdId, number>();
  /** The two newest of each: one by a map that is not here yet does not count until it is. */
  readonly #held = new Map<OsdId, readonly Lease[]>();
  /** The newest map that each has on its disk. */
  readonly #saved = new Map<OsdId, Epoch>();

  /** That OSD may read for a while. */
  grant(osd: OsdId, nowMs: number): void {
    this.#granted.set(osd, nowMs + GRANT_MS);
  }

  /** Until when it may, by what this OSD said. */
  grantedUntilMs(osd: OsdId): number {
    return this.#granted.get(osd) ?? Number.NEGATIVE_INFINITY;
  }

  /** An answer to what was asked at that time. */
  took(
    osd: OsdId,
    askedMs: number,
    { epoch, saved }: { readonly epoch: Epoch; readonly saved: Epoch },
  ): void {
    this.#saved.set(osd, saved);
    const known = this.#held.get(osd) ?? [];
    this.#held.set(osd, [{ untilMs: askedMs + LEASE_MS, epoch }, ...known.slice(0, 1)]);
  }

  /** All of them can go on from that epoch if they start anew; 0 if one has not said. */
  savedBy(members: readonly OsdId[]): number {
    return Math.min(...members.map((osd) => this.#saved.get(osd) ?? 0));
  }

  /** Until when this OSD may read a PG with these members whose interval began in that epoch. */
  untilMs(
    members: readonly OsdId[],
    { since, mapEpoch }: { readonly since: Epoch; readonly mapEpoch: Epoch },
  ): number {
    let until = Number.POSITIVE_INFINITY;
    for (const osd of members) {
      const counting = (this.#held.get(osd) ?? []).filter(
        ({ epoch }) => epoch >= since && epoch <= mapEpoch,
      );
      until = Math.min(until, Math.max(0, ...counting.map(({ untilMs }) => untilMs)));
    }
    return until;
  }
}
