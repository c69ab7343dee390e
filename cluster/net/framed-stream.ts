/**
 * Framing, write batching and keepalives over a byte stream.
 *
 * - Small frames written in one event loop iteration are batched into few system calls.
 * - Half-open connections are detected. Each side sends at least every KEEPALIVE_MS and closes
 *   after IDLE_TIMEOUT_MS without input. A side that has paused reading still sends keepalives, and
 *   checks instead that the peer consumes its output.
 * - Time during which this process was stalled does not count against the peer.
 * - `setReading(false)` takes effect at once: frames that are already buffered wait.
 */

import { AdaptiveTimeout } from "../base/adaptive-timeout.ts";
import { BEAT_MS, type Clock, nextBeatMs, STALL_THRESHOLD_MS, type Timer } from "../base/clock.ts";
import { CodecError } from "../wire/codec-error.ts";
import {
  encodeFrame,
  type Frame,
  FrameDecoder,
  type FrameLimits,
  TRANSPORT_FRAMES,
} from "../wire/frame.ts";
import type { ByteStream } from "./stream.ts";

/** Must be below half of IDLE_TIMEOUT_MS, or an idle peer would count as slow (invariant R16). */
export const KEEPALIVE_MS = 2_100;
export const IDLE_TIMEOUT_MS = 5_000;
const MAX_IDLE_TIMEOUT_MS = 20_000;
/** Timer slack, so that an idle process checks all its connections in one wakeup. */
const SLACK_MS = KEEPALIVE_MS - 2 * BEAT_MS;
/**
 * Flush early at these thresholds. Otherwise the receiver would be idle while the sender processes
 * a long run of requests.
 */
const FLUSH_BYTES = 64 << 10;
const FLUSH_CHUNKS = 16;

export interface FrameHandler {
  /** May throw CodecError for malformed input, which closes the stream. */
  frame(frame: Frame): void;
  /** The send queue has drained. */
  drained(): void;
  /** Called exactly once, last. */
  closed(reason: string): void;
}

export class FramedStream {
  readonly remoteAddress: string;
  readonly #stream: ByteStream;
  readonly #clock: Clock;
  readonly #handler: FrameHandler;
  readonly #decoder: FrameDecoder;
  readonly #idleTimeout = new AdaptiveTimeout(IDLE_TIMEOUT_MS, MAX_IDLE_TIMEOUT_MS);
  #pendingChunks: Uint8Array[] = [];
  #pendingBytes = 0;
  #lastSentAtMs: number;
  #lastReceivedAtMs: number;
  #writtenBytes = 0;
  /** Bytes handed to the kernel as of the last check, and when the peer last made progress. */
  #flushedBytes = 0;
  #lastProgressAtMs: number;
  #keepaliveTimer: Timer;
  #isReading = true;
  #isDelivering = false;
  #isEnded = false;
  #isClosed = false;

  constructor(stream: ByteStream, limits: FrameLimits, clock: Clock, handler: FrameHandler) {
    this.remoteAddress = stream.remoteAddress;
    this.#stream = stream;
    this.#clock = clock;
    this.#handler = handler;
    this.#decoder = new FrameDecoder(limits);
    this.#lastSentAtMs = clock.nowMs();
    this.#lastReceivedAtMs = clock.nowMs();
    this.#lastProgressAtMs = clock.nowMs();
    this.#keepaliveTimer = this.#scheduleKeepalive(pingDueMs(clock.nowMs()) - clock.nowMs());
  }

