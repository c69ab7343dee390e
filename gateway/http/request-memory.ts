/**
 * The memory of a gateway's requests (invariants R11 and R12).
 *
 * A principal's memory has three thresholds, as fractions of what the other principals leave.
 * Transfers borrow larger chunks up to the first, new requests are admitted up to the second, and
 * admitted requests can grow up to the third. Under pressure, transfers therefore slow down before
 * new ones wait, and new ones wait before running ones fail. Small objects reserve nothing: the
 * connection limit bounds their memory.
 */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Clock } from "../../cluster/base/clock.ts";
import { Budget, type BudgetAccount } from "../../cluster/net/budget.ts";
import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import { abortConnection } from "./https.ts";

const BORROW_SHARE = 0.6;
const ADMISSION_SHARE = 0.8;
const GROWTH_SHARE = 0.9;
/** The fraction of the capacity that all anonymous clients together may use. */
const ANONYMOUS_SHARE = 0.75;
/** Extra capacity for users that hold no memory, as a fraction of the capacity. */
const RESERVE_SHARE = 0.125;
/** Kernels and proxies buffer megabytes, so a slow client can appear to stall for many seconds. */
const MAX_OWN_STALL_MS = 30_000;
/** Memory that a connection may use without a charge. It covers a small object and its headers. */
export const UNCHARGED_BYTES = 80 << 10;
/** A client that transfers less than this is stalled. */
const MIN_PROGRESS_BYTES = 64 << 10;
/** Maximum uploads that wait for memory, per principal. Node buffers up to 192 KiB for each. */
const MAX_WAITING_BODIES = 256;

/** A request's first reservation. The account is charged at least `floorBytes` until the request ends. */
export interface Reservation {
  readonly account: BudgetAccount;
  readonly floorBytes: number;
}

export class RequestMemory {
  readonly budget: Budget;
  readonly #clock: Clock;
  readonly #observe: AdmissionObserver | undefined;

  constructor(clock: Clock, capacity: number, observe: AdmissionObserver | undefined) {
    const limits = {
      resource: "memory",
      capacity,
      share: ADMISSION_SHARE,
      anonymousCapacity: ANONYMOUS_SHARE * capacity,
      reserve: RESERVE_SHARE * capacity,
      maxOwnStallMs: MAX_OWN_STALL_MS,
    };
    this.budget = new Budget(clock, limits, observe);
    this.#clock = clock;
    this.#observe = observe;
  }

  /** Returns how much one transfer may borrow. May be negative. */
  lendableBytes(principal: string): number {
    // Lending only half of the room makes the chunks of concurrent transfers converge to one size.
    return this.budget.roomFor(principal, BORROW_SHARE) / 2;
  }

  /** Whether a request may ask for its first reservation, for which it may have to wait. */
  mayReserve(principal: string, floorBytes: number, method: string | undefined): boolean {
    // An idle budget would admit a request of any size.
    if (floorBytes > this.budget.limits.capacity) return false;
    if (method === "GET") return true;
    return this.budget.countWaiting(principal) < MAX_WAITING_BODIES;
  }

  /** Whether a running request may take more memory, for which it never waits. */
  mayGrow(principal: string, bytes: number): boolean {
    return bytes <= this.budget.roomFor(principal, GROWTH_SHARE);
  }

  /** Charges or releases the difference, without checking any limit. */
  setCharge(account: BudgetAccount, bytes: number): void {
    const change = bytes - this.budget.heldBy(account);
    if (change > 0) this.budget.charge(account, change);
    else if (change < 0) this.budget.release(account, -change);
  }

  /**
   * Charges memory until the socket closes, and returns a function that releases it earlier. If the
   * principal has no room, closes the socket and returns undefined.
   */
  chargeOrEvict(socket: Socket, principal: string, bytes: number): (() => void) | undefined {
    const account = new ClientAccount(socket, principal, this.#clock);
    if (!this.mayGrow(principal, bytes)) {
      this.#observe?.("evicted", "memory");
      account.close();
      return undefined;
    }
    const release = (): void => {
      socket.off("close", release);
      this.budget.release(account, this.budget.heldBy(account));
    };
    this.budget.charge(account, bytes);
    socket.setMaxListeners(0).once("close", release);
    return release;
  }
}

/**
 * What pays for the part of a response that the client has not read when its request ends: nothing,
 * the request's own reservation, or a new charge to the connection.
 */
export type UnsentCharge = "none" | "reservation" | "connection";

/** `floorBytes` is 0 for a request without a reservation. */
export function chooseUnsentCharge(
  unsentBytes: number,
  floorBytes: number,
  isSocketClosed: boolean,
): UnsentCharge {
  if (isSocketClosed) return "none";
  if (unsentBytes <= UNCHARGED_BYTES) return "none";
  if (unsentBytes <= floorBytes) return "reservation";
  return "connection";
}

/** Detects a stall from the socket's counters, which the budget polls only under contention. */
export class ClientAccount implements BudgetAccount {
  readonly principal: string;
  readonly #socket: Socket;
  readonly #clock: Clock;
  readonly #body: IncomingMessage | undefined;
  #progress = { bytes: -Infinity, atMs: Infinity };

  constructor(socket: Socket, principal: string, clock: Clock, body?: IncomingMessage) {
    this.principal = principal;
    this.#socket = socket;
    this.#clock = clock;
    this.#body = body;
  }

  stalledSinceMs(): number {
    const { bytesRead, bytesWritten, writableLength, destroyed } = this.#socket;
    const isReceiving = this.#body?.complete === false && this.#body.readableFlowing === true;
    if (destroyed || (writableLength === 0 && !isReceiving)) {
      this.#progress.bytes = -Infinity;
      return Infinity;
    }
    const bytes = bytesRead + bytesWritten - writableLength;
    if (bytes - this.#progress.bytes >= MIN_PROGRESS_BYTES) {
      this.#progress = { bytes, atMs: this.#clock.nowMs() };
    }
    return this.#progress.atMs;
  }

  close(): void {
    abortConnection(this.#socket);
  }
}
