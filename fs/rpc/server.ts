/**
 * An ONC RPC server over TCP.
 *
 * The connections of one authorized host form a group, and those of all unauthorized hosts form
 * another. Each group has a share of the memory budget. At the connection limit, the server closes
 * an old connection instead of refusing the new one, because RPC clients reconnect on demand.
 */
import { createServer, type Server, type Socket } from "node:net";
import type { Log } from "../../cluster/base/log.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { type BudgetGroup, MAX_PROCESS_BYTES, MemoryBudget } from "../../cluster/net/budget.ts";
import { Channel } from "../../cluster/net/channel.ts";
import { listenOn } from "../../cluster/net/tcp.ts";
import { type ConnectionOptions, RpcConnection } from "./connection.ts";
import type { Call } from "./service.ts";

export const MAX_CONNECTIONS = 512;
export const MAX_UNAUTHORIZED_CONNECTIONS = 64;
/**
 * New connections are refused above this. Each connection may start one small call beyond the
 * budget, and that call can outlive the connection.
 */
const MAX_OVERCOMMITTED_BYTES = 1.5 * MAX_PROCESS_BYTES;
/** Time that running calls have to finish when the server shuts down. */
const DRAIN_TIMEOUT_MS = 5_000;
const ERROR_LOG_INTERVAL_MS = 10_000;
const UNAUTHORIZED = "unauthorized";

export interface RpcServerOptions extends Omit<ConnectionOptions, "budget" | "onFailure"> {
  readonly log: Log;
  /** Selects the resource limits of a new connection. Handlers must still authorize each call. */
  isAuthorized(host: string): boolean;
}

interface ConnectionGroup extends BudgetGroup {
  readonly connections: Set<RpcConnection>;
}

export class RpcServer {
  readonly budget: MemoryBudget;
  readonly #options: RpcServerOptions & ConnectionOptions;
  readonly #server: Server;
  readonly #connections = new Set<RpcConnection>();
  /** The groups that have connections or running calls, keyed by host or UNAUTHORIZED. */
  readonly #groups = new Map<string, ConnectionGroup>();
  readonly #connectionClosed = new Waiters();
  #nextErrorLogAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: RpcServerOptions) {
    this.budget = new MemoryBudget(options.clock);
    this.#options = { budget: this.budget, onFailure: this.#logFailure, ...options };
    this.#server = createServer({ noDelay: true, pauseOnConnect: true }, (socket) =>
      this.#accept(socket),
    );
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  /** Resolves with the bound address. */
  async listen(address: string): Promise<string> {
    return (await listenOn(this.#server, address)).address;
  }

  /** Stops listening, answers the running calls and closes all connections. */
  async close(): Promise<void> {
    const reason = "the server is shutting down";
    this.#server.close();
    for (const connection of this.#connections) connection.finish(reason);
    const deadline = this.#options.clock.after(DRAIN_TIMEOUT_MS, () => {
      for (const connection of this.#connections) connection.close(reason);
    });
    while (this.#connections.size > 0) await this.#connectionClosed.wait();
    deadline.cancel();
  }

  #accept(socket: Socket): void {
    const host = socket.remoteAddress?.replace(/^::ffff:(?=\d+\.)/, "");
    if (host === undefined || this.budget.usedBytes > MAX_OVERCOMMITTED_BYTES) {
      socket.destroy();
      return;
    }
    for (const [key, { connections, usedBytes }] of this.#groups)
      if (connections.size === 0 && usedBytes === 0) this.#groups.delete(key);
    const key = this.#options.isAuthorized(host) ? host : UNAUTHORIZED;
    const group = this.#groups.get(key) ?? { usedBytes: 0, connections: new Set() };
    const connection = new RpcConnection(new Channel(socket), host, group, this.#options);
    this.#groups.set(key, group);
    this.#connections.add(connection);
    group.connections.add(connection);
    connection.signal.addEventListener("abort", () => {
      this.#options.log.debug(`closed a connection: ${connection.signal.reason.message}`, { host });
      this.#connections.delete(connection);
      group.connections.delete(connection);
      this.#connectionClosed.wakeAll();
    });
    const [idlest] = this.#findEvictable().sort((a, b) => a.activeAtMs - b.activeAtMs);
    idlest?.close("too many connections");
  }

  /** If a limit is exceeded, returns the unauthorized connections, or else the largest groups'. */
  #findEvictable(): RpcConnection[] {
    const unauthorized = [...(this.#groups.get(UNAUTHORIZED)?.connections ?? [])];
    const isFull = this.#connections.size > MAX_CONNECTIONS;
    if (unauthorized.length > (isFull ? 0 : MAX_UNAUTHORIZED_CONNECTIONS)) return unauthorized;
    if (!isFull) return [];
    const groups = [...this.#groups.values()].map(({ connections }) => [...connections]);
    const largest = Math.max(...groups.map(({ length }) => length));
    return groups.filter(({ length }) => length === largest).flat();
  }

  readonly #logFailure = ({ procedure, peer }: Call, error: unknown): void => {
    const { clock, log } = this.#options;
    if (clock.nowMs() < this.#nextErrorLogAtMs) return;
    this.#nextErrorLogAtMs = clock.nowMs() + ERROR_LOG_INTERVAL_MS;
    const message = `${procedure.name} failed; closing the connection so that the client retries`;
    log.warn(message, { host: peer.host, error });
  };
}
