/**
 * StreamNetwork over node:net and node:tls.
 *
 * A port with a TLS policy tells TLS from plaintext by the first byte. The stream is accepted
 * before that, so the owner's connection limits and timeouts also cover TLS handshakes.
 */
import { lookup as lookUpName } from "node:dns";
import {
  BlockList,
  connect,
  createServer,
  isIP,
  type LookupFunction,
  type OnReadOpts,
  type Server,
  Socket,
} from "node:net";
import type { TLSSocket } from "node:tls";
import { ClusterError, configError, isClusterError } from "../base/error.ts";
import { uninitializedBytes } from "../wire/writer.ts";
import type { ByteStream, Listener, StreamHandler, StreamNetwork } from "./stream.ts";
import {
  acceptTls,
  connectTls,
  decodeRefusal,
  describePeer,
  encodeRefusal,
  HANDSHAKE_RECORD,
  type TlsPolicy,
  type TlsSession,
} from "./tls.ts";
import { limitTlsWrites } from "./tls-writes.ts";

/**
 * All sockets read into this buffer, and each read is copied out before the next. It is large
 * enough that a frame with a 64 KiB object usually arrives in one piece.
 */
const READ_BUFFER = uninitializedBytes(256 << 10);
/** Used after a large frame. The next is probably large too, and its start would be copied twice. */
const SHORT_READ_BUFFER = READ_BUFFER.subarray(0, 2 << 10);
/** Time that a refused peer has to read the reason. */
const REFUSAL_LINGER_MS = 1_000;
/** With Node's default of 511, a burst of connections makes other clients retry their SYNs. */
export const LISTEN_BACKLOG = 4_096;
export const HTTPS_PORT = 443;
const TLS_REQUIRED = "this port requires TLS; use a credential or KELP_TLS=always";

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8);
LOOPBACK.addAddress("::1", "ipv6");

const lookup = shareLookups(lookUpName);

export const tcpNetwork: StreamNetwork = {
  listen(address, accept, policy) {
    const server = createServer({ noDelay: true, pauseOnConnect: true }, (socket) => {
      const reader = new SocketReader();
      accept(TcpStream.accepted(attachReader(socket, reader), reader, policy));
    });
    return listenOn(server, address);
  },

  async connect(address, signal, policy) {
    const { host, port } = parseAddress(address);
    const reader = new SocketReader();
    if (policy === undefined || (policy.allowsPlaintext(host) && !policy.prefersTls?.())) {
      const socket = connect({ host, port, lookup, noDelay: true, onread: reader });
      socket.pause(); // Resumed by `start`.
      await waitUntilOpen(socket, "connect", { address, signal });
      return TcpStream.dialed(socket, reader);
    }
    const identity = await policy.identity().catch((cause: unknown) => {
      throw isClusterError(cause) ? connectError(address, cause.message, cause) : cause;
    });
    const socket = connectTls({ host, port, lookup, onread: reader }, identity, policy);
    await waitUntilOpen(socket, "secureConnect", { address, signal, hint: policy.hint });
    const stream = TcpStream.dialed(socket, reader);
    const refusal = stream.admit(socket, policy);
    if (refusal === undefined) return stream;
    socket.destroy();
    throw connectError(address, `rejected the server: ${refusal}`);
  },
};

/** Rejects with CANNOT_LISTEN. */
export function listenOn(server: Server, address: string): Promise<Listener> {
  return new Promise((resolve, reject) => {
    const { host, port } = parseAddress(address);
    const onListening = (): void => {
      // Later errors are failed accepts. Ignore them; the peer will reconnect.
      server.on("error", () => {});
      resolve(toListener(server));
    };
    server.once("error", (cause: NodeJS.ErrnoException) => {
      server.off("listening", onListening);
      const hint = cause.code === "EADDRINUSE" ? "address already in use" : cause.message;
      reject(new ClusterError("CANNOT_LISTEN", `cannot listen on ${address}: ${hint}`, { cause }));
    });
    server.listen({ host, port, backlog: LISTEN_BACKLOG }, onListening);
  });
}

function waitUntilOpen(
  socket: Socket,
  event: "connect" | "secureConnect",
  { address, signal, hint }: { address: string; signal: AbortSignal; hint?: string | undefined },
): Promise<void> {
  return new Promise((resolve, reject) => {
    let isInHandshake = false;
    const fail = (reason: string, cause?: unknown): void => {
      socket.destroy();
      signal.removeEventListener("abort", onAbort);
      const problem = `TLS handshake failed: ${reason}${hint === undefined ? "" : `; ${hint}`}`;
      reject(connectError(address, isInHandshake ? problem : reason, cause));
    };
    const onAbort = (): void => fail("timed out or cancelled");
    socket.on("error", (cause) => {
      const { host } = parseAddress(address);
      const isFromLookup = isIP(host) === 0 && !isLoopbackHost(host);
      fail(describeError(cause), Object.assign(cause, isFromLookup && { isFromLookup }));
    });
    socket.once("connect", () => {
      isInHandshake = true;
    });
    socket.once(event, () => {
      signal.removeEventListener("abort", onAbort);
      resolve();
    });
    if (signal.aborted) onAbort();
    else signal.addEventListener("abort", onAbort, { once: true });
  });
}

