/** Reads from sockets without allocating a buffer for each read. */
import { type OnReadOpts, Socket, type SocketConstructorOpts } from "node:net";
import { uninitializedBytes } from "../wire/writer.ts";
import type { StreamHandler } from "./stream.ts";

/**
 * All sockets read into this buffer, and each read is copied out before the next. It is large
 * enough that a frame with a 64 KiB object usually arrives in one piece.
 */
const READ_BUFFER = uninitializedBytes(256 << 10);
/** Used after a large frame. The next is probably large too, and its start would be copied twice. */
const SHORT_READ_BUFFER = READ_BUFFER.subarray(0, 2 << 10);

/**
 * The `onread` option of a socket. It reads the rest of a large frame directly into the frame's
 * buffer. Without it, every chunk is a new 64 KiB buffer that has to be copied, and allocation is
 * two thirds of the cost of receiving 4 MiB.
 */
export class SocketReader {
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
  const internals = accepted as Socket & { _handle: SocketConstructorOpts["handle"] | null };
  const options = { handle: internals._handle ?? undefined, onread: reader, allowHalfOpen: false };
  internals._handle = null;
  accepted.destroy();
  return new Socket(options).pause();
}
