/**
 * Admission control for S3 and Swift: charges a gateway process's connections, memory, expensive
 * work and event loop to principals (see cluster/net/ledger.ts).
 *
 * A principal's memory has three thresholds, as fractions of what the other principals leave.
 * Transfers borrow larger chunks up to the first, new requests are admitted up to the second, and
 * admitted requests can grow up to the third. Under pressure, transfers therefore slow down before
 * new ones wait, and new ones wait before running ones fail. Small objects reserve nothing: the
 * connection limit bounds their memory.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Clock } from "../../cluster/base/clock.ts";
import type { LoadMeter, LoadSource } from "../../cluster/coordination/load-meter.ts";
import { Budget, type BudgetAccount } from "../../cluster/net/budget.ts";
import { ConnectionTable } from "../../cluster/net/connection-table.ts";
import {
  type AdmissionObserver,
  addressPrincipal,
  userPrincipal,
} from "../../cluster/net/ledger.ts";
import { RateLimiter, type RatePeers } from "../../cluster/net/rate-limiter.ts";
import { Turns } from "../../cluster/net/turns.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";
import { ServiceError } from "../service-error.ts";
import { MIN_TRANSFER_BYTES, type Ticket, type WorkKind } from "../ticket.ts";
import type { User } from "../users/user.ts";
import { abortConnection, tcpSocketOf } from "./https.ts";
import { isStreamed } from "./streamed-body.ts";

const DEFAULT_MEMORY_BYTES = 96 << 20;
const CONNECTIONS = { capacity: 4_096, anonymousReserve: 512 };
/** Kernels and proxies buffer megabytes, so a slow client can appear to stall for many seconds. */
const MEMORY = { resource: "memory", share: 0.8, maxOwnStallMs: 30_000 };
const ANONYMOUS_SHARE = 0.75;
const RESERVE_SHARE = 0.125;
const BORROW_SHARE = 0.6;
const GROWTH_SHARE = 0.9;
/** Memory that a connection may use without a charge. It covers a small object and its headers. */
const UNCHARGED_BYTES = 80 << 10;
/** A client that transfers less than this is stalled. */
const MIN_PROGRESS_BYTES = 64 << 10;
/** A request that would wait longer for a resource is refused. */
export const MAX_WAIT_MS = 10_000;
/** Maximum uploads that wait for memory, per principal. Node buffers up to 80 KiB for each. */
const MAX_WAITING_BODIES = 256;
/** Work that takes longer loses its slot, because it may be waiting for a client or a PG. */
const LEASES_MS: Partial<Record<WorkKind, number>> = { bulk: 250, read: 250, manifest: 250 };
/**
 * A principal with more requests in progress is flooding. Turns alone do not contain a flood: its
 * responses arrive from the OSDs in bursts, and so do its next requests.
 */
export const FLOOD_REQUESTS = 256;
/** Floods are limited for this long after a request of a principal that is not flooding. */
export const FLOOD_LIMIT_MS = 250;
/** A short lease keeps a limited flood's rate up if disks or clients are slow. */
const FLOOD_LEASE_MS = 10;
/** The number of slots that each read or bulk operation of a limited flood takes. */
const FLOOD_COST = 3;

type SlotKind = WorkKind | "flood";

export interface AdmissionOptions {
  readonly clock: Clock;
  readonly users: { byId(id: string): Pick<User, "name" | "rateLimit"> | undefined };
  readonly meter?: LoadMeter;
  readonly observe?: AdmissionObserver | undefined;
  readonly memoryBytes?: number;
  readonly ratePeers?: RatePeers | undefined;
}

interface Connection {
  readonly socket: Socket;
  /** The principal of the latest request. */
  principal: string;
  /** The request in progress. */
  ticket: RequestTicket | undefined;
  idleSinceMs: number;
}

export class Admission {
  readonly options: AdmissionOptions;
  readonly connections: ConnectionTable<Connection>;
  readonly memory: Budget;
  readonly slots: Readonly<Record<SlotKind, Budget>>;
  readonly turns: Turns;
  readonly rates: RateLimiter;
  readonly #bySocket = new WeakMap<Socket, Connection>();
  readonly #requestCounts = new Map<string, number>();
  /** The latest request of a principal that was not flooding. */
  #latestOrdinary = { principal: "", atMs: -Infinity };

