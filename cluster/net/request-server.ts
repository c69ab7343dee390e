/**
 * Server side of a connection: passes inbound messages and requests to the handler and sends the
 * responses. Work in progress is bounded in bytes and count; see `hasCapacity`.
 */
import type { Clock, Timer } from "../base/clock.ts";
import { ClusterError } from "../base/error.ts";
import { CodecError } from "../wire/codec-error.ts";
import type {
  InboundMessage,
  OutboundMessage,
  RequestContext,
  TransportHandler,
} from "./transport.ts";

/** An inbound request being handled. Its AbortSignal is created lazily; few handlers use it. */
export class RunningRequest implements RequestContext {
  readonly deadlineMs: number;
  readonly #clock: Clock;
  #controller: AbortController | undefined;
  #timer: Timer | undefined;
  #isAborted = false;
  #isFinished = false;

  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock;
    this.deadlineMs = clock.nowMs() + timeoutMs;
  }

  /** True once the caller has stopped waiting for the response. */
  get isAborted(): boolean {
    return this.#isAborted;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#isAborted) this.#controller.abort();
      else if (!this.#isFinished) this.#scheduleAbort();
    }
    return this.#controller.signal;
  }

  abort(): void {
    this.#isAborted = true;
    this.#timer?.cancel();
    this.#controller?.abort();
  }

  finish(): void {
    this.#isFinished = true;
    this.#timer?.cancel();
  }

  #scheduleAbort(): void {
    const remainingMs = this.deadlineMs - this.#clock.nowMs();
    this.#timer = this.#clock.after(remainingMs, () => this.abort());
  }
}

export const MAX_INBOUND_BYTES = 32 << 20;
/** Maximum requests handled at once. This bounds response memory, which is unknown in advance. */
export const MAX_CONCURRENT_REQUESTS = 256;

export interface RequestServerOptions<Message> {
  readonly clock: Clock;
  readonly handler: Pick<TransportHandler<Message>, "receive" | "handleRequest">;
  respond(correlation: number, outgoing: OutboundMessage<Message>, isUnverified?: boolean): void;
  respondWithError(correlation: number, error: ClusterError): void;
  /** `hasCapacity` or `isIdle` may have changed. */
  changed(): void;
  /** Closes the connection after a protocol error. */
  close(reason: string): void;
  /** The handler threw an unexpected error. The process must exit. */
  fail(error: unknown): void;
}

export class RequestServer<Message> {
  readonly #options: RequestServerOptions<Message>;
  readonly #running = new Map<number, RunningRequest>();
  #inboundBytes = 0;

  constructor(options: RequestServerOptions<Message>) {
    this.#options = options;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  get hasCapacity(): boolean {
    return this.#inboundBytes <= MAX_INBOUND_BYTES && this.#running.size < MAX_CONCURRENT_REQUESTS;
  }

  receive(received: InboundMessage<Message>, bytes: number): void {
    let finished: void | Promise<void>;
    try {
      finished = this.#options.handler.receive(received);
    } catch (error) {
      this.#onHandlerError(error);
      return;
    }
    if (finished === undefined) return;
    this.#reserve(bytes);
    finished
      .catch((error: unknown) => this.#onHandlerError(error))
      .then(
        () => this.#release(bytes),
        (error: unknown) => this.#options.fail(error),
      );
  }

  handleRequest(
    received: InboundMessage<Message>,
    request: { correlation: number; timeoutMs: number; bytes: number },
  ): void {
    const { correlation, timeoutMs, bytes } = request;
    if (this.#running.has(correlation)) {
      this.#options.close(`duplicate correlation ID ${correlation}`);
      return;
    }
    const running = new RunningRequest(this.#options.clock, timeoutMs);
    this.#running.set(correlation, running);
    this.#reserve(bytes);
    this.#respond(received, correlation, running, bytes).catch(this.#options.fail);
  }

  /** Aborts a request that the peer has cancelled. */
  cancel(correlation: number): void {
    this.#running.get(correlation)?.abort();
  }

  cancelAll(): void {
    for (const running of this.#running.values()) running.abort();
  }

  async #respond(
    received: InboundMessage<Message>,
    correlation: number,
    running: RunningRequest,
    bytes: number,
  ): Promise<void> {
    const { handler, respond, respondWithError } = this.#options;
    try {
      const outgoing = await handler.handleRequest(received, running);
      if (!running.isAborted) respond(correlation, outgoing, received.allowsUnverified);
    } catch (error) {
      const responseError = toResponseError(error);
      if (responseError === undefined) return this.#options.fail(error);
      if (!running.isAborted) respondWithError(correlation, responseError);
    }
    running.finish();
    this.#running.delete(correlation);
    this.#release(bytes);
  }

  #onHandlerError(error: unknown): void {
    const responseError = toResponseError(error);
    if (responseError === undefined) this.#options.fail(error);
    else this.#options.close(`message handler failed: ${responseError.message}`);
  }

  #reserve(bytes: number): void {
    this.#inboundBytes += bytes;
    this.#options.changed();
  }

  #release(bytes: number): void {
    this.#inboundBytes -= bytes;
    this.#options.changed();
  }
}

/** Returns the error to send to the peer, or undefined if `error` indicates a local bug. */
function toResponseError(error: unknown): ClusterError | undefined {
  if (error instanceof ClusterError) return error;
  if (!(error instanceof CodecError)) return undefined;
  return new ClusterError("REMOTE_FAILED", `malformed payload: ${error.message}`, { cause: error });
}
