/**
 * StreamNetwork over node:net and node:tls.
 *
 * A port with a TLS policy tells TLS from plaintext by the first byte. The stream is accepted
 * before that, so the owner's connection limits and timeouts also cover TLS handshakes.
 */
import { lookup as lookUpName } from "node:dns";
import {
  connect,
  createServer,
  isIP,
  type LookupFunction,
  type Server,
  type Socket,
} from "node:net";
import { TLSSocket } from "node:tls";
import { ClusterError, isClusterError } from "../base/error.ts";
import { formatAddress, isLoopbackHost, parseAddress } from "./address.ts";
import { acceptLocalSocket, dialLocalSocket, isLocalSession } from "./local-socket.ts";
import { attachReader, SocketReader } from "./socket-reader.ts";
import type { ByteStream, Listener, StreamHandler, StreamNetwork } from "./stream.ts";
import {
  acceptTls,
  connectTls,
  decodeRefusal,
  describePeer,
  dialsPlaintext,
  encodeRefusal,
  HANDSHAKE_RECORD,
  type TlsPolicy,
  type TlsSession,
} from "./tls.ts";
import { limitTlsWrites, SMALL_TLS_WRITE_SIZE } from "./tls-writes.ts";

/** Time that a refused peer has to read the reason. */
const REFUSAL_LINGER_MS = 1_000;
/** With Node's default of 511, a burst of connections makes other clients retry their SYNs. */
export const LISTEN_BACKLOG = 4_096;
export const HTTPS_PORT = 443;
const TLS_REQUIRED = "this port requires TLS; use a credential or KELP_TLS=always";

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
    if (policy === undefined || dialsPlaintext(policy, host)) {
      const reader = new SocketReader();
      const socket = connect({ host, port, lookup, noDelay: true, onread: reader });
      socket.pause(); // Resumed by `start`.
      await waitUntilOpen(socket, "connect", { address, signal });
      return TcpStream.dialed(socket, reader);
    }
    return await dialTls(address, signal, policy, policy.protocols);
  },
};

async function dialTls(
  address: string,
  signal: AbortSignal,
  policy: TlsPolicy,
  protocols?: string[],
): Promise<TcpStream> {
  const identity = await policy.identity(parseAddress(address).host).catch((cause: unknown) => {
    throw isClusterError(cause) ? connectError(address, cause.message, cause) : cause;
  });
  const reader = new SocketReader();
  const target = { lookup, onread: reader, ALPNProtocols: protocols, ...parseAddress(address) };
  const secure = connectTls(target, identity, policy);
  await waitUntilOpen(secure, "secureConnect", { address, signal, hint: policy.hint });
  const session = policy.admit(describePeer(secure));
  if (typeof session === "string") {
    secure.destroy();
    throw connectError(address, `rejected the server: ${session}`);
  }
  const remoteAddress = remoteAddressOf(secure);
  const socket = isLocalSession(secure) ? await dialLocalSocket(secure, reader, signal) : secure;
  if (socket === undefined) return await dialTls(address, signal, policy);
  const stream = TcpStream.dialed(socket, reader, remoteAddress);
  stream.admit(socket, session, policy);
  return stream;
}

function remoteAddressOf({ remoteAddress = "unknown", remotePort = 0 }: Socket): string {
  return formatAddress(remoteAddress, remotePort);
}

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

  private constructor(
    socket: Socket,
    reader: SocketReader,
    remoteAddress = remoteAddressOf(socket),
  ) {
    this.#socket = socket;
    this.#reader = reader;
    this.remoteAddress = remoteAddress;
    socket.on("error", this.#onError);
  }

  static dialed(socket: Socket, reader: SocketReader, remoteAddress?: string): TcpStream {
    const stream = new TcpStream(socket, reader, remoteAddress);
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
    socket.on("drain", this.#onDrain);
    if (socket.closed) {
      queueMicrotask(() => handler.close(this.#closeReason ?? "the connection was already closed"));
      return;
    }
    socket.once("close", this.#onClose);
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
    if (this.#socket instanceof TLSSocket) limitTlsWrites(this.#socket, SMALL_TLS_WRITE_SIZE);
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

  /** Switches to a socket whose peer the policy has admitted. */
  admit(socket: Socket, session: TlsSession, policy: TlsPolicy): void {
    this.#socket = socket;
    this.tls = session;
    socket.pause();
    if (session.principal !== undefined) {
      const stopWatching = policy.watch(session.principal, (reason) => this.#close(reason));
      socket.once("close", stopWatching);
    }
  }

  readonly #onDrain = (): void => this.#handler?.drain();

  readonly #onClose = (): void =>
    this.#handler?.close(this.#closeReason ?? "the peer closed the connection");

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
            acceptTls(
              socket,
              identity,
              (secure) => this.#onSecure(secure, policy),
              policy.protocols,
            );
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
  #onSecure(secure: TLSSocket, policy: TlsPolicy): void {
    const tcp = this.#socket;
    this.#socket = secure.on("error", this.#onError);
    const session = policy.admit(describePeer(secure));
    if (typeof session === "string") {
      this.#refuse(session);
      return;
    }
    const open = (socket: Socket): void => {
      this.admit(socket.on("drain", this.#onDrain), session, policy);
      this.#open();
    };
    if (isLocalSession(secure)) {
      acceptLocalSocket(secure, this.#reader, (local) => {
        tcp.off("close", this.#onClose);
        open(local.on("error", this.#onError).once("close", this.#onClose));
      });
    } else {
      // Node supports `onread` only for the TLS sockets that it dials.
      open(secure.on("data", (chunk: Uint8Array) => this.#reader.handler?.data(chunk)));
    }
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
