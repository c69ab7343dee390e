/** StreamNetwork over node:net. */
import { connect, createServer, type Server, Socket } from "node:net";
import { ClusterError } from "../base/error.ts";
import { uninitializedBytes } from "../wire/writer.ts";
import type { ByteStream, Listener, StreamHandler, StreamNetwork } from "./stream.ts";

/**
 * All sockets read into this buffer, and each read is copied out before the next. It is large
 * enough that a frame with a 64 KiB object usually arrives in one piece.
 */
const READ_BUFFER = uninitializedBytes(256 << 10);

export const tcpNetwork: StreamNetwork = {
  listen(address, accept) {
    return new Promise<Listener>((resolve, reject) => {
      const { host, port } = parseAddress(address);
      const server = createServer({ noDelay: true, pauseOnConnect: true }, (socket) => {
        const reader = new SocketReader();
        accept(new TcpStream(attachReader(socket, reader), reader));
      });
      server.once("error", (cause: NodeJS.ErrnoException) => {
        const hint = cause.code === "EADDRINUSE" ? "address already in use" : cause.message;
        reject(
          new ClusterError("CANNOT_LISTEN", `cannot listen on ${address}: ${hint}`, { cause }),
        );
      });
      server.listen({ host, port }, () => {
        // Later errors are failed accepts. Ignore them; the peer will reconnect.
        server.on("error", () => {});
        resolve(toListener(server));
      });
    });
  },

  connect(address, signal) {
    return new Promise<ByteStream>((resolve, reject) => {
      const { host, port } = parseAddress(address);
      const fail = (reason: string, cause?: unknown): void => {
        socket.destroy();
        signal.removeEventListener("abort", onAbort);
        reject(
          new ClusterError("UNREACHABLE", `cannot connect to ${address}: ${reason}`, { cause }),
        );
      };
      const onAbort = (): void => fail("timed out or cancelled");
      const reader = new SocketReader();
      const socket = connect({ host, port, noDelay: true, onread: reader });
      socket.pause(); // Resumed by `start`.
      const onError = (cause: Error): void => fail(cause.message, cause);
      socket.once("error", onError);
      socket.once("connect", () => {
        socket.off("error", onError);
        signal.removeEventListener("abort", onAbort);
        resolve(new TcpStream(socket, reader));
      });
      if (signal.aborted) onAbort();
      else signal.addEventListener("abort", onAbort, { once: true });
    });
  },
};

/** `host:port` or `[v6]:port`. */
export function parseAddress(address: string): { host: string; port: number } {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port > 65_535) {
    throw new ClusterError("CONFIG_INVALID", `invalid address "${address}": expected host:port`);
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
  handler: StreamHandler | undefined;

  readonly buffer = (): Uint8Array => this.handler?.receiveBuffer?.() ?? READ_BUFFER;

  readonly callback = (count: number, bytes: Uint8Array): boolean => {
    const chunk = bytes.subarray(0, count);
    this.handler?.data(bytes === READ_BUFFER ? copyOf(chunk) : chunk);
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
function attachReader(accepted: Socket, reader: SocketReader): Socket {
  const internals = accepted as Socket & { _handle: unknown };
  const options = { handle: internals._handle, onread: reader, allowHalfOpen: false };
  internals._handle = null;
  accepted.destroy();
  return new Socket(options).pause();
}

class TcpStream implements ByteStream {
  readonly remoteAddress: string;
  readonly #socket: Socket;
  readonly #reader: SocketReader;

  constructor(socket: Socket, reader: SocketReader) {
    this.#socket = socket;
    this.#reader = reader;
    this.remoteAddress = formatAddress(socket.remoteAddress ?? "unknown", socket.remotePort ?? 0);
    // Prevent an unhandled error event before `start`. The failure is reported through `close`.
    socket.on("error", () => {});
  }

  get queuedBytes(): number {
    return this.#socket.writableLength;
  }

  start(handler: StreamHandler): void {
    const socket = this.#socket;
    let reason = "the peer closed the connection";
    socket.on("error", (error) => {
      reason = error.message;
    });
    this.#reader.handler = handler;
    socket.on("drain", () => handler.drain());
    socket.once("close", () => handler.close(reason));
    if (socket.destroyed) queueMicrotask(() => handler.close("the connection was already closed"));
    else socket.resume();
  }

  write(chunks: readonly Uint8Array[]): void {
    const socket = this.#socket;
    if (chunks.length === 1) {
      socket.write(chunks[0] as Uint8Array);
      return;
    }
    socket.cork(); // One writev for all of them.
    for (const chunk of chunks) socket.write(chunk);
    socket.uncork();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#socket.end();
  }

  destroy(): void {
    this.#socket.destroy();
  }
}
