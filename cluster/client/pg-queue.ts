/**
 * The operations of one PG that have no answer, in the order of their calls, for as long as the PG's situation lasts: then
 * they go into the queue of whatever comes after it. Those that were sent stand before those that were not, always, so that
 * whoever sends again only has to begin at the front.
 */
import { assert } from "../base/assert.ts";
import type { OsdId, PoolId } from "../base/ids.ts";
import { TransientMap } from "../base/transient-map.ts";
import type { PgId } from "../map/pg-id.ts";
import type { PgSituation } from "../map/pg-interval.ts";
import type { ObjectVersion } from "../message/object-version.ts";
import type { Failure, ObjectStep, StepResult } from "../message/osd-op.ts";

/**
 * Operations on their way to one PG. Those of a PG that cannot serve wait at its OSD, which takes only so many from a
 * connection (RUNNING_MAX): a few such PGs must not take all of its others away from this client.
 */
export const PG_WINDOW_MAX = 32;
/** On their way to one OSD: as many as it takes from a connection. */
export const OSD_WINDOW_MAX = 256;
/** Less than what a connection takes while it is busy (OUTBOUND_BYTES_MAX): it would refuse one, and take a smaller behind it. */
export const OSD_WINDOW_BYTES_MAX = 24 << 20;

export type OperationResult =
  | {
      readonly type: "done";
      /** Of the object after the operation; undefined if it is not there. */
      readonly version: ObjectVersion | undefined;
      readonly results: readonly StepResult[];
      /** What was read, in the order of the steps. */
      readonly data: Uint8Array;
    }
  | { readonly type: "failed"; readonly failure: Failure };

export interface Request {
  readonly pool: PoolId;
  readonly object: string;
  readonly steps: readonly ObjectStep[];
  readonly payload: Uint8Array | readonly Uint8Array[] | undefined;
  /** What it takes of memory and of connections. */
  readonly bytes: number;
  readonly deadlineMs: number;
  /** For the connection, which tells the OSD. */
  readonly signal: AbortSignal | undefined;
  readonly resolve: (result: OperationResult) => void;
  readonly reject: (error: Error) => void;
}

export class Operation {
  readonly number: number;
  readonly request: Request;
  /** How often it was sent. What comes of an earlier time says nothing any more. */
  attempt = 0;
  queue: PgQueue | undefined;

  constructor(number: number, request: Request) {
    this.number = number;
    this.request = request;
  }
}

/** What is on its way to an OSD, and the PGs that have more for it. */
export class OsdWindow {
  readonly osd: OsdId;
  readonly #wake: (window: OsdWindow) => void;
  readonly #ready = new Set<PgQueue>();
  #count = 0;
  #bytes = 0;

  /** `wake`: there may be something to take. */
  constructor(osd: OsdId, wake: (window: OsdWindow) => void) {
    this.osd = osd;
    this.#wake = wake;
  }

  setReady(queue: PgQueue, isReady: boolean): void {
    if (isReady) {
      this.#ready.add(queue);
      this.#wake(this);
    } else this.#ready.delete(queue);
  }

  /** The next one to send, of each PG by turns; undefined if there is none, or no room for it. */
  take(): Operation | undefined {
    for (const queue of this.#ready) {
      const next = queue.next;
      if (next !== undefined && !this.#hasRoomFor(next)) return undefined;
      this.#ready.delete(queue);
      if (next === undefined) continue;
      queue.takeNext();
      this.#count += 1;
      this.#bytes += next.request.bytes;
      if (queue.next !== undefined) this.#ready.add(queue);
      return next;
    }
    return undefined;
  }

  /** It is not on its way any more. */
  release({ request }: Operation): void {
    this.#count -= 1;
    this.#bytes -= request.bytes;
    if (this.#ready.size > 0) this.#wake(this);
  }

  /** One that is larger than the window goes alone. */
  #hasRoomFor({ request }: Operation): boolean {
    if (this.#count === 0) return true;
    return this.#count < OSD_WINDOW_MAX && this.#bytes + request.bytes <= OSD_WINDOW_BYTES_MAX;
  }
}

export interface PgQueueOptions {
  /** Undefined as long as the map does not have it. */
  readonly pg: PgId | undefined;
  readonly situation: PgSituation | undefined;
  /** Of its primary; undefined if nobody can be asked by this map. */
  readonly window: OsdWindow | undefined;
  readonly trouble: string;
}

export class PgQueue {
  readonly pg: PgId | undefined;
  readonly situation: PgSituation | undefined;
  readonly window: OsdWindow | undefined;
  #trouble: string;
  /**
   * "flowing": operations leave as the windows allow. "resting": until the next tick. "halted": until the next map.
   * Nothing is on its way except while it flows.
   */
  #pace: "flowing" | "resting" | "halted";
  readonly #sent = new TransientMap<number, Operation>();
  #unsent: Operation[] = [];

  constructor({ pg, situation, window, trouble }: PgQueueOptions) {
    this.pg = pg;
    this.situation = situation;
    this.window = window;
    this.#trouble = trouble;
    this.#pace = window === undefined ? "halted" : "flowing";
  }

  /** Why there are no answers, for who has waited too long; empty if nobody knows. */
  get trouble(): string {
    return this.#trouble;
  }

  get isEmpty(): boolean {
    return this.#sent.size === 0 && this.#unsent.length === 0;
  }

  get isHalted(): boolean {
    return this.#pace === "halted";
  }

  /** What may leave now, if its OSD has room. */
  get next(): Operation | undefined {
    if (this.#pace !== "flowing" || this.#sent.size >= PG_WINDOW_MAX) return undefined;
    return this.#unsent[0];
  }

  isSent(operation: Operation): boolean {
    return this.#sent.has(operation.number);
  }

  push(operation: Operation): void {
    operation.queue = this;
    this.#unsent.push(operation);
    this.#announce();
  }

  /** There was an answer, so whatever was wrong is over. */
  serves(): void {
    this.#trouble = "";
  }

  /** For the window, which counts it. */
  takeNext(): void {
    const operation = this.#unsent.shift();
    if (operation !== undefined) this.#sent.set(operation.number, operation);
  }

  /** It needs no answer any more. */
  remove(operation: Operation): void {
    if (this.#sent.delete(operation.number)) {
      this.window?.release(operation);
    } else {
      const index = this.#unsent.indexOf(operation);
      assert(index >= 0, `operation ${operation.number} stands in its queue`);
      this.#unsent.splice(index, 1);
    }
    this.#announce();
  }

  /** All that were sent are to be sent again, in order, and nothing leaves until then. */
  pause(until: "tick" | "map", trouble: string): void {
    this.#trouble = trouble;
    this.#pace = until === "tick" ? "resting" : "halted";
    for (const operation of this.#sent.values()) this.window?.release(operation);
    this.#unsent = [...this.#sent.values(), ...this.#unsent];
    this.#sent.clear();
    this.#announce();
  }

  resume(): void {
    if (this.#pace === "resting") this.#pace = "flowing";
    this.#announce();
  }

  /** Gives all away, in order: this queue is over. */
  drain(): Operation[] {
    this.pause("map", this.#trouble);
    const operations = this.#unsent;
    this.#unsent = [];
    return operations;
  }

  #announce(): void {
    this.window?.setReady(this, this.next !== undefined);
  }
}
