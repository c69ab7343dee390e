/**
 * One client's socket, read in pieces of known length.
 *
 * The socket is read only while a piece is expected, so unparsed input waits in the kernel and TCP
 * slows the client down. Without TLS, a large payload is read directly into its final buffer.
 */
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { formatAddress } from "./address.ts";
import { attachReader } from "./socket-reader.ts";
import { acceptTls, type TlsIdentity } from "./tls.ts";

/** All sockets read into this buffer. Each read is consumed or copied before the next. */
const READ_BUFFER = new Uint8Array(64 << 10);
const MIN_DIRECT_READ = 16 << 10;
/** Idle time before TCP keepalive probes start. Node then sends ten, one second apart. */
const KEEPALIVE_MS = 15_000;

export class Channel {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localHost: string;
  /** If true, `signal` is not aborted when the client closes the connection. */
  outlivesClient = false;
  readonly #end = new AbortController();
  #socket: Socket;
  /** Input that was read before it was expected. The socket is paused while there is some. */
  #unread = EMPTY_BYTES;
  /** Undefined if the expected bytes are to be discarded. */
  #target: Uint8Array | undefined;
  #missingCount = 0;
  #onReceived: (() => void) | undefined;
  #isConsuming = false;
  #hasInputEnded = false;

  /** `accepted` must come from a server with `pauseOnConnect`. */
  constructor(accepted: Socket) {
    this.remoteAddress = formatAddress(accepted.remoteAddress ?? "", accepted.remotePort ?? 0);
    this.remotePort = accepted.remotePort ?? 0;
    this.localHost = accepted.localAddress ?? "";
    this.#socket = attachReader(accepted, {
      buffer: () =>
        this.#target !== undefined && this.#missingCount >= MIN_DIRECT_READ
          ? this.#target.subarray(-this.#missingCount)
          : READ_BUFFER,
      callback: (count, bytes) => {
        if (bytes === READ_BUFFER) this.#consume(bytes.subarray(0, count));
        else this.#advance(count);
        return true;
      },
    });
    this.#watch(this.#socket.setKeepAlive(true, KEEPALIVE_MS));
  }

  /** Aborted when the connection closes, with an Error that gives the reason. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  /** Fills `target`, or discards that many bytes if it is a number. The length must not be 0. */
  expect(target: Uint8Array | number, onReceived: () => void): void {
    if (this.signal.aborted) return;
    this.#target = typeof target === "number" ? undefined : target;
    this.#missingCount = typeof target === "number" ? target : target.byteLength;
    this.#onReceived = onReceived;
    if (this.#isConsuming) return;
    this.#consume(this.#unread);
    if (this.#unread.byteLength === 0) this.#socket.resume();
  }

  /** Cancels the pending read. Do not call `expect` afterwards. */
  stopReading(): void {
    this.#onReceived = undefined;
    this.#target = undefined;
    this.#socket.pause();
  }

  /** Sends the buffers in one system call, and calls `onSent` once the kernel has taken them. */
  write(buffers: readonly Uint8Array[], onSent: () => void): void {
    const socket = this.#socket;
    socket.cork();
    let remainingCount = buffers.length;
    for (const buffer of buffers) socket.write(buffer, --remainingCount === 0 ? onSent : undefined);
    socket.uncork();
  }

  /** Sends `acknowledgement` in plaintext, and then performs the handshake. */
  startTls(
    acknowledgement: Uint8Array,
    identity: TlsIdentity,
    onSecure: (socket: TLSSocket) => void,
  ): void {
    // An attacker could inject these bytes, and they would pass for authenticated (invariant B6).
    if (this.#unread.byteLength > 0) {
      this.close("the client sent plaintext after STARTTLS");
      return;
    }
    this.#socket.pause();
    this.write([acknowledgement], () => {
      if (this.#socket.destroyed) return;
      // The TLS socket inherits this, and must close if the client ends its input in the handshake.
      this.#socket.allowHalfOpen = false;
      acceptTls(this.#socket, identity, (secure) => {
        this.#socket = secure;
        this.#watch(secure.on("data", (chunk: Buffer) => this.#consume(chunk)));
        onSecure(secure);
      });
    });
  }

  /** A paused socket reports no errors, and later still delivers the input that preceded a reset. */
  closeIfReset(): void {
    if (this.outlivesClient) return;
    // Node caches `remoteAddress`. The system call fails once the kernel has dropped the connection.
    const socket = this.#socket as Socket & { _handle?: { getpeername(out: object): number } };
    if (socket._handle?.getpeername({}) !== 0) this.close("the connection was reset");
  }

  close(reason: string): void {
    this.stopReading();
    // An NFSv4 session can refer to a closed connection for many minutes.
    this.#unread = EMPTY_BYTES;
    this.#socket.destroy();
    this.#end.abort(new Error(reason));
  }

  #watch(socket: Socket): void {
    const onClientGone = (reason: string): void => {
      if (!this.outlivesClient) this.close(reason);
    };
    socket.allowHalfOpen = true;
    socket.on("error", (error) => onClientGone(error.message));
    socket.on("close", () => onClientGone("the socket was closed"));
    socket.on("end", () => {
      this.#hasInputEnded = true;
      this.#checkEnd();
    });
  }

  #consume(bytes: Uint8Array): void {
    this.#isConsuming = true;
    let position = 0;
    while (this.#onReceived !== undefined && position < bytes.byteLength) {
      const count = Math.min(this.#missingCount, bytes.byteLength - position);
      const target = this.#target;
      target?.set(bytes.subarray(position, position + count), target.length - this.#missingCount);
      position += count;
      this.#advance(count);
    }
    this.#isConsuming = false;
    if (position === bytes.byteLength || this.signal.aborted) {
      this.#unread = EMPTY_BYTES;
      this.#checkEnd();
    } else {
      const isShared = bytes.buffer === READ_BUFFER.buffer;
      this.#unread = isShared ? bytes.slice(position) : bytes.subarray(position);
      this.#socket.pause();
    }
  }

  #advance(count: number): void {
    this.#missingCount -= count;
    const onReceived = this.#onReceived;
    if (this.#missingCount > 0 || onReceived === undefined) return;
    this.#onReceived = undefined;
    this.#target = undefined;
    onReceived();
  }

  #checkEnd(): void {
    if (this.#hasInputEnded && this.#unread.byteLength === 0 && !this.outlivesClient)
      this.close("the client closed the connection");
  }
}
