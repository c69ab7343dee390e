/**
 * Spreads the floating addresses over the hosts (invariant N25).
 *
 * VRRP moves an address only when its holder fails. To even out the result, the host with the fewest
 * addresses claims one from the host with the most. Every agent derives the same move from the reports.
 */
import { type CandidateStatus, listHolders } from "../../cluster/coordination/floating-address.ts";

/** A host must be healthy for this long before it claims an address. */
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

  recordProblem(nowMs: number): void {
    this.#healthySinceMs = undefined;
    if (this.#claimedAtMs === undefined) return;
    const isFlapping = nowMs - this.#claimedAtMs < MAX_HOLD_DOWN_MS;
    const doubledMs = Math.min(2 * this.#holdDownMs, MAX_HOLD_DOWN_MS);
    this.#holdDownMs = isFlapping ? doubledMs : MIN_HOLD_DOWN_MS;
    this.#claimedAtMs = undefined;
    this.#claimed = undefined;
  }

  /** Returns the address that this host should take from its holder now, if any. */
  chooseClaim(addresses: readonly string[], candidates: readonly CandidateStatus[], nowMs: number) {
    this.#healthySinceMs ??= nowMs;
    if (nowMs - this.#healthySinceMs < this.#holdDownMs) return undefined;
    const address = this.#chooseAddress(addresses, candidates);
    const isRepeated = !this.#isClaiming && address === this.#claimed;
    this.#isClaiming = address !== undefined;
    if (address === undefined) return undefined;
    // The claim has failed, for example because the holder gets no advertisements from this host.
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
    const byCount = candidates.toSorted((left, right) => left.held.length - right.held.length);
    const taker = byCount.find(({ problem }) => !problem);
    const donor = byCount.at(-1);
    if (taker?.host !== this.#host || donor === undefined) return undefined;
    if (donor.held.length - taker.held.length < 2) return undefined;
    return donor.held.find((address) => address !== addresses[0]);
  }
}
