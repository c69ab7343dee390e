/**
 * Connects daemons that share a process without a socket. Every port still listens on the underlying
 * network, for other processes.
 *
 * Only the byte stream is replaced, so handshakes, checksums and backpressure work as usual. A
 * connection that needs TLS keeps its socket, because that handshake proves the peer's role (invariant S1).
 */
import type { Clock } from "../base/clock.ts";
import { uninitializedBytes } from "../wire/writer.ts";
import { formatAddress, parseAddress } from "./address.ts";
import type { ByteStream, StreamHandler, StreamNetwork } from "./stream.ts";
import { dialsPlaintext, type TlsPolicy } from "./tls.ts";

/** Maximum size of a chunk for which the receiver has offered no buffer. */
const MAX_CHUNK_BYTES = 64 << 10;
/** A stream yields to the event loop after delivering this much. */
const BYTES_PER_TURN = 4 << 20;
const CLOSED_BY_PEER = "the peer closed the connection";

interface Port {
  readonly accept: (stream: ByteStream) => void;
  readonly policy: TlsPolicy | undefined;
}

/** The daemons must share the returned network, and dial the addresses that their listeners report. */
export function withInProcessStreams(network: StreamNetwork, clock: Clock): StreamNetwork {
  const ports = new Map<string, Port>();
  return {
    async listen(address, accept, policy) {
      const listener = await network.listen(address, accept, policy);
      const port = { accept, policy };
      ports.set(listener.address, port);
      const close = (): Promise<void> => {
        if (ports.get(listener.address) === port) ports.delete(listener.address);
        return listener.close();
      };
      return { address: listener.address, close };
    },

    async connect(address, signal, policy) {
      const port = ports.get(address);
      const { host } = parseAddress(address);
      const dialsTls = policy !== undefined && !dialsPlaintext(policy, host);
      const requiresTls = port?.policy?.allowsPlaintext(host) === false;
      if (port === undefined || dialsTls || requiresTls || signal.aborted)
        return await network.connect(address, signal, policy);
      const dialed = new InProcessStream(clock, address);
      const accepted = new InProcessStream(clock, formatAddress(host, 0));
      dialed.join(accepted);
      port.accept(accepted);
      return dialed;
    },
  };
}

interface QueuedChunk {
  bytes: Uint8Array;
  readonly onSent: (() => void) | undefined;
}

/**
 * One end of a connection. Written chunks wait here until the peer copies them. The two ends share
 * no memory, so each can recycle its own buffers (invariant R19).
 */
class InProcessStream implements ByteStream {
  readonly remoteAddress: string;
  queuedBytes = 0;
  readonly #clock: Clock;
  readonly #queue: QueuedChunk[] = [];
  #peer: InProcessStream = this;
  #handler: StreamHandler | undefined;
  #state: "open" | "ended" | "closed" = "open";
  #closeReason = "";
  #isPaused = false;
  #isReadScheduled = false;

  constructor(clock: Clock, remoteAddress: string) {
    this.#clock = clock;
    this.remoteAddress = remoteAddress;
  }

  /** Connects two new ends to each other. */
  join(peer: InProcessStream): void {
    this.#peer = peer;
    peer.#peer = this;
  }

  start(handler: StreamHandler): void {
    this.#handler = handler;
    if (this.#state === "closed") this.#reportClose();
    else this.#scheduleRead();
  }

  write(chunks: readonly Uint8Array[], onSent?: () => void): void {
    if (this.#state !== "open") return;
    for (const [index, bytes] of chunks.entries()) {
      this.#queue.push({ bytes, onSent: index === chunks.length - 1 ? onSent : undefined });
      this.queuedBytes += bytes.byteLength;
    }
    this.#peer.#scheduleRead();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#scheduleRead();
  }

  end(): void {
    if (this.#state !== "open") return;
    this.#state = "ended";
    this.#peer.#scheduleRead();
  }

  /** A peer that is reading still receives the queued bytes, such as the reason for a refusal. */
  destroy(): void {
    this.#close("closed on this side");
  }

  get #isReading(): boolean {
    return this.#state !== "closed" && !this.#isPaused;
  }

  #scheduleRead(): void {
    if (this.#isReadScheduled) return;
    this.#isReadScheduled = true;
    this.#clock.soon(() => {
      this.#isReadScheduled = false;
      if (this.#handler !== undefined) this.#read(this.#handler);
    });
  }

  /** The handler may pause or close either end between any two chunks. */
  #read(handler: StreamHandler): void {
    const peer = this.#peer;
    let readBytes = 0;
    while (this.#isReading && peer.queuedBytes > 0 && readBytes < BYTES_PER_TURN) {
      const buffer =
        handler.receiveBuffer?.() ??
        uninitializedBytes(Math.min(peer.queuedBytes, MAX_CHUNK_BYTES));
      const count = peer.#dequeueInto(buffer);
      readBytes += count;
      handler.data(buffer.subarray(0, count));
    }
    if (readBytes > 0 && peer.queuedBytes === 0 && peer.#state !== "closed") peer.#handler?.drain();

    if (this.#isReading && peer.queuedBytes > 0) {
      this.#scheduleRead();
    } else if (peer.#state === "closed") {
      this.#close(CLOSED_BY_PEER);
    } else if (peer.#state === "ended" && this.#isReading) {
      // There is no half-close. The peer closes this end once it has read what is queued here.
      if (this.queuedBytes > 0) this.end();
      else this.#close(CLOSED_BY_PEER);
    }
  }

  /** Returns the number of bytes copied. */
  #dequeueInto(buffer: Uint8Array): number {
    let count = 0;
    let sentCount = 0;
    for (const chunk of this.#queue) {
      const part = chunk.bytes.subarray(0, buffer.byteLength - count);
      buffer.set(part, count);
      count += part.byteLength;
      if (part.byteLength < chunk.bytes.byteLength) {
        chunk.bytes = chunk.bytes.subarray(part.byteLength);
        break;
      }
      sentCount += 1;
    }
    this.queuedBytes -= count;
    for (const { onSent } of this.#queue.splice(0, sentCount)) onSent?.();
    return count;
  }

  #close(reason: string): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#closeReason = reason;
    this.#peer.#scheduleRead();
    this.#reportClose();
  }

  #reportClose(): void {
    const handler = this.#handler;
    if (handler !== undefined) this.#clock.soon(() => handler.close(this.#closeReason));
  }
}
