/**
 * The client library for objects, the equivalent of librados. It follows the cluster map, computes
 * placement, and sends each operation directly to the primary of its PG. This file supplies the
 * clock and the connections; objecter.ts decides what to send and resend.
 */

import { assertDefined } from "../cluster/base/assert.ts";
import { concatBytes } from "../cluster/base/bytes.ts";
import type { Clock, Timer } from "../cluster/base/clock.ts";
import { ClusterError, isClusterError, PgUnavailableError } from "../cluster/base/error.ts";
import type { Epoch, PeerName, PoolId } from "../cluster/base/ids.ts";
import type { Log } from "../cluster/base/log.ts";
import { Waiters } from "../cluster/base/waiters.ts";
import { MapSubscription } from "../cluster/coordination/map-subscription.ts";
import { RECOVERY_AUTHOR } from "../cluster/coordination/recoveries.ts";
import { isInLostPg } from "../cluster/map/lost-pgs.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import type { PgId } from "../cluster/map/pg-id.ts";
import { erasureProfileOf } from "../cluster/map/pool-info.ts";
import type { Mark } from "../cluster/message/object-mark.ts";
import type { ClientMessage, ObjectStep, PgCommand } from "../cluster/message/osd-op.ts";
import {
  MESSAGE_OVERHEAD,
  type Transport,
  type TransportHandler,
} from "../cluster/net/transport.ts";
import { afterMicrotasks } from "../cluster/runtime/after-microtasks.ts";
import type { ZooKeeperClient } from "../cluster/zookeeper/client/client.ts";
import { type FragmentLocation, FragmentReader, type ImmutableRange } from "./fragment-reader.ts";
import { type ListCursor, type ListedPage, listPage } from "./list-page.ts";
import { LocalReader, type OsdFilter } from "./local-reader.ts";
import { OBJECTER_TICK_MS, Objecter, type SendRequest } from "./objecter.ts";
import { measureOperation, validateOperation } from "./operation-size.ts";
import type { OperationResult, PgQueue, Request } from "./pg-queue.ts";
import { PgRequester } from "./pg-requester.ts";
import { OsdRoutes } from "./routing.ts";

/** Resending stops after this time, well before OSDs forget a request ID (invariant O4). */
export const OPERATION_TIMEOUT_MS = 120_000;
/** Added to the transport's timeout, so that the objecter times out first, with more detail. */
const TRANSPORT_GRACE_MS = 1_000;
/** Sequence numbers reserved per millisecond: more than one process can use. */
const SEQUENCES_PER_MS = 1_000;
/** How often a wait for a map epoch checks for its timeout and for a closed client. */
const EPOCH_POLL_MS = 500;
const PG_POLL_TIMEOUT_MS = 5_000;
const LOCATE_TIMEOUT_MS = 5_000;

export interface ClusterClientOptions {
  /** The ZooKeeper session through which the cluster map is watched. */
  readonly client: ZooKeeperClient;
  readonly clock: Clock;
  readonly log: Log;
  /**
   * Creates the transport to the OSDs. Called once. The transport's name must be unique to this
   * process: OSDs detect duplicate requests by client name, so a restarted client with its old name
   * could receive its predecessor's results.
   */
  readonly attach: (handler: TransportHandler<ClientMessage>) => Transport<ClientMessage>;
  /** Called if watching the map fails. Operations then reach only PGs that have not moved. */
  readonly onFailure: (error: unknown) => void;
  /**
   * The transport's name, if it comes from `fenceableName`. The client then closes with FENCED as
   * soon as it may have been blocklisted (invariant B2). Its concurrent operations on one object
   * can execute in any order.
   */
  readonly fenceableName?: PeerName;
  /** Selects the OSDs on this host, whose replicas `readImmutable` prefers. */
  readonly isLocalOsd?: OsdFilter | undefined;
}

export interface ObjectAddress {
  readonly pool: PoolId;
  readonly object: string;
}

