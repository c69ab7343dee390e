/**
 * Writes whose connection broke, and which reach the server after the client has moved on.
 *
 * A late write does the most harm just after a newer write to the same key, so it waits for two:
 * its own retry, and the next one. It never follows a deletion of its object, because no client can
 * prevent that outcome, and every program that deletes an object would fail.
 */
import type { Route } from "../../gateway/s3/protocol/route.ts";
import { type Exchange, holdReply, peekBody } from "./exchange.ts";

/** Limits all held writes together. A write that does not fit is lost instead of late. */
const MAX_HELD_BYTES = 256 << 20;
/** The room for a body whose length is not declared. Every held write counts as at least this. */
const MIN_COST_BYTES = 1 << 20;
const OVERTAKING_WRITES = 2;
const REPLACEMENTS = ["PutObject", "CopyObject", "CompleteMultipartUpload"];
const DELETIONS = ["DeleteObject", "DeleteObjects", "DeleteBucket"];

/** Executes a request whose connection has closed, and resolves with its status. */
export type Deliver = (exchange: Exchange, body: Buffer) => Promise<number>;

interface HeldWrite {
  /** The fault that holds the write. */
  readonly owner: object;
  readonly exchange: Exchange;
  readonly costBytes: number;
  /** Undefined until the whole request has arrived. */
  body: Buffer | undefined;
  overtakenCount: number;
}

function overtakes(later: Route, held: Route): boolean {
  if (later.bucket !== held.bucket || later.key !== held.key) return false;
  return later.operation === held.operation || REPLACEMENTS.includes(later.operation);
}

/** Whether `later` may delete what `held` creates. A DeleteObjects may name any key. */
function mayUndo(later: Route, held: Route): boolean {
  if (DELETIONS.includes(held.operation) || !DELETIONS.includes(later.operation)) return false;
  return later.bucket === held.bucket && (later.key === undefined || later.key === held.key);
}

export class LateWrites {
  readonly #deliver: Deliver;
  readonly #held = new Set<HeldWrite>();
  /** Resolves when all writes that have been released so far have been executed. */
  #delivered = Promise.resolve();

  constructor(deliver: Deliver) {
    this.#deliver = deliver;
  }

  /** Receives the whole request, and then closes its connection. */
  async hold(exchange: Exchange, owner: object): Promise<void> {
    const { headers, socket } = exchange.message;
    const length = Number(headers["content-length"] ?? headers["x-amz-decoded-content-length"]);
    // The margin also covers the framing of a chunked body.
    const costBytes = MIN_COST_BYTES + (length > 0 ? length : 0);
    const heldBytes = [...this.#held].reduce((sum, write) => sum + write.costBytes, 0);
    if (heldBytes + costBytes <= MAX_HELD_BYTES) {
      const write: HeldWrite = { owner, exchange, costBytes, body: undefined, overtakenCount: 0 };
      this.#held.add(write);
      write.body = await peekBody(exchange, costBytes);
      if (write.body === undefined) this.#held.delete(write);
    }
    socket.destroy();
  }

  /** Call before serving a write, to execute the held writes that are due before or after it. */
  async order(exchange: Exchange): Promise<void> {
    const { route } = exchange;
    await this.#release((write) => mayUndo(route, write.exchange.route));
    const overtaken = [...this.#held].filter((write) => overtakes(route, write.exchange.route));
    if (overtaken.length === 0) return;
    holdReply(exchange, async (reply) => {
      if (reply.status >= 300) return reply;
      for (const write of overtaken) write.overtakenCount += 1;
      await this.#release((write) => write.overtakenCount >= OVERTAKING_WRITES);
      return reply;
    });
  }

  releaseAll(owner: object): Promise<void> {
    return this.#release((write) => write.owner === owner);
  }

  /** Drops the held writes, and waits for those that are being executed. */
  discard(): Promise<void> {
    this.#held.clear();
    return this.#delivered;
  }

  /** A write that is due before its body has arrived is lost. */
  #release(isDue: (write: HeldWrite) => boolean): Promise<void> {
    for (const write of [...this.#held].filter(isDue)) {
      const { exchange, body } = write;
      this.#held.delete(write);
      if (body === undefined) continue;
      this.#delivered = this.#delivered.then(async () => {
        exchange.record.status = await this.#deliver(exchange, body);
      });
    }
    return this.#delivered;
  }
}