  /** Separate from the constructor, because callbacks may need a reference to this object. */
  start(): void {
    this.#stream.start({
      data: (chunk) => this.#receive(chunk),
      receiveBuffer: () => this.#decoder.receiveBuffer(),
      drain: () => this.#handler.drained(),
      close: (reason) => this.close(reason),
    });
  }

  /** Bytes not yet handed to the kernel. */
  get queuedBytes(): number {
    return this.#pendingBytes + this.#stream.queuedBytes;
  }

  /** When bytes last arrived, or the current time while reading is paused. */
  get lastReceivedAtMs(): number {
    return this.#isReading ? this.#lastReceivedAtMs : this.#clock.nowMs();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  setLimits(limits: FrameLimits): void {
    this.#decoder.setLimits(limits);
  }

  /** Ignored after `end`: a late write would destroy the socket and its unsent data. */
  write(chunks: readonly Uint8Array[], onSent?: () => void): void {
    if (this.#isClosed || this.#isEnded) return;
    const isFirst = this.#pendingChunks.length === 0;
    for (const chunk of chunks) {
      this.#pendingChunks.push(chunk);
      this.#pendingBytes += chunk.byteLength;
      this.#writtenBytes += chunk.byteLength;
    }
    const shouldFlush =
      this.#pendingBytes >= FLUSH_BYTES || this.#pendingChunks.length >= FLUSH_CHUNKS;
    // A batched write drops `onSent`, because its buffers are too small to be recycled.
    if (shouldFlush) this.#flush(onSent);
    else if (isFirst) this.#clock.soon(() => this.#flush());
  }

  setReading(reading: boolean): void {
    if (reading === this.#isReading) return;
    this.#isReading = reading;
    if (!reading) {
      this.#lastProgressAtMs = this.#clock.nowMs();
      this.#stream.pause();
      return;
    }
    this.#lastReceivedAtMs = this.#clock.nowMs(); // Restart the idle timeout after the pause.
    this.#clock.soon(() => {
      this.#deliverFrames();
      if (this.#isReading && !this.#isClosed) this.#stream.resume();
    });
  }

  /** Closes after everything written has been sent. */
  end(): void {
    this.#flush();
    if (this.#isClosed || this.#isEnded) return;
    this.#isEnded = true;
    this.#stream.end();
  }

  close(reason: string): void {
    if (this.#isClosed) return;
    this.#flush(); // Send any final frame, such as a handshake rejection.
    this.#isClosed = true;
    this.#keepaliveTimer.cancel();
    this.#stream.destroy();
    this.#handler.closed(reason);
  }

  #flush(onSent?: () => void): void {
    if (this.#pendingChunks.length === 0 || this.#isClosed) return;
    const chunks = this.#pendingChunks;
    this.#pendingChunks = [];
    this.#pendingBytes = 0;
    this.#lastSentAtMs = this.#clock.nowMs();
    this.#stream.write(chunks, onSent);
  }

  #receive(chunk: Uint8Array): void {
    const nowMs = this.#clock.nowMs();
    this.#idleTimeout.observe(nowMs - this.#lastReceivedAtMs, nowMs);
    this.#lastReceivedAtMs = nowMs;
    if (this.#isClosed) return;
    this.#decoder.push(chunk);
    this.#deliverFrames();
  }

  /** Delivers complete frames until there are none left or reading is paused. */
  #deliverFrames(): void {
    if (this.#isDelivering) return;
    this.#isDelivering = true;
    try {
      while (this.#isReading && !this.#isClosed) {
        const frame = this.#decoder.next();
        if (frame === undefined) break;
        if (frame.type !== TRANSPORT_FRAMES.PING) this.#handler.frame(frame);
      }
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      this.close(`protocol error: ${error.message}`);
    } finally {
      this.#isDelivering = false;
    }
  }

  /** Records whether the peer is consuming output. An empty send queue counts as progress. */
  #recordProgress(nowMs: number): void {
    const flushedBytes = this.#writtenBytes - this.queuedBytes;
    if (flushedBytes > this.#flushedBytes || this.queuedBytes === 0) this.#lastProgressAtMs = nowMs;
    this.#flushedBytes = flushedBytes;
  }

  #scheduleKeepalive(delayMs: number): Timer {
    const latestAtMs = this.#clock.nowMs() + delayMs + SLACK_MS;
    return this.#clock.after(delayMs, () => this.#checkKeepalive(latestAtMs), SLACK_MS);
  }

  /** `latestAtMs` is the latest time at which the timer should have fired. */
  #checkKeepalive(latestAtMs: number): void {
    const nowMs = this.#clock.nowMs();
    this.#recordProgress(nowMs);
    // This process was stalled, so the peer's data may be waiting in the kernel.
    if (nowMs - latestAtMs > STALL_THRESHOLD_MS) {
      this.#lastReceivedAtMs = nowMs;
      this.#lastProgressAtMs = nowMs;
    }
    const timeoutMs = this.#idleTimeout.currentMs(nowMs);
    const silentMs = nowMs - (this.#isReading ? this.#lastReceivedAtMs : this.#lastProgressAtMs);
    if (silentMs >= timeoutMs) {
      const verb = this.#isReading ? "sent" : "read";
      this.close(`the peer ${verb} nothing for ${timeoutMs} ms`);
      return;
    }
    const isPingDue = nowMs >= pingDueMs(this.#lastSentAtMs);
    if (isPingDue && this.queuedBytes === 0) this.write(PING);
    const untilPingMs = pingDueMs(isPingDue ? nowMs : this.#lastSentAtMs) - nowMs;
    const delayMs = Math.min(untilPingMs, timeoutMs - silentMs);
    this.#keepaliveTimer = this.#scheduleKeepalive(Math.ceil(delayMs));
  }
}

/** A keepalive is due on the second beat after the last output. */
function pingDueMs(sentAtMs: number): number {
  return nextBeatMs(sentAtMs) + BEAT_MS;
}

const PING = encodeFrame({ flags: 0, correlation: 0, timeoutMs: 0 }, () => TRANSPORT_FRAMES.PING);
