/**
 * Per-PG queues and per-OSD flow control for the objecter.
 *
 * A queue holds one PG's pending operations in call order, for as long as the PG's mapping is
 * unchanged. The sent operations always precede the unsent ones, so resending starts at the front.
 *
 * An inactive PG answers with a backoff, after which its operations wait here and use no part of the
 * OSD's window. The PG could activate between two operations, so those on one object are pipelined
 * only once it is known to be active. It then stays active until its mapping changes (invariant O4).
 */
import { assert } from "../cluster/base/assert.ts";
import { PgUnavailableError } from "../cluster/base/error.ts";
import type { OsdId, PoolId } from "../cluster/base/ids.ts";
import { TransientMap } from "../cluster/base/transient-map.ts";
import { Waiters } from "../cluster/base/waiters.ts";
import { hasLossSince } from "../cluster/map/lost-pgs.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import { placementOf } from "../cluster/map/osd-map-placement.ts";
import { formatPgId, type PgId } from "../cluster/map/pg-id.ts";
import { isSamePgMapping, type PgMapping, pgMappingOf } from "../cluster/map/pg-interval.ts";
import { objectToPg, type PlacementPool } from "../cluster/map/pool.ts";
import type { ObjectVersion } from "../cluster/message/object-version.ts";
import type { Failure, ObjectStep, StepResult } from "../cluster/message/osd-op.ts";
import { findPrimary } from "./routing.ts";

/**
 * Maximum operations in flight per PG. An OSD accepts a limited number of requests per connection,
 * and a few slow PGs must not use them all up.
 */
export const MAX_IN_FLIGHT_PER_PG = 32;
/** Leaves room for a stripe of another PG while one PG waits for a replica. */
const MAX_IN_FLIGHT_BYTES_PER_PG = 16 << 20;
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
  readonly failFast?: boolean | undefined;
  readonly resolve: (result: OperationResult) => void;
  readonly reject: (error: Error) => void;
}

export class Operation {
  readonly sequence: number;
  readonly request: Request;
  /** Number of times sent. Responses to earlier attempts are ignored. */
  attempt = 0;
  /** Number of attempts that got a backoff. Any other attempt may have executed. */
  backoffCount = 0;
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
  readonly isUnavailable?: boolean;
}

export class PgQueue {
  readonly pg: PgId | undefined;
  readonly mapping: PgMapping | undefined;
  readonly window: OsdWindow | undefined;
  #stallReason: string;
  /**
   * "sending": operations are sent as the windows allow. Otherwise nothing is in flight, and the
   * queue waits for the next tick, the next map or the PG's activation.
   */
  #state: "sending" | "awaitingTick" | "awaitingMap" | "awaitingPg";
  readonly #sent = new TransientMap<number, Operation>();
  #sentBytes = 0;
  #unsent: Operation[] = [];
  #isActive = false;
  /** The objects whose operation in flight may still get a backoff. */
  readonly #unconfirmed = new Set<string>();
  /** Set while the PG is unavailable. */
  #outage: { readonly error: PgUnavailableError; readonly ended: Waiters } | undefined;

