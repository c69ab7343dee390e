/**
 * Writes whose connection broke, and which reach the server after the client has moved on.
 *
 * A late write does the most harm just after a newer write to the same key, so it waits for two:
 * its own retry, and the next one. It never follows a deletion of its object, because no client can
 * prevent that outcome, and every program that deletes an object would fail.
 */
import type { HttpRequest } from "../../gateway/s3/protocol/request.ts";
import type { Route } from "../../gateway/s3/protocol/route.ts";
import type { SwiftGateway } from "../../gateway/swift/gateway.ts";
import { type Exchange, execute, holdReply, peekBody } from "./exchange.ts";
import type { RequestRecord } from "./request-log.ts";

/** Limits all held writes together. A write that does not fit is lost instead of late. */
export const MAX_HELD_BYTES = 256 << 20;
/** Each held write counts as at least this size. */
const MIN_COST_BYTES = 64 << 10;
const OVERTAKING_WRITES = 2;
const DELETIONS: readonly string[] = ["DeleteObject", "DeleteObjects", "DeleteBucket"];

interface HeldWrite {
  /** The fault that holds the write. */
  readonly owner: object;
  readonly request: HttpRequest;
  readonly route: Route;
  readonly record: RequestRecord;
  readonly body: Buffer;
  overtakenCount: number;
}

type Target = Pick<Route, "operation" | "bucket" | "key">;

export function isSameTarget(held: Target, later: Target): boolean {
  return held.bucket === later.bucket && held.key === later.key;
}

/** Whether `later` may delete what `held` creates. A DeleteObjects may name any key. */
export function mayUndo(held: Target, later: Target): boolean {
  if (DELETIONS.includes(held.operation) || !DELETIONS.includes(later.operation)) return false;
  return held.bucket === later.bucket && (later.key === undefined || later.key === held.key);
}

export class LateWrites {
  readonly #gateway: SwiftGateway;
  readonly #held = new Set<HeldWrite>();

  constructor(gateway: SwiftGateway) {
    this.#gateway = gateway;
  }

  /** Receives the whole request, and then closes its connection. */
  async hold(exchange: Exchange, owner: object): Promise<void> {
    const { message, request, route, record } = exchange;
    const body = await peekBody(exchange, MAX_HELD_BYTES);
    const heldBytes = [...this.#held].reduce((sum, write) => sum + costOf(write.body), 0);
    if (body !== undefined && heldBytes + costOf(body) <= MAX_HELD_BYTES)
      this.#held.add({ owner, request, route, record, body, overtakenCount: 0 });
    message.socket.destroy();
  }

  /** Call before serving a write, to execute the held writes that are due before or after it. */
  async order(exchange: Exchange): Promise<void> {
    const { route } = exchange;
    await this.#release((write) => mayUndo(write.route, route));
    const overtaken = [...this.#held].filter((write) => isSameTarget(write.route, route));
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

  discard(): void {
    this.#held.clear();
  }

  async #release(isDue: (write: HeldWrite) => boolean): Promise<void> {
    for (const write of this.#held) {
      if (!isDue(write)) continue;
      this.#held.delete(write);
      write.record.status = (await execute(this.#gateway, write.request, [write.body])).status;
    }
  }
}

function costOf(body: Buffer): number {
  return Math.max(body.length, MIN_COST_BYTES);
}
