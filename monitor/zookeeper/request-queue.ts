/**
 * Request classification, and the per-connection FIFO queue of pending requests. Responses are sent
 * in request order, so a read queued behind a write sees that write.
 */
import type { ErrorCode } from "../../cluster/zookeeper/protocol/errors.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/records.ts";
import type { Identity } from "../tree/batch.ts";

/**
 * - write: completes when its log entry is applied.
 * - sync: completes when this member has caught up with the leader.
 * - local: executed by this server when it reaches the front of the queue.
 * - completed: its response is sent once all earlier responses have been sent.
 */
export type RequestKind = "write" | "sync" | "local" | "completed";

export interface PendingRequest {
  kind: RequestKind;
  readonly xid: number;
  readonly op: number;
  readonly body: Uint8Array;
  /** The client's identities when the request arrived. */
  readonly identities: readonly Identity[];
  readonly receivedAtMs: number;
  /** For a write: its sequence number on this connection. */
  readonly sequence: number;
  /** For a write: it has been forwarded to the leader. */
  isForwarded: boolean;
  /**
   * The zxid for the reply header. Undefined means the tree's latest zxid at the time of the reply,
   * which keeps zxids monotonic across replies.
   */
  readonly zxid: number | undefined;
  /** The result, once the request has completed. */
  error: ErrorCode;
  response: Uint8Array | undefined;
  /** The connection is closed after this response. */
  isLast: boolean;
}

const MIN_COMPACT_OFFSET = 64;
/** Memory charged per request in addition to its body. */
export const REQUEST_OVERHEAD = 256;

export function requestBytes({ body }: Pick<PendingRequest, "body">): number {
  return body.byteLength + REQUEST_OVERHEAD;
}

export class RequestQueue {
  #requests: (PendingRequest | undefined)[] = [];
  #start = 0;
  #bytes = 0;
  #forwardedCount = 0;
  #forwardedBytes = 0;

  get length(): number {
    return this.#requests.length - this.#start;
  }

  /** Memory charged for all queued requests. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Number of queued writes that have been forwarded. */
  get forwardedCount(): number {
    return this.#forwardedCount;
  }

  /** Memory charged for the forwarded writes. */
  get forwardedBytes(): number {
    return this.#forwardedBytes;
  }

  markForwarded(request: PendingRequest): void {
    request.isForwarded = true;
    this.#forwardedCount += 1;
    this.#forwardedBytes += requestBytes(request);
  }

  first(): PendingRequest | undefined {
    return this.#requests[this.#start];
  }

  push(request: PendingRequest): void {
    this.#requests.push(request);
    this.#bytes += requestBytes(request);
  }

  shift(): void {
    const first = this.first();
    if (first === undefined) return;
    this.#bytes -= requestBytes(first);
    if (first.isForwarded) {
      this.#forwardedCount -= 1;
      this.#forwardedBytes -= requestBytes(first);
    }
    this.#requests[this.#start] = undefined;
    this.#start += 1;
    if (this.#start === this.#requests.length) this.clear();
    else if (this.#start >= MIN_COMPACT_OFFSET && 2 * this.#start >= this.#requests.length) {
      this.#requests = this.#requests.slice(this.#start);
      this.#start = 0;
    }
  }

  /** Finds the pending write with this sequence number. */
  findWrite(sequence: number): PendingRequest | undefined {
    for (let index = this.#start; index < this.#requests.length; index++) {
      const request = this.#requests[index] as PendingRequest;
      if (request.kind === "write" && request.sequence === sequence) return request;
    }
    return undefined;
  }

  /** The writes in flight, in order. */
  forwardedWrites(): PendingRequest[] {
    return [...this].filter(({ kind, isForwarded }) => kind === "write" && isForwarded);
  }

  /** The writes not yet forwarded that precede the first pending sync or expensive read. */
  heldWrites(): PendingRequest[] {
    const writes: PendingRequest[] = [];
    for (const request of this) {
      if (request.kind === "sync") break;
      if (request.kind === "local" && isExpensiveRead(request.op)) break;
      if (request.kind === "write" && !request.isForwarded) writes.push(request);
    }
    return writes;
  }

  *[Symbol.iterator](): Iterator<PendingRequest> {
    for (let index = this.#start; index < this.#requests.length; index++) {
      yield this.#requests[index] as PendingRequest;
    }
  }

  clear(): void {
    this.#requests = [];
    this.#start = 0;
    this.#bytes = 0;
    this.#forwardedCount = 0;
    this.#forwardedBytes = 0;
  }
}

// Routing by opcode.

export type Route = "read" | "write" | "reconfig" | "close" | "sync" | "auth" | "sasl";

const ROUTES: ReadonlyMap<number, Route> = new Map<number, Route>([
  [OPCODES.create, "write"],
  [OPCODES.create2, "write"],
  [OPCODES.createContainer, "write"],
  [OPCODES.createTTL, "write"],
  [OPCODES.delete, "write"],
  [OPCODES.setData, "write"],
  [OPCODES.setACL, "write"],
  [OPCODES.multi, "write"],
  // Always rejected from clients, but ZooKeeper logs the failure as a transaction.
  [OPCODES.deleteContainer, "write"],
  [OPCODES.createSession, "write"],
  [OPCODES.reconfig, "reconfig"],
  [OPCODES.closeSession, "close"],
  [OPCODES.sync, "sync"],
  [OPCODES.auth, "auth"],
  [OPCODES.sasl, "sasl"],
  [OPCODES.ping, "read"],
  [OPCODES.exists, "read"],
  [OPCODES.getData, "read"],
  [OPCODES.getACL, "read"],
  [OPCODES.getChildren, "read"],
  [OPCODES.getChildren2, "read"],
  [OPCODES.getEphemerals, "read"],
  [OPCODES.getAllChildrenNumber, "read"],
  [OPCODES.multiRead, "read"],
  [OPCODES.setWatches, "read"],
  [OPCODES.setWatches2, "read"],
  [OPCODES.addWatch, "read"],
  [OPCODES.removeWatches, "read"],
  [OPCODES.checkWatches, "read"],
  [OPCODES.whoAmI, "read"],
]);

/** Returns undefined for an unknown opcode. */
export function routeOf(op: number): Route | undefined {
  return ROUTES.get(op);
}

/** Whether the operation goes through the log. */
export function isWrite(op: number): boolean {
  const route = ROUTES.get(op);
  return route === "write" || route === "close" || route === "reconfig";
}

// Expensive reads visit many znodes for a small response, so output backpressure does not limit
// them. One 64 KiB packet of them could block all clients and heartbeats for minutes. Their visits
// are therefore counted, and reads over the budget wait for the next tick. The client's later
// writes are held meanwhile, as they are behind a sync.

export function isExpensiveRead(op: number): boolean {
  return (
    op === OPCODES.getEphemerals || op === OPCODES.getAllChildrenNumber || op === OPCODES.multiRead
  );
}
