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
  #batch: Uint8Array[] = [];
  #batchCost = 0;
  #sendingCost = 0;

  /** `release` receives the cost of the replies that have been sent. */
  constructor(channel: Channel, clock: Clock, release: (cost: number) => void) {
    this.#channel = channel;
    this.#clock = clock;
    this.#release = release;
  }

  /** The cost must be positive. */
  push(reply: readonly Uint8Array[], cost: number): void {
    const isQueued = this.#sendingCost > 0;
    if (this.#batchCost === 0 && !isQueued) this.#clock.soon(this.#flush);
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

  readonly #flush = (): void => {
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
    if (count === buffers.length) this.#channel.write(buffers, this.#onSent);
    else
      this.#channel.write(buffers.splice(0, count), () => {
        if (this.#sendingCost === 0) return;
        this.sendingSinceMs = this.#clock.nowMs();
        this.#sendParts(buffers);
      });
  }

  readonly #onSent = (): void => {
    const cost = this.#sendingCost;
    this.#sendingCost = 0;
    this.sendingSinceMs = Number.POSITIVE_INFINITY;
    this.#flush();
    this.#release(cost);
  };
}

/** Copies data that would keep a much larger buffer, shared with other responses, in memory. */
function detachSmall(data: Uint8Array): Uint8Array {
  const isSmall = data.buffer.byteLength > 2 * data.byteLength + MAX_RETAINED_BYTES;
  return isSmall ? Buffer.from(data) : data;
}
