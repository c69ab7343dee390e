/**
 * A simulated TCP socket, built from one pipe per direction. Bytes arrive in order, split into
 * segments of random size. A blocked path delays them but never drops them.
 */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { ByteStream, StreamHandler } from "../../../cluster/net/stream.ts";
import type { CrashMode } from "./channel.ts";
import type { Scheduler } from "./scheduler.ts";

export const WINDOW_BYTES = 256 << 10;

/** A segment of data, a FIN ("end") or an RST ("reset"). */
export type Segment = Uint8Array | "end" | "reset";

export interface PipeOptions {
  readonly scheduler: Scheduler;
  drawDelayMs(): number;
  drawSegmentBytes(): number;
  /** `isBlocked` covers the data direction, and `isAckBlocked` the acknowledgements. */
  isBlocked(): boolean;
  isAckBlocked(): boolean;
  /** Called for each segment, in order. */
  onArrival(segment: Segment): void;
  /** Called when the send queue becomes empty. */
  onDrain(): void;
}

/** One direction of a stream: a send queue followed by a flow-control window. */
class Pipe {
  readonly #options: PipeOptions;
  readonly #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #inFlight: { readonly segment: Segment; readonly dueAtMs: number }[] = [];
  #lastDueAtMs = 0;
  /** Bytes sent but not yet acknowledged. */
  #windowBytes = 0;
  /** Bytes that the receiver has consumed, with the acknowledgement still in flight. */
  #consumedBytes = 0;
  #finState: "none" | "queued" | "sent" = "none";

