/** The in-flight outbound requests of one connection. Each settles exactly once. */
import type { Clock, Timer } from "../base/clock.ts";
import { ClusterError } from "../base/error.ts";
import { TransientMap } from "../base/transient-map.ts";
import type { InboundMessage } from "./transport.ts";

const MAX_CORRELATION_ID = 0xffff_ffff;

/** RequestOptions with the default timeout applied. */
export interface TimedOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

interface PendingRequest<Message> {
  resolve(received: InboundMessage<Message>): void;
  reject(error: ClusterError): void;
  readonly deadlineMs: number;
  readonly timeoutMs: number;
  /** Notifies the peer that the request has timed out or been aborted. */
  cancel(): void;
  /** Removes the abort listener, if there is one. */
  readonly unlisten: (() => void) | undefined;
}

export class RequestTable<Message> {
  readonly #clock: Clock;
  readonly #onEmpty: () => void;
  /** Correlation IDs wrap around after this value. */
  readonly #maxCorrelationId: number;
  readonly #pending = new TransientMap<number, PendingRequest<Message>>();
  /** Correlation ID 0 is reserved for one-way messages. */
  #lastCorrelation = 0;
  /** One timer serves all requests. It is due no later than the earliest deadline. */
  #timer: Timer | undefined;
  #timerDueMs = Number.POSITIVE_INFINITY;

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
      const abort =
        signal && (() => this.#abandon(correlation, "CANCELLED", "the request was cancelled"));
      const unlisten = abort && (() => signal.removeEventListener("abort", abort));
      const deadlineMs = this.#clock.nowMs() + timeoutMs;
      this.#pending.set(correlation, { resolve, reject, deadlineMs, timeoutMs, cancel, unlisten });
      this.#wakeAt(deadlineMs);
      if (signal?.aborted) abort?.();
      else if (abort !== undefined) signal?.addEventListener("abort", abort, { once: true });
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
    request.unlisten?.();
    settle(request);
    if (this.#pending.size > 0) return true;
    this.#timer?.cancel();
    this.#timerDueMs = Number.POSITIVE_INFINITY;
    this.#onEmpty();
    return true;
  }

  #abandon(correlation: number, code: "TIMEOUT" | "CANCELLED", message: string): void {
    const request = this.#pending.get(correlation);
    if (this.reject(correlation, new ClusterError(code, message))) request?.cancel();
  }

  #wakeAt(dueMs: number): void {
    if (dueMs >= this.#timerDueMs) return;
    this.#timer?.cancel();
    this.#timerDueMs = dueMs;
    this.#timer = this.#clock.after(Math.max(0, dueMs - this.#clock.nowMs()), () => this.#expire());
  }

  #expire(): void {
    const nowMs = Math.max(this.#clock.nowMs(), this.#timerDueMs);
    this.#timerDueMs = Number.POSITIVE_INFINITY;
    for (const correlation of [...this.#pending.keys()]) {
      const request = this.#pending.get(correlation);
      if (request === undefined) continue;
      const { deadlineMs, timeoutMs } = request;
      if (deadlineMs > nowMs) this.#wakeAt(deadlineMs);
      else this.#abandon(correlation, "TIMEOUT", `no response within ${Math.round(timeoutMs)} ms`);
    }
  }
}
