/** Moves a client between servers after errors, as a load balancer or a virtual IP address would. */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { NotSentError } from "./history.ts";
import { withTimeout } from "./timeout.ts";

/** Bounds the wait for a paused server. */
export const REQUEST_TIMEOUT_MS = 5_000;
/** After this time a client returns to its home server, so that every server stays under load. */
const FAILBACK_MS = 15_000;

export class Failover<Server> {
  readonly #servers: readonly Server[];
  readonly #home: number;
  readonly #disconnect: () => void;
  #current: number;
  #movedAtMs = 0;

  constructor(servers: readonly Server[], home: number, disconnect: () => void) {
    this.#servers = servers;
    this.#home = home % servers.length;
    this.#current = this.#home;
    this.#disconnect = disconnect;
  }

  /** Returns the server for the next request. */
  select(): Server {
    const isFailbackDue = performance.now() - this.#movedAtMs > FAILBACK_MS;
    if (this.#current !== this.#home && isFailbackDue) this.#moveTo(this.#home);
    return assertDefined(this.#servers[this.#current], "a server");
  }

  failOver(): void {
    this.#moveTo((this.#current + 1) % this.#servers.length);
  }

  #moveTo(index: number): void {
    this.#current = index;
    this.#movedAtMs = performance.now();
    this.#disconnect();
  }
}

interface ConnectionOptions<Client> {
  readonly addresses: readonly string[];
  readonly home: number;
  /** The timeout of the first request on a connection, which may have to wait for a takeover. */
  readonly firstTimeoutMs?: number;
  /** The connection must close when `signal` aborts. */
  connect(address: string, signal: AbortSignal): Promise<Client>;
}

/** A connection that is reopened on the next server after an error. Send one request at a time. */
export class FailoverConnection<Client> {
  readonly #options: ConnectionOptions<Client>;
  readonly #failover: Failover<string>;
  #lifetime = new AbortController();
  #client: Client | undefined;

  constructor(options: ConnectionOptions<Client>) {
    this.#options = options;
    this.#failover = new Failover(options.addresses, options.home, () => this.close());
  }

  /** Throws a NotSentError if no connection could be opened. */
  async send<T>(request: (client: Client) => Promise<T>): Promise<T> {
    const { connect, firstTimeoutMs = REQUEST_TIMEOUT_MS } = this.#options;
    const address = this.#failover.select();
    const timeoutMs = this.#client === undefined ? firstTimeoutMs : REQUEST_TIMEOUT_MS;
    try {
      this.#client ??= await withTimeout(
        REQUEST_TIMEOUT_MS,
        connect(address, this.#lifetime.signal),
      );
      return await withTimeout(timeoutMs, request(this.#client));
    } catch (error) {
      const wasSent = this.#client !== undefined;
      this.#failover.failOver();
      throw wasSent ? error : new NotSentError(error);
    }
  }

  close(): void {
    this.#lifetime.abort();
    this.#lifetime = new AbortController();
    this.#client = undefined;
  }
}