  constructor(options: AdmissionOptions) {
    const { clock, observe, ratePeers, memoryBytes = DEFAULT_MEMORY_BYTES } = options;
    const slots = (resource: SlotKind, capacity: number) =>
      new Budget(clock, { resource, capacity, share: 0.75 });
    this.options = options;
    this.connections = new ConnectionTable({
      ...CONNECTIONS,
      observe,
      close: ({ socket }) => socket.destroy(),
      idleSinceMs: ({ ticket, idleSinceMs }) => (ticket === undefined ? idleSinceMs : Infinity),
    });
    const capacities = {
      capacity: memoryBytes,
      anonymousCapacity: ANONYMOUS_SHARE * memoryBytes,
      reserve: RESERVE_SHARE * memoryBytes,
    };
    this.memory = new Budget(clock, { ...capacities, ...MEMORY }, observe);
    this.slots = {
      flood: slots("flood", 8),
      bulk: slots("bulk", 8),
      read: slots("read", 8),
      // A manifest of megabytes is read whole and parsed at once, so each principal gets one slot.
      manifest: slots("manifest", 2),
      // An element tree can take 80 times the memory of its text, so only one is built at a time.
      xml: slots("xml", 1),
      keystone: slots("keystone", 64),
      // Calls of RGW's admin API are not authenticated until the admin API has responded.
      admin: slots("admin", 64),
    };
    this.turns = new Turns(clock);
    this.rates = new RateLimiter(clock, ratePeers);
  }

  /** Returns a socket's connection. Call it on accepting the socket, before any TLS handshake. */
  track(anySocket: Socket): Connection {
    const socket = tcpSocketOf(anySocket);
    const known = this.#bySocket.get(socket);
    if (known !== undefined) return known;
    const principal = addressPrincipal(socket.remoteAddress);
    const connection: Connection = { socket, principal, ticket: undefined, idleSinceMs: 0 };
    this.#bySocket.set(socket, connection);
    this.connections.add(connection, socket.remoteAddress);
    this.turns.noteAccept();
    // Each wait of a request adds a listener.
    socket.setMaxListeners(0).once("close", () => this.connections.delete(connection));
    return connection;
  }

