/**
 * The transmission phase of a connection. Requests run concurrently, and the replies that become
 * ready in one turn of the event loop are sent as one batch.
 *
 * A request that needs an unavailable PG is parked, and runs again from its start when the PG is back.
 * A rate limit delays the start of a read, and the reply to a change (invariant B35).
 */

import { setMaxListeners } from "node:events";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { PgUnavailableError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { type Budget, type BudgetAccount, MAX_STALL_MS } from "../../cluster/net/budget.ts";
import type { Channel } from "../../cluster/net/channel.ts";
import { ReplyQueue } from "../../cluster/net/reply-queue.ts";
import { uninitializedBytes } from "../../cluster/wire/writer.ts";
import { OPERATION_COST } from "../serving/requests.ts";
import type { RequestOptions } from "../volume/attachment.ts";
import { type ParkedWrite, type Writer, type WriterState, waitForWriters } from "./barrier.ts";
import { checkRequest, estimateCost, executeRequest, isChange } from "./commands.ts";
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

const NEVER = Number.POSITIVE_INFINITY;
/** A connection is not read while this many of its requests wait for the rate limit. */
export const MAX_DELAYED_REQUESTS = 256;

export type RequestObserver = (request: Request, latencyMs: number, error?: ErrorName) => void;

export interface TransmissionOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly budget: Budget;
  readonly principal: string;
  readonly observe: RequestObserver;
}

/** A request from its header to its reply. */
interface Task {
  readonly request: Request;
  /** Counts the connection's requests from 1. */
  readonly position: number;
  /** Set if the request is refused without being executed. */
  readonly refusal: ErrorName | undefined;
  readonly cost: number;
  readonly startedAtMs: number;
}

export class Transmission implements BudgetAccount, Writer {
  readonly principal: string;
  readonly #channel: Channel;
  readonly #session: Session;
  readonly #options: TransmissionOptions;
  readonly #requestOptions: RequestOptions;
  readonly #replies: ReplyQueue;
  readonly #header = Buffer.alloc(REQUEST_HEADER_SIZE);
  /** The IDs of the volume's attachments when the connection was opened. */
  readonly #knownAttachments: readonly string[];
  /** The positions of the requests that are executing for the first time, in ascending order. */
  readonly #running = new Set<number>();
  /** The unanswered requests that were parked or delayed, by position. Only a parked change has a value. */
  readonly #parked = new Map<number, ParkedWrite | undefined>();
  /** The parked writes of older connections, which overlapping requests must follow. */
  readonly #olderWrites = new Set<ParkedWrite>();
  /** Ends the delays of the rate limit once no more requests are accepted. */
  readonly #finishing = new AbortController();
  #delayedCount = 0;
  #isPausedByLimit = false;
  #requestCount = 0;
  /** When the server stopped reading the socket, to wait for memory, older connections or the rate limit. */
  #pausedSinceMs = NEVER;
  /** The write whose payload is being received. */
  #receiving: { readonly cost: number; readonly sinceMs: number } | undefined;
  /** Set once no more requests are accepted. */
  #closeReason: string | undefined;

