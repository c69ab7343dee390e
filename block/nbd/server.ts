/** The NBD server: accepts connections, and takes each through negotiation to transmission. */
import { createServer, type Server, type Socket } from "node:net";
import type { Clock } from "../../cluster/base/clock.ts";
import { configError, messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { Budget, REQUEST_MEMORY } from "../../cluster/net/budget.ts";
import { Channel } from "../../cluster/net/channel.ts";
import { ConnectionTable } from "../../cluster/net/connection-table.ts";
import {
  type AdmissionObserver,
  addressPrincipal,
  userPrincipal,
} from "../../cluster/net/ledger.ts";
import { isLoopbackHost, listenOn, parseAddress } from "../../cluster/net/tcp.ts";
import type { TlsPolicy } from "../../cluster/net/tls.ts";
import type { Volumes } from "../volume/volumes.ts";
import { Exports } from "./exports.ts";
import { Negotiation } from "./negotiation.ts";
import { type RequestObserver, Transmission } from "./transmission.ts";

export const MAX_CONNECTIONS = 320;
/** The part of MAX_CONNECTIONS that is left for negotiations. */
const NEGOTIATION_RESERVE = 64;
export const NEGOTIATION_TIMEOUT_MS = 30_000;
/** Time that running requests have to finish when the server shuts down. */
const DRAIN_TIMEOUT_MS = 5_000;

export interface NbdServerOptions {
  readonly volumes: Volumes;
  readonly clock: Clock;
  readonly log: Log;
  /** Requires every client to present a certificate, and to have a grant on its volume. */
  readonly tls?: TlsPolicy | undefined;
  /** Called for each reply. */
  readonly observe?: RequestObserver;
  readonly observeAdmission?: AdmissionObserver | undefined;
}

/** Throws CONFIG_INVALID if other hosts could use the address without TLS (invariant B6). */
export function checkListenAddress(address: string, hasTls: boolean): void {
  if (isLoopbackHost(parseAddress(address).host) || hasTls) return;
  throw configError(
    `cannot serve NBD on ${address} without TLS; add --tls, or listen on a loopback address`,
  );
}

export class NbdServer {
  readonly exports: Exports;
  readonly budget: Budget;
  readonly #options: NbdServerOptions;
  readonly #server: Server;
  /** The value is undefined during negotiation. */
  readonly #connections = new Map<Channel, Transmission | undefined>();
  readonly #table: ConnectionTable<Channel>;
  readonly #connectionClosed = new Waiters();

  constructor(options: NbdServerOptions) {
    this.#options = options;
    this.exports = new Exports(options.volumes, options.log);
    this.budget = new Budget(options.clock, REQUEST_MEMORY, options.observeAdmission);
    this.#table = new ConnectionTable({
      capacity: MAX_CONNECTIONS,
      anonymousReserve: NEGOTIATION_RESERVE,
      observe: options.observeAdmission,
      close: (channel, reason) => channel.close(reason),
    });
    this.#server = createServer({ noDelay: true, pauseOnConnect: true }, (socket) =>
      this.#accept(socket),
    );
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  /** Resolves with the bound address. */
  async listen(address: string): Promise<string> {
    checkListenAddress(address, this.#options.tls !== undefined);
    return (await listenOn(this.#server, address)).address;
  }

  /** Answers the running requests, closes all connections and releases the volumes' locks. */
  async close(): Promise<void> {
    const reason = "the server is shutting down";
    this.#server.close();
    for (const [channel, transmission] of this.#connections) {
      if (transmission === undefined) channel.close(reason);
      else transmission.finish(reason);
    }
    const deadline = this.#options.clock.after(DRAIN_TIMEOUT_MS, () => {
      for (const channel of this.#connections.keys()) channel.close(reason);
    });
    while (this.#connections.size > 0) await this.#connectionClosed.wait();
    deadline.cancel();
    await this.exports.settle();
  }

  #accept(socket: Socket): void {
    const host = socket.remoteAddress;
    const channel = new Channel(socket);
    this.#table.add(channel, host);
    this.#connections.set(channel, undefined);
    channel.signal.addEventListener("abort", () => {
      this.#connections.delete(channel);
      this.#table.delete(channel);
      this.#connectionClosed.wakeAll();
    });
    void this.#serve(channel, host);
  }

  async #serve(channel: Channel, host: string | undefined): Promise<void> {
    const { clock, log, tls, observe = () => {} } = this.#options;
    const { signal, remoteAddress: address } = channel;
    const deadline = clock.after(NEGOTIATION_TIMEOUT_MS, () =>
      channel.close("negotiation timed out"),
    );
    signal.addEventListener("abort", () => deadline.cancel());
    try {
      const session = await new Negotiation(channel, this.exports, tls).run();
      signal.throwIfAborted();
      if (session === undefined) return channel.close("the client aborted the negotiation");
      deadline.cancel();
      const { name, client, isReadOnly } = session;
      log.info(`opened ${name}`, { address, client, isReadOnly });
      signal.addEventListener("abort", () =>
        log.info(`closed ${name}: ${signal.reason.message}`, { address, client }),
      );
      const owner = client === undefined ? addressPrincipal(host) : userPrincipal(client);
      this.#table.assign(channel, owner);
      if (signal.aborted) return;
      // One hypervisor runs the guests of many tenants, so each export has its own share of memory.
      const options = { clock, log, observe, budget: this.budget, principal: `${owner} ${name}` };
      const transmission = new Transmission(channel, session, options);
      if (!signal.aborted) this.#connections.set(channel, transmission);
    } catch (error) {
      const reason = messageOf(error);
      log[error === signal.reason ? "debug" : "info"](`negotiation failed: ${reason}`, { address });
      channel.close(reason);
    }
  }
}
