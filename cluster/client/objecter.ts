/**
 * What a client does so that each of its operations is carried out once, by whoever serves the object when it comes to that.
 * Ceph's Objecter is the teacher. It decides only; the shell (cluster-client.ts) has the clock and the connections.
 *
 * - Operations on one object are carried out in the order of their calls, and many are on their way at once. A connection keeps
 *   their order; whatever ends it, or the PG's interval, makes all of the PG's that have no answer be sent again, in order.
 * - A number belongs to an operation however often it is sent, so an OSD that has done it already only answers (O4).
 * - Nothing is sent while something happens, but by `flush` at the end of the turn: of the requests that a connection takes
 *   with it some have failed and others are about to, and nothing new may slip in between.
 */
import { assert } from "../base/assert.ts";
import { ClusterError, type ClusterErrorCode, isClusterError } from "../base/error.ts";
import type { OsdId } from "../base/ids.ts";
import { TransientMap } from "../base/transient-map.ts";
import type { OsdMap } from "../map/osd-map.ts";
import type { ClientMessage, Operate, StepResult } from "../message/osd-op.ts";
import { Operation, type OsdWindow, type PgQueue, type Request } from "./pg-queue.ts";
import { PgQueues } from "./pg-queues.ts";

/** Operations without an answer, and what they take of memory; more are refused. */
export const OPERATIONS_MAX = 10_000;
export const OPERATION_BYTES_HELD_MAX = 256 << 20;
/** How often `tick` is to be called while there are operations. */
export const OBJECTER_TICK_MS = 100;

/** OSDs remember what a change answered to a request that comes again, but not the data that it read. */
const DATA_LOST =
  "the operation was carried out, and the answer with what it read was lost; read it again";

/** They pass, and say nothing about what became of an operation. */
const PASSING: ReadonlySet<ClusterErrorCode> = new Set([
  "CONNECTION_LOST",
  "INTERRUPTED",
  "OVERLOADED",
  "TIMEOUT",
  "UNREACHABLE",
]);

export function isPassing(error: unknown): error is ClusterError {
  return isClusterError(error) && PASSING.has(error.code);
}

/** What comes of it is told by `answered` or `lost`, with the attempt that the operation has now. */
export type Send = (osd: OsdId, message: Operate, operation: Operation) => void;

export class Objecter {
  readonly #send: Send;
  /** Without an answer, by number. */
  readonly #operations = new TransientMap<number, Operation>();
  readonly #queues = new PgQueues((window) => this.#awake.add(window));
  readonly #awake = new Set<OsdWindow>();
  readonly #resting = new Set<PgQueue>();
  #nextNumber: number;
  #unanswered: number;
  #bytes = 0;
  #tickedMs = Number.NEGATIVE_INFINITY;

  constructor(firstNumber: number, send: Send) {
    this.#nextNumber = firstNumber;
    this.#unanswered = firstNumber;
    this.#send = send;
  }

  get map(): OsdMap | undefined {
    return this.#queues.map;
  }

  get isIdle(): boolean {
    return this.#operations.size === 0;
  }

  /** `flush` has something to do. */
  get isAwake(): boolean {
    return this.#awake.size > 0;
  }

