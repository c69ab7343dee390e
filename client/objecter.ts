/**
 * Tracks a client's operations and resends them until each has executed exactly once, like Ceph's
 * Objecter. It performs no I/O: cluster-client.ts supplies the clock and the connections.
 *
 * - Operations on one object are pipelined and execute in call order. A connection preserves their
 *   order. If it breaks or the PG's interval ends, all of the PG's pending operations are resent,
 *   in order.
 * - An operation keeps its sequence number when it is resent, so the OSD detects duplicates
 *   (invariant O4).
 * - Only `flush`, at the end of an event loop turn, sends anything. A broken connection fails its
 *   requests one by one, and a new request must not overtake those that have yet to fail.
 */
import { assert } from "../cluster/base/assert.ts";
import {
  ClusterError,
  type ClusterErrorCode,
  isClusterError,
  type PgUnavailableError,
} from "../cluster/base/error.ts";
import type { OsdId, PoolId } from "../cluster/base/ids.ts";
import { TransientMap } from "../cluster/base/transient-map.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import type { ClientMessage, Operate, StepResult } from "../cluster/message/osd-op.ts";
import { Operation, type OsdWindow, type PgQueue, PgQueues, type Request } from "./pg-queue.ts";

/** Limits on pending operations, halved for an unavailable PG. Further ones fail with OVERLOADED. */
export const MAX_PENDING_OPERATIONS = 10_000;
const MAX_PENDING_BYTES = 256 << 20;
/** How often to call `tick` while operations are pending. */
export const OBJECTER_TICK_MS = 100;

/**
 * Error for a resent mutation that also read data. OSDs keep a request's results for retries, but
 * not the data that it read.
 */
const DATA_LOST = "the operation succeeded but the data that it read was lost; read it again";

/** Errors after which a request should be retried. Its outcome is unknown. */
const TRANSIENT_CODES: ReadonlySet<ClusterErrorCode> = new Set([
  "CONNECTION_LOST",
  "INTERRUPTED",
  "OVERLOADED",
  "TIMEOUT",
  "UNREACHABLE",
  // These concern one OSD's disk and not the object. That OSD repairs its copy, or exits.
  "STORE_CLOSED",
  "STORE_CORRUPT",
  "STORE_FAILED",
  "STORE_FULL",
]);

/** Read-only steps, which can fail fast even if an earlier attempt may have executed. */
const READ_STEPS: ReadonlySet<string> = new Set([
  "read",
  "getRange",
  "getOmapValues",
  "getAttributes",
  "useFork",
]);

export function isReadOnly(steps: Operate["steps"]): boolean {
  return steps.every(({ type }) => READ_STEPS.has(type));
}

export function isTransient(error: unknown): error is ClusterError {
  return isClusterError(error) && TRANSIENT_CODES.has(error.code);
}

/** Sends a request. Report the result to `onResponse` or `onError`, with the current `attempt`. */
export type SendRequest = (osd: OsdId, message: Operate, operation: Operation) => void;

export class Objecter {
  readonly #send: SendRequest;
  readonly #watchPg: (queue: PgQueue) => void;
  /** Pending operations by sequence number. */
  readonly #operations = new TransientMap<number, Operation>();
  readonly #queues = new PgQueues((window) => this.#readyWindows.add(window));
  readonly #readyWindows = new Set<OsdWindow>();
  readonly #pausedQueues = new Set<PgQueue>();
  #nextSequence: number;
  #lowestPending: number;
  #bytes = 0;
  #lastTickAtMs = Number.NEGATIVE_INFINITY;

  /** `watchPg` must poll the PG and call `onPgStatus`, for as long as the queue awaits the PG. */
  constructor(firstSequence: number, send: SendRequest, watchPg: (queue: PgQueue) => void) {
    this.#nextSequence = firstSequence;
    this.#lowestPending = firstSequence;
    this.#send = send;
    this.#watchPg = watchPg;
  }

  get map(): OsdMap | undefined {
    return this.#queues.map;
  }

  get isIdle(): boolean {
    return this.#operations.size === 0;
  }

