/**
 * Admission control: the record of how much of a resource each principal holds.
 *
 * A principal is the party that is charged: a user, the cluster's own daemons, or the address of an
 * anonymous client. A holder is one of its connections or requests. When a resource runs out, the
 * principal that holds the most waits (budget.ts) or loses a holder (connection-table.ts).
 *
 * The ledger has no clock and no callbacks, so pure state machines can use it.
 */
import { networkOf } from "./ip-range.ts";

/** The principal of the cluster's own daemons. */
export const CLUSTER = "cluster";

export function userPrincipal(id: string): string {
  return `user ${id}`;
}

export function isUserPrincipal(principal: string): boolean {
  return principal.startsWith(userPrincipal(""));
}

/** An IPv6 host can use any address of its /64 network, so that network is one principal. */
export function addressPrincipal(host = ""): string {
  return host.includes(":") ? networkOf(host) : host;
}

export type AdmissionObserver = (
  outcome: "refused" | "evicted",
  resource: string,
  count?: number,
) => void;

export interface Share<Holder> {
  readonly principal: string;
  used: number;
  /** The amount of each holder, oldest holder first. */
  readonly holders: Map<Holder, number>;
}

export class Ledger<Holder> {
  readonly #byPrincipal = new Map<string, Share<Holder>>();
  readonly #byHolder = new Map<Holder, Share<Holder>>();
  #used = 0;

  get used(): number {
    return this.#used;
  }

  get shares(): Iterable<Readonly<Share<Holder>>> {
    return this.#byPrincipal.values();
  }

  usedBy(principal: string): number {
    return this.#byPrincipal.get(principal)?.used ?? 0;
  }

  heldBy(holder: Holder): number {
    return this.#byHolder.get(holder)?.holders.get(holder) ?? 0;
  }

  principalOf(holder: Holder): string | undefined {
    return this.#byHolder.get(holder)?.principal;
  }

  /** Whether the principal holds at least the average of the principals that hold anything. */
  isHeavy(principal: string): boolean {
    return this.usedBy(principal) * this.#byPrincipal.size >= this.#used;
  }

  /** Whether the principal holds less than `share` of the capacity that the others leave. */
  isBelowShare(principal: string, share: number, capacity: number): boolean {
    const own = this.usedBy(principal);
    return own < share * (capacity - this.#used + own);
  }

  /** Replaces the holder's amount and principal. An amount of 0 removes the holder. */
  set(holder: Holder, principal: string, amount: number): void {
    let share = this.#byHolder.get(holder);
    if (amount === 0 || share?.principal !== principal) {
      this.delete(holder);
      if (amount === 0) return;
      share = this.#byPrincipal.get(principal) ?? { principal, used: 0, holders: new Map() };
      this.#byPrincipal.set(principal, share);
      this.#byHolder.set(holder, share);
    }
    const change = amount - (share.holders.get(holder) ?? 0);
    share.holders.set(holder, amount);
    share.used += change;
    this.#used += change;
  }

  delete(holder: Holder): void {
    const share = this.#byHolder.get(holder);
    if (share === undefined) return;
    const amount = share.holders.get(holder) ?? 0;
    share.used -= amount;
    this.#used -= amount;
    share.holders.delete(holder);
    this.#byHolder.delete(holder);
    if (share.holders.size === 0) this.#byPrincipal.delete(share.principal);
  }

  /**
   * Selects the holder to evict: among those of the principal that holds the most, the one with the
   * highest `rank`, and then the oldest. Half of the resource is reserved for the cluster's daemons.
   */
  findVictim(rank = (holder: Holder) => this.heldBy(holder)): Holder | undefined {
    const largest = findMax(this.#byPrincipal.values(), ({ principal, used }) =>
      principal === CLUSTER && 2 * used <= this.#used ? 0 : used,
    );
    return largest && findMax(largest.holders.keys(), rank);
  }
}

function findMax<T>(items: Iterable<T>, rank: (item: T) => number): T | undefined {
  let best: T | undefined;
  let bestRank = 0;
  for (const item of items) {
    const itemRank = rank(item);
    if (best !== undefined && itemRank <= bestRank) continue;
    best = item;
    bestRank = itemRank;
  }
  return best;
}
