/**
 * Shares a gateway's CPU between principals (invariant R11).
 *
 * A request starts in a turn of the event loop (see cluster/net/turns.ts), and expensive work also
 * takes a slot of its kind. A principal with very many requests in progress is flooding. While
 * another principal is active, a flood must yield: each of its requests needs a "flood" slot to
 * start, and its reads and bulk operations take more slots.
 */
import type { Socket } from "node:net";
import type { Clock } from "../../cluster/base/clock.ts";
import { Budget } from "../../cluster/net/budget.ts";
import { Turns } from "../../cluster/net/turns.ts";
import type { WorkKind } from "../ticket.ts";
import type { Throttle } from "./throttle.ts";

/**
 * A principal with more requests in progress is flooding. Turns alone do not contain a flood: its
 * responses arrive from the OSDs in bursts, and so do its next requests.
 */
export const FLOOD_REQUESTS = 256;
/** Floods are limited for this long after a request of a principal that is not flooding. */
export const FLOOD_LIMIT_MS = 250;
const LEASE_MS = 250;
/** A short lease keeps a limited flood's rate up if disks or clients are slow. */
const FLOOD_LEASE_MS = 10;

type SlotKind = WorkKind | "flood";

export interface SlotClaim {
  readonly kind: SlotKind;
  readonly count: number;
  /** Work that takes longer loses its slots, because it may be waiting for a client or a PG. */
  readonly leaseMs: number | undefined;
}

const CLAIMS: Readonly<Record<WorkKind, SlotClaim>> = {
  read: { kind: "read", count: 1, leaseMs: LEASE_MS },
  bulk: { kind: "bulk", count: 1, leaseMs: LEASE_MS },
  manifest: { kind: "manifest", count: 1, leaseMs: LEASE_MS },
  xml: { kind: "xml", count: 1, leaseMs: undefined },
  keystone: { kind: "keystone", count: 1, leaseMs: undefined },
  admin: { kind: "admin", count: 1, leaseMs: undefined },
};

/** The claims of a flood that must yield. */
export const FLOOD_START: SlotClaim = { kind: "flood", count: 1, leaseMs: FLOOD_LEASE_MS };
const FLOOD_READ: SlotClaim = { kind: "read", count: 3, leaseMs: FLOOD_LEASE_MS };
const FLOOD_BULK: SlotClaim = { kind: "bulk", count: 3, leaseMs: LEASE_MS };

export function chooseClaim(kind: WorkKind, mustYield: boolean): SlotClaim {
  if (mustYield && kind === "read") return FLOOD_READ;
  if (mustYield && kind === "bulk") return FLOOD_BULK;
  return CLAIMS[kind];
}

export class WorkSlots {
  readonly budgets: Readonly<Record<SlotKind, Budget>>;
  readonly turns: Turns;
  readonly #clock: Clock;
  readonly #throttle: Throttle;
  /** The number of requests in progress, by principal. */
  readonly #requestCounts = new Map<string, number>();
  /** The latest request of a principal that was not flooding. */
  readonly #latestOrdinary = { principal: "", atMs: -Infinity };
  /**
   * The time of the latest such request of any other principal. A flood that dips below
   * FLOOD_REQUESTS becomes `#latestOrdinary` itself, and must still yield to that principal.
   */
  #otherOrdinaryAtMs = -Infinity;

  constructor(clock: Clock, throttle: Throttle) {
    const createBudget = (resource: SlotKind, capacity: number) =>
      new Budget(clock, { resource, capacity, share: 0.75 });
    this.budgets = {
      flood: createBudget("flood", 8),
      bulk: createBudget("bulk", 8),
      read: createBudget("read", 8),
      // A manifest of megabytes is read whole and parsed at once, so each principal gets one slot.
      manifest: createBudget("manifest", 2),
      // An element tree can take 80 times the memory of its text, so only one is built at a time.
      xml: createBudget("xml", 1),
      keystone: createBudget("keystone", 64),
      // Calls of RGW's admin API are not authenticated until the admin API has responded.
      admin: createBudget("admin", 64),
    };
    this.turns = new Turns(clock);
    this.#clock = clock;
    this.#throttle = throttle;
  }

  addRequest(principal: string): void {
    const count = this.#countRequests(principal) + 1;
    this.#requestCounts.set(principal, count);
    if (count > FLOOD_REQUESTS) return;
    const latest = this.#latestOrdinary;
    if (latest.principal !== principal) this.#otherOrdinaryAtMs = latest.atMs;
    latest.principal = principal;
    latest.atMs = this.#clock.nowMs();
  }

  removeRequest(principal: string): void {
    const count = this.#countRequests(principal) - 1;
    if (count === 0) this.#requestCounts.delete(principal);
    else this.#requestCounts.set(principal, count);
  }

  /** Whether the principal is flooding while another principal, which is not, is active. */
  mustYield(principal: string): boolean {
    if (this.#countRequests(principal) <= FLOOD_REQUESTS) return false;
    const latest = this.#latestOrdinary;
    const otherAtMs = latest.principal === principal ? this.#otherOrdinaryAtMs : latest.atMs;
    return this.#clock.nowMs() - otherAtMs < FLOOD_LIMIT_MS;
  }

  /**
   * Waits for the slots and then for a turn. Resolves with a function that releases the slots,
   * unless their lease has done so.
   */
  async take(socket: Socket, principal: string, claim: SlotClaim): Promise<() => void> {
    const { kind, count, leaseMs } = claim;
    const budget = this.budgets[kind];
    const account = { principal, stalledSinceMs: () => Infinity, close() {} };
    await this.#throttle.acquire(socket, budget, account, count);
    const release = (): void => {
      lease?.cancel();
      budget.release(account, budget.heldBy(account));
    };
    const lease = leaseMs === undefined ? undefined : this.#clock.after(leaseMs, release);
    await this.turns.take(principal);
    return release;
  }

  #countRequests(principal: string): number {
    return this.#requestCounts.get(principal) ?? 0;
  }
}
