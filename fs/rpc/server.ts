/**
 * An ONC RPC server over TCP.
 *
 * Each authorized host has a share of the memory budget, and all unauthorized hosts have one
 * together. Idle connections may be evicted, because RPC clients reconnect on demand.
 */
import type { Socket } from "node:net";
import type { Log } from "../../cluster/base/log.ts";
import { Budget, REQUEST_MEMORY } from "../../cluster/net/budget.ts";
import { Channel } from "../../cluster/net/channel.ts";
import { ChannelServer, SOCKET_OPTIONS } from "../../cluster/net/channel-server.ts";
import { type FloatingIp, listenOnFloatingIp } from "../../cluster/net/floating-ip.ts";
import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import { listenOn } from "../../cluster/net/tcp.ts";
import { type ConnectionOptions, RpcConnection } from "./connection.ts";
import type { Call } from "./service.ts";

export const MAX_CONNECTIONS = 576;
/** The part of MAX_CONNECTIONS that authorized hosts cannot use. */
export const UNAUTHORIZED_RESERVE = 64;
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
  readonly #server: ChannelServer<RpcConnection>;
  #closeFloating: (() => Promise<void>) | undefined;

  constructor(options: RpcServerOptions) {
    this.budget = new Budget(options.clock, REQUEST_MEMORY, options.observeAdmission);
    this.#server = new ChannelServer({
      clock: options.clock,
      capacity: MAX_CONNECTIONS,
      anonymousReserve: UNAUTHORIZED_RESERVE,
      observe: options.observeAdmission,
      accept: (socket) => this.#accept(socket),
      idleSinceMs: (each) => (this.budget.heldBy(each) > 0 ? Infinity : each.activeAtMs),
    });
    this.#options = { budget: this.budget, onFailure: this.#logFailure, ...options };
  }

  get connectionCount(): number {
    return this.#server.connections.size;
  }

  /** Resolves with the bound address. */
  async listen(address: string, floatingIp?: FloatingIp): Promise<string> {
    const listener = await listenOn(this.#server.listener, address);
    // The active server follows only the first address, so a mount of another would later hang.
    const options = { log: this.#options.log, skipsExtras: true, ...SOCKET_OPTIONS };
    this.#closeFloating = listenOnFloatingIp(this.#server.listener, floatingIp, options);
    return listener.address;
  }

  /** Stops listening, answers the running calls and closes all connections. */
  async close(): Promise<void> {
    void this.#closeFloating?.();
    await this.#server.close((connection, reason) => connection.finish(reason));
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
    connection.signal.addEventListener("abort", () => {
      this.#options.log.debug(`closed a connection: ${connection.signal.reason.message}`, { host });
    });
    this.#server.add(connection, host);
    if (principal !== UNAUTHORIZED) this.#server.table.assign(connection, principal);
  }

  readonly #logFailure = ({ procedure, peer }: Call, error: unknown): void => {
    const message = `${procedure.name} failed; closing the connection so that the client retries`;
    this.#options.log.warn(message, { host: peer.host, error });
  };
}
