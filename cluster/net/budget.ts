/**
 * Admission control for a resource that requests can wait for: bytes of memory, or slots for
 * expensive work (see ledger.ts).
 *
 * A principal may use a fixed fraction of the capacity that the other principals leave, as with the
 * dynamic thresholds of a switch's packet buffer. Busy principals thus converge to equal shares, and
 * some capacity stays free for a principal that has been idle. Waiting principals are served
 * round-robin, and the requests of each in order of arrival.
 *
 * An account whose client has stalled is closed only while a request waits for what it holds.
 *
 * A request that waits for an unavailable PG can be parked: it leaves these limits, and the memory
 * that it retains counts against a second budget of the same size.
 */
import type { Clock, Timer } from "../base/clock.ts";
import { type AdmissionObserver, isUserPrincipal, Ledger } from "./ledger.ts";

/** Time for which a client may stall while a principal with a smaller share is waiting. */
export const MAX_STALL_MS = 5_000;
const STALL_CHECK_MS = 1_000;

export interface BudgetLimits {
  /** Names the resource in metrics. */
  readonly resource: string;
  readonly capacity: number;
  /** The fraction that a principal may use of the capacity that the others leave. */
  readonly share: number;
  /**
   * The capacity for all anonymous principals together. Addresses are cheap, and a few that each
   * take their share would leave nothing for users.
   */
  readonly anonymousCapacity?: number;
  readonly maxPerAccount?: number;
  /** An account that holds nothing may acquire this much at once, whatever others hold. */
  readonly allowance?: number;
  /**
   * Extra capacity for users that hold nothing, who may each acquire an eighth of it at once. The
   * shares of a few principals can add up to the whole capacity.
   */
  readonly reserve?: number;
  /** Replaces MAX_STALL_MS if only the stalled client's own principal is waiting. */
  readonly maxOwnStallMs?: number;
}

/** The request memory of a block or NFS server, in bytes. Each connection is an account. */
export const REQUEST_MEMORY = {
  resource: "memory",
  capacity: 64 << 20,
  share: 1 / 2,
  maxPerAccount: 20 << 20,
  allowance: 48 << 10,
} satisfies BudgetLimits;

/** A connection or request that uses a budget. */
export interface BudgetAccount {
  /** Must not change while the account waits. */
  readonly principal: string;
  /** Since when the server has waited for the client to send or read. Infinity if it does not. */
  stalledSinceMs(): number;
  close(reason: string): void;
}

interface Waiter {
  readonly account: BudgetAccount;
  readonly cost: number;
  readonly start: () => void;
}

