/**
 * An ONC RPC server over TCP.
 *
 * Each authorized host has a share of the memory budget, and all unauthorized hosts have one
 * together. Idle connections may be evicted, because RPC clients reconnect on demand.
 */
import { createServer, type Server, type Socket } from "node:net";
import type { Log } from "../../cluster/base/log.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { Budget, REQUEST_MEMORY } from "../../cluster/net/budget.ts";
import { Channel } from "../../cluster/net/channel.ts";
import { ConnectionTable } from "../../cluster/net/connection-table.ts";
import { type FloatingIp, listenOnFloatingIp } from "../../cluster/net/floating-ip.ts";
import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import { listenOn } from "../../cluster/net/tcp.ts";
import { type ConnectionOptions, RpcConnection } from "./connection.ts";
import type { Call } from "./service.ts";

export const MAX_CONNECTIONS = 576;
/** The part of MAX_CONNECTIONS that authorized hosts cannot use. */
export const UNAUTHORIZED_RESERVE = 64;
/** Time that running calls have to finish when the server shuts down. */
const DRAIN_TIMEOUT_MS = 5_000;
const SOCKET_OPTIONS = { noDelay: true, pauseOnConnect: true };
const UNAUTHORIZED = "unauthorized";

export interface RpcServerOptions extends Omit<ConnectionOptions, "budget" | "onFailure"> {
  readonly log: Log;
  readonly observeAdmission?: AdmissionObserver | undefined;
  /** Selects the resource limits of a new connection. Handlers must still authorize each call. */
  isAuthorized(host: string): boolean;
}

export class RpcServer {
  readonly budget: Budget;
  readonly #options: RpcServerOptions & ConnectionOptions;
  readonly #server: Server;
  readonly #connections = new Set<RpcConnection>();
  readonly #table: ConnectionTable<RpcConnection>;
  readonly #connectionClosed = new Waiters();
  #closeFloating: (() => Promise<void>) | undefined;

  constructor(options: RpcServerOptions) {
    this.budget = new Budget(options.clock, REQUEST_MEMORY, options.observeAdmission);
    this.#table = new ConnectionTable({
      capacity: MAX_CONNECTIONS,
      anonymousReserve: UNAUTHORIZED_RESERVE,
      observe: options.observeAdmission,
      close: (connection, reason) => connection.close(reason),
      idleSinceMs: (each) => (this.budget.heldBy(each) > 0 ? Infinity : each.activeAtMs),
    });
    this.#options = { budget: this.budget, onFailure: this.#logFailure, ...options };
    this.#server = createServer(SOCKET_OPTIONS, (socket) => this.#accept(socket));
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  /** Resolves with the bound address. */
  async listen(address: string, floatingIp?: FloatingIp): Promise<string> {
    const listener = await listenOn(this.#server, address);
    const options = { log: this.#options.log, ...SOCKET_OPTIONS };
    this.#closeFloating = listenOnFloatingIp(this.#server, floatingIp, options);
    return listener.address;
  }

  /** Stops listening, answers the running calls and closes all connections. */
  async close(): Promise<void> {
    const reason = "the server is shutting down";
    this.#server.close();
    void this.#closeFloating?.();
    for (const connection of this.#connections) connection.finish(reason);
    const deadline = this.#options.clock.after(DRAIN_TIMEOUT_MS, () => {
      for (const connection of this.#connections) connection.close(reason);
    });
    while (this.#connections.size > 0) await this.#connectionClosed.wait();
    deadline.cancel();
  }

  #accept(socket: Socket): void {
    const host = socket.remoteAddress?.replace(/^::ffff:(?=\d+\.)/, "");
    if (host === undefined) {
      socket.destroy();
      return;
    }
    // The hosts of a LAN share one IPv6 network, so an authorized host is charged by its address.
    const principal = this.#options.isAuthorized(host) ? host : UNAUTHORIZED;
    if (this.budget.isOvercommittedBy(principal)) {
      this.#options.observeAdmission?.("refused", "connections");
      socket.destroy();
      return;
    }
    const connection = new RpcConnection(new Channel(socket), host, principal, this.#options);
    this.#connections.add(connection);
    connection.signal.addEventListener("abort", () => {
      this.#options.log.debug(`closed a connection: ${connection.signal.reason.message}`, { host });
      this.#connections.delete(connection);
      this.#table.delete(connection);
      this.#connectionClosed.wakeAll();
    });
    this.#table.add(connection, host);
    if (principal !== UNAUTHORIZED) this.#table.assign(connection, principal);
  }

  readonly #logFailure = ({ procedure, peer }: Call, error: unknown): void => {
    const message = `${procedure.name} failed; closing the connection so that the client retries`;
    this.#options.log.warn(message, { host: peer.host, error });
  };
}