  /** The channel must be open. */
  constructor(channel: Channel, session: Session, options: TransmissionOptions) {
    this.principal = options.principal;
    this.#channel = channel;
    this.#session = session;
    this.#options = options;
    this.#requestOptions = { signal: channel.signal };
    this.#replies = new ReplyQueue(channel, options.clock, (cost) => this.#release(cost));
    setMaxListeners(0, channel.signal, this.#finishing.signal); // Each waiting request adds one.
    channel.signal.addEventListener("abort", () => this.#onClosed());
    this.#knownAttachments = session.attachment.volume.attachments.map(({ id }) => id);
    if (session.isReadOnly) this.#expectHeader();
    else void this.#joinWriters();
  }

  readState(): WriterState {
    const awaitsHeader = this.#pausedSinceMs === NEVER && this.#receiving === undefined;
    const [oldestRunning = NEVER] = this.#running;
    return {
      isInputIdle: awaitsHeader || this.#closeReason !== undefined,
      receivingSinceMs: this.#receiving?.sinceMs ?? NEVER,
      requestCount: this.#requestCount,
      oldestRunning,
      batchCount: this.#replies.batchCount,
      isSending: this.#replies.sendingSinceMs !== NEVER,
    };
  }

  listParkedWrites(): ParkedWrite[] {
    return [...this.#parked.values()].filter((write) => write !== undefined);
  }

  /** A paused connection cannot see a FIN, so its client may have moved to another server. */
  closeIfAbandoned(): void {
    if (this.#channel.signal.aborted) return;
    this.#channel.closeIfReset();
    // A parked write does not hold the volume's lock, so it could overwrite another server's data.
    const writable = this.#session.attachment.volume.attachments.filter(
      ({ snapshot }) => !snapshot,
    );
    if (writable.length > 1 && this.listParkedWrites().length > 0)
      this.close(
        "a write waits for an unavailable PG, and another process has attached the volume",
      );
    if (this.#options.clock.nowMs() - this.#pausedSinceMs < MAX_STALL_MS) return;
    const newer = this.#session.attachment.volume.attachments.find(
      ({ id, snapshot }) => snapshot === undefined && !this.#knownAttachments.includes(id),
    );
    if (newer !== undefined)
      this.close(`its requests are stalled, and ${newer.label} has attached the volume`);
  }

  stalledSinceMs(): number {
    return Math.min(this.#receiving?.sinceMs ?? NEVER, this.#replies.sendingSinceMs);
  }

  close(reason: string): void {
    this.#channel.close(reason);
  }

  /** Accepts no more requests, and closes the connection once the running ones are answered. */
  finish(reason: string): void {
    this.#closeReason ??= reason;
    this.#finishing.abort();
    this.#channel.stopReading();
    const cost = this.#receiving?.cost ?? 0;
    this.#receiving = undefined;
    this.#release(cost);
  }

  async #joinWriters(): Promise<void> {
    const { writers } = this.#session;
    const { clock } = this.#options;
    const older = [...writers];
    writers.add(this);
    if (older.length > 0) {
      this.#pausedSinceMs = clock.nowMs();
      await waitForWriters(older, clock, this.#channel.signal);
      for (const write of older.flatMap((each) => each.listParkedWrites()))
        this.#olderWrites.add(write);
      this.#resume();
    }
    if (this.#closeReason === undefined) this.#expectHeader();
  }

  #resume(): void {
    if (!this.#session.isReadOnly) this.closeIfAbandoned();
    this.#pausedSinceMs = NEVER;
  }

  #expectHeader(): void {
    this.#isPausedByLimit = this.#delayedCount >= MAX_DELAYED_REQUESTS;
    if (this.#isPausedByLimit) this.#pausedSinceMs = this.#options.clock.nowMs();
    else this.#channel.expect(this.#header, this.#onHeader);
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
    const task = {
      request,
      position: ++this.#requestCount,
      refusal,
      cost,
      startedAtMs: clock.nowMs(),
    };
    const isRead = request.command === COMMAND.read && refusal === undefined;
    if (isRead && this.#session.attachment.throttle.isLimited) {
      void this.#delayRead(task);
      this.#expectHeader();
      return;
    }
    if (budget.tryAcquire(this, cost)) {
      this.#receive(task);
      return;
    }
    this.#pausedSinceMs = task.startedAtMs;
    budget.wait(this, cost, () => {
      this.#resume();
      this.#receive(task);
    });
  };

  async #delayRead(task: Task): Promise<void> {
    const { budget, clock } = this.#options;
    await this.#beginDelay(task.position, task.request.length);
    const delayed = { ...task, startedAtMs: clock.nowMs() };
    budget.wait(this, task.cost, () => {
      if (this.#channel.signal.aborted) this.#reply(delayed, []);
      else this.#execute(delayed, EMPTY_BYTES);
      this.#endDelay();
    });
  }

  async #delayReply(request: Request, position: number, cost: number, reply: Reply): Promise<void> {
    const byteCount = request.command === COMMAND.write ? request.length : 0;
    const delay = this.#beginDelay(position, byteCount);
    this.#release(cost);
    await delay;
    this.#parked.delete(position);
    this.#options.budget.charge(this, OPERATION_COST);
    if (this.#channel.signal.aborted) this.#release(OPERATION_COST);
    else this.#replies.push(reply, OPERATION_COST);
    this.#endDelay();
  }

  #beginDelay(position: number, byteCount: number): Promise<void> {
    this.#delayedCount += 1;
    this.#parked.set(position, undefined);
    return this.#session.attachment.throttle.wait(byteCount, this.#finishing.signal);
  }

  #endDelay(): void {
    this.#delayedCount -= 1;
    if (!this.#isPausedByLimit || this.#delayedCount >= MAX_DELAYED_REQUESTS) return;
    this.#resume();
    if (this.#closeReason === undefined) this.#expectHeader();
  }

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
    this.#running.add(task.position);
    if (task.refusal !== undefined) this.#refuse(task, task.refusal);
    else this.#execute(task, payload);
    this.#expectHeader();
  }

  #execute(task: Task, payload: Uint8Array): void {
    const { signal } = this.#channel;
    const older = this.#findOlderWrite(task.request);
    if (older !== undefined) void this.#park(task, payload, older.ended.wait(signal));
    else
      executeRequest(this.#session, task.request, payload, this.#requestOptions).then(
        (reply) => this.#reply(task, reply),
        (error: unknown) => {
          if (error instanceof PgUnavailableError)
            void this.#park(task, payload, error.untilAvailable(signal));
          else this.#fail(task, error);
        },
      );
  }

  #findOlderWrite({ offset, length }: Request): ParkedWrite | undefined {
    for (const write of this.#olderWrites) {
      if (write.hasEnded) this.#olderWrites.delete(write);
      else if (write.offset < offset + length && offset < write.offset + write.length) return write;
    }
    return undefined;
  }

  /** NBD cannot ask for a retry, so a request for which the budget has no room keeps its memory. */
  async #park(task: Task, payload: Uint8Array, until: Promise<void>): Promise<void> {
    const { budget } = this.#options;
    const { request, position, cost } = task;
    if (this.#running.delete(position)) {
      const write = {
        offset: request.offset,
        length: request.length,
        hasEnded: false,
        ended: new Waiters(),
      };
      this.#parked.set(position, isChange(request) ? write : undefined);
    }
    const retainedBytes = OPERATION_COST + payload.byteLength;
    await (budget.canPark(this) ? budget.park(this, cost, retainedBytes, until) : until);
    if (this.#channel.signal.aborted) this.#reply(task, []);
    else this.#execute(task, payload);
  }

  #fail(task: Task, error: unknown): void {
    // The outcome is unknown. Without a reply, the client reconnects and sends the request again.
    if (isOperationError(error, "DETACHED")) this.close(error.message);
    const { log } = this.#options;
    if (!this.#channel.signal.aborted) {
      const { command, offset, length } = task.request;
      log.warn(`a request for ${this.#session.name} failed`, { command, offset, length, error });
    }
    this.#refuse(task, isOperationError(error, "FULL") ? "ENOSPC" : "EIO");
  }

  #refuse(task: Task, error: ErrorName): void {
    const { request } = task;
    const returnsData = request.command === COMMAND.read || request.command === COMMAND.blockStatus;
    const encode = returnsData && this.#session.isStructured ? encodeErrorChunk : encodeSimpleReply;
    this.#reply(task, [encode(request, error)], error);
  }