export class Budget {
  readonly limits: BudgetLimits;
  readonly #clock: Clock;
  readonly #observe: AdmissionObserver | undefined;
  readonly #held = new Ledger<BudgetAccount>();
  readonly #parked = new Ledger<object>();
  readonly #closed = new WeakSet<BudgetAccount>();
  /** The waiters of each principal. The first principal is served next. */
  readonly #queues = new Map<string, Set<Waiter>>();
  /** The principals that wait because they have used their share. */
  readonly #limited = new Set<string>();
  /** A request within its share does not fit. Smaller ones must not overtake it. */
  #isFull = false;
  #anonymousUsed = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock, limits: BudgetLimits, observe?: AdmissionObserver) {
    this.limits = limits;
    this.#clock = clock;
    this.#observe = observe;
  }

  get used(): number {
    return this.#held.used;
  }

  get parked(): number {
    return this.#parked.used;
  }

  heldBy(account: BudgetAccount): number {
    return this.#held.heldBy(account);
  }

  countWaiting(principal: string): number {
    return this.#queues.get(principal)?.size ?? 0;
  }

  /** Returns how much more the principal could use if its fraction were `share`. May be negative. */
  roomFor(principal: string, share: number): number {
    const own = this.#held.usedBy(principal);
    const free = Math.min(this.limits.capacity - this.used, this.#anonymousRoomFor(principal));
    return share * (free + own) - own;
  }

  /**
   * Whether the principal's new connections must be refused. Each would get an allowance, for a
   * request that can outlive the connection.
   */
  isOvercommittedBy(principal: string): boolean {
    return this.used > (this.#held.isHeavy(principal) ? 1.5 : 2) * this.limits.capacity;
  }

  /** If this returns false, call `wait`. */
  tryAcquire(account: BudgetAccount, cost: number): boolean {
    const isAdmitted =
      this.#isWithinAllowance(account, cost) ||
      !(this.#isFull || this.#queues.has(account.principal) || this.#findLimit(account, cost));
    if (isAdmitted) this.charge(account, cost);
    return isAdmitted;
  }

  /**
   * Calls `start` in a microtask, once the cost has been acquired. Returns a function that cancels
   * the wait, or returns false if it is too late for that.
   */
  wait(account: BudgetAccount, cost: number, start: () => void): () => boolean {
    const waiter = { account, cost, start };
    const queue = this.#queues.get(account.principal) ?? new Set();
    this.#queues.set(account.principal, queue.add(waiter));
    if (this.#closed.has(account)) this.#start(queue, waiter);
    this.#admit();
    return () => {
      const wasWaiting = queue.delete(waiter);
      this.#admit();
      return wasWaiting;
    };
  }

  /** Acquires without checking any limit. Consult `roomFor` first. */
  charge(account: BudgetAccount, cost: number): void {
    this.#held.set(account, account.principal, this.heldBy(account) + cost);
    if (this.#isAnonymous(account.principal)) this.#anonymousUsed += cost;
  }

  release(account: BudgetAccount, cost: number): void {
    this.charge(account, -cost);
    if (this.#queues.size > 0) this.#admit();
  }

  /** Admits the account's waiting requests at once. They must release their cost unused. */
  close(account: BudgetAccount): void {
    this.#closed.add(account);
    const queue = this.#queues.get(account.principal);
    if (queue === undefined) return;
    for (const waiter of queue) if (waiter.account === account) this.#start(queue, waiter);
    this.#admit();
  }

  canPark({ principal }: BudgetAccount): boolean {
    const { capacity, share } = this.limits;
    return this.#parked.usedBy(principal) < share * capacity && this.parked < capacity;
  }

  /** Releases `cost`, waits for `until`, and acquires it again. Check `canPark` first. */
  async park(account: BudgetAccount, cost: number, retained: number, until: Promise<unknown>) {
    this.release(account, cost);
    await this.waitParked(account, cost, retained, until);
  }

  /** Acquires `cost` for a request that already retains memory. Check `canPark` first. */
  async waitParked(
    account: BudgetAccount,
    cost: number,
    retained: number,
    until?: Promise<unknown>,
  ) {
    const request = {};
    this.#parked.set(request, account.principal, retained);
    await until;
    await new Promise<void>((resolve) => this.wait(account, cost, resolve));
    this.#parked.delete(request);
  }

  #isAnonymous(principal: string): boolean {
    return this.limits.anonymousCapacity !== undefined && !isUserPrincipal(principal);
  }

  #anonymousRoomFor(principal: string): number {
    const { anonymousCapacity = Infinity } = this.limits;
    return this.#isAnonymous(principal) ? anonymousCapacity - this.#anonymousUsed : Infinity;
  }

  #isWithinAllowance(account: BudgetAccount, cost: number): boolean {
    const { capacity, allowance = 0, reserve = 0 } = this.limits;
    if (cost <= allowance) return this.heldBy(account) === 0;
    const fits = cost <= reserve / 8 && this.used + cost <= capacity + reserve;
    return fits && isUserPrincipal(account.principal) && this.#held.usedBy(account.principal) === 0;
  }

  /** Returns the first limit that the request would exceed. */
  #findLimit(account: BudgetAccount, cost: number): "account" | "share" | "capacity" | undefined {
    const { capacity, share, maxPerAccount = Infinity } = this.limits;
    const own = this.#held.usedBy(account.principal);
    if (exceeds(this.heldBy(account), cost, maxPerAccount)) return "account";
    if (exceeds(own, cost, share * capacity)) return "share";
    if (own > 0 && this.roomFor(account.principal, share) <= 0) return "share";
    if (this.#anonymousUsed > 0 && cost > this.#anonymousRoomFor(account.principal)) return "share";
    return exceeds(this.used, cost, capacity) ? "capacity" : undefined;
  }

  #admit(): void {
    this.#isFull = false;
    this.#limited.clear();
    // A principal that is served moves to the end of the map, where this loop visits it again.
    for (const [principal, queue] of this.#queues) {
      const waiter = this.#findAdmissible(principal, queue);
      if (waiter !== undefined) this.#start(queue, waiter);
      else if (queue.size > 0) continue;
      this.#queues.delete(principal);
      if (queue.size > 0) this.#queues.set(principal, queue);
    }
    if (this.#isFull || this.#limited.size > 0)
      this.#timer ??= this.#clock.after(STALL_CHECK_MS, () => this.#closeStalled());
  }

  #findAdmissible(principal: string, queue: ReadonlySet<Waiter>): Waiter | undefined {
    for (const waiter of queue) {
      if (this.#isWithinAllowance(waiter.account, waiter.cost)) return waiter;
      if (this.#isFull || this.#limited.has(principal)) {
        if (this.limits.allowance === undefined) break;
        continue;
      }
      const limit = this.#findLimit(waiter.account, waiter.cost);
      if (limit === undefined) return waiter;
      if (limit === "share") this.#limited.add(principal);
      this.#isFull = limit === "capacity";
    }
    return undefined;
  }

  #start(queue: Set<Waiter>, waiter: Waiter): void {
    queue.delete(waiter);
    this.charge(waiter.account, waiter.cost);
    queueMicrotask(waiter.start);
  }

  #closeStalled(): void {
    this.#timer = undefined;
    this.#admit();
    const { resource, maxOwnStallMs = MAX_STALL_MS } = this.limits;
    const smallestOf = (principals: string[]) =>
      this.#isFull ? 0 : Math.min(...principals.map((each) => this.#held.usedBy(each)));
    const smallestWaiting = smallestOf([...this.#limited]);
    // An anonymous client that has reached a limit does not evict users.
    const smallestUser = smallestOf([...this.#limited].filter((each) => !this.#isAnonymous(each)));
    const stalled = [...this.#held.shares].flatMap(({ principal, used, holders }) => {
      const delaysOthers = used > (this.#isAnonymous(principal) ? smallestWaiting : smallestUser);
      if (!delaysOthers && !this.#limited.has(principal)) return [];
      const cutoffMs = this.#clock.nowMs() - (delaysOthers ? MAX_STALL_MS : maxOwnStallMs);
      return [...holders.keys()].filter((account) => account.stalledSinceMs() <= cutoffMs);
    });
    for (const account of stalled) {
      this.#observe?.("evicted", resource);
      account.close(`the client is too slow, and other connections need its ${resource}`);
    }
  }
}

/** A request that is larger than a limit runs alone. */
function exceeds(used: number, cost: number, limit: number): boolean {
  return used > 0 && used + cost > limit;
}
