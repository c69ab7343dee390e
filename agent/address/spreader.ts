/**
 * Spreads the floating addresses over the hosts (invariant N25).
 *
 * VRRP moves an address only when its holder fails. To even out the result, the host with the
 * fewest addresses claims one from the host with the most: it raises its VRRP priority for that
 * address and preempts the holder. Every agent derives the same move from the candidates' reports.
 *
 * The hold-down is the time for which a host must have been healthy before it claims an address.
 */
import { type CandidateStatus, listHolders } from "../../cluster/coordination/floating-address.ts";

/** The initial hold-down. */
export const MIN_HOLD_DOWN_MS = 30_000;
/** The hold-down doubles up to this limit, whenever the host fails within this time of a claim. */
export const MAX_HOLD_DOWN_MS = 600_000;

export class Spreader {
  readonly #host: string;
  #holdDownMs = MIN_HOLD_DOWN_MS;
  #healthySinceMs: number | undefined;
  #claimedAtMs: number | undefined;
  /** The address of the latest claim. */
  #claimed: string | undefined;
  /** Whether the previous poll chose an address to claim. */
  #isClaiming = false;

  constructor(host: string) {
    this.#host = host;
  }

  /** Restarts the hold-down, and doubles it if this host has claimed an address recently. */
  recordProblem(nowMs: number): void {
    this.#healthySinceMs = undefined;
    if (this.#claimedAtMs === undefined) return;
    const isFlapping = nowMs - this.#claimedAtMs < MAX_HOLD_DOWN_MS;
    const doubledMs = Math.min(2 * this.#holdDownMs, MAX_HOLD_DOWN_MS);
    this.#holdDownMs = isFlapping ? doubledMs : MIN_HOLD_DOWN_MS;
    this.#claimedAtMs = undefined;
    this.#claimed = undefined;
  }

  /**
   * Returns the address that this host should take from its holder now, if any, and records the
   * claim. Call this on every poll in which the host has no fault: the first such call starts the
   * hold-down.
   */
  chooseClaim(addresses: readonly string[], candidates: readonly CandidateStatus[], nowMs: number) {
    this.#healthySinceMs ??= nowMs;
    if (nowMs - this.#healthySinceMs < this.#holdDownMs) return undefined;
    const address = this.#chooseAddress(addresses, candidates);
    // One claim lasts for consecutive polls. It is repeated if the same address comes up again
    // after a poll that chose none.
    const isRepeated = !this.#isClaiming && address === this.#claimed;
    this.#isClaiming = address !== undefined;
    if (address === undefined) return undefined;
    // The earlier claim has failed, for example because the holder gets no advertisements from this
    // host. Back off instead of claiming again.
    if (isRepeated) {
      this.recordProblem(nowMs);
      return undefined;
    }
    this.#claimed = address;
    this.#claimedAtMs = nowMs;
    return address;
  }

  #chooseAddress(addresses: readonly string[], candidates: readonly CandidateStatus[]) {
    // The counts are unreliable while an address is moving.
    if (addresses.some((each) => listHolders(each, candidates).length !== 1)) return undefined;
    // The sort is stable and all agents list the candidates in the same order, so ties break alike.
    const byCount = candidates.toSorted((left, right) => left.held.length - right.held.length);
    const taker = byCount.find(({ problem }) => !problem);
    const donor = byCount.at(-1);
    if (taker?.host !== this.#host || donor === undefined) return undefined;
    // With a difference of one, a move would only swap the counts, and then be reversed.
    if (donor.held.length - taker.held.length < 2) return undefined;
    // Never claim the first address: moving it would cause an NFS failover.
    return donor.held.find((address) => address !== addresses[0]);
  }
}
