/**
 * Backpressure for an index shard that needs a split.
 *
 * A split copies about 1 MiB per call, and each call queues behind the client writes to the shard.
 * If those writes added data faster than that, the split would never finish.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { ServiceError } from "../service-error.ts";
import type { OsdClient } from "./operation.ts";

/** Room for eight objects of the largest inline size, so small writes are rarely throttled. */
const MAX_BYTES_IN_FLIGHT = 512 << 10;

export class ShardThrottle {
  readonly #client: OsdClient;
  readonly #clock: Clock;
  readonly #completions = new Waiters();
  #bytesInFlight = 0;

  constructor({ client, clock }: { readonly client: OsdClient; readonly clock: Clock }) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Returns a throttled client. A call that is still waiting at the deadline fails. */
  clientUntil(deadlineMs: number): OsdClient {
    return { operate: (...args) => this.#operate(deadlineMs, args) };
  }

  async #operate(deadlineMs: number, args: Parameters<OsdClient["operate"]>) {
    const [, [step]] = args;
    const bytes = step?.type === "call" ? step.input.byteLength : 0;
    while (this.#bytesInFlight >= MAX_BYTES_IN_FLIGHT) {
      await this.#completions.wait();
      if (this.#clock.nowMs() > deadlineMs) throw indexBusy();
    }
    this.#bytesInFlight += bytes;
    try {
      return await this.#client.operate(...args);
    } finally {
      this.#bytesInFlight -= bytes;
      this.#completions.wakeAll();
    }
  }
}

export function indexBusy(cause?: Error): ServiceError {
  return new ServiceError("INDEX_BUSY", "The bucket index is busy.", { cause });
}