function describeError(error: Error & { reason?: string }): string {
  // A name with several addresses fails with one error for each, and an empty message.
  if (error instanceof AggregateError) return error.errors.map(describeError).join(", ");
  // The message of an OpenSSL error includes a source location; its `reason` does not.
  return error.reason ?? error.message;
}

export function connectError(address: string, reason: string, cause?: unknown): ClusterError {
  return new ClusterError("UNREACHABLE", `cannot connect to ${address}: ${reason}`, { cause });
}

/** Does not resolve names, so the only loopback name is "localhost". */
export function isLoopbackHost(host: string): boolean {
  const version = isIP(host);
  if (version === 0) return host === "localhost";
  return LOOPBACK.check(host, version === 6 ? "ipv6" : "ipv4");
}

/** `host:port` or `[v6]:port`. */
export function parseAddress(address: string): { host: string; port: number } {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port > 65_535) {
    throw configError(`invalid address "${address}": expected host:port`);
  }
  return { host, port };
}

export function formatAddress(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

function toListener(server: Server): Listener {
  const bound = server.address();
  if (bound === null || typeof bound === "string") throw new TypeError("not a TCP server");
  return {
    address: formatAddress(bound.address, bound.port),
    close: () => {
      server.close(); // Its callback would also wait for the accepted connections.
      return Promise.resolve();
    },
  };
}

/**
 * The `onread` option of a socket. It reads the rest of a large frame directly into the frame's
 * buffer. Without it, every chunk is a new 64 KiB buffer that has to be copied, and allocation is
 * two thirds of the cost of receiving 4 MiB.
 */
class SocketReader {
  handler: Pick<StreamHandler, "data" | "receiveBuffer"> | undefined;
  #sharedBuffer = READ_BUFFER;

  readonly buffer = (): Uint8Array => this.handler?.receiveBuffer?.() ?? this.#sharedBuffer;

  readonly callback = (count: number, bytes: Uint8Array): boolean => {
    const chunk = bytes.subarray(0, count);
    const isShared = bytes.buffer === READ_BUFFER.buffer;
    this.#sharedBuffer = !isShared && count === bytes.length ? SHORT_READ_BUFFER : READ_BUFFER;
    this.handler?.data(isShared ? copyOf(chunk) : chunk);
    return true;
  };
}

/** Unlike `slice`, does not zero the new buffer first. */
function copyOf(bytes: Uint8Array): Uint8Array {
  const copy = uninitializedBytes(bytes.length);
  copy.set(bytes);
  return copy;
}

/**
 * Returns a paused socket that replaces an accepted one. `createServer` has no `onread` option, so
 * this moves the connection's handle to a new socket, as Node's child_process module does.
 */
export function attachReader(accepted: Socket, reader: OnReadOpts): Socket {
  const internals = accepted as Socket & { _handle: unknown };
  const options = { handle: internals._handle, onread: reader, allowHalfOpen: false };
  internals._handle = null;
  accepted.destroy();
  return new Socket(options).pause();
}

class TcpStream implements ByteStream {
  readonly remoteAddress: string;
  tls: TlsSession | undefined;
  #socket: Socket;
  readonly #reader: SocketReader;
  #handler: StreamHandler | undefined;
  /** Writes held back until an accepted stream has been admitted. Undefined afterwards. */
  #heldChunks: Uint8Array[] | undefined;
  #isPaused = false;
  #closeReason: string | undefined;

  private constructor(socket: Socket, reader: SocketReader) {
    this.#socket = socket;
    this.#reader = reader;
    this.remoteAddress = formatAddress(socket.remoteAddress ?? "unknown", socket.remotePort ?? 0);
    socket.on("error", this.#onError);
  }

  static dialed(socket: Socket, reader: SocketReader): TcpStream {
    const stream = new TcpStream(socket, reader);
    reader.handler = { data: (chunk) => stream.#onFirstResponse(chunk) };
    return stream;
  }

  static accepted(socket: Socket, reader: SocketReader, policy?: TlsPolicy): TcpStream {
    const stream = new TcpStream(socket, reader);
    if (policy === undefined) return stream;
    stream.#heldChunks = [];
    reader.handler = { data: (chunk) => stream.#onFirstRequest(chunk, policy) };
    return stream;
  }

  get queuedBytes(): number {
    return this.#socket.writableLength;
  }

  start(handler: StreamHandler): void {
    const socket = this.#socket;
    this.#handler = handler;
    this.#reader.handler ??= handler;
    socket.on("drain", () => handler.drain());
    if (socket.closed) {
      queueMicrotask(() => handler.close(this.#closeReason ?? "the connection was already closed"));
      return;
    }
    socket.once("close", () =>
      handler.close(this.#closeReason ?? "the peer closed the connection"),
    );
    socket.resume();
  }

  write(chunks: readonly Uint8Array[], onSent?: () => void): void {
    const socket = this.#socket;
    if (this.#heldChunks !== undefined) {
      this.#heldChunks.push(...chunks);
    } else if (chunks.length === 1) {
      socket.write(chunks[0] as Uint8Array, onSent);
    } else {
      socket.cork(); // One writev for all of them.
      let remainingCount = chunks.length;
      for (const chunk of chunks) socket.write(chunk, --remainingCount === 0 ? onSent : undefined);
      socket.uncork();
    }
  }

  limitTlsWrites(): void {
    if (this.tls !== undefined) limitTlsWrites(this.#socket);
  }

  pause(): void {
    this.#isPaused = true;
    if (this.#heldChunks === undefined) this.#socket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#heldChunks === undefined) this.#socket.resume();
  }

  end(): void {
    if (this.#heldChunks === undefined) this.#socket.end();
    else this.destroy();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Switches to a socket that has finished its handshake. Returns the reason if it is refused. */
  admit(socket: TLSSocket, policy: TlsPolicy): string | undefined {
    this.#socket = socket;
    const session = policy.admit(describePeer(socket));
    if (typeof session === "string") return session;
    this.tls = session;
    socket.pause();
    if (session.principal !== undefined) {
      const stopWatching = policy.watch(session.principal, (reason) => this.#close(reason));
      socket.once("close", stopWatching);
    }
    return undefined;
  }

  readonly #onError = (error: Error & { reason?: string }): void => {
    this.#closeReason ??= error.reason ?? error.message;
  };

  #onFirstResponse(chunk: Uint8Array): void {
    const refusal = decodeRefusal(chunk);
    if (refusal !== undefined) {
      this.#close(`refused by the server: ${refusal}`);
      return;
    }
    this.#reader.handler = this.#handler;
    this.#handler?.data(chunk);
  }

  #onFirstRequest(chunk: Uint8Array, policy: TlsPolicy): void {
    const socket = this.#socket;
    this.#reader.handler = undefined;
    if (chunk[0] === HANDSHAKE_RECORD) {
      socket.pause().unshift(chunk);
      policy.identity().then(
        (identity) => {
          if (!socket.destroyed)
            acceptTls(socket, identity, (secure) => this.#onSecure(secure, policy));
        },
        (error: unknown) => {
          if (!isClusterError(error)) throw error;
          this.#close(error.message);
        },
      );
    } else if (policy.allowsPlaintext(socket.remoteAddress ?? "")) {
      this.#open();
      this.#handler?.data(chunk);
    } else {
      this.#refuse(TLS_REQUIRED);
    }
  }

  /** Closing either socket closes the other, so the listener from `start` still reports the end. */
  #onSecure(socket: TLSSocket, policy: TlsPolicy): void {
    socket.on("error", this.#onError).on("drain", () => this.#handler?.drain());
    // Node supports `onread` only for the TLS sockets that it dials.
    socket.on("data", (chunk: Uint8Array) => this.#reader.handler?.data(chunk));
    const refusal = this.admit(socket, policy);
    if (refusal === undefined) this.#open();
    else this.#refuse(refusal);
  }

  #open(): void {
    const held = this.#heldChunks ?? [];
    this.#heldChunks = undefined;
    this.#reader.handler = this.#handler;
    if (held.length > 0) this.write(held);
    if (this.#isPaused) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Keeps reading, because closing with unread input would reset the connection. */
  #refuse(reason: string): void {
    this.#closeReason = reason;
    this.#socket.end(encodeRefusal(reason)).resume();
    setTimeout(() => this.destroy(), REFUSAL_LINGER_MS).unref();
  }

  #close(reason: string): void {
    this.#closeReason ??= reason;
    this.destroy();
  }
}

// Name resolution for outgoing connections. Nothing is cached, so every dial sees the current
// address of a name.
//
// getaddrinfo cannot be cancelled, and Node runs only two calls at a time. If each retry started a
// new call, one name whose DNS server does not respond would delay the lookups of all other names.

type LookupCallback = Parameters<LookupFunction>[2];

/** Returns a lookup function whose concurrent calls for one name share a single query. */
export function shareLookups(lookup: LookupFunction): LookupFunction {
  const inFlight = new Map<string, LookupCallback[]>();
  return (host, options, callback) => {
    const key = JSON.stringify([host, options]);
    const waiting = inFlight.get(key);
    if (waiting !== undefined) {
      waiting.push(callback);
      return;
    }
    const callbacks = [callback];
    lookup(host, options, (...result) => {
      inFlight.delete(key);
      for (const each of callbacks) each(...result);
    });
    inFlight.set(key, callbacks);
  };
}