  /** Counts the start or the end of a request. */
  countRequest(principal: string, change: 1 | -1): void {
    const count = (this.#requestCounts.get(principal) ?? 0) + change;
    if (count === 0) this.#requestCounts.delete(principal);
    else this.#requestCounts.set(principal, count);
    if (change < 0 || count > FLOOD_REQUESTS) return;
    this.#latestOrdinary = { principal, atMs: this.options.clock.nowMs() };
  }

  /** Whether the principal is flooding while another principal, which is not, is active. */
  mustYield(principal: string): boolean {
    return (
      (this.#requestCounts.get(principal) ?? 0) > FLOOD_REQUESTS &&
      this.#latestOrdinary.principal !== principal &&
      this.options.clock.nowMs() - this.#latestOrdinary.atMs < FLOOD_LIMIT_MS
    );
  }

  /**
   * Charges memory that a connection already uses, until `response` emits `event`. Closes the
   * connection instead if its principal has no room.
   */
  retain(socket: Socket, bytes: number, response: ServerResponse, event: "socket" | "close"): void {
    if (socket.destroyed) return;
    const account = new ClientAccount(socket, this.track(socket).principal, this.options.clock);
    if (bytes > this.memory.roomFor(account.principal, GROWTH_SHARE)) {
      this.options.observe?.("evicted", MEMORY.resource);
      account.close();
      return;
    }
    const release = (): void => {
      socket.off("close", release);
      this.memory.release(account, this.memory.heldBy(account));
    };
    this.memory.charge(account, bytes);
    socket.setMaxListeners(0).once("close", release);
    response.once(event, release);
  }
}

/** Detects a stall from the socket's counters, which the budget polls only under contention. */
class ClientAccount implements BudgetAccount {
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

export class RequestTicket implements Ticket {
  heldBytes = 0;
  readonly #admission: Admission;
  readonly #connection: Connection;
  readonly #socket: Socket;
  readonly #raw: IncomingMessage;
  readonly #request: HttpRequest;
  #principal: string | undefined;
  #bytesPerSecond: number | undefined;
  #firstReservation: Promise<void> | undefined;
  /** The account keeps the first reservation, `floorBytes`, until the request ends. */
  #memory: { readonly account: BudgetAccount; readonly floorBytes: number } | undefined;
  #releaseFloodSlot: (() => void) | undefined;
  /** The principal whose requests in progress include this one. */
  #admittedAs: string | undefined;
  #hasEnded = false;
  readonly source: LoadSource;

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

  get principal(): string {
    this.#principal ??= addressPrincipal(this.#request.remoteAddress);
    return this.#principal;
  }

  get spareBytes(): number {
    // Lending only half of the room makes the chunks of concurrent transfers converge to one size.
    const room = this.#admission.memory.roomFor(this.principal, BORROW_SHARE) / 2;
    const bytes = Math.min(room, (this.#bytesPerSecond ?? Infinity) / 10);
    return Math.max(0, bytes - (bytes % MIN_TRANSFER_BYTES));
  }

  admit(userId: string | undefined): Promise<void> | undefined {
    const { connections, turns, options } = this.#admission;
    const connection = this.#connection;
    if (userId !== undefined) this.#principal = userPrincipal(userId);
    if (connection.principal !== this.principal && !connection.socket.destroyed) {
      connection.principal = this.principal;
      if (userId === undefined) connections.add(connection, this.#request.remoteAddress);
      else connections.assign(connection, this.principal);
      if (connection.socket.destroyed) throw throttled("connections");
    }
    const user = userId === undefined ? undefined : options.users.byId(userId);
    this.source.user = user?.name;
    const delay = user?.rateLimit && this.#limitRate(user.rateLimit);
    this.#leave();
    this.#admittedAs = this.principal;
    this.#admission.countRequest(this.principal, 1);
    if (delay !== undefined) return delay;
    if (!this.#admission.mustYield(this.principal)) return turns.take(connection.principal);
    return this.#takeSlots("flood", this.principal, 1, FLOOD_LEASE_MS).then((release) => {
      this.#releaseFloodSlot = release;
    });
  }

  async reserve(bytes: number, laterBytes = 0): Promise<void> {
    this.#firstReservation ??= this.#reserveFloor(Math.max(bytes + laterBytes, MIN_TRANSFER_BYTES));
    await this.#firstReservation;
    const growth = Math.min(bytes, this.heldBytes + bytes - (this.#memory?.floorBytes ?? 0));
    if (growth > 0 && growth > this.#admission.memory.roomFor(this.principal, GROWTH_SHARE)) {
      throw this.#refuse(MEMORY.resource);
    }
    this.#hold(this.heldBytes + bytes);
  }

  borrow(maxBytes: number): number {
    const bytes = Math.max(0, Math.min(maxBytes, this.spareBytes));
    this.#hold(this.heldBytes + bytes);
    return bytes;
  }

  release(bytes: number): void {
    this.#hold(this.heldBytes - bytes);
  }

  pace(bytes: number): Promise<void> | undefined {
    if (bytes === 0) return undefined;
    this.#admission.options.meter?.recordBytes(this.source, bytes);
    const rate = this.#bytesPerSecond;
    if (rate === undefined) return undefined;
    const { rates } = this.#admission;
    const bucket = this.#bucket("bytes", rate);
    return this.#sleep(rates.spend(bucket, bytes, rate))?.catch((error: unknown) => {
      // Without a refund, a burst of aborted transfers would lock their user out for minutes.
      rates.spend(bucket, -bytes, rate);
      throw error;
    });
  }

  async run<T>(kind: WorkKind, work: () => Promise<T>, userId?: string): Promise<T> {
    const principal = userId === undefined ? this.principal : userPrincipal(userId);
    const isLimited = (kind === "read" || kind === "bulk") && this.#admission.mustYield(principal);
    const leaseMs = isLimited && kind === "read" ? FLOOD_LEASE_MS : LEASES_MS[kind];
    const release = await this.#takeSlots(kind, principal, isLimited ? FLOOD_COST : 1, leaseMs);
    try {
      return await work();
    } finally {
      release();
    }
  }

  /**
   * Paces a buffered response. A request that was refused or never authenticated takes its turn
   * now, so that a flood of those is shared fairly too. Never rejects.
   */
  beforeResponse({ body }: S3Response): Promise<void> | undefined {
    if (this.#admittedAs === undefined) return this.#admission.turns.take(this.principal);
    return isStreamed(body) ? undefined : this.pace(body?.length ?? 0)?.catch(() => {});
  }

  /** Releases everything but the part of the response that the client has yet to read. */
  end(response: ServerResponse): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#leave();
    const unsentBytes = this.#socket.writableLength;
    const hadReserved = this.#memory !== undefined && unsentBytes <= this.#memory.floorBytes;
    if (unsentBytes <= UNCHARGED_BYTES || this.#socket.destroyed) this.#hold(0);
    else if (hadReserved) response.once("close", () => this.#hold(0));
    else {
      this.#hold(0);
      this.#admission.retain(this.#socket, unsentBytes, response, "close");
    }
    if (this.#connection.ticket !== this) return;
    this.#connection.ticket = undefined;
    this.#connection.idleSinceMs = this.#admission.options.clock.nowMs();
  }

  /** Undoes `admit`, which a form upload calls again once its signer is known. */
  #leave(): void {
    if (this.#admittedAs !== undefined) this.#admission.countRequest(this.#admittedAs, -1);
    this.#releaseFloodSlot?.();
  }

  /** Waits for the slots and then for a turn. Resolves with a function that releases the slots. */
  async #takeSlots(kind: SlotKind, principal: string, count: number, leaseMs?: number) {
    const { slots, turns, options } = this.#admission;
    const budget = slots[kind];
    const account = { principal, stalledSinceMs: () => Infinity, close() {} };
    await this.#acquire(budget, account, count);
    const release = (): void => {
      lease?.cancel();
      budget.release(account, budget.heldBy(account));
    };
    const lease = leaseMs === undefined ? undefined : options.clock.after(leaseMs, release);
    await turns.take(principal);
    return release;
  }

  async #reserveFloor(floorBytes: number): Promise<void> {
    const { memory, options } = this.#admission;
    // An idle budget would admit a request of any size.
    if (floorBytes > memory.limits.capacity) throw this.#refuse(MEMORY.resource);
    const account = new ClientAccount(this.#socket, this.principal, options.clock, this.#raw);
    if (this.#raw.method !== "GET" && memory.countWaiting(this.principal) >= MAX_WAITING_BODIES) {
      throw this.#refuse(MEMORY.resource);
    }
    await this.#acquire(memory, account, floorBytes);
    this.#memory = { account, floorBytes };
    this.#hold(this.heldBytes);
  }

  #hold(bytes: number): void {
    this.heldBytes = bytes;
    if (this.#memory === undefined) return;
    const { memory } = this.#admission;
    const { account, floorBytes } = this.#memory;
    // A download releases its last chunk before the client has read it.
    const charge = this.#hasEnded ? 0 : Math.max(bytes, floorBytes, this.#socket.writableLength);
    const change = charge - memory.heldBy(account);
    if (change > 0) memory.charge(account, change);
    else if (change < 0) memory.release(account, -change);
  }

  #acquire(budget: Budget, account: BudgetAccount, cost: number): Promise<void> | undefined {
    if (budget.tryAcquire(account, cost)) return undefined;
    return new Promise((resolve, reject) => {
      const cancelWait = budget.wait(account, cost, () => {
        cancelTimeout();
        resolve();
      });
      const cancelTimeout = this.#afterDelayOrClose(MAX_WAIT_MS, () => {
        if (cancelWait()) reject(this.#refuse(budget.limits.resource));
      });
    });
  }

  #limitRate({ requestsPerSecond, bytesPerSecond }: NonNullable<User["rateLimit"]>) {
    const { rates } = this.#admission;
    const requests = this.#bucket("requests", requestsPerSecond);
    if (rates.delayMs(requests) > MAX_WAIT_MS) throw this.#refuse("requests");
    if (rates.delayMs(this.#bucket("bytes", bytesPerSecond)) > MAX_WAIT_MS) {
      throw this.#refuse("bandwidth");
    }
    this.#bytesPerSecond = bytesPerSecond;
    return this.#sleep(requestsPerSecond ? rates.spend(requests, 1, requestsPerSecond) : 0);
  }

  /** The name includes the rate, so that a debt does not outlive a change of the limit. */
  #bucket(unit: "requests" | "bytes", perSecond: number | undefined): string {
    return `${perSecond} ${unit} ${this.principal}`;
  }

  /** Rejects if the client disconnects, which must not be a way to skip the delay. */
  #sleep(delayMs: number): Promise<void> | undefined {
    if (delayMs === 0) return undefined;
    return new Promise((resolve, reject) => {
      this.#afterDelayOrClose(delayMs, () => {
        if (this.#connection.socket.destroyed) reject(throttled("requests"));
        else resolve();
      });
    });
  }

  /** Returns a function that cancels the callback. */
  #afterDelayOrClose(delayMs: number, callback: () => void): () => void {
    const { socket } = this.#connection;
    const cancel = (): void => {
      timer.cancel();
      socket.off("close", fire);
    };
    const fire = (): void => {
      cancel();
      callback();
    };
    const timer = this.#admission.options.clock.after(socket.destroyed ? 0 : delayMs, fire);
    socket.on("close", fire);
    return cancel;
  }

  #refuse(resource: string): ServiceError {
    this.#admission.options.observe?.("refused", resource);
    return throttled(resource);
  }
}

function throttled(resource: string): ServiceError {
  return new ServiceError("THROTTLED", `Please reduce your request rate (limit: ${resource}).`);
}
