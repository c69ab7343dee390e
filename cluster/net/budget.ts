/**
 * Bounds the memory of requests, from before a payload is received until the reply has been sent.
 *
 * Requests are admitted in order of arrival, within three limits: for the connection, for its group
 * (such as the connections of one client), and for the process. A group also waits while its usage
 * is at least the free part of the budget. N busy groups thus converge to 1/(N+1) of the budget
 * each, and leave the same amount for a group that has been idle.
 *
 * While a request waits for memory that other connections hold, the connections whose clients have
 * stalled are closed. Groups within their share are exempt, unless the whole budget is in use.
 *
 * A request that waits for an unavailable PG is parked: it leaves these limits, and the memory that
 * it retains counts against a second budget of the same size.
 */
import type { Clock, Timer } from "../base/clock.ts";

export const MAX_PROCESS_BYTES = 64 << 20;
const MAX_GROUP_BYTES = 32 << 20;
export const MAX_CONNECTION_BYTES = 20 << 20;
/** An idle connection may start a request of this cost at once, whatever others hold. */
const RESERVED_BYTES = 48 << 10;
/** Time that a client has to send a payload or to read 4 MiB of replies, if others are waiting. */
export const MAX_STALL_MS = 5_000;
const STALL_CHECK_MS = 1_000;

export interface BudgetGroup {
  usedBytes: number;
}

/** One connection's use of the budget. */
export interface BudgetAccount {
  readonly group: BudgetGroup;
  /** Only the budget changes this. */
  usedBytes: number;
  /** When the oldest unfinished receive or send began. Infinity if there is none. */
  stalledSinceMs(): number;
  close(reason: string): void;
}

interface Waiter {
  readonly account: BudgetAccount;
  readonly cost: number;
  readonly start: () => void;
}

type Limit = "connection" | "group" | "share" | "process";

export class MemoryBudget {
  readonly #clock: Clock;
  readonly #accounts = new Set<BudgetAccount>();
  readonly #closed = new WeakSet<BudgetAccount>();
  /** At most one new request per connection, and the parked requests that are resuming. */
  readonly #waiting = new Set<Waiter>();
  readonly #parkedBytesByGroup = new WeakMap<BudgetGroup, number>();
  #parkedBytes = 0;
  #usedBytes = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get parkedBytes(): number {
    return this.#parkedBytes;
  }

  open(account: BudgetAccount): void {
    this.#accounts.add(account);
  }

  /** Admits the account's waiting requests at once. They must release their memory unused. */
  close(account: BudgetAccount): void {
    this.#accounts.delete(account);
    this.#closed.add(account);
    this.#admit();
  }

  /** If this returns false, call `wait`. */
  tryAcquire(account: BudgetAccount, cost: number): boolean {
    const isReserved = account.usedBytes === 0 && cost <= RESERVED_BYTES;
    if (!isReserved && (this.#waiting.size > 0 || this.#findLimit(account, cost))) return false;
    this.#add(account, cost);
    return true;
  }

  /** Calls `start` in a microtask, once the memory has been acquired. */
  wait(account: BudgetAccount, cost: number, start: () => void): void {
    this.#waiting.add({ account, cost, start });
    this.#admit();
  }

  release(account: BudgetAccount, cost: number): void {
    this.#add(account, -cost);
    if (this.#waiting.size > 0) this.#admit();
  }

  canPark({ group }: BudgetAccount): boolean {
    const groupBytes = this.#parkedBytesByGroup.get(group) ?? 0;
    return groupBytes < MAX_GROUP_BYTES && this.#parkedBytes < MAX_PROCESS_BYTES;
  }

  /** Releases `cost`, waits for `until`, and acquires it again. Check `canPark` first. */
  async park(account: BudgetAccount, cost: number, retainedBytes: number, until: Promise<unknown>) {
    this.#addParked(account, retainedBytes);
    this.release(account, cost);
    await until;
    await new Promise<void>((resolve) => this.wait(account, cost, resolve));
    this.#addParked(account, -retainedBytes);
  }

  #addParked({ group }: BudgetAccount, bytes: number): void {
    this.#parkedBytesByGroup.set(group, (this.#parkedBytesByGroup.get(group) ?? 0) + bytes);
    this.#parkedBytes += bytes;
  }

  #add(account: BudgetAccount, cost: number): void {
    account.usedBytes += cost;
    account.group.usedBytes += cost;
    this.#usedBytes += cost;
  }

  /** Returns the first limit that the request would exceed. */
  #findLimit(account: BudgetAccount, cost: number): Limit | undefined {
    const groupBytes = account.group.usedBytes;
    if (exceeds(account.usedBytes, cost, MAX_CONNECTION_BYTES)) return "connection";
    if (exceeds(groupBytes, cost, MAX_GROUP_BYTES)) return "group";
    if (groupBytes > 0 && groupBytes >= MAX_PROCESS_BYTES - this.#usedBytes) return "share";
    return exceeds(this.#usedBytes, cost, MAX_PROCESS_BYTES) ? "process" : undefined;
  }

  /** Admits waiting requests. Returns a test for the groups whose memory others are waiting for. */
  #admit(): (group: BudgetGroup) => boolean {
    const fullGroups = new Set<BudgetGroup>();
    let isFull = false;
    let isScarce = false;
    for (const waiter of this.#waiting) {
      const { account, cost, start } = waiter;
      const limit = this.#findLimit(account, cost);
      const isReserved = account.usedBytes === 0 && cost <= RESERVED_BYTES;
      const fits = limit === undefined && !isFull && !fullGroups.has(account.group);
      if (isReserved || fits || this.#closed.has(account)) {
        this.#waiting.delete(waiter);
        this.#add(account, cost);
        queueMicrotask(start);
      } else if (limit === "group" || limit === "share") {
        fullGroups.add(account.group);
        isScarce ||= limit === "share";
      } else if (limit === "process" && !fullGroups.has(account.group)) isFull = true;
    }
    if (isFull || fullGroups.size > 0)
      this.#timer ??= this.#clock.after(STALL_CHECK_MS, () => this.#closeStalled());
    const shareBytes = isScarce ? MAX_PROCESS_BYTES - this.#usedBytes : Number.POSITIVE_INFINITY;
    return (group) => isFull || fullGroups.has(group) || group.usedBytes >= shareBytes;
  }

  #closeStalled(): void {
    this.#timer = undefined;
    const isContended = this.#admit();
    const cutoffMs = this.#clock.nowMs() - MAX_STALL_MS;
    for (const account of this.#accounts) {
      if (account.stalledSinceMs() > cutoffMs) continue;
      if (isContended(account.group))
        account.close("the client is too slow, and other connections need its memory");
    }
  }
}

/** A request that is larger than a limit runs alone. */
function exceeds(usedBytes: number, cost: number, limit: number): boolean {
  return usedBytes > 0 && usedBytes + cost > limit;
}
