/**
 * Per-PG queues and per-OSD flow control for the objecter.
 *
 * A queue holds one PG's pending operations in call order, for as long as the PG's mapping is
 * unchanged. The sent operations always precede the unsent ones, so resending starts at the front.
 */
import { assert } from "../base/assert.ts";
import type { OsdId, PoolId } from "../base/ids.ts";
import { TransientMap } from "../base/transient-map.ts";
import type { OsdMap } from "../map/osd-map.ts";
import { placementOf } from "../map/osd-map-placement.ts";
import type { PgId } from "../map/pg-id.ts";
import { isSamePgMapping, type PgMapping, pgMappingOf } from "../map/pg-interval.ts";
import { objectToPg, type PlacementPool } from "../map/pool.ts";
import type { ObjectVersion } from "../message/object-version.ts";
import type { Failure, ObjectStep, StepResult } from "../message/osd-op.ts";
import { findPrimary } from "./routing.ts";

/**
 * Maximum operations in flight per PG. An OSD accepts a limited number of requests per connection,
 * and a few inactive PGs must not use them all up.
 */
export const MAX_IN_FLIGHT_PER_PG = 32;
/** Maximum operations in flight per OSD. Matches the OSD's limit per connection. */
export const MAX_IN_FLIGHT_PER_OSD = 256;
/**
 * Maximum bytes in flight per OSD. Kept below the connection's send queue limit: a full queue could
 * reject a large request and accept a later small one, which would reorder them.
 */
export const MAX_IN_FLIGHT_BYTES_PER_OSD = 24 << 20;

export type OperationResult =
  | {
      readonly type: "done";
      /** The object's version after the operation, or undefined if it does not exist. */
      readonly version: ObjectVersion | undefined;
      readonly results: readonly StepResult[];
      /** The data that was read, in step order. */
      readonly data: Uint8Array;
    }
  | { readonly type: "failed"; readonly failure: Failure };

export interface Request {
  readonly pool: PoolId;
  readonly object: string;
  readonly steps: readonly ObjectStep[];
  readonly payload: Uint8Array | readonly Uint8Array[] | undefined;
  /** Estimated size, for memory limits and flow control. */
  readonly bytes: number;
  readonly deadlineMs: number;
  /** Passed to the transport, which forwards a cancellation to the OSD. */
  readonly signal: AbortSignal | undefined;
  readonly resolve: (result: OperationResult) => void;
  readonly reject: (error: Error) => void;
}

export class Operation {
  readonly sequence: number;
  readonly request: Request;
  /** Number of times sent. Responses to earlier attempts are ignored. */
  attempt = 0;
  queue: PgQueue | undefined;

  constructor(sequence: number, request: Request) {
    this.sequence = sequence;
    this.request = request;
  }
}

/** Limits the operations in flight to one OSD and shares that limit fairly among its PGs. */
export class OsdWindow {
  readonly osd: OsdId;
  readonly #wake: (window: OsdWindow) => void;
  readonly #ready = new Set<PgQueue>();
  #count = 0;
  #bytes = 0;

  /** `wake` is called when `take` may have something to return. */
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

