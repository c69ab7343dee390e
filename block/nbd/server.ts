/** The NBD server: accepts connections, and takes each through negotiation to transmission. */
import type { Socket } from "node:net";
import type { Clock } from "../../cluster/base/clock.ts";
import { configError, messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { LoadSource } from "../../cluster/coordination/load-meter.ts";
import { isLoopbackHost, parseAddress } from "../../cluster/net/address.ts";
import { Budget, REQUEST_MEMORY } from "../../cluster/net/budget.ts";
import { Channel } from "../../cluster/net/channel.ts";
import { ChannelServer } from "../../cluster/net/channel-server.ts";
import {
  type AdmissionObserver,
  addressPrincipal,
  userPrincipal,
} from "../../cluster/net/ledger.ts";
import { listenOn } from "../../cluster/net/tcp.ts";
import type { TlsPolicy } from "../../cluster/net/tls.ts";
import type { Volumes } from "../volume/volumes.ts";
import { Exports } from "./exports.ts";
import { Negotiation } from "./negotiation.ts";
import { type RequestObserver, Transmission } from "./transmission.ts";

export const MAX_CONNECTIONS = 320;
/** The part of MAX_CONNECTIONS that is left for negotiations. */
const NEGOTIATION_RESERVE = 64;
export const NEGOTIATION_TIMEOUT_MS = 30_000;

export interface NbdServerOptions {
  readonly volumes: Volumes;
  readonly clock: Clock;
  readonly log: Log;
  /** Requires every client to present a certificate, and to have a grant on its volume. */
  readonly tls?: TlsPolicy | undefined;
  /** Returns the function to call for each reply on a connection. */
  readonly observe?: (source: LoadSource) => RequestObserver;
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
  readonly #server: ChannelServer<Channel>;
  readonly #transmissions = new WeakMap<Channel, Transmission>();

  constructor(options: NbdServerOptions) {
    this.#options = options;
    this.exports = new Exports(options.volumes, options.log);
    this.budget = new Budget(options.clock, REQUEST_MEMORY, options.observeAdmission);
    this.#server = new ChannelServer({
      clock: options.clock,
      capacity: MAX_CONNECTIONS,
      anonymousReserve: NEGOTIATION_RESERVE,
      observe: options.observeAdmission,
      accept: (socket) => void this.#serve(socket),
    });
  }

  get connectionCount(): number {
    return this.#server.connections.size;
  }

  /** Resolves with the bound address. */
  async listen(address: string): Promise<string> {
    checkListenAddress(address, this.#options.tls !== undefined);
    return (await listenOn(this.#server.listener, address)).address;
  }

  /** Answers the running requests, closes all connections and releases the volumes' locks. */
  async close(): Promise<void> {
    await this.#server.close((channel, reason) => {
      const transmission = this.#transmissions.get(channel);
      if (transmission === undefined) channel.close(reason);
      else transmission.finish(reason);
    });
    await this.exports.settle();
  }

  async #serve(socket: Socket): Promise<void> {
    const host = socket.remoteAddress;
    const channel = new Channel(socket);
    this.#server.add(channel, host);
    const { clock, log, tls } = this.#options;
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
      this.#server.table.assign(channel, owner);
      if (signal.aborted) return;
      const source = { protocol: "nbd", client: host, volume: name } as const;
      const observe = this.#options.observe?.(source) ?? (() => {});
      // One hypervisor runs the guests of many tenants, so each export has its own share of memory.
      const options = { clock, log, observe, budget: this.budget, principal: `${owner} ${name}` };
      this.#transmissions.set(channel, new Transmission(channel, session, options));
    } catch (error) {
      const reason = messageOf(error);
      log[error === signal.reason ? "debug" : "info"](`negotiation failed: ${reason}`, { address });
      channel.close(reason);
    }
  }
}
