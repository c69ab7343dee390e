/** Serving on an IP address that moves between hosts. */
import { connect, createServer, isIP, type Server, type ServerOpts, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { setTimeout as delay, setImmediate } from "node:timers/promises";
import type { Log } from "../base/log.ts";
import { isLoopbackHost } from "./address.ts";
import { isInRanges, parseIpRange } from "./ip-range.ts";
import { LISTEN_BACKLOG } from "./tcp.ts";

export const FLOATING_IP_POLL_MS = 250;
export const MAX_RECORDED_CLIENTS = 1_024;
const RECORD_INTERVAL_MS = 1_000;
/** Long enough for three SYN segments. */
const RESET_TIMEOUT_MS = 4_000;

interface Client {
  readonly host: string;
  readonly port: number;
}

/** The open connections of the address's holder, stored where its successor finds them. */
export interface ClientRecord {
  read(): Promise<readonly Client[]>;
  write(clients: readonly Client[]): Promise<unknown>;
}

export interface FloatingIp {
  /** Undefined if the cluster has no floating address. */
  readonly current: string | undefined;
  readonly clients?: ClientRecord | undefined;
  /** The endpoint's further addresses. */
  readonly extras?: readonly FloatingIp[];
}

interface PortOptions extends ServerOpts {
  readonly log: Log;
  /** The client record holds the connections of only one port. */
  readonly skipsClientRecord?: boolean;
  readonly skipsExtras?: boolean;
}

/** Lists the addresses of the interfaces that are up, except loopback. */
export function listLocalAddresses() {
  return Object.entries(networkInterfaces()).flatMap(([label, entries = []]) =>
    entries
      .filter(({ internal }) => !internal)
      .map(({ address, cidr }) => ({ device: label.split(":", 1).join(), ip: address, cidr })),
  );
}

export function isInLocalSubnet(ip: string): boolean {
  const subnets = listLocalAddresses().flatMap(({ cidr }) => parseIpRange(cidr ?? "") ?? []);
  return isInRanges(ip, subnets);
}

export function holdsIp(ip: string | undefined): boolean {
  return ip !== undefined && listLocalAddresses().some((each) => each.ip === ip);
}

/**
 * Passes the connections to `server`'s port on the floating IP to `server`. Unlike a wildcard, this
 * exposes the port on no other address. Returns a function that stops listening, and resolves once
 * those connections have ended.
 */
export function listenOnFloatingIp(
  server: Server,
  floatingIp: FloatingIp | undefined,
  options: PortOptions,
): (() => Promise<void>) | undefined {
  const bound = server.address();
  if (floatingIp === undefined || bound === null || typeof bound === "string") return undefined;
  if (["0.0.0.0", "::"].includes(bound.address) || isLoopbackHost(bound.address)) return undefined;
  return new FloatingPort(server, bound.port, floatingIp, options).close;
}

/** Keeps trying to listen on the current addresses. */
export class FloatingPort {
  readonly #listener: Server;
  readonly #port: number;
  readonly #floatingIp: FloatingIp;
  readonly #timer = setInterval(() => this.#listen(), FLOATING_IP_POLL_MS).unref();
  readonly #extras = new Map<string | undefined, FloatingPort>();
  readonly #openExtra: ((extra: FloatingIp) => FloatingPort) | undefined;
  #problem: string | undefined;
  #host: string | undefined;
  #isClosed = false;

  constructor(server: Server, port: number, floatingIp: FloatingIp, options: PortOptions) {
    const { log, skipsClientRecord, skipsExtras, ...socketOptions } = options;
    const listener = createServer(socketOptions, (socket) => server.emit("connection", socket));
    this.#listener = listener;
    this.#port = port;
    this.#floatingIp = floatingIp;
    if (!skipsExtras) this.#openExtra = (extra) => new FloatingPort(server, port, extra, options);
    listener.on("listening", () => (this.#problem = undefined));
    listener.on("error", ({ code, message }: NodeJS.ErrnoException) => {
      // Without ip_nonlocal_bind, binding fails until the address first arrives.
      if (code === "EADDRNOTAVAIL" || message === this.#problem) return;
      log.warn(`cannot serve the endpoint: ${message}`);
      this.#problem = message;
    });
    this.#listen();
    if (floatingIp.clients && !skipsClientRecord) void this.#trackClients(floatingIp.clients, log);
  }

  /** Why the port is not being served. */
  get problem(): string | undefined {
    return this.#problem ?? [...this.#extras.values()].find(({ problem }) => problem)?.problem;
  }

  readonly close = async (): Promise<void> => {
    this.#isClosed = true;
    clearInterval(this.#timer);
    const extras = Array.from(this.#extras.values(), (port) => port.close());
    await Promise.all([new Promise((resolve) => this.#listener.close(resolve)), ...extras]);
  };

  #listen(): void {
    const [listener, host] = [this.#listener, this.#floatingIp.current];
    if (listener.listening && host !== this.#host) listener.close();
    if (host !== this.#host) this.#problem = undefined;
    this.#host = host;
    this.#updateExtras();
    if (host !== undefined && !listener.listening && !this.#isClosed)
      listener.listen({ host, port: this.#port, backlog: LISTEN_BACKLOG });
  }

  #updateExtras(): void {
    if (this.#openExtra === undefined || this.#isClosed) return;
    const { extras = [] } = this.#floatingIp;
    for (const [ip, port] of this.#extras) {
      if (extras.some(({ current }) => current === ip)) continue;
      this.#extras.delete(ip);
      void port.close();
    }
    for (const extra of extras)
      if (!this.#extras.has(extra.current)) this.#extras.set(extra.current, this.#openExtra(extra));
  }

  /** When this host gets the address, resets the previous holder's clients, and records its own. */
  async #trackClients(record: ClientRecord, log: Log): Promise<void> {
    const clients = new Set<Client>();
    let [acceptedCount, recordedCount, hasTakenOver] = [0, 0, false];
    this.#listener.on("connection", (socket: Socket) => {
      const client = { host: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 };
      acceptedCount += 1;
      clients.add(client);
      socket.once("close", () => clients.delete(client));
    });
    while (!this.#isClosed) {
      try {
        const [host, count] = [this.#host, acceptedCount];
        if (host === undefined || !holdsIp(host)) hasTakenOver = false;
        else if (!hasTakenOver) {
          await this.#resetClients(host, await record.read());
          hasTakenOver = true;
        } else if (count > recordedCount && clients.size > 0) {
          await record.write([...clients].slice(-MAX_RECORDED_CLIENTS));
          recordedCount = count;
        }
      } catch (error) {
        log.debug("cannot track the clients of the floating address", { error });
      }
      await delay(RECORD_INTERVAL_MS, undefined, { ref: false });
    }
  }

  /**
   * A client that waits for a response from a dead host sends nothing, so nothing resets it. A SYN
   * on its connection makes it send an ACK, which this kernel answers with a reset (RFC 9293, 3.5.1).
   */
  async #resetClients(localAddress: string, clients: readonly Client[]): Promise<void> {
    if (clients.length === 0) return;
    // A port cannot be bound again while it is listening.
    this.#listener.close();
    for (const client of clients.filter(({ host }) => isIP(host))) {
      const socket = connect({ ...client, localAddress, localPort: this.#port }).unref();
      const destroy = () => socket.destroy();
      socket.setTimeout(RESET_TIMEOUT_MS, destroy).on("connect", destroy).on("error", destroy);
    }
    await setImmediate();
    this.#listen();
  }
}
