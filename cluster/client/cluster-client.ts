/**
 * How gateways, commands and tests reach objects: placement is computed from the map that this client follows, and every
 * operation goes straight to the OSD that leads its PG. What is sent again when, and in which order, is the objecter's.
 */
import { present } from "../base/assert.ts";
import type { Clock, Timer } from "../base/clock.ts";
import { ClusterError, isClusterError } from "../base/error.ts";
import type { PoolId } from "../base/ids.ts";
import type { Log } from "../base/log.ts";
import { Waiters } from "../base/waiters.ts";
import { MapSubscription } from "../coordination/map-subscription.ts";
import type { OsdMap } from "../map/osd-map.ts";
import type { PgId } from "../map/pg-id.ts";
import type { ClientMessage, ObjectStep, PgOrder } from "../message/osd-op.ts";
import { atEndOfTurn } from "../net/end-of-turn.ts";
import { MESSAGE_OVERHEAD } from "../net/outgoing.ts";
import type { Transport, TransportHandler } from "../net/transport.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { type ListCursor, type ListedPage, listPage } from "./list-page.ts";
import { OBJECTER_TICK_MS, Objecter, type Send } from "./objecter.ts";
import { excessOf, sizeOf } from "./operation-size.ts";
import { OsdRoutes } from "./osd-routes.ts";
import type { OperationResult, Request } from "./pg-queue.ts";
import { PgReader } from "./pg-reader.ts";

/** Nothing is sent again after it: OSDs remember for longer, but not for ever, what they did for a client (O4). */
export const OPERATION_TIMEOUT_MS = 120_000;
/** The transport gives up behind the objecter, which knows more to say. */
const TRANSPORT_GRACE_MS = 1_000;
/** Of operations that one process can begin in a millisecond, more than there ever are. */
const NUMBERS_PER_MS = 1_000;

export interface ClusterClientOptions {
  /** A session with the tree, where the map is followed. */
  readonly client: ZooKeeperClient;
  readonly clock: Clock;
  readonly log: Log;
  /**
   * Connections to OSDs; called once. Its name must be of this process alone, with something random in it: by it OSDs know
   * which operations are the same, and one that starts again under its old name would be told what its predecessor did.
   */
  readonly attach: (handler: TransportHandler<ClientMessage>) => Transport<ClientMessage>;
  /** The map is not followed any more, so operations only reach who has not moved. */
  readonly onFailure: (error: unknown) => void;
}

export interface ObjectAddress {
  readonly pool: PoolId;
  readonly object: string;
}

export interface OperateOptions {
  /** What the steps write, one after the other. It must not change until the operation has ended. */
  readonly data?: Uint8Array | readonly Uint8Array[];
  /** At most OPERATION_TIMEOUT_MS, which it is by default. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

export interface ListOptions {
  /** Of the page before. */
  readonly cursor?: ListCursor;
  readonly limit?: number;
  /** For each PG. */
  readonly timeoutMs?: number;
}

export class ClusterClient {
  readonly #clock: Clock;
  readonly #transport: Transport<ClientMessage>;
  readonly #subscription: MapSubscription;
  readonly #routes: OsdRoutes;
  readonly #objecter: Objecter;
  readonly #reader: PgReader;
  readonly #firstMap: Promise<OsdMap>;
  #settleFirstMap: { resolve(map: OsdMap): void; reject(error: unknown): void } | undefined;
  readonly #mapChanged = new Waiters();
  #isFlushPlanned = false;
  #tick: Timer | undefined;
  /** Why nothing is done any more. */
  #end: ClusterError | undefined;