  constructor({ pg, mapping, window, stallReason, isUnavailable }: PgQueueOptions) {
    this.pg = pg;
    this.mapping = mapping;
    this.window = window;
    this.#stallReason = stallReason;
    this.#state = window === undefined ? "awaitingMap" : "sending";
    if (isUnavailable) this.#beginOutage();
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

  get isAwaitingPg(): boolean {
    return this.#state === "awaitingPg";
  }

  /** Undefined unless the PG is known to be unavailable. */
  get unavailableError(): PgUnavailableError | undefined {
    return this.#outage?.error;
  }

  listUnsent(): Operation[] {
    return [...this.#unsent];
  }

  /** The operation to send next, if the OSD's window has room. */
  get next(): Operation | undefined {
    if (this.#state !== "sending" || this.#sent.size >= MAX_IN_FLIGHT_PER_PG) return undefined;
    const next = this.#unsent[0];
    if (next === undefined || this.#sent.size === 0) return next;
    if (this.#unconfirmed.has(next.request.object)) return undefined;
    return this.#sentBytes + next.request.bytes <= MAX_IN_FLIGHT_BYTES_PER_PG ? next : undefined;
  }

  isSent(operation: Operation): boolean {
    return this.#sent.has(operation.sequence);
  }

  push(operation: Operation): void {
    operation.queue = this;
    this.#unsent.push(operation);
    this.#notifyWindow();
  }

  /** Call when the PG has executed a request that this queue sent. */
  markActive(): void {
    this.#isActive = true;
    this.#stallReason = "";
  }

  /** Stops sending until `endBackoff`. */
  backOff(isUnavailable: boolean): void {
    assert(this.pg !== undefined, "a queue that gets a backoff must have a PG");
    this.#stopSending("awaitingPg", `PG ${formatPgId(this.pg)} is not active`);
    if (isUnavailable && this.#outage === undefined) this.#beginOutage();
  }

  endBackoff(): void {
    this.#state = "sending";
    this.#endOutage();
    this.#notifyWindow();
  }

  /** Marks the next operation as sent. Only the window calls this. */
  takeNext(): void {
    const operation = this.#unsent.shift();
    if (operation === undefined) return;
    this.#sent.set(operation.sequence, operation);
    this.#sentBytes += operation.request.bytes;
    if (!this.#isActive) this.#unconfirmed.add(operation.request.object);
  }

  /** Removes an operation that has completed or been abandoned. */
  remove(operation: Operation): void {
    if (this.#sent.delete(operation.sequence)) {
      this.#sentBytes -= operation.request.bytes;
      this.#unconfirmed.delete(operation.request.object);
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
    this.#stopSending(until === "tick" ? "awaitingTick" : "awaitingMap", stallReason);
  }

  resume(): void {
    if (this.#state === "awaitingTick") this.#state = "sending";
    this.#notifyWindow();
  }

  /** Retires the queue and returns its operations in order. */
  drain(): Operation[] {
    this.pause("map", this.#stallReason);
    this.#endOutage();
    const operations = this.#unsent;
    this.#unsent = [];
    return operations;
  }

  #stopSending(state: "awaitingTick" | "awaitingMap" | "awaitingPg", stallReason: string): void {
    this.#stallReason = stallReason;
    this.#state = state;
    for (const operation of this.#sent.values()) this.window?.release(operation);
    this.#unsent = [...this.#sent.values(), ...this.#unsent];
    this.#sent.clear();
    this.#sentBytes = 0;
    this.#unconfirmed.clear();
    this.#notifyWindow();
  }

  #beginOutage(): void {
    const ended = new Waiters();
    const error = new PgUnavailableError(this.#stallReason, async (signal) => {
      if (this.#outage?.ended === ended) await ended.wait(signal);
    });
    this.#outage = { error, ended };
  }

  #endOutage(): void {
    this.#outage?.ended.wakeAll();
    this.#outage = undefined;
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
      const isUnavailable = osd === undefined && !map.flags.has("pause");
      queue = new PgQueue({ pg, mapping, window, stallReason: reason, isUnavailable });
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
    const oldQueues = this.list();
    const waiting = this.#unmapped.drain();
    this.#map = map;
    this.#pools = new Map();
    this.#unmapped = createUnmappedQueue(`pool does not exist in map epoch ${map.epoch}`);
    for (const queue of oldQueues) {
      if (queue.isEmpty && !queue.isAwaitingPg && queue.unavailableError === undefined) continue;
      // OSDs refuse operations from before a loss, and later ones must not overtake them.
      const hasLoss = previous && queue.pg && hasLossSince(map, queue.pg.pool, previous.epoch);
      if (hasLoss || !(canKeepQueues && this.#keep(map, queue))) waiting.push(...queue.drain());
    }
    return waiting;
  }

  list(): PgQueue[] {
    return [...this.#pools.values()].flatMap(({ queues }) => [...queues.values()]);
  }

  /** Carries a queue over to the new map if its PG's mapping is unchanged. */
  #keep(map: OsdMap, queue: PgQueue): boolean {
    const { pg, mapping } = queue;
    if (pg === undefined) return false;
    if (queue.isAwaitingMap && findPrimary(map, pg, mapping).osd !== undefined) return false;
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
