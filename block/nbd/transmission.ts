/**
 * The transmission phase of a connection. Requests run concurrently, and the replies that become
 * ready in one turn of the event loop are sent in one write.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { Account, Group, MemoryBudget } from "../../cluster/net/budget.ts";
import type { Channel } from "../../cluster/net/channel.ts";
import { uninitializedBytes } from "../../cluster/wire/writer.ts";
import type { RequestOptions } from "../volume/attachment.ts";
import { isVolumeError } from "../volume/errors.ts";
import { checkRequest, estimateCost, executeRequest, OPERATION_COST } from "./commands.ts";
import type { Session } from "./negotiation.ts";
import {
  COMMAND,
  decodeRequest,
  type ErrorName,
  encodeErrorChunk,
  encodeSimpleReply,
  REQUEST_HEADER_SIZE,
  type Reply,
  type Request,
} from "./protocol.ts";

const ERROR_LOG_INTERVAL_MS = 10_000;
const NEVER = Number.POSITIVE_INFINITY;

export type RequestObserver = (request: Request, latencyMs: number, error?: ErrorName) => void;

export interface TransmissionOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly budget: MemoryBudget;
  readonly observe: RequestObserver;
}

/** A request from its header to its reply. */
interface Task {
  readonly request: Request;
  /** Set if the request is refused without being executed. */
  readonly refusal: ErrorName | undefined;
  readonly cost: number;
  readonly startedAtMs: number;
}

export class Transmission implements Account {
  readonly group: Group;
  usedBytes = 0;
  readonly #channel: Channel;
  readonly #session: Session;
  readonly #options: TransmissionOptions;
  readonly #requestOptions: RequestOptions;
  readonly #header = Buffer.alloc(REQUEST_HEADER_SIZE);
  /** The write whose payload is being received. */
  #receiving: { readonly cost: number; readonly sinceMs: number } | undefined;
  /** The write to the socket that has not completed. */
  #sending: { readonly cost: number; readonly sinceMs: number } | undefined;
  #batch: Uint8Array[] = [];
  #batchCost = 0;
  /** Set once no more requests are accepted. */
  #closeReason: string | undefined;
  #nextErrorLogAtMs = Number.NEGATIVE_INFINITY;

  /** The channel must be open. */
  constructor(channel: Channel, session: Session, options: TransmissionOptions) {
    this.group = session.group;
    this.#channel = channel;
    this.#session = session;
    this.#options = options;
    this.#requestOptions = { signal: channel.signal };
    options.budget.open(this);
    channel.signal.addEventListener("abort", () => this.#onClosed());
    this.#expectHeader();
  }

  stalledSinceMs(): number {
    return Math.min(this.#receiving?.sinceMs ?? NEVER, this.#sending?.sinceMs ?? NEVER);
  }

  close(reason: string): void {
    this.#channel.close(reason);
  }

  /** Accepts no more requests, and closes the connection once the running ones are answered. */
  finish(reason: string): void {
    this.#closeReason ??= reason;
    this.#channel.stopReading();
    const cost = this.#receiving?.cost ?? 0;
    this.#receiving = undefined;
    this.#release(cost);
  }

  #expectHeader(): void {
    this.#channel.expect(this.#header, this.#onHeader);
  }

  readonly #onHeader = (): void => {
    const request = decodeRequest(this.#header);
    if (request === undefined) {
      this.close("invalid request magic");
      return;
    }
    if (request.command === COMMAND.disconnect) {
      this.#channel.outlivesClient = true;
      this.finish("the client disconnected");
      return;
    }
    const { budget, clock } = this.#options;
    const refusal = checkRequest(this.#session, request);
    const cost = refusal === undefined ? estimateCost(this.#session, request) : OPERATION_COST;
    const task = { request, refusal, cost, startedAtMs: clock.nowMs() };
    if (budget.tryAcquire(this, cost)) this.#receive(task);
    else budget.wait(this, cost, () => this.#receive(task));
  };

  #receive(task: Task): void {
    const { request, refusal, cost } = task;
    if (this.#closeReason !== undefined) {
      this.#release(cost);
    } else if (request.command !== COMMAND.write || request.length === 0) {
      this.#start(task, EMPTY_BYTES);
    } else {
      const payload = refusal === undefined ? uninitializedBytes(request.length) : undefined;
      this.#receiving = { cost, sinceMs: this.#options.clock.nowMs() };
      this.#channel.expect(payload ?? request.length, () => {
        this.#receiving = undefined;
        this.#start(task, payload ?? EMPTY_BYTES);
      });
    }
  }

  #start(task: Task, payload: Uint8Array): void {
    if (task.refusal !== undefined) this.#refuse(task, task.refusal);
    else
      executeRequest(this.#session, task.request, payload, this.#requestOptions).then(
        (reply) => this.#reply(task, reply),
        (error: unknown) => this.#fail(task, error),
      );
    this.#expectHeader();
  }

