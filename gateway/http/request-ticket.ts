/**
 * One request's use of the gateway's resources (see admission.ts).
 *
 * Every request has a ticket, so a request that is admitted at once must cost no further object,
 * promise or timer. The state is therefore a string, and the reservation is created on demand.
 *
 * A request has three amounts of memory:
 *
 * - The *held* bytes are those that its handler has reserved or borrowed, and not yet released.
 * - The *floor* is the size of its first reservation, which stays set aside until the request ends.
 * - The *charge* is what it costs its principal in the memory budget. It is 0 until the floor is
 *   granted, and then the largest of the held bytes, the floor and the response's unsent bytes.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { assert } from "../../cluster/base/assert.ts";
import type { LoadSource } from "../../cluster/coordination/load-meter.ts";
import { addressPrincipal, userPrincipal } from "../../cluster/net/ledger.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";
import { MIN_TRANSFER_BYTES, type Ticket, type WorkKind } from "../ticket.ts";
import type { User } from "../users/user.ts";
import type { Admission, Connection } from "./admission.ts";
import { ClientAccount, chooseUnsentCharge, type Reservation } from "./request-memory.ts";
import { isStreamed } from "./streamed-body.ts";
import { MAX_WAIT_MS, throttledError } from "./throttle.ts";
import { chooseClaim, FLOOD_START } from "./work-slots.ts";

/**
 * - "received": the request has not been authenticated, or `admit` has refused it at once.
 * - "admitted": the request counts as in progress, even while it waits to start. Form uploads and
 *   STS calls are admitted a second time, once their signer is known.
 * - "ended": the response is with the socket. Transfers that are still stopping may reserve and
 *   release memory, but that no longer changes the charge.
 */
type TicketState = "received" | "admitted" | "ended";

export class RequestTicket implements Ticket {
  readonly source: LoadSource;
  readonly #admission: Admission;
  readonly #connection: Connection;
  /** The socket that buffers the response. With TLS, it differs from the connection's socket. */
  readonly #socket: Socket;
  readonly #raw: IncomingMessage;
  readonly #request: HttpRequest;
  #state: TicketState = "received";
  #principal: string | undefined;
  #bytesPerSecond: number | undefined;

  /**
   * In the state "admitted", the principal whose requests in progress include this one. It differs
   * from `principal` only if a second `admit` has changed that, and has not yet moved the count.
   */
  #countedPrincipal = "";
  #releaseFloodSlot: (() => void) | undefined;

  heldBytes = 0;
  /** Set by the first `reserve`. Settles when the floor is granted or refused. */
  #floorGranted: Promise<void> | undefined;
  /** Undefined until the floor is granted. */
  #reservation: Reservation | undefined;

  constructor(admission: Admission, raw: IncomingMessage, request: HttpRequest) {
    this.#admission = admission;
    this.#socket = raw.socket;
    this.#raw = raw;
    this.#request = request;
    // All fields are set here, so that every source has the same shape.
    this.source = {
      protocol: "s3",
      client: request.remoteAddress,
      user: undefined,
      bucket: undefined,
    };
    this.#connection = admission.track(raw.socket);
    this.#connection.ticket = this;
  }

  /** The client's address, until `admit` names a user. */
  get principal(): string {
    this.#principal ??= addressPrincipal(this.#request.remoteAddress);
    return this.#principal;
  }