  /** Whether `flush` may have something to send. */
  get needsFlush(): boolean {
    return this.#readyWindows.size > 0;
  }

  /** Returns an error if the object's PG is known to be unavailable. */
  findOutage(pool: PoolId, object: string): PgUnavailableError | undefined {
    return this.#queues.queueFor(pool, object)?.unavailableError;
  }

  /** Queues an operation. Returns undefined if it was rejected with OVERLOADED. */
  operate(request: Request): Operation | undefined {
    const bytes = this.#bytes + request.bytes;
    const load = Math.max(
      (this.#operations.size + 1) / MAX_PENDING_OPERATIONS,
      bytes / MAX_PENDING_BYTES,
    );
    const { pool, object, failFast } = request;
    if (load > 1 || (load > 0.5 && !failFast && this.findOutage(pool, object))) {
      const text = `too many pending operations (${this.#operations.size}); this one was not sent, retry later`;
      request.reject(new ClusterError("OVERLOADED", text));
      return undefined;
    }
    const operation = new Operation(this.#nextSequence, request);
    this.#nextSequence += 1;
    this.#operations.set(operation.sequence, operation);
    this.#bytes = bytes;
    this.#enqueue(operation);
    return operation;
  }

  /** Sends as many operations as the windows allow. */
  flush(): void {
    for (const window of this.#readyWindows) {
      this.#readyWindows.delete(window);
      for (let next = window.take(); next !== undefined; next = window.take()) {
        next.attempt += 1;
        this.#send(window.osd, this.#buildMessage(next), next);
      }
    }
  }

  /** Handles a new map. `isConsecutive` means that no epoch was skipped. */
  onMap(map: OsdMap, isConsecutive: boolean): void {
    for (const operation of this.#queues.onMap(map, isConsecutive)) this.#enqueue(operation);
  }

  onResponse(
    operation: Operation,
    attempt: number,
    message: ClientMessage,
    data: Uint8Array,
  ): void {
    if (message.type === "backoff") operation.backoffCount += 1;
    if (!this.#isCurrent(operation, attempt)) return;
    const { resolve, reject } = operation.request;
    // After a new map, the response may come from an earlier interval than the queue's.
    const sender = operation.queue?.isSent(operation) ? operation.queue : undefined;
    switch (message.type) {
      case "operationResult": {
        const { version, results } = message;
        sender?.markActive();
        this.#remove(operation);
        if (countBytesRead(results) === data.byteLength) {
          resolve({ type: "done", version, results, data });
        } else reject(new ClusterError("REMOTE_FAILED", DATA_LOST));
        return;
      }
      case "failed": {
        const { code, step, detail } = message;
        // An OSD returns these two codes even if the PG is inactive.
        if (code !== "INVALID" && code !== "BLOCKED") sender?.markActive();
        this.#remove(operation);
        resolve({ type: "failed", failure: { code, step, detail } });
        return;
      }
      case "backoff":
        if (sender === undefined) this.#failIfUnavailable(operation);
        else {
          this.#backOff(sender, message.isUnavailable);
          this.#watchPg(sender);
        }
        return;
      case "retarget": {
        const { epoch = -1 } = this.map ?? {};
        const isOsdAhead = message.epoch > epoch;
        const reason = `the OSD is not the PG's primary in epoch ${message.epoch}`;
        this.#pause(operation, isOsdAhead ? "map" : "tick", reason);
        return;
      }
      default:
        this.#remove(operation);
        reject(new ClusterError("REMOTE_FAILED", `unexpected ${message.type} response from OSD`));
    }
  }

  /** Handles the response to `waitForPg`. If there is none, the operations are sent again. */
  onPgStatus(queue: PgQueue, message: ClientMessage | undefined): void {
    if (!queue.isAwaitingPg) return;
    if (message?.type === "pgActive") queue.markActive();
    if (message?.type === "backoff") this.#backOff(queue, message.isUnavailable);
    else queue.endBackoff();
  }

  /** Handles an attempt that ended without a response. */
  onError(operation: Operation, attempt: number, error: ClusterError): void {
    if (!this.#isCurrent(operation, attempt)) return;
    if (isTransient(error)) this.#pause(operation, "tick", error.message);
    else this.fail(operation, error);
  }

  /** Abandons an operation and rejects its promise. */
  fail(operation: Operation, error: Error): void {
    if (!this.#operations.has(operation.sequence)) return;
    this.#remove(operation);
    operation.request.reject(error);
  }

  failAll(error: ClusterError): void {
    for (const operation of [...this.#operations.values()]) this.fail(operation, error);
    for (const queue of this.#queues.list()) queue.drain();
  }

  tick(nowMs: number): void {
    // Compare deadlines with the previous tick's time, so that after a stall the process reads its
    // queued responses before it times anything out.
    const previousTickAtMs = this.#lastTickAtMs;
    this.#lastTickAtMs = nowMs;
    for (const operation of this.#operations.values()) {
      if (operation.request.deadlineMs <= previousTickAtMs)
        this.fail(operation, timeoutError(operation));
    }
    for (const queue of this.#pausedQueues) queue.resume();
    this.#pausedQueues.clear();
  }

  #enqueue(operation: Operation): void {
    const { pool, object } = operation.request;
    const queue = this.#queues.queueFor(pool, object);
    if (queue !== undefined) {
      queue.push(operation);
      this.#failIfUnavailable(operation);
      return;
    }
    operation.queue = undefined;
    this.fail(operation, new ClusterError("POOL_MISSING", `pool ${pool} was deleted`));
  }

  #backOff(queue: PgQueue, isUnavailable: boolean): void {
    queue.backOff(isUnavailable);
    for (const operation of queue.listUnsent()) this.#failIfUnavailable(operation);
  }

  /** A write that may have executed stays pending, because only a resend reveals its outcome. */
  #failIfUnavailable(operation: Operation): void {
    const { queue, request, attempt, backoffCount } = operation;
    const error = queue?.unavailableError;
    if (error === undefined || !request.failFast) return;
    if (attempt === backoffCount || isReadOnly(request.steps)) this.fail(operation, error);
  }

  #buildMessage({ sequence, queue, request }: Operation): Operate {
    const { pg } = queue ?? {};
    const epoch = this.map?.epoch;
    assert(pg !== undefined, "cannot send an operation without a PG");
    assert(epoch !== undefined, "cannot send an operation without a map");
    const { object, steps } = request;
    return {
      type: "operate",
      pg,
      epoch,
      object,
      sequence,
      oldestInFlight: this.#findLowestPending(),
      steps,
    };
  }

  /** Returns the lowest pending sequence number. OSDs may forget the requests below it. */
  #findLowestPending(): number {
    while (this.#lowestPending < this.#nextSequence && !this.#operations.has(this.#lowestPending)) {
      this.#lowestPending += 1;
    }
    return this.#lowestPending;
  }

  #isCurrent(operation: Operation, attempt: number): boolean {
    return operation.attempt === attempt && this.#operations.has(operation.sequence);
  }

  /** Pauses the operation's PG queue, unless the operation is already waiting to be resent. */
  #pause(operation: Operation, until: "tick" | "map", reason: string): void {
    const { queue } = operation;
    if (queue?.isSent(operation) !== true) return;
    queue.pause(until, reason);
    if (until === "tick") this.#pausedQueues.add(queue);
  }

  #remove(operation: Operation): void {
    this.#operations.delete(operation.sequence);
    this.#bytes -= operation.request.bytes;
    operation.queue?.remove(operation);
  }
}

function countBytesRead(results: readonly StepResult[]): number {
  let size = 0;
  for (const result of results) if (result.type === "data") size += result.length;
  return size;
}

function timeoutError({ attempt, queue, request }: Operation): ClusterError {
  const outcome = attempt === 0 ? "it was never sent" : "its outcome is unknown";
  const why = queue?.stallReason ? `: ${queue.stallReason}` : "";
  const what = `operation on ${JSON.stringify(request.object)} in pool ${request.pool}`;
  return new ClusterError("TIMEOUT", `${what} timed out; ${outcome}${why}`);
}