export interface OperateOptions {
  /** The concatenated data of the write steps. Must not be modified until the operation ends. */
  readonly data?: Uint8Array | readonly Uint8Array[];
  /** Defaults to OPERATION_TIMEOUT_MS, which is also the maximum. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /** Rejects with a PgUnavailableError instead of waiting for a PG that is unavailable. */
  readonly failFast?: boolean;
  /**
   * The size of an object that `readImmutable` could read. In an erasure-coded pool, a single read
   * step then goes directly to the fragments.
   */
  readonly immutableSize?: number | undefined;
}

export type ReadResult =
  | { readonly type: "done"; readonly chunks: readonly Uint8Array[] }
  | Extract<OperationResult, { readonly type: "failed" }>;

export interface ListOptions {
  /** The cursor returned with the previous page. */
  readonly cursor?: ListCursor;
  readonly limit?: number;
  /** Timeout for each PG. */
  readonly timeoutMs?: number;
  /** Lists only the objects with this mark, and those that await recovery. */
  readonly mark?: Mark;
  /** Wraps the request to each PG. A PG is skipped if this returns undefined. */
  readonly withPg?: <Page>(pg: PgId, request: () => Promise<Page>) => Promise<Page | undefined>;
}

export class ClusterClient {
  readonly #clock: Clock;
  readonly #transport: Transport<ClientMessage>;
  readonly #subscription: MapSubscription;
  readonly #routes: OsdRoutes;
  readonly #objecter: Objecter;
  readonly #pgRequests: PgRequester;
  readonly #fragments: FragmentReader;
  readonly #local: LocalReader | undefined;
  readonly #firstMap: Promise<OsdMap>;
  #firstMapResolvers: { resolve(map: OsdMap): void; reject(error: unknown): void } | undefined;
  readonly #mapChanged = new Waiters();
  #isFlushScheduled = false;
  #tick: Timer | undefined;
  /** Set when the client is closed. */
  #closeReason: ClusterError | undefined;