  admit(userId: string | undefined): Promise<void> | undefined {
    assert(this.#state !== "ended", "a request must not be admitted after it has ended");
    const { work, options } = this.#admission;
    if (userId !== undefined) this.#principal = userPrincipal(userId);
    this.#chargeConnection(userId);
    const user = userId === undefined ? undefined : options.users.byId(userId);
    this.source.user = user?.name;
    let rateDelay: Promise<void> | undefined;
    if (user?.rateLimit !== undefined) rateDelay = this.#limitRate(user.rateLimit);

    if (this.#state === "admitted") this.#undoAdmission();
    this.#state = "admitted";
    this.#countedPrincipal = this.principal;
    work.addRequest(this.principal);

    // A delayed request takes neither a flood slot nor a turn: the rate limit already spaces out
    // the starts of its user's requests.
    if (rateDelay !== undefined) return rateDelay;
    if (work.mustYield(this.principal)) return this.#takeFloodSlot();
    // The connection now has this request's principal, unless its socket had already closed.
    return work.turns.take(this.#connection.principal);
  }

  /**
   * Paces a buffered response. A request that was refused or never authenticated takes its turn
   * now, so that a flood of those is shared fairly too. Never rejects.
   */
  beforeResponse({ body }: S3Response): Promise<void> | undefined {
    // Without an admission, the connection may still have the principal of an earlier request.
    if (this.#state === "received") return this.#admission.work.turns.take(this.principal);
    if (isStreamed(body)) return undefined;
    return this.pace(body?.length ?? 0)?.catch(() => {});
  }

  /** Releases everything but the part of the response that the client has yet to read. */
  end(response: ServerResponse): void {
    if (this.#state === "ended") return;
    if (this.#state === "admitted") this.#undoAdmission();
    this.#state = "ended";
    this.#releaseMemory(response);
    // A pipelined request may already have taken over the connection.
    if (this.#connection.ticket !== this) return;
    this.#connection.ticket = undefined;
    this.#connection.idleSinceMs = this.#admission.options.clock.nowMs();
  }

  /** Moves the connection to the request's principal. Throws if that evicts the connection. */
  #chargeConnection(userId: string | undefined): void {
    const { connections } = this.#admission;
    const connection = this.#connection;
    if (connection.principal === this.principal || connection.socket.destroyed) return;
    connection.principal = this.principal;
    if (userId === undefined) connections.add(connection, this.#request.remoteAddress);
    else connections.assign(connection, this.principal);
    if (connection.socket.destroyed) throw throttledError("connections");
  }

  // Work

  async run<T>(kind: WorkKind, work: () => Promise<T>, userId?: string): Promise<T> {
    const slots = this.#admission.work;
    const principal = userId === undefined ? this.principal : userPrincipal(userId);
    const claim = chooseClaim(kind, slots.mustYield(principal));
    const release = await slots.take(this.#connection.socket, principal, claim);
    try {
      return await work();
    } finally {
      release();
    }
  }

  async #takeFloodSlot(): Promise<void> {
    const { work } = this.#admission;
    this.#releaseFloodSlot = await work.take(this.#connection.socket, this.principal, FLOOD_START);
  }

  #undoAdmission(): void {
    this.#admission.work.removeRequest(this.#countedPrincipal);
    this.#releaseFloodSlot?.();
  }

  // Memory

  get spareBytes(): number {
    const lendableBytes = this.#admission.memory.lendableBytes(this.principal);
    // A transfer with a bandwidth limit borrows at most what it may send in 100 ms.
    const bytes = Math.min(lendableBytes, (this.#bytesPerSecond ?? Infinity) / 10);
    return Math.max(0, bytes - (bytes % MIN_TRANSFER_BYTES));
  }

  /** The floor that has been granted, or else 0. */
  get #floorBytes(): number {
    return this.#reservation?.floorBytes ?? 0;
  }

  /** The first call sets the floor: `bytes` for now, plus `laterBytes` for the calls that follow. */
  async reserve(bytes: number, laterBytes = 0): Promise<void> {
    const { memory, throttle } = this.#admission;
    this.#floorGranted ??= this.#reserveFloor(Math.max(bytes + laterBytes, MIN_TRANSFER_BYTES));
    await this.#floorGranted;
    // The floor is already charged, so only the part of `bytes` that does not fit in it needs room.
    const unusedFloorBytes = Math.max(0, this.#floorBytes - this.heldBytes);
    const bytesAboveFloor = bytes - unusedFloorBytes;
    if (bytesAboveFloor > 0 && !memory.mayGrow(this.principal, bytesAboveFloor)) {
      throw throttle.refuse("memory");
    }
    this.heldBytes += bytes;
    this.#updateCharge();
  }

  borrow(maxBytes: number): number {
    const bytes = Math.max(0, Math.min(maxBytes, this.spareBytes));
    this.heldBytes += bytes;
    this.#updateCharge();
    return bytes;
  }

  release(bytes: number): void {
    this.heldBytes -= bytes;
    this.#updateCharge();
  }

  async #reserveFloor(floorBytes: number): Promise<void> {
    const { memory, throttle, options } = this.#admission;
    if (!memory.mayReserve(this.principal, floorBytes, this.#raw.method)) {
      throw throttle.refuse("memory");
    }
    const account = new ClientAccount(this.#socket, this.principal, options.clock, this.#raw);
    await throttle.acquire(this.#connection.socket, memory.budget, account, floorBytes);
    this.#reservation = { account, floorBytes };
    // The request may have ended, or borrowed memory, before the reservation was granted.
    if (this.#state === "ended") this.#dropCharge();
    else this.#updateCharge();
  }

  #updateCharge(): void {
    if (this.#reservation === undefined) return;
    // `#releaseMemory` has decided what stays charged.
    if (this.#state === "ended") return;
    const { account, floorBytes } = this.#reservation;
    // A download releases its last chunk before the client has read it.
    const unsentBytes = this.#socket.writableLength;
    const chargedBytes = Math.max(this.heldBytes, floorBytes, unsentBytes);
    this.#admission.memory.setCharge(account, chargedBytes);
  }

  /** Releases all memory of a request that has ended, including its floor. */
  #dropCharge(): void {
    this.heldBytes = 0;
    if (this.#reservation === undefined) return;
    this.#admission.memory.setCharge(this.#reservation.account, 0);
  }

  #releaseMemory(response: ServerResponse): void {
    const unsentBytes = this.#socket.writableLength;
    switch (chooseUnsentCharge(unsentBytes, this.#floorBytes, this.#socket.destroyed)) {
      case "none":
        this.#dropCharge();
        return;
      case "reservation":
        response.once("close", () => this.#dropCharge());
        return;
      case "connection":
        this.#dropCharge();
        this.#admission.retain(this.#socket, unsentBytes, response, "close");
        return;
    }
  }

  // Rate limits

  pace(bytes: number): Promise<void> | undefined {
    if (bytes === 0) return undefined;
    const { rates, throttle, options } = this.#admission;
    options.meter?.recordBytes(this.source, bytes);
    const rate = this.#bytesPerSecond;
    if (rate === undefined) return undefined;
    const bucket = this.#tokenBucketName("bytes", rate);
    const delayMs = rates.spend(bucket, bytes, rate);
    return throttle.sleep(this.#connection.socket, delayMs)?.catch((error: unknown) => {
      // Without a refund, a burst of aborted transfers would lock their user out for minutes.
      rates.spend(bucket, -bytes, rate);
      throw error;
    });
  }

  /** Throws if the user is too far in debt. Returns a promise only if the request must wait. */
  #limitRate(limit: NonNullable<User["rateLimit"]>): Promise<void> | undefined {
    const { rates, throttle } = this.#admission;
    const { requestsPerSecond, bytesPerSecond } = limit;
    const requestBucket = this.#tokenBucketName("requests", requestsPerSecond);
    if (rates.delayMs(requestBucket) > MAX_WAIT_MS) throw throttle.refuse("requests");
    const byteBucket = this.#tokenBucketName("bytes", bytesPerSecond);
    if (rates.delayMs(byteBucket) > MAX_WAIT_MS) throw throttle.refuse("bandwidth");
    this.#bytesPerSecond = bytesPerSecond;
    if (!requestsPerSecond) return undefined;
    const delayMs = rates.spend(requestBucket, 1, requestsPerSecond);
    return throttle.sleep(this.#connection.socket, delayMs);
  }

  /** The name includes the rate, so that a debt does not outlive a change of the limit. */
  #tokenBucketName(unit: "requests" | "bytes", perSecond: number | undefined): string {
    return `${perSecond} ${unit} ${this.principal}`;
  }
}
