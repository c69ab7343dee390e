/**
 * Admission control for S3 and Swift: the resources of a gateway process, which are charged to
 * principals (see cluster/net/ledger.ts).
 *
 * This module tracks the connections. Memory is in request-memory.ts, and expensive work and the
 * event loop are in work-slots.ts. A request uses them through its ticket (request-ticket.ts).
 */
import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Clock } from "../../cluster/base/clock.ts";
import type { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { ConnectionTable } from "../../cluster/net/connection-table.ts";
import { type AdmissionObserver, addressPrincipal } from "../../cluster/net/ledger.ts";
import { RateLimiter, type RatePeers } from "../../cluster/net/rate-limiter.ts";
import type { Ticket } from "../ticket.ts";
import type { User } from "../users/user.ts";
import { tcpSocketOf } from "./https.ts";
import { RequestMemory } from "./request-memory.ts";
import { Throttle } from "./throttle.ts";
import { WorkSlots } from "./work-slots.ts";

const DEFAULT_MEMORY_BYTES = 96 << 20;
const CONNECTIONS = { capacity: 4_096, anonymousReserve: 512 };

export interface AdmissionOptions {
  readonly clock: Clock;
  readonly users: { byId(id: string): Pick<User, "name" | "rateLimit"> | undefined };
  readonly meter?: LoadMeter;
  readonly observe?: AdmissionObserver | undefined;
  readonly memoryBytes?: number;
  readonly ratePeers?: RatePeers | undefined;
}

export interface Connection {
  /** The TCP socket, also if the connection uses TLS. */
  readonly socket: Socket;
  /** The principal of the latest request. */
  principal: string;
  /** The request in progress. */
  ticket: Ticket | undefined;
  idleSinceMs: number;
}

export class Admission {
  readonly options: AdmissionOptions;
  readonly connections: ConnectionTable<Connection>;
  readonly throttle: Throttle;
  readonly memory: RequestMemory;
  readonly work: WorkSlots;
  readonly rates: RateLimiter;
  readonly #bySocket = new WeakMap<Socket, Connection>();

  constructor(options: AdmissionOptions) {
    const { clock, observe, ratePeers, memoryBytes = DEFAULT_MEMORY_BYTES } = options;
    this.options = options;
    this.connections = new ConnectionTable({
      ...CONNECTIONS,
      observe,
      close: ({ socket }) => socket.destroy(),
      idleSinceMs: ({ ticket, idleSinceMs }) => (ticket === undefined ? idleSinceMs : Infinity),
    });
    this.throttle = new Throttle(clock, observe);
    this.memory = new RequestMemory(clock, memoryBytes, observe);
    this.work = new WorkSlots(clock, this.throttle);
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
    this.work.turns.noteAccept();
    // Each wait of a request adds a listener.
    socket.setMaxListeners(0).once("close", () => this.connections.delete(connection));
    return connection;
  }

  /**
   * Charges memory that a connection already uses, until `response` emits `event`. Closes the
   * connection instead if its principal has no room.
   */
  retain(socket: Socket, bytes: number, response: ServerResponse, event: "socket" | "close"): void {
    if (socket.destroyed) return;
    const { principal } = this.track(socket);
    const release = this.memory.chargeOrEvict(socket, principal, bytes);
    if (release !== undefined) response.once(event, release);
  }
}