  #reply({ request, position, cost, startedAtMs }: Task, reply: Reply, error?: ErrorName): void {
    this.#running.delete(position);
    const write = this.#parked.get(position);
    this.#parked.delete(position);
    if (write !== undefined) {
      write.hasEnded = true;
      write.ended.wakeAll();
    }
    if (this.#channel.signal.aborted) {
      this.#release(cost);
      return;
    }
    const { clock, observe } = this.#options;
    observe(request, clock.nowMs() - startedAtMs, error);
    if (error === undefined && isChange(request) && this.#session.attachment.throttle.isLimited)
      void this.#delayReply(request, position, cost, reply);
    else this.#replies.push(reply, cost);
  }

  #release(cost: number): void {
    const { budget } = this.#options;
    budget.release(this, cost);
    if (this.#closeReason === undefined || budget.heldBy(this) > 0 || this.#parked.size > 0) return;
    this.#session.writers.delete(this);
    this.close(this.#closeReason);
  }

  /** Running requests keep their memory until they end. */
  #onClosed(): void {
    const cost = this.#replies.discard() + (this.#receiving?.cost ?? 0);
    this.#closeReason ??= "the connection was closed";
    this.#finishing.abort();
    this.#receiving = undefined;
    this.#options.budget.close(this);
    this.#release(cost);
  }
}
