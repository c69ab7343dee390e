/**
 * Repeats the four-letter command `srvr` against one server of the coordinator.
 *
 * A server normally disconnects after its response, so every poll costs a TLS handshake. If the
 * command is followed by a zero byte, a monitor ends its response with one too, and waits for the
 * next command. It may still disconnect at any time, and monitors before 0.4 always do.
 * Each poll on an open connection also probes whether a new TCP connection would succeed.
 */
import { utf8 } from "../base/bytes.ts";
import type { Clock } from "../base/clock.ts";
import { isClusterError } from "../base/error.ts";
import type { ByteStream, StreamNetwork } from "../net/stream.ts";
import { MAX_RESPONSE_SIZE } from "./four-letter-word.ts";

export const POLL_TERMINATOR = "\0";
export const POLL_REQUEST = utf8(`srvr${POLL_TERMINATOR}`);
const PLAIN_REQUEST = utf8("srvr");
/** The version in a monitor's response contains this text. Apache ZooKeeper's does not. */
const MONITOR_VERSION_MARKER = "-kelp-";

export interface StatusPollOptions {
  readonly network: StreamNetwork;
  /** Opens the connections that probe the port. They carry no data, and so need no TLS. */
  readonly probeNetwork: StreamNetwork;
  readonly clock: Clock;
  /** False until every daemon supports the feature `release-0-4`. */
  readonly mayKeepOpen: () => boolean;
}

export class StatusPoll {
  readonly #address: string;
  readonly #options: StatusPollOptions;
  #stream: ByteStream | undefined;
  /** Whether the last response came from a monitor. Apache ZooKeeper only gets the plain command. */
  #isMonitor = false;
  #received = "";
  #onResponse: ((text: string) => void) | undefined;

  constructor(address: string, options: StatusPollOptions) {
    this.#address = address;
    this.#options = options;
  }

  /** Returns undefined if the server is unreachable or too slow. Calls must not overlap. */
  async query(timeoutMs: number): Promise<string | undefined> {
    const abort = new AbortController();
    const timer = this.#options.clock.after(timeoutMs, () => {
      abort.abort();
      this.close();
    });
    try {
      if (this.#stream !== undefined) await this.#probePort(abort.signal);
      let text = this.#stream === undefined ? "" : await this.#request(this.#stream);
      // Retry on a new connection if the server closed the old one while the request was in flight.
      if (text === "" && !abort.signal.aborted)
        text = await this.#request(await this.#connect(abort.signal));
      this.#isMonitor = text.includes(MONITOR_VERSION_MARKER);
      return abort.signal.aborted ? undefined : text;
    } catch (error) {
      if (!abort.signal.aborted && !isClusterError(error)) throw error;
      return undefined;
    } finally {
      timer.cancel();
    }
  }

  /** Closes the connection. The next query opens another. */
  close(): void {
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.destroy();
    this.#finishResponse();
  }

  async #probePort(signal: AbortSignal): Promise<void> {
    const stream = await this.#options.probeNetwork.connect(this.#address, signal);
    stream.destroy();
  }

  async #connect(signal: AbortSignal): Promise<ByteStream> {
    const stream = await this.#options.network.connect(this.#address, signal);
    this.#stream = stream;
    stream.start({
      data: (chunk) => {
        if (this.#stream === stream) this.#receive(chunk);
      },
      drain: () => {},
      close: () => {
        if (this.#stream === stream) this.close();
      },
    });
    if (signal.aborted) this.close();
    return stream;
  }

  #request(stream: ByteStream): Promise<string> {
    const keepsOpen = this.#isMonitor && this.#options.mayKeepOpen();
    return new Promise((resolve) => {
      if (this.#stream !== stream) return resolve("");
      this.#onResponse = resolve;
      stream.write([keepsOpen ? POLL_REQUEST : PLAIN_REQUEST]);
    });
  }

  #receive(chunk: Uint8Array): void {
    this.#received += Buffer.from(chunk).toString("latin1");
    // Data that precedes a request must not count as its response.
    if (this.#onResponse === undefined || this.#received.length > MAX_RESPONSE_SIZE) this.close();
    else if (this.#received.endsWith(POLL_TERMINATOR)) this.#finishResponse();
  }

  #finishResponse(): void {
    this.#onResponse?.(this.#received);
    this.#onResponse = undefined;
    this.#received = "";
  }
}
