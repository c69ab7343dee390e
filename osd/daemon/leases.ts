/**
 * Read leases between OSDs (invariant O2).
 *
 * A primary serves reads only while it holds a lease from every replica, and a new primary waits
 * for those leases to expire. Both sides use their own monotonic clock. The holder counts from
 * before its request; the granter counts from when it handles the request and adds 10%, which
 * tolerates nearly 5% drift on each clock.
 *
 * One lease covers all PGs that two OSDs share. It carries the granter's map epoch, and applies
 * only to PGs whose interval had started by that epoch.
 */
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";

export const LEASE_MS = 2_000;
export const GRANT_MS = 1.1 * LEASE_MS;

interface Lease {
  readonly untilMs: number;
  readonly epoch: Epoch;
}

export class LeaseTable {
  readonly #grantExpiries = new Map<OsdId, number>();
  /**
   * The two newest leases from each OSD. The newer lease cannot be used until this OSD has the map
   * epoch that it carries.
   */
  readonly #heldLeases = new Map<OsdId, readonly Lease[]>();
  /** The newest epoch that each OSD has persisted. */
  readonly #persistedEpochs = new Map<OsdId, Epoch>();

  grant(osd: OsdId, nowMs: number): void {
    this.#grantExpiries.set(osd, nowMs + GRANT_MS);
  }

  grantedUntilMs(osd: OsdId): number {
    return this.#grantExpiries.get(osd) ?? Number.NEGATIVE_INFINITY;
  }

  /** Records a lease that was requested at `requestedAtMs`. */
  recordLease(
    osd: OsdId,
    requestedAtMs: number,
    { epoch, persistedEpoch }: { readonly epoch: Epoch; readonly persistedEpoch: Epoch },
  ): void {
    this.#persistedEpochs.set(osd, persistedEpoch);
    const earlierLeases = this.#heldLeases.get(osd) ?? [];
    this.#heldLeases.set(osd, [
      { untilMs: requestedAtMs + LEASE_MS, epoch },
      ...earlierLeases.slice(0, 1),
    ]);
  }

  /** The newest epoch that all of `members` have persisted, or 0 if one has not reported it. */
  minPersistedEpoch(members: readonly OsdId[]): number {
    return Math.min(...members.map((osd) => this.#persistedEpochs.get(osd) ?? 0));
  }

  /**
   * Local time until which this OSD may serve reads for a PG with these replicas and this interval.
   */
  untilMs(
    members: readonly OsdId[],
    { since, mapEpoch }: { readonly since: Epoch; readonly mapEpoch: Epoch },
  ): number {
    let until = Number.POSITIVE_INFINITY;
    for (const osd of members) {
      const valid = (this.#heldLeases.get(osd) ?? []).filter(
        ({ epoch }) => epoch >= since && epoch <= mapEpoch,
      );
      until = Math.min(until, Math.max(0, ...valid.map(({ untilMs }) => untilMs)));
    }
    return until;
  }
}
