/**
 * Requests to other OSDs, and the epoch and incarnation checks for their messages (invariant O5).
 *
 * A message is accepted only from the incarnation that the map shows up. A message from a newer
 * epoch waits for that map, as do the messages queued behind it.
 */

import { OsdRoutes } from "../../client/routing.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { Epoch, OsdId, PeerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { EMPTY_MAP } from "../../cluster/map/incremental.ts";
import { osdIdOfPeer } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Transport } from "../../cluster/net/transport.ts";
import type { Interval } from "../pg/backend/interval.ts";
import type { PeerResponse } from "../pg/backend/pg-host.ts";
import type { OsdMessage, OsdMessageOf, Sender } from "../pg/message/peer-messages.ts";

const REQUEST_TIMEOUT_MS = 15_000;
const RETRY_MS = 50;

export interface PeerClientOptions {
  readonly self: OsdId;
  readonly nonce: number;
  readonly clock: Clock;
  readonly log: Log;
  readonly transport: Transport<OsdMessage>;
  readonly maps: MapTracker;
}

/** Holds the current map and lets callers wait for newer ones. */
export class MapTracker {
  #map: OsdMap;
  readonly #clock: Clock;
  readonly #waiting = new Waiters();
  #unblockedEpoch = EMPTY_MAP.epoch;

  constructor(map: OsdMap, clock: Clock) {
    this.#map = map;
    this.#clock = clock;
  }

  get map(): OsdMap {
    return this.#map;
  }

  /** The last epoch since this OSD started that may have removed an entry from the blocklist. */
  get unblockedEpoch(): Epoch {
    return this.#unblockedEpoch;
  }

  /** Installs a new map. `apply` runs before any waiter is woken. */
  advance(map: OsdMap, apply: () => void): void {
    const { blocklist } = this.#map;
    const isUnblocking =
      map.blocklist !== blocklist && [...blocklist.keys()].some((name) => !map.blocklist.has(name));
    if (isUnblocking || map.epoch > this.#map.epoch + 1) this.#unblockedEpoch = map.epoch;
    this.#map = map;
    apply();
    this.#waiting.wakeAll();
  }

  /**
   * Resolves on the next map or after `durationMs`. Timed-out waiters are removed, so polling does
   * not leak.
   */
  waitForNextMap(durationMs: number): Promise<void> {
    return this.#waiting.waitWithTimeout(this.#clock, durationMs);
  }

  /**
   * Waits for `epoch`, or returns undefined if it has arrived. Rejects with CANCELLED if the
   * request is aborted. The signal is read only when waiting, because requests create it lazily.
   */
  waitForEpoch(
    epoch: Epoch,
    context?: { readonly signal: AbortSignal },
  ): Promise<void> | undefined {
    if (epoch <= this.#map.epoch) return undefined;
    return this.#waiting.wait(context?.signal).then(() => {
      if (context?.signal.aborted) {
        throw new ClusterError("CANCELLED", `request cancelled while waiting for epoch ${epoch}`);
      }
      return this.waitForEpoch(epoch, context);
    });
  }
}

export class PeerClient {
  readonly #options: PeerClientOptions;
  readonly #routes: OsdRoutes;

  constructor(options: PeerClientOptions) {
    this.#options = options;
    this.#routes = new OsdRoutes(options.transport);
    this.updateRoutes(options.maps.map);
  }

  /** Updates the routes to peers. OSDs that are down are no longer dialled. */
  updateRoutes(map: OsdMap): void {
    this.#routes.onMap(map);
    // Heartbeats may watch the data port of any OSD. A route is dialled only when it is used.
    for (const [osd, { up }] of map.osds) {
      if (up && osd !== this.#options.self) this.#routes.resolvePeer(osd);
    }
  }

  get sender(): Sender {
    const { nonce, maps } = this.#options;
    return { nonce, epoch: maps.map.epoch };
  }

  /**
   * Returns the sender's OSD ID if the map shows both that incarnation and this one up
   * (invariant C5). The caller must first wait for the sender's epoch.
   */
  identify(from: PeerName, { nonce }: Sender): OsdId | undefined {
    const { self, nonce: ownNonce } = this.#options;
    const osd = osdIdOfPeer(from);
    if (osd === undefined || !this.#isUp(self, ownNonce)) return undefined;
    return this.#isUp(osd, nonce) ? osd : undefined;
  }

  /** See `PgHost.call`. */
  async call<Type extends OsdMessage["type"]>(
    interval: Interval,
    osd: OsdId,
    request: OsdMessage,
    type: Type,
    payload?: readonly Uint8Array[],
  ): Promise<PeerResponse<Type> | undefined> {
    const { maps } = this.#options;
    const nonce = maps.map.osds.get(osd)?.nonce;
    for (;;) {
      interval.throwIfEnded();
      const info = maps.map.osds.get(osd);
      if (info?.up !== true || info.nonce !== nonce) return undefined;
      const response = await this.#attempt(interval, osd, request, payload);
      if (response?.message.type === type) return response as PeerResponse<Type>;
      interval.throwIfEnded();
      const { message } = response ?? {};
      const isAhead = message?.type === "staleInterval" && message.epoch > maps.map.epoch;
      if (isAhead) await interval.waitFor(maps.waitForNextMap(REQUEST_TIMEOUT_MS));
      else await interval.sleep(RETRY_MS);
    }
  }

  send(osd: OsdId, message: OsdMessage, payload?: Uint8Array): boolean {
    const outgoing = payload === undefined ? { message } : { message, payload };
    return this.#options.transport.send(this.#routes.resolvePeer(osd), outgoing);
  }

  /**
   * Sends one request outside any interval. Returns undefined unless a `type` response arrives in
   * time.
   */
  async callOnce<Type extends OsdMessage["type"]>(
    osd: OsdId,
    message: OsdMessage,
    type: Type,
    timeoutMs: number,
  ): Promise<OsdMessageOf<Type> | undefined> {
    const { transport } = this.#options;
    try {
      const peer = this.#routes.resolvePeer(osd);
      const response = await transport.request(peer, { message }, { timeoutMs });
      return response.message.type === type ? (response.message as OsdMessageOf<Type>) : undefined;
    } catch (error) {
      if (!isClusterError(error)) throw error;
      return undefined;
    }
  }

  async #attempt(
    interval: Interval,
    osd: OsdId,
    request: OsdMessage,
    payload: readonly Uint8Array[] | undefined,
  ): Promise<{ readonly message: OsdMessage; readonly payload: Uint8Array } | undefined> {
    // Each attempt carries the current map epoch.
    const message = "sender" in request ? { ...request, sender: this.sender } : request;
    const outgoing = payload === undefined ? { message } : { message, payload };
    const abort = new AbortController();
    const unregister = interval.onEnd(() => abort.abort());
    const options = { signal: abort.signal, timeoutMs: REQUEST_TIMEOUT_MS };
    try {
      return await this.#options.transport.request(
        this.#routes.resolvePeer(osd),
        outgoing,
        options,
      );
    } catch (error) {
      if (!isClusterError(error)) throw error;
      interval.throwIfEnded();
      this.#options.log.debug(`${request.type} request to osd.${osd} failed`, { error });
      return undefined;
    } finally {
      unregister();
    }
  }

  #isUp(osd: OsdId, nonce: number): boolean {
    const info = this.#options.maps.map.osds.get(osd);
    return info?.up === true && info.nonce === nonce;
  }
}