  /** Returns the next operation to send, round-robin by PG, or undefined if none can be sent. */
  take(): Operation | undefined {
    for (const queue of this.#ready) {
      const next = queue.next;
      if (next !== undefined && !this.#hasCapacityFor(next)) return undefined;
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

  /** Call when an operation is no longer in flight. */
  release({ request }: Operation): void {
    this.#count -= 1;
    this.#bytes -= request.bytes;
    if (this.#ready.size > 0) this.#wake(this);
  }

  /** An operation that is larger than the window is sent alone. */
  #hasCapacityFor({ request }: Operation): boolean {
    if (this.#count === 0) return true;
    return (
      this.#count < MAX_IN_FLIGHT_PER_OSD &&
      this.#bytes + request.bytes <= MAX_IN_FLIGHT_BYTES_PER_OSD
    );
  }
}

export interface PgQueueOptions {
  /** Undefined while the map does not have the pool. */
  readonly pg: PgId | undefined;
  readonly mapping: PgMapping | undefined;
  /** The primary's window, or undefined if the PG has no usable primary. */
  readonly window: OsdWindow | undefined;
  readonly stallReason: string;
}

export class PgQueue {
  readonly pg: PgId | undefined;
  readonly mapping: PgMapping | undefined;
  readonly window: OsdWindow | undefined;
  #stallReason: string;
  /**
   * "sending": operations are sent as the windows allow. Otherwise nothing is in flight, and the
   * queue waits for the next tick or the next map.
   */
  #state: "sending" | "awaitingTick" | "awaitingMap";
  readonly #sent = new TransientMap<number, Operation>();
  #unsent: Operation[] = [];

  constructor({ pg, mapping, window, stallReason }: PgQueueOptions) {
    this.pg = pg;
    this.mapping = mapping;
    this.window = window;
    this.#stallReason = stallReason;
    this.#state = window === undefined ? "awaitingMap" : "sending";
  }

  /** Why the PG is not responding, for timeout messages. Empty if unknown. */
  get stallReason(): string {
    return this.#stallReason;
  }

  get isEmpty(): boolean {
    return this.#sent.size === 0 && this.#unsent.length === 0;
  }

  get isAwaitingMap(): boolean {
    return this.#state === "awaitingMap";
  }

  /** The operation to send next, if the OSD's window has room. */
  get next(): Operation | undefined {
    if (this.#state !== "sending" || this.#sent.size >= MAX_IN_FLIGHT_PER_PG) return undefined;
    return this.#unsent[0];
  }

  isSent(operation: Operation): boolean {
    return this.#sent.has(operation.sequence);
  }

  push(operation: Operation): void {
    operation.queue = this;
    this.#unsent.push(operation);
    this.#notifyWindow();
  }

  /** Call when the PG has responded. */
  clearStallReason(): void {
    this.#stallReason = "";
  }

  /** Marks the next operation as sent. Only the window calls this. */
  takeNext(): void {
    const operation = this.#unsent.shift();
    if (operation !== undefined) this.#sent.set(operation.sequence, operation);
  }

  /** Removes an operation that has completed or been abandoned. */
  remove(operation: Operation): void {
    if (this.#sent.delete(operation.sequence)) {
      this.window?.release(operation);
    } else {
      const index = this.#unsent.indexOf(operation);
      assert(index >= 0, `operation ${operation.sequence} is not in its queue`);
      this.#unsent.splice(index, 1);
    }
    this.#notifyWindow();
  }

  /** Stops sending, and moves the operations in flight back to the front of the queue. */
  pause(until: "tick" | "map", stallReason: string): void {
    this.#stallReason = stallReason;
    this.#state = until === "tick" ? "awaitingTick" : "awaitingMap";
    for (const operation of this.#sent.values()) this.window?.release(operation);
    this.#unsent = [...this.#sent.values(), ...this.#unsent];
    this.#sent.clear();
    this.#notifyWindow();
  }

  resume(): void {
    if (this.#state === "awaitingTick") this.#state = "sending";
    this.#notifyWindow();
  }

  /** Retires the queue and returns its operations in order. */
  drain(): Operation[] {
    this.pause("map", this.#stallReason);
    const operations = this.#unsent;
    this.#unsent = [];
    return operations;
  }

  #notifyWindow(): void {
    this.window?.setReady(this, this.next !== undefined);
  }
}

interface PoolQueues {
  readonly placement: PlacementPool;
  /** By PG seed. An empty queue is kept as a cache of the PG's mapping. */
  readonly queues: Map<number, PgQueue>;
}

/** Assigns operations to PG queues. A mapping change replaces the PG's queue (invariant O5). */
export class PgQueues {
  readonly #wake: (window: OsdWindow) => void;
  readonly #windows = new Map<OsdId, OsdWindow>();
  #map: OsdMap | undefined;
  #pools = new Map<PoolId, PoolQueues>();
  /** Operations on pools that the map does not have yet. */
  #unmapped = createUnmappedQueue("no cluster map received yet");

  /** `wake` is called when a window may have an operation to send. */
  constructor(wake: (window: OsdWindow) => void) {
    this.#wake = wake;
  }

  get map(): OsdMap | undefined {
    return this.#map;
  }

  /**
   * Returns undefined if the pool was deleted. A pool ID above the map's highest means that the map
   * is stale, so such operations wait.
   */
  queueFor(pool: PoolId, object: string): PgQueue | undefined {
    const map = this.#map;
    if (map === undefined) return this.#unmapped;
    const poolQueues = this.#pools.get(pool) ?? this.#addPool(map, pool);
    if (poolQueues === undefined) return pool > map.poolIdMax ? this.#unmapped : undefined;
    const pg = objectToPg(poolQueues.placement, object);
    let queue = poolQueues.queues.get(pg.seed);
    if (queue === undefined) {
      const mapping = pgMappingOf(map, pg);
      const { osd, reason } = findPrimary(map, pg, mapping);
      const window = osd === undefined ? undefined : this.#windowFor(osd);
      queue = new PgQueue({ pg, mapping, window, stallReason: reason });
      poolQueues.queues.set(pg.seed, queue);
    }
    return queue;
  }

  /**
   * Switches to a new map and returns the operations that must be queued again, in call order for
   * each object. If epochs were skipped (`isConsecutive` is false), every PG is treated as changed.
   */
  onMap(map: OsdMap, isConsecutive: boolean): Operation[] {
    const previous = this.#map;
    const canKeepQueues = isConsecutive && previous?.flags.has("pause") === map.flags.has("pause");
    const oldQueues = [...this.#pools.values()].flatMap(({ queues }) => [...queues.values()]);
    const waiting = this.#unmapped.drain();
    this.#map = map;
    this.#pools = new Map();
    this.#unmapped = createUnmappedQueue(`pool does not exist in map epoch ${map.epoch}`);
    for (const queue of oldQueues) {
      if (queue.isEmpty) continue;
      if (!(canKeepQueues && this.#keep(map, queue))) waiting.push(...queue.drain());
    }
    return waiting;
  }

  /** Carries a queue over to the new map if its PG's mapping is unchanged. */
  #keep(map: OsdMap, queue: PgQueue): boolean {
    const { pg, mapping } = queue;
    if (pg === undefined || queue.isAwaitingMap) return false;
    if (!isSamePgMapping(mapping, pgMappingOf(map, pg))) return false;
    const pool = this.#pools.get(pg.pool) ?? this.#addPool(map, pg.pool);
    pool?.queues.set(pg.seed, queue);
    return pool !== undefined;
  }

  #addPool(map: OsdMap, id: PoolId): PoolQueues | undefined {
    const placement = placementOf(map).map.pools.get(id);
    if (placement === undefined) return undefined;
    const pool = { placement, queues: new Map<number, PgQueue>() };
    this.#pools.set(id, pool);
    return pool;
  }

  #windowFor(osd: OsdId): OsdWindow {
    const known = this.#windows.get(osd);
    if (known !== undefined) return known;
    const window = new OsdWindow(osd, this.#wake);
    this.#windows.set(osd, window);
    return window;
  }
}

function createUnmappedQueue(stallReason: string): PgQueue {
  return new PgQueue({ pg: undefined, mapping: undefined, window: undefined, stallReason });
}