  #fail(task: Task, error: unknown): void {
    // The outcome is unknown. Without a reply, the client reconnects and sends the request again.
    if (isVolumeError(error, "DETACHED")) this.close(error.message);
    const { clock, log } = this.#options;
    if (!this.#channel.signal.aborted && clock.nowMs() >= this.#nextErrorLogAtMs) {
      this.#nextErrorLogAtMs = clock.nowMs() + ERROR_LOG_INTERVAL_MS;
      const { command, offset, length } = task.request;
      log.warn(`a request for ${this.#session.name} failed`, { command, offset, length, error });
    }
    this.#refuse(task, isVolumeError(error, "FULL") ? "ENOSPC" : "EIO");
  }

  #refuse(task: Task, error: ErrorName): void {
    const { request } = task;
    const returnsData = request.command === COMMAND.read || request.command === COMMAND.blockStatus;
    const encode = returnsData && this.#session.isStructured ? encodeErrorChunk : encodeSimpleReply;
    this.#reply(task, [encode(request, error)], error);
  }

  #reply({ request, cost, startedAtMs }: Task, reply: Reply, error?: ErrorName): void {
    if (this.#channel.signal.aborted) {
      this.#release(cost);
      return;
    }
    const { clock, observe } = this.#options;
    observe(request, clock.nowMs() - startedAtMs, error);
    const isQueued = this.#sending !== undefined;
    if (this.#batchCost === 0 && !isQueued) clock.soon(this.#flush);
    this.#batchCost += cost;
    for (const buffer of reply) this.#batch.push(isQueued ? detachSmall(buffer) : buffer);
  }

  readonly #flush = (): void => {
    if (this.#batchCost === 0 || this.#sending !== undefined) return;
    const batch = this.#batch;
    this.#sending = { cost: this.#batchCost, sinceMs: this.#options.clock.nowMs() };
    this.#batch = [];
    this.#batchCost = 0;
    this.#channel.write(batch, this.#onSent);
  };

  readonly #onSent = (): void => {
    const cost = this.#sending?.cost ?? 0;
    this.#sending = undefined;
    this.#flush();
    this.#release(cost);
  };

  #release(cost: number): void {
    this.#options.budget.release(this, cost);
    if (this.#closeReason !== undefined && this.usedBytes === 0) this.close(this.#closeReason);
  }

  /** Running requests keep their memory until they end. */
  #onClosed(): void {
    const cost = this.#batchCost + (this.#sending?.cost ?? 0) + (this.#receiving?.cost ?? 0);
    this.#closeReason ??= "the connection was closed";
    this.#batch = [];
    this.#batchCost = 0;
    this.#sending = undefined;
    this.#receiving = undefined;
    this.#options.budget.close(this);
    this.#options.budget.release(this, cost);
  }
}

/** Copies data that would keep a much larger buffer, shared with other responses, in memory. */
function detachSmall(data: Uint8Array): Uint8Array {
  return data.buffer.byteLength > 2 * data.byteLength + OPERATION_COST ? Buffer.from(data) : data;
}