  constructor(options: PipeOptions) {
    this.#options = options;
  }

  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  write(chunks: readonly Uint8Array[]): void {
    if (this.#finState !== "none") return;
    for (const chunk of chunks) {
      if (chunk.byteLength > 0) this.#queue.push(chunk);
      this.#queuedBytes += chunk.byteLength;
    }
    this.#fillWindow();
  }

  /** True once all data and the FIN have been sent. */
  get isFinished(): boolean {
    return this.#finState === "sent";
  }

  /** Sends a FIN after the queued data. */
  finish(): void {
    if (this.#finState !== "none") return;
    this.#finState = "queued";
    this.#fillWindow();
  }

  /** Discards queued data and sends `last`, behind any segments already in flight. */
  abort(last?: "end" | "reset"): void {
    this.#queue.length = 0;
    this.#queuedBytes = 0;
    if (last === "reset" || (last === "end" && this.#finState !== "sent")) this.#send(last);
    this.#finState = "sent";
  }

  /** Discards both queued and in-flight data. */
  discardAll(): void {
    this.abort();
    this.#inFlight = [];
  }

  /** Called when the receiver consumes data. Schedules the acknowledgement. */
  onConsumed(bytes: number): void {
    this.#consumedBytes += bytes;
    this.#options.scheduler.after(this.#options.drawDelayMs(), this.#acknowledge);
  }

  /** Retries delivery after a partition starts or ends. */
  onPathChanged(): void {
    this.#options.scheduler.after(this.#options.drawDelayMs(), () => {
      this.#deliver();
      this.#acknowledge();
    });
  }

  readonly #acknowledge = (): void => {
    if (this.#consumedBytes === 0 || this.#options.isAckBlocked()) return;
    this.#windowBytes -= this.#consumedBytes;
    this.#consumedBytes = 0;
    const wasQueued = this.#queuedBytes > 0;
    this.#fillWindow();
    if (wasQueued && this.#queuedBytes === 0) this.#options.onDrain();
  };

  #fillWindow(): void {
    while (this.#queuedBytes > 0 && this.#windowBytes < WINDOW_BYTES) {
      const capacity = Math.min(WINDOW_BYTES - this.#windowBytes, this.#options.drawSegmentBytes());
      const segment = this.#takeFromQueue(Math.min(capacity, this.#queuedBytes));
      this.#windowBytes += segment.byteLength;
      this.#queuedBytes -= segment.byteLength;
      this.#send(segment);
    }
    if (this.#queuedBytes > 0 || this.#finState !== "queued") return;
    this.#finState = "sent";
    this.#send("end");
  }

  /** Returns a copy, so that the endpoints share no memory. */
  #takeFromQueue(size: number): Uint8Array {
    const parts: Uint8Array[] = [];
    let remainingBytes = size;
    while (remainingBytes > 0) {
      const chunk = assertDefined(this.#queue.shift(), "a queued chunk");
      parts.push(chunk.subarray(0, remainingBytes));
      if (chunk.byteLength > remainingBytes) this.#queue.unshift(chunk.subarray(remainingBytes));
      remainingBytes -= Math.min(remainingBytes, chunk.byteLength);
    }
    return new Uint8Array(concatBytes(...parts));
  }

  #send(segment: Segment): void {
    const { scheduler, drawDelayMs } = this.#options;
    this.#lastDueAtMs = Math.max(this.#lastDueAtMs, scheduler.nowMs + drawDelayMs());
    this.#inFlight.push({ segment, dueAtMs: this.#lastDueAtMs });
    scheduler.at(this.#lastDueAtMs, () => this.#deliver());
  }

  #deliver(): void {
    const { scheduler, isBlocked, onArrival } = this.#options;
    for (;;) {
      const next = this.#inFlight[0];
      if (next === undefined || next.dueAtMs > scheduler.nowMs || isBlocked()) return;
      this.#inFlight.shift();
      onArrival(next.segment);
    }
  }
}

/** The network services that one socket uses. */
export interface StreamContext {
  readonly scheduler: Scheduler;
  /** Runs a callback in the owning process, subject to pauses and crashes. */
  run(callback: () => void): void;
  drawDelayMs(): number;
  drawSegmentBytes(): number;
  /** True if outbound traffic is currently blocked. */
  isBlocked(): boolean;
  /** Called when the socket closes. */
  onClosed(stream: SimStream): void;
}

export class SimStream implements ByteStream {
  readonly remoteAddress: string;
  readonly peer: PeerName;
  readonly #context: StreamContext;
  #peerSocket: { readonly remote: SimStream; readonly pipe: Pipe } | undefined;
  #handler: StreamHandler | undefined;
  /** Segments received before `start` or while reading is paused. */
  #inbox: Segment[] = [];
  #isPaused = false;
  #hasReadEnd = false;
  /** "silent" means that the machine is off, so it does not even send resets. */
  #status: "open" | "closed" | "crashed" | "silent" = "open";
  #closeReason = "";

  constructor(context: StreamContext, peer: PeerName, remoteAddress: string) {
    this.#context = context;
    this.peer = peer;
    this.remoteAddress = remoteAddress;
  }

  /** Connects this socket to its peer. The network calls it on both sockets before use. */
  join(remote: SimStream): void {
    const { scheduler, drawDelayMs, drawSegmentBytes, isBlocked } = this.#context;
    const pipe = new Pipe({
      scheduler,
      drawDelayMs,
      drawSegmentBytes,
      isBlocked,
      isAckBlocked: () => remote.#context.isBlocked(),
      onArrival: (segment) => remote.#onArrival(segment),
      onDrain: () => this.#onDrain(),
    });
    this.#peerSocket = { remote, pipe };
  }

  get queuedBytes(): number {
    return this.#pipe.queuedBytes;
  }

  start(handler: StreamHandler): void {
    assert(this.#handler === undefined, "stream was already started");
    this.#handler = handler;
    this.#readSoon();
    if (this.#status === "closed") this.#notifyClosed();
  }

  write(chunks: readonly Uint8Array[]): void {
    if (this.#status === "open") this.#pipe.write(chunks);
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#readSoon();
  }

  end(): void {
    if (this.#status !== "open") return;
    this.#pipe.finish();
    this.#maybeClose();
  }

  destroy(): void {
    if (this.#status !== "open") return;
    this.#pipe.abort("end");
    this.#close("closed on this side");
  }

  /** Resets both sockets immediately. */
  reset(): void {
    for (const end of [this, this.#remote]) {
      end.#pipe.discardAll();
      end.#close("connection reset");
    }
  }

  /** Called by the network when the owning process crashes. */
  crash(mode: CrashMode): void {
    const sendsReset = mode === "reset" && this.#status === "open";
    this.#pipe.abort(sendsReset ? "reset" : undefined);
    this.#status = mode === "reset" ? "crashed" : "silent";
    this.#inbox = [];
  }

  /** Called by the network when the machine reboots. Resets the stale connection. */
  onReboot(): void {
    this.#status = "crashed";
    this.#pipe.abort("reset");
  }

  /** Called by the network when a partition starts or ends. */
  onPathChanged(): void {
    this.#pipe.onPathChanged();
    this.#remote.#pipe.onPathChanged();
  }

  get #pipe(): Pipe {
    return assertDefined(this.#peerSocket, "the peer socket").pipe;
  }

  get #remote(): SimStream {
    return assertDefined(this.#peerSocket, "the peer socket").remote;
  }

  #onDrain(): void {
    this.#context.run(() => {
      if (this.#status === "open" && this.queuedBytes === 0) this.#handler?.drain();
    });
    this.#maybeClose();
  }

  #onArrival(segment: Segment): void {
    if (this.#status === "silent") return;
    if (this.#status !== "open") {
      // Data sent to a closed socket triggers a reset.
      if (segment instanceof Uint8Array) this.#pipe.abort("reset");
    } else if (segment === "reset") {
      this.#close("connection reset");
    } else {
      this.#inbox.push(segment);
      this.#context.run(() => this.#read());
    }
  }

  #readSoon(): void {
    this.#context.scheduler.after(0, () => this.#context.run(() => this.#read()));
  }

  /** The handler may pause or close the stream between any two segments. */
  #read(): void {
    while (this.#handler !== undefined && !this.#isPaused && this.#status === "open") {
      const segment = this.#inbox.shift();
      if (segment === undefined) return;
      if (segment instanceof Uint8Array) {
        this.#remote.#pipe.onConsumed(segment.byteLength);
        this.#handler.data(segment);
      } else {
        this.#hasReadEnd = true;
        this.end(); // No half-close: flush the queued data, then send a FIN.
      }
    }
  }

  #maybeClose(): void {
    if (this.#hasReadEnd && this.#pipe.isFinished) this.#close("the peer closed the connection");
  }

  #close(reason: string): void {
    if (this.#status !== "open") return;
    this.#status = "closed";
    this.#closeReason = reason;
    this.#inbox = [];
    this.#context.onClosed(this);
    if (this.#handler !== undefined) this.#notifyClosed();
  }

  /** Calls the close handler in a separate event, so that `destroy` is never reentrant. */
  #notifyClosed(): void {
    this.#context.scheduler.after(0, () => {
      this.#context.run(() => {
        if (this.#status === "closed") this.#handler?.close(this.#closeReason);
      });
    });
  }
}

/** Wraps a stream. `onData` sees each received chunk first, and returns false to drop it. */
export function interceptStream(
  stream: ByteStream,
  onData: (chunk: Uint8Array) => boolean,
  onWrite?: (chunks: readonly Uint8Array[]) => void,
): ByteStream {
  return {
    remoteAddress: stream.remoteAddress,
    get queuedBytes() {
      return stream.queuedBytes;
    },
    start: (handler) =>
      stream.start({
        data: (chunk) => {
          if (onData(chunk)) handler.data(chunk);
        },
        drain: () => handler.drain(),
        close: (reason) => handler.close(reason),
      }),
    write: (chunks) => {
      onWrite?.(chunks);
      stream.write(chunks);
    },
    pause: () => stream.pause(),
    resume: () => stream.resume(),
    end: () => stream.end(),
    destroy: () => stream.destroy(),
  };
}