  constructor(options: ClusterClientOptions) {
    const { client, clock, log, attach, onFailure, fenceableName, isLocalOsd } = options;
    this.#clock = clock;
    this.#firstMap = new Promise((resolve, reject) => {
      this.#firstMapResolvers = { resolve, reject };
    });
    // Avoid an unhandled rejection if `ready` is never called.
    this.#firstMap.catch(() => {});
    this.#transport = attach({
      receive: () => {},
      connectionChanged: (peer, isConnected) => this.#routes.onConnectionChanged(peer, isConnected),
      handleRequest: async () => {
        throw new ClusterError("REMOTE_FAILED", "clients do not accept requests");
      },
    });
    this.#routes = new OsdRoutes(this.#transport);
    // Derive sequence numbers from the time, so that even a reused client name gets new IDs.
    const firstSequence = Math.floor(clock.wallMs()) * SEQUENCES_PER_MS + 1;
    this.#objecter = new Objecter(firstSequence, this.#send, (queue) => void this.#watchPg(queue));
    this.#pgRequests = new PgRequester({
      transport: this.#transport,
      routes: this.#routes,
      clock,
      map: () => this.#requireMap(),
    });
    const direct = { transport: this.#transport, routes: this.#routes, clock };
    this.#fragments = new FragmentReader(direct);
    this.#local = isLocalOsd && new LocalReader(direct, isLocalOsd);
    this.#subscription = new MapSubscription({
      client,
      log,
      onMap: (map, record) => {
        // A recovery replaces the last epochs of the lost monitors with its own.
        const isComplete = record !== undefined && record.controller !== RECOVERY_AUTHOR;
        if (fenceableName !== undefined) this.#closeIfFenced(fenceableName, map, isComplete);
        if (this.#closeReason === undefined) this.#onMap(map, record !== undefined);
      },
      onFailure: (error) => {
        this.#firstMapResolvers?.reject(error);
        onFailure(error);
      },
    });
  }

  /** Undefined until the first map arrives. */
  get map(): OsdMap | undefined {
    return this.#objecter.map;
  }

  /** Returns the OSDs that are up and that this client has used, but has no connection to. */
  listDisconnectedOsds(): PeerName[] {
    return this.#routes.listDisconnected();
  }

  /** Returns an error if earlier operations have shown that the object's PG is unavailable. */
  findOutage({ pool, object }: ObjectAddress): PgUnavailableError | undefined {
    return this.#closeReason ? undefined : this.#objecter.findOutage(pool, object);
  }

  /**
   * Whether the object, or by default any object of the pool, is in a lost PG that has not been
   * checked. Call it after reading metadata and before deleting data on that basis (invariant L15).
   */
  mayHaveReverted(pool: PoolId, object?: string): boolean {
    const { map } = this;
    if (!map?.lostPgs.get(pool)?.size) return false;
    return object === undefined || isInLostPg(map, pool, object);
  }

  /** Resolves once a map is available. Rejects if the client fails or closes first. */
  ready(): Promise<OsdMap> {
    const { map } = this;
    return map === undefined ? this.#firstMap : Promise.resolve(map);
  }

  /** Resolves when the next map arrives. */
  nextMap(): Promise<void> {
    return this.#mapChanged.wait();
  }

  /** Resolves once the client has a map of at least this epoch, which its operations then carry. */
  async waitForEpoch(epoch: Epoch): Promise<void> {
    const deadlineMs = this.#clock.nowMs() + OPERATION_TIMEOUT_MS;
    while (this.map === undefined || this.map.epoch < epoch) {
      if (this.#closeReason !== undefined) throw this.#closeReason;
      if (this.#clock.nowMs() >= deadlineMs)
        throw new ClusterError("TIMEOUT", `timed out waiting for map epoch ${epoch}`);
      await this.#mapChanged.waitWithTimeout(this.#clock, EPOCH_POLL_MS);
    }
  }

  /**
   * Executes the steps atomically and at most once. Operations on one object execute in call order.
   *
   * Rejects with a ClusterError. OVERLOADED means that nothing was sent. After TIMEOUT, CANCELLED
   * or INTERRUPTED the outcome is unknown, unless the message says otherwise.
   */
  operate(
    { pool, object }: ObjectAddress,
    steps: readonly ObjectStep[],
    options: OperateOptions = {},
  ): Promise<OperationResult> {
    const { data, timeoutMs = OPERATION_TIMEOUT_MS, signal, failFast, immutableSize } = options;
    const size = measureOperation(steps, data);
    const failure = validateOperation(object, steps, size);
    if (failure !== undefined) return Promise.resolve({ type: "failed", failure });
    if (this.#closeReason !== undefined) return Promise.reject(this.#closeReason);
    const read = steps.length === 1 && steps[0]?.type === "read" ? steps[0] : undefined;
    if (read && immutableSize !== undefined && this.isErasureCoded(pool))
      return this.#readFragments({ pool, object }, { ...read, size: immutableSize }, options);
    return new Promise((resolve, reject) => {
      const deadlineMs = this.#clock.nowMs() + Math.min(timeoutMs, OPERATION_TIMEOUT_MS);
      const bytes = size.stepsSize + size.payloadSize + MESSAGE_OVERHEAD;
      const request: Request = {
        pool,
        object,
        steps,
        payload: data,
        bytes,
        deadlineMs,
        signal,
        failFast,
        resolve,
        reject,
      };
      if (signal === undefined) this.#objecter.operate(request);
      else this.#operateWithSignal(signal, request);
      this.#schedule();
    });
  }

  isErasureCoded(pool: PoolId): boolean {
    return this.map !== undefined && erasureProfileOf(this.map, pool) !== undefined;
  }

  /**
   * Reads an object whose writes have been acknowledged, whose bytes are never overwritten, and whose
   * name is never reused. The read may bypass the primary, so it can succeed after a deletion. It
   * rejects with UNAVAILABLE instead of waiting for a PG that has too few fragments.
   */
  async readImmutable(
    address: ObjectAddress,
    range: ImmutableRange,
    options: Pick<OperateOptions, "timeoutMs" | "signal"> = {},
  ): Promise<ReadResult> {
    const steps = [{ type: "read", offset: range.offset, length: range.length }] as const;
    const deadlineMs = this.#clock.nowMs() + (options.timeoutMs ?? OPERATION_TIMEOUT_MS);
    const query = { deadlineMs, signal: options.signal, ...address };
    if (!this.isErasureCoded(address.pool)) {
      const reading = this.#closeReason ? undefined : this.#local?.read(query, range);
      if (reading === undefined) return toReadResult(await this.operate(address, steps, options));
      const data = await reading;
      if (data !== undefined) return { type: "done", chunks: [data] };
      const timeoutMs = deadlineMs - this.#clock.nowMs();
      return toReadResult(await this.operate(address, steps, { ...options, timeoutMs }));
    }
    const chunks = await this.#fragments.read(this.#requireMap(), query, range);
    if (chunks !== undefined) return { type: "done", chunks };
    const timeoutMs = deadlineMs - this.#clock.nowMs();
    const reading = this.operate(address, steps, { ...options, timeoutMs, failFast: true });
    return await reading.then(toReadResult, (cause: unknown) => {
      if (!(cause instanceof PgUnavailableError)) throw cause;
      const problem = `too few fragments of ${JSON.stringify(address.object)} are reachable`;
      throw new ClusterError("UNAVAILABLE", `${problem}: ${cause.message}`, { cause });
    });
  }

  /** Asks each OSD of the up and acting sets for its fragment header. Empty for a replicated pool. */
  async locateFragments(
    address: ObjectAddress,
    { timeoutMs = LOCATE_TIMEOUT_MS }: Pick<OperateOptions, "timeoutMs"> = {},
  ): Promise<FragmentLocation[]> {
    await this.ready();
    const deadlineMs = this.#clock.nowMs() + timeoutMs;
    return await this.#fragments.locate(this.#requireMap(), { deadlineMs, ...address });
  }

  /** Lists a pool's objects in unspecified order. A page can be short without being the last. */
  async list(
    pool: PoolId,
    { cursor, limit, mark, withPg, timeoutMs = OPERATION_TIMEOUT_MS }: ListOptions = {},
  ): Promise<ListedPage<ListCursor>> {
    await this.ready();
    return await listPage({
      pool,
      cursor,
      limit,
      pgNum: () => {
        const pgNum = this.#requireMap().pools.get(pool)?.pgNum;
        if (pgNum !== undefined) return pgNum;
        throw new ClusterError("REMOTE_FAILED", `pool ${pool} does not exist`);
      },
      listPg: async (pg, page) => {
        const request = () => this.listPg(pg, { mark, ...page }, timeoutMs);
        return (await (withPg?.(pg, request) ?? request())) ?? { objects: [], cursor: undefined };
      },
    });
  }

  /** Lists one page of a PG's objects. Call `ready` first. */
  async listPg(
    pg: PgId,
    page: {
      readonly cursor?: Uint8Array | undefined;
      readonly limit: number;
      readonly mark?: Mark | undefined;
    },
    timeoutMs = OPERATION_TIMEOUT_MS,
  ): Promise<ListedPage<Uint8Array>> {
    const buildRequest = ({ epoch }: OsdMap) =>
      ({ type: "listObjects", pg, epoch, ...page }) as const;
    const { objects, cursor } = await this.#requestPg(pg, buildRequest, "objectList", timeoutMs);
    return { objects, cursor };
  }

  /** Rejects unless the PG's primary confirms that the PG is active. Call `ready` first. */
  async checkPgActive(pg: PgId, timeoutMs: number): Promise<void> {
    const buildRequest = ({ epoch }: OsdMap) => ({ type: "waitForPg", pg, epoch }) as const;
    await this.#requestPg(pg, buildRequest, "pgActive", timeoutMs);
  }

  /** Returns the primary's description of a PG as JSON, like `ceph pg query`. */
  async describePg(pg: PgId, timeoutMs = OPERATION_TIMEOUT_MS): Promise<string> {
    const buildRequest = ({ epoch }: OsdMap) => ({ type: "describePg", pg, epoch }) as const;
    await this.ready();
    return (await this.#requestPg(pg, buildRequest, "pgDescription", timeoutMs)).json;
  }

  /** Sends a command to the primary of a PG and returns its human-readable response. */
  async commandPg(pg: PgId, command: PgCommand, timeoutMs = OPERATION_TIMEOUT_MS): Promise<string> {
    const buildRequest = ({ epoch }: OsdMap) =>
      ({ type: "pgCommand", pg, epoch, command }) as const;
    await this.ready();
    return (await this.#requestPg(pg, buildRequest, "pgCommandDone", timeoutMs)).text;
  }

  /** Fails all pending operations. Does not close the ZooKeeper session. */
  close(): Promise<void> {
    return this.#close(new ClusterError("INTERRUPTED", "the client was closed"));
  }

  /** Asks the primary if the fragments do not yield the data. */
  async #readFragments(
    address: ObjectAddress,
    range: ImmutableRange,
    { immutableSize, ...options }: OperateOptions,
  ): Promise<OperationResult> {
    const { offset, length } = range;
    const deadlineMs = this.#clock.nowMs() + (options.timeoutMs ?? OPERATION_TIMEOUT_MS);
    const query = { deadlineMs, signal: options.signal, ...address };
    const chunks = await this.#fragments.read(this.#requireMap(), query, range);
    if (chunks !== undefined) {
      const results = [{ type: "data", length }] as const;
      return { type: "done", version: undefined, results, data: concatBytes(...chunks) };
    }
    const timeoutMs = deadlineMs - this.#clock.nowMs();
    const steps = [{ type: "read", offset, length }] as const;
    return await this.operate(address, steps, { ...options, timeoutMs });
  }

  /** Skipped epochs count as fencing, because one of them may have blocklisted this client. */
  #closeIfFenced(name: PeerName, map: OsdMap, isConsecutive: boolean): void {
    const hasSkipped = this.map !== undefined && !isConsecutive;
    if (!hasSkipped && !map.blocklist.has(name)) return;
    const problem = hasSkipped ? "missed map epochs" : "was blocklisted";
    void this.#close(new ClusterError("FENCED", `${name} ${problem}`));
  }

  async #close(reason: ClusterError): Promise<void> {
    if (this.#closeReason !== undefined) return;
    this.#closeReason = reason;
    this.#tick?.cancel();
    this.#objecter.failAll(this.#closeReason);
    this.#pgRequests.close(this.#closeReason);
    this.#firstMapResolvers?.reject(this.#closeReason);
    await this.#subscription.stop();
    await this.#transport.close(0);
  }

  #operateWithSignal(signal: AbortSignal, request: Request): void {
    if (signal.aborted) {
      request.reject(
        new ClusterError("CANCELLED", "the operation was cancelled before it was sent"),
      );
      return;
    }
    const abort = (): void => {
      const { attempt = 0 } = operation ?? {};
      const outcome = attempt === 0 ? "before it was sent" : "while in flight";
      const error = new ClusterError("CANCELLED", `the operation was cancelled ${outcome}`);
      if (operation !== undefined) this.#objecter.fail(operation, error);
      this.#schedule();
    };
    const removeListener = (): void => signal.removeEventListener("abort", abort);
    signal.addEventListener("abort", abort, { once: true });
    const operation = this.#objecter.operate({
      ...request,
      resolve: (result) => {
        removeListener();
        request.resolve(result);
      },
      reject: (error) => {
        removeListener();
        request.reject(error);
      },
    });
  }

  readonly #send: SendRequest = (osd, message, operation) => {
    const { payload, deadlineMs, signal } = operation.request;
    const { attempt } = operation;
    const remainingMs = Math.max(0, deadlineMs - this.#clock.nowMs());
    // The OSD verifies a resent read itself, and so finds and repairs any damage (invariant D18).
    const allowsUnverified = attempt === 1 && message.steps.at(-1)?.type === "read";
    const outgoing = payload === undefined ? { message, allowsUnverified } : { message, payload };
    const options = { timeoutMs: remainingMs + TRANSPORT_GRACE_MS, ...(signal && { signal }) };
    this.#transport.request(this.#routes.resolvePeer(osd), outgoing, options).then(
      ({ message: response, payload: data }) => {
        this.#objecter.onResponse(operation, attempt, response, data);
        this.#schedule();
      },
      (error: unknown) => {
        if (!isClusterError(error)) throw error;
        this.#objecter.onError(operation, attempt, error);
        this.#schedule();
      },
    );
  };

  async #watchPg(queue: PgQueue): Promise<void> {
    const pg = assertDefined(queue.pg, "the PG that sent a backoff");
    const buildRequest = ({ epoch }: OsdMap) => ({ type: "waitForPg", pg, epoch }) as const;
    while (queue.isAwaitingPg) {
      try {
        const response = await this.#pgRequests.request(pg, buildRequest, PG_POLL_TIMEOUT_MS);
        this.#objecter.onPgStatus(queue, response);
      } catch (error) {
        if (!isClusterError(error)) throw error;
        if (error.code !== "TIMEOUT") this.#objecter.onPgStatus(queue, undefined);
      }
      this.#schedule();
    }
  }

  #onMap(map: OsdMap, isConsecutive: boolean): void {
    this.#routes.onMap(map);
    this.#local?.onMap(map);
    this.#objecter.onMap(map, isConsecutive);
    this.#firstMapResolvers?.resolve(map);
    this.#mapChanged.wakeAll();
    this.#schedule();
  }

  /** Schedules a flush and the next tick as needed. Called after every event. */
  #schedule(): void {
    if (this.#objecter.needsFlush && !this.#isFlushScheduled) {
      this.#isFlushScheduled = true;
      afterMicrotasks(this.#flush);
    }
    if (this.#tick === undefined && !this.#objecter.isIdle) {
      this.#tick = this.#clock.after(OBJECTER_TICK_MS, () => {
        this.#tick = undefined;
        this.#objecter.tick(this.#clock.nowMs());
        this.#schedule();
      });
    }
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false;
    this.#objecter.flush();
  };

  async #requestPg<Type extends ClientMessage["type"]>(
    pg: PgId,
    buildRequest: (map: OsdMap) => ClientMessage,
    type: Type,
    timeoutMs: number,
  ): Promise<Extract<ClientMessage, { readonly type: Type }>> {
    const response = await this.#pgRequests.request(pg, buildRequest, timeoutMs);
    if (response.type === type) return response as Extract<ClientMessage, { readonly type: Type }>;
    if (response.type !== "failed")
      throw new ClusterError("REMOTE_FAILED", `unexpected ${response.type} response from OSD`);
    const code = response.code === "FULL" ? "STORE_FULL" : "REMOTE_FAILED";
    throw new ClusterError(code, response.detail);
  }

  #requireMap(): OsdMap {
    if (this.#closeReason !== undefined) throw this.#closeReason;
    return assertDefined(this.map, "the cluster map (call ready() first)");
  }
}

export function toReadResult(result: OperationResult): ReadResult {
  return result.type === "done" ? { type: "done", chunks: [result.data] } : result;
}
