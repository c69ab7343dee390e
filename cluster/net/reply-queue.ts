/**
 * The unsent replies of a channel. Replies that become ready in one turn of the event loop, or
 * during the previous write, are sent as one batch.
 */
import type { Clock } from "../base/clock.ts";
import type { Channel } from "./channel.ts";

/** Memory that a queued buffer may retain beyond twice its size. */
const MAX_RETAINED_BYTES = 16 << 10;
/** Each part of a batch has its own stall timeout, since a busy server is slow to encrypt all of it. */
const SEND_PART_SIZE = 4 << 20;

export class ReplyQueue {
  /** When the unfinished write to the socket began. Infinity if there is none. */
  sendingSinceMs = Number.POSITIVE_INFINITY;
  /** The number of batches that have been started. */
  batchCount = 0;
  readonly #channel: Channel;
  readonly #clock: Clock;
  readonly #release: (cost: number) => void;
  readonly #recycle: ((buffer: Uint8Array) => void) | undefined;
  #batch: Uint8Array[] = [];
  #batchCost = 0;
  #sendingCost = 0;

  /** `release` receives the cost of the replies that have been sent, and `recycle` their buffers. */
  constructor(
    channel: Channel,
    clock: Clock,
    release: (cost: number) => void,
    recycle?: (buffer: Uint8Array) => void,
  ) {
    this.#channel = channel;
    this.#clock = clock;
    this.#release = release;
    this.#recycle = recycle;
  }

  /** The cost must be positive. */
  push(reply: readonly Uint8Array[], cost: number): void {
    const isQueued = this.#sendingCost > 0;
    if (this.#batchCost === 0 && !isQueued) this.#clock.soon(this.flush);
    this.#batchCost += cost;
    for (const buffer of reply) this.#batch.push(isQueued ? detachSmall(buffer) : buffer);
  }

  /** Drops all replies once the channel has closed, and returns their cost. */
  discard(): number {
    const cost = this.#batchCost + this.#sendingCost;
    this.#batch = [];
    this.#batchCost = 0;
    this.#sendingCost = 0;
    this.sendingSinceMs = Number.POSITIVE_INFINITY;
    return cost;
  }

  /** Starts sending without waiting for the end of the turn. */
  readonly flush = (): void => {
    if (this.#batchCost === 0 || this.#sendingCost > 0) return;
    const batch = this.#batch;
    this.#sendingCost = this.#batchCost;
    this.sendingSinceMs = this.#clock.nowMs();
    this.#batch = [];
    this.#batchCost = 0;
    this.batchCount += 1;
    this.#sendParts(batch);
  };

  #sendParts(buffers: Uint8Array[]): void {
    let size = 0;
    let count = 0;
    while (count < buffers.length && size < SEND_PART_SIZE)
      size += (buffers[count++] as Uint8Array).byteLength;
    const part = buffers.splice(0, count);
    this.#channel.write(part, () => {
      if (this.#sendingCost === 0) return;
      if (this.#recycle !== undefined) part.forEach(this.#recycle);
      this.sendingSinceMs = this.#clock.nowMs();
      if (buffers.length > 0) this.#sendParts(buffers);
      else this.#onSent();
    });
  }

  #onSent(): void {
    const cost = this.#sendingCost;
    this.#sendingCost = 0;
    this.sendingSinceMs = Number.POSITIVE_INFINITY;
    this.flush();
    this.#release(cost);
  }
}

/** Copies data that would keep a much larger buffer, shared with other responses, in memory. */
function detachSmall(data: Uint8Array): Uint8Array {
  const isSmall = data.buffer.byteLength > 2 * data.byteLength + MAX_RETAINED_BYTES;
  return isSmall ? Buffer.from(data) : data;
}
