/**
 * Byte stream abstraction: TCP (tcp.ts) or memory (in-process-network.ts) in production, simulated
 * in tests. All higher layers use the network only through these interfaces.
 */
import type { TlsPolicy, TlsSession } from "./tls.ts";

export interface ByteStream {
  /** The peer's address as `host:port`. */
  readonly remoteAddress: string;
  /** Undefined for plaintext. On an accepted stream, it is set just before the first `data`. */
  readonly tls?: TlsSession | undefined;
  /** Bytes that were written and have not yet been handed to the operating system. */
  readonly queuedBytes: number;
  /** Call once. Earlier events are delivered after it returns, never synchronously. */
  start(handler: StreamHandler): void;
  /** Trades some throughput for less memory, if the stream uses TLS. */
  limitTlsWrites?(): void;
  /** Always accepts the chunks; watch `queuedBytes`. They may change only if `onSent` is called. */
  write(chunks: readonly Uint8Array[], onSent?: () => void): void;
  /** Suspends `data` callbacks until `resume`, which applies backpressure to the sender. */
  pause(): void;
  resume(): void;
  /** Ends the connection after what was written has been sent. */
  end(): void;
  /** Closes immediately. The handler's `close` is still called. */
  destroy(): void;
}

export interface StreamHandler {
  /** `chunk` may be a prefix of `receiveBuffer()`. */
  data(chunk: Uint8Array): void;
  /** Offers a buffer that the stream may read the next bytes into, to avoid a copy. */
  receiveBuffer?(): Uint8Array | undefined;
  /** `queuedBytes` has dropped to zero. */
  drain(): void;
  /** Called exactly once, last. */
  close(reason: string): void;
}

export interface Listener {
  /** The bound address, with the actual port if port 0 was requested. */
  readonly address: string;
  /** Stops accepting. Existing connections stay open. */
  close(): Promise<void>;
}

export interface StreamNetwork {
  /** Rejects with CONFIG_INVALID for a malformed address, or CANNOT_LISTEN if binding fails. */
  listen(address: string, accept: (stream: ByteStream) => void, tls?: TlsPolicy): Promise<Listener>;
  /** Rejects with UNREACHABLE on failure or abort. See also `isConnectionRefused`. */
  connect(address: string, signal: AbortSignal, tls?: TlsPolicy): Promise<ByteStream>;
}

/** Applies a TLS policy to all connections. Simulated networks ignore it. */
export function withTls(network: StreamNetwork, tls: TlsPolicy): StreamNetwork {
  return {
    listen: (address, accept) => network.listen(address, accept, tls),
    connect: (address, signal) => network.connect(address, signal, tls),
  };
}

/** The `cause` of a connect error when the host is up but the port is closed. */
export const CONNECTION_REFUSED = { code: "ECONNREFUSED" } as const;

export function isConnectionRefused(error: unknown): boolean {
  const cause = error instanceof Error ? error.cause : undefined;
  return (
    typeof cause === "object" &&
    cause !== null &&
    "code" in cause &&
    cause.code === CONNECTION_REFUSED.code
  );
}

/**
 * Whether the error proves that no process listens at the dialed address. A refusal after a name
 * lookup does not: the DNS record may be stale, and its address may now belong to another host.
 */
export function isPortClosed(error: unknown): boolean {
  return isConnectionRefused(error) && !("isFromLookup" in ((error as Error).cause as object));
}
