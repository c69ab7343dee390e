/** The in-flight outbound requests of one connection. Each settles exactly once. */
import type { Clock, Timer } from "../base/clock.ts";
import { ClusterError } from "../base/error.ts";
import { TransientMap } from "../base/transient-map.ts";
import type { InboundMessage } from "./transport.ts";

const MAX_CORRELATION_ID = 0xffff_ffff;

/** RequestOptions with the default timeout applied. */
export interface TimedOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

interface PendingRequest<Message> {
  resolve(received: InboundMessage<Message>): void;
  reject(error: ClusterError): void;
  readonly timer: Timer;
}

export class RequestTable<Message> {
  readonly #clock: Clock;
  readonly #onEmpty: () => void;
  /** Correlation IDs wrap around after this value. */
  readonly #maxCorrelationId: number;
  readonly #pending = new TransientMap<number, PendingRequest<Message>>();
  /** Correlation ID 0 is reserved for one-way messages. */
  #lastCorrelation = 0;

  /** `onEmpty` is called whenever the last pending request settles. */
  constructor(clock: Clock, onEmpty: () => void = () => {}, maxCorrelationId = MAX_CORRELATION_ID) {
    this.#clock = clock;
    this.#onEmpty = onEmpty;
    this.#maxCorrelationId = maxCorrelationId;
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Returns a correlation ID that is not in use. */
  nextCorrelation(): number {
    do {
      this.#lastCorrelation =
        this.#lastCorrelation === this.#maxCorrelationId ? 1 : this.#lastCorrelation + 1;
    } while (this.#pending.has(this.#lastCorrelation));
    return this.#lastCorrelation;
  }

  /** Waits for a response. On timeout or abort, calls `cancel` to notify the peer. */
  wait(
    correlation: number,
    { timeoutMs, signal }: TimedOptions,
    cancel: () => void,
  ): Promise<InboundMessage<Message>> {
    return new Promise((resolve, reject) => {
      const failRequest = (code: "TIMEOUT" | "CANCELLED", message: string): void => {
        if (this.reject(correlation, new ClusterError(code, message))) cancel();
      };
      const abort = (): void => failRequest("CANCELLED", "the request was cancelled");
      const removeListener = (): void => signal?.removeEventListener("abort", abort);
      this.#pending.set(correlation, {
        timer: this.#clock.after(timeoutMs, () => {
          failRequest("TIMEOUT", `no response within ${Math.round(timeoutMs)} ms`);
        }),
        resolve: (received) => {
          removeListener();
          resolve(received);
        },
        reject: (error) => {
          removeListener();
          reject(error);
        },
      });
      if (signal?.aborted) abort();
      else signal?.addEventListener("abort", abort, { once: true });
    });
  }

  /** Returns false for a late response to a request that has timed out or been cancelled. */
  resolve(correlation: number, received: InboundMessage<Message>): boolean {
    return this.#settle(correlation, (request) => request.resolve(received));
  }

  reject(correlation: number, error: ClusterError): boolean {
    return this.#settle(correlation, (request) => request.reject(error));
  }

  rejectAll(error: ClusterError): void {
    for (const correlation of [...this.#pending.keys()]) this.reject(correlation, error);
  }

  #settle(correlation: number, settle: (request: PendingRequest<Message>) => void): boolean {
    const request = this.#pending.get(correlation);
    if (request === undefined) return false;
    this.#pending.delete(correlation);
    request.timer.cancel();
    settle(request);
    if (this.#pending.size === 0) this.#onEmpty();
    return true;
  }
}