  constructor({ client, clock, log, attach, onFailure }: ClusterClientOptions) {
    this.#clock = clock;
    this.#firstMap = new Promise((resolve, reject) => {
      this.#settleFirstMap = { resolve, reject };
    });
    // Nobody has to ask for it.
    this.#firstMap.catch(() => {});
    this.#transport = attach({
      receive: () => {},
      answer: async () => {
        throw new ClusterError("REMOTE_FAILED", "a client answers nothing");
      },
    });
    this.#routes = new OsdRoutes(this.#transport);
    // Should a name be used again after all, its numbers are at least others than before.
    this.#objecter = new Objecter(Math.floor(clock.wallMs()) * NUMBERS_PER_MS + 1, this.#send);
    this.#reader = new PgReader({
      transport: this.#transport,
      routes: this.#routes,
      clock,
      map: () => this.#newestMap(),
    });
    this.#subscription = new MapSubscription({
      client,
      log,
      onMap: (map, record) => this.#follow(map, record !== undefined),
      onFailure: (error) => {
        this.#settleFirstMap?.reject(error);
        onFailure(error);
      },
    });
  }

  /** Undefined until the first is there. */
  get map(): OsdMap | undefined {
    return this.#objecter.map;
  }

  /** Resolves when a map is there; rejects if none will come. */
  ready(): Promise<OsdMap> {
    const { map } = this;
    return map === undefined ? this.#firstMap : Promise.resolve(map);
  }

  /** When there is another map. */
  nextMap(): Promise<void> {
    return this.#mapChanged.next();
  }

  /**
   * Carries out the steps, all or none, once. Operations on one object happen in the order of these calls. Rejects with a
   * ClusterError: after OVERLOADED nothing was sent; after any other code (TIMEOUT, CANCELLED, INTERRUPTED) it is not known
   * whether it was carried out, unless the message says so.
   */
  operate(
    { pool, object }: ObjectAddress,
    steps: readonly ObjectStep[],
    { data, timeoutMs = OPERATION_TIMEOUT_MS, signal }: OperateOptions = {},
  ): Promise<OperationResult> {
    const size = sizeOf(steps, data);
    const failure = excessOf(object, steps, size);
    if (failure !== undefined) return Promise.resolve({ type: "failed", failure });
    if (this.#end !== undefined) return Promise.reject(this.#end);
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
        resolve,
        reject,
      };
      if (signal === undefined) this.#objecter.operate(request);
      else this.#operateUntil(signal, request);
      this.#plan();
    });
  }

  /** Objects in no order that means anything. A page may have fewer than `limit` although there are more behind its cursor. */
  async list(
    pool: PoolId,
    { cursor, limit, timeoutMs = OPERATION_TIMEOUT_MS }: ListOptions = {},
  ): Promise<ListedPage<ListCursor>> {
    await this.ready();
    return await listPage({
      pool,
      cursor,
      limit,
      pgNum: () => {
        const pgNum = this.#newestMap().pools.get(pool)?.pgNum;
        if (pgNum !== undefined) return pgNum;
        throw new ClusterError("REMOTE_FAILED", `there is no pool ${pool}`);
      },
      ask: async (pg, page) => {
        const question = ({ epoch }: OsdMap) =>
          ({ type: "listObjects", pg, epoch, ...page }) as const;
        const { objects, cursor: next } = await this.#ask(pg, question, "listed", timeoutMs);
        return { objects, cursor: next };
      },
    });
  }

  /** What the primary of a PG knows of it, as JSON for people and their programs. */
  async describePg(pg: PgId, timeoutMs = OPERATION_TIMEOUT_MS): Promise<string> {
    const question = ({ epoch }: OsdMap) => ({ type: "describePg", pg, epoch }) as const;
    await this.ready();
    return (await this.#ask(pg, question, "describedPg", timeoutMs)).json;
  }

  /** Has something done for a PG; the answer says what, in words. */
  async orderPg(pg: PgId, order: PgOrder, timeoutMs = OPERATION_TIMEOUT_MS): Promise<string> {
    const question = ({ epoch }: OsdMap) => ({ type: "orderPg", pg, epoch, order }) as const;
    await this.ready();
    return (await this.#ask(pg, question, "orderedPg", timeoutMs)).text;
  }

  /** Operations without an answer are given up. The session with the tree stays the caller's to close. */
  async close(): Promise<void> {
    if (this.#end !== undefined) return;
    this.#end = new ClusterError("INTERRUPTED", "the client was closed");
    this.#tick?.cancel();
    this.#objecter.failAll(this.#end);
    this.#reader.close(this.#end);
    this.#settleFirstMap?.reject(this.#end);
    await this.#subscription.stop();
    await this.#transport.close(0);
  }

  #operateUntil(signal: AbortSignal, request: Request): void {
    if (signal.aborted) {
      request.reject(
        new ClusterError("CANCELLED", "the operation was cancelled before it was sent"),
      );
      return;
    }
    const abort = (): void => {
      const { attempt = 0 } = operation ?? {};
      const outcome = attempt === 0 ? "before it was sent" : "on its way";
      const error = new ClusterError("CANCELLED", `the operation was cancelled ${outcome}`);
      if (operation !== undefined) this.#objecter.fail(operation, error);
    };
    const forget = (): void => signal.removeEventListener("abort", abort);
    signal.addEventListener("abort", abort, { once: true });
    const operation = this.#objecter.operate({
      ...request,
      resolve: (result) => {
        forget();
        request.resolve(result);
      },
      reject: (error) => {
        forget();
        request.reject(error);
      },
    });
  }

  readonly #send: Send = (osd, message, operation) => {
    const { payload, deadlineMs, signal } = operation.request;
    const { attempt } = operation;
    const leftMs = Math.max(0, deadlineMs - this.#clock.nowMs());
    const outgoing = payload === undefined ? { message } : { message, payload };
    const options = { timeoutMs: leftMs + TRANSPORT_GRACE_MS, ...(signal && { signal }) };
    this.#transport.request(this.#routes.peerOf(osd), outgoing, options).then(
      ({ message: answer, payload: data }) => {
        this.#objecter.answered(operation, attempt, answer, data);
        this.#plan();
      },
      (error: unknown) => {
        if (!isClusterError(error)) throw error;
        this.#objecter.lost(operation, attempt, error);
        this.#plan();
      },
    );
  };

  #follow(map: OsdMap, isNext: boolean): void {
    this.#routes.follow(map);
    this.#objecter.follow(map, isNext);
    this.#settleFirstMap?.resolve(map);
    this.#mapChanged.wake();
    this.#plan();
  }

  /** After everything that happened: what is to be sent, and when to look again. */
  #plan(): void {
    if (this.#objecter.isAwake && !this.#isFlushPlanned) {
      this.#isFlushPlanned = true;
      atEndOfTurn(this.#flush);
    }
    if (this.#tick === undefined && !this.#objecter.isIdle) {
      this.#tick = this.#clock.after(OBJECTER_TICK_MS, () => {
        this.#tick = undefined;
        this.#objecter.tick(this.#clock.nowMs());
        this.#plan();
      });
    }
  }

  readonly #flush = (): void => {
    this.#isFlushPlanned = false;
    this.#objecter.flush();
  };

  async #ask<Type extends ClientMessage["type"]>(
    pg: PgId,
    question: (map: OsdMap) => ClientMessage,
    type: Type,
    timeoutMs: number,
  ): Promise<Extract<ClientMessage, { readonly type: Type }>> {
    const answer = await this.#reader.ask(pg, question, timeoutMs);
    if (answer.type === type) return answer as Extract<ClientMessage, { readonly type: Type }>;
    const what = answer.type === "failed" ? answer.detail : `an OSD answers with ${answer.type}`;
    throw new ClusterError("REMOTE_FAILED", what);
  }

  #newestMap(): OsdMap {
    if (this.#end !== undefined) throw this.#end;
    return present(this.map, "the map of a client that is ready");
  }
}