  /** Undefined if it was refused. */
  operate(request: Request): Operation | undefined {
    const bytes = this.#bytes + request.bytes;
    if (this.#operations.size >= OPERATIONS_MAX || bytes > OPERATION_BYTES_HELD_MAX) {
      const text = `${this.#operations.size} operations wait for OSDs already; this one was not sent`;
      request.reject(new ClusterError("OVERLOADED", text));
      return undefined;
    }
    const operation = new Operation(this.#nextNumber, request);
    this.#nextNumber += 1;
    this.#operations.set(operation.number, operation);
    this.#bytes = bytes;
    this.#place(operation);
    return operation;
  }

  /** Sends what may leave. */
  flush(): void {
    for (const window of this.#awake) {
      this.#awake.delete(window);
      for (let next = window.take(); next !== undefined; next = window.take()) {
        next.attempt += 1;
        this.#send(window.osd, this.#messageOf(next), next);
      }
    }
  }

  /** `isNext`: nothing is missing between this epoch and the one that was told before. */
  follow(map: OsdMap, isNext: boolean): void {
    for (const operation of this.#queues.follow(map, isNext)) this.#place(operation);
  }

  answered(operation: Operation, attempt: number, message: ClientMessage, data: Uint8Array): void {
    if (!this.#isCurrent(operation, attempt)) return;
    const { resolve, reject } = operation.request;
    switch (message.type) {
      case "operated": {
        const { version, results } = message;
        operation.queue?.serves();
        this.#forget(operation);
        if (sizeRead(results) === data.byteLength) {
          resolve({ type: "done", version, results, data });
        } else reject(new ClusterError("REMOTE_FAILED", DATA_LOST));
        return;
      }
      case "failed": {
        const { code, step, detail } = message;
        this.#forget(operation);
        resolve({ type: "failed", failure: { code, step, detail } });
        return;
      }
      case "retarget": {
        const { epoch = -1 } = this.map ?? {};
        const isAhead = message.epoch > epoch;
        const trouble = `the OSD that was asked knows epoch ${message.epoch} and does not serve it`;
        this.#pause(operation, isAhead ? "map" : "tick", trouble);
        return;
      }
      default:
        this.#forget(operation);
        reject(new ClusterError("REMOTE_FAILED", `an OSD answers with ${message.type}`));
    }
  }

  /** There will be no answer to that attempt. */
  lost(operation: Operation, attempt: number, error: ClusterError): void {
    if (!this.#isCurrent(operation, attempt)) return;
    if (isPassing(error)) this.#pause(operation, "tick", error.message);
    else this.fail(operation, error);
  }

  /** Nobody waits for it any more. */
  fail(operation: Operation, error: ClusterError): void {
    if (!this.#operations.has(operation.number)) return;
    this.#forget(operation);
    operation.request.reject(error);
  }

  failAll(error: ClusterError): void {
    for (const operation of [...this.#operations.values()]) this.fail(operation, error);
  }

  tick(nowMs: number): void {
    // Only what was due at the tick before: a process that stood still first reads the answers that it has.
    const dueMs = this.#tickedMs;
    this.#tickedMs = nowMs;
    for (const operation of this.#operations.values()) {
      if (operation.request.deadlineMs <= dueMs) this.fail(operation, tooLate(operation));
    }
    for (const queue of this.#resting) queue.resume();
    this.#resting.clear();
  }

  #place(operation: Operation): void {
    const { pool, object } = operation.request;
    const queue = this.#queues.of(pool, object);
    if (queue !== undefined) {
      queue.push(operation);
      return;
    }
    operation.queue = undefined;
    this.fail(operation, new ClusterError("REMOTE_FAILED", `pool ${pool} was deleted`));
  }

  #messageOf({ number, queue, request }: Operation): Operate {
    const { pg } = queue ?? {};
    const epoch = this.map?.epoch;
    assert(pg !== undefined, "what is sent has a PG");
    assert(epoch !== undefined, "what is sent was placed by a map");
    const { object, steps } = request;
    return { type: "operate", pg, epoch, object, number, unanswered: this.#lowestNumber(), steps };
  }

  /** Numbers are passed over once, and only those of the operations that are here take memory. */
  #lowestNumber(): number {
    while (this.#unanswered < this.#nextNumber && !this.#operations.has(this.#unanswered)) {
      this.#unanswered += 1;
    }
    return this.#unanswered;
  }

  #isCurrent(operation: Operation, attempt: number): boolean {
    return operation.attempt === attempt && this.#operations.has(operation.number);
  }

  /** Unless it is to be sent again anyway. */
  #pause(operation: Operation, until: "tick" | "map", trouble: string): void {
    const { queue } = operation;
    if (queue?.isSent(operation) !== true) return;
    queue.pause(until, trouble);
    if (until === "tick") this.#resting.add(queue);
  }

  #forget(operation: Operation): void {
    this.#operations.delete(operation.number);
    this.#bytes -= operation.request.bytes;
    operation.queue?.remove(operation);
  }
}

function sizeRead(results: readonly StepResult[]): number {
  let size = 0;
  for (const result of results) if (result.type === "data") size += result.length;
  return size;
}

function tooLate({ attempt, queue, request }: Operation): ClusterError {
  const outcome =
    attempt === 0 ? "it was never sent" : "whether it was carried out or not is not known";
  const why = queue?.trouble ? `: ${queue.trouble}` : "";
  const what = `an operation on ${JSON.stringify(request.object)} in pool ${request.pool}`;
  return new ClusterError("TIMEOUT", `${what} got no answer in time; ${outcome}${why}`);
}
