/**
 * How an OSD talks to others, and whom it listens to (O5). A message counts only from the process that the map shows up under
 * its id; one that was sent by a newer map waits until that is here, and those behind it do, too.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { Epoch, OsdId, PeerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { OsdRoutes } from "../../cluster/client/osd-routes.ts";
import { osdIdOfPeer } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Transport } from "../../cluster/net/transport.ts";
import type { OsdMessage, OsdMessageOf, Sender } from "../message/peer-messages.ts";
import type { Interval } from "../pg/backend/interval.ts";
import type { Answer } from "../pg/backend/pg-host.ts";

const REQUEST_MS = 15_000;
const AGAIN_MS = 50;

export interface PeerCallsOptions {
  readonly self: OsdId;
  readonly nonce: number;
  readonly clock: Clock;
  readonly log: Log;
  readonly transport: Transport<OsdMessage>;
  readonly maps: Maps;
}

/** The newest map, and the next ones. */
export class Maps {
  #map: OsdMap;
  readonly #clock: Clock;
  readonly #waiting = new Waiters();

  constructor(map: OsdMap, clock: Clock) {
    this.#map = map;
    this.#clock = clock;
  }

  get map(): OsdMap {
    return this.#map;
  }

  /** `follow` runs before anybody who waited for the map. */
  advance(map: OsdMap, follow: () => void): void {
    this.#map = map;
    follow();
    this.#waiting.wake();
  }

  /** After that time without one, too. Maps can be the same for months: whoever looks again and again leaves nothing behind. */
  nextWithin(durationMs: number): Promise<void> {
    return this.#waiting.nextWithin(this.#clock, durationMs);
  }

  /**
   * Undefined if that epoch is here. Rejects with CANCELLED when nobody waits for the answer any more: it may never come. The signal
   * is looked at only if there is something to wait for, because a request makes it on demand.
   */
  until(epoch: Epoch, asking?: { readonly signal: AbortSignal }): Promise<void> | undefined {
    if (epoch <= this.#map.epoch) return undefined;
    return this.#waiting.next(asking?.signal).then(() => {
      if (asking?.signal.aborted) {
        throw new ClusterError("CANCELLED", `nobody waits for epoch ${epoch}`);
      }
      return this.until(epoch, asking);
    });
  }
}

export class PeerCalls {
  readonly #options: PeerCallsOptions;
  readonly #routes: OsdRoutes;

  constructor(options: PeerCallsOptions) {
    this.#options = options;
    this.#routes = new OsdRoutes(options.transport);
    this.follow(options.maps.map);
  }

  /** Where peers are from now on. Those that are down are dialled no more. */
  follow(map: OsdMap): void {
    this.#routes.follow(map);
    // Heartbeats may watch the data port of any OSD. A route is dialled only when it is used.
    for (const [osd, { up }] of map.osds) {
      if (up && osd !== this.#options.self) this.#routes.peerOf(osd);
    }
  }

  get sender(): Sender {
    const { nonce, maps } = this.#options;
    return { nonce, epoch: maps.map.epoch };
  }

  /**
   * Whoever speaks, if it is an OSD that is up as that very process; by a map that is at least as new as the message. Nobody
   * until this process is up itself: before, it has a part in nothing (C5).
   */
  recognize(from: PeerName, { nonce }: Sender): OsdId | undefined {
    const { self, nonce: own } = this.#options;
    const osd = osdIdOfPeer(from);
    if (osd === undefined || !this.#isUp(self, own)) return undefined;
    return this.#isUp(osd, nonce) ? osd : undefined;
  }

  /** As PgHost says. */
  async ask<Type extends OsdMessage["type"]>(
    interval: Interval,
    osd: OsdId,
    question: OsdMessage,
    type: Type,
    payload?: Uint8Array,
  ): Promise<Answer<Type> | undefined> {
    const { maps } = this.#options;
    const nonce = maps.map.osds.get(osd)?.nonce;
    for (;;) {
      interval.check();
      const info = maps.map.osds.get(osd);
      if (info?.up !== true || info.nonce !== nonce) return undefined;
      const answer = await this.#attempt(interval, osd, question, payload);
      if (answer?.message.type === type) return answer as Answer<Type>;
      interval.check();
      const { message } = answer ?? {};
      const isAhead = message?.type === "over" && message.epoch > maps.map.epoch;
      if (isAhead) await interval.until(maps.nextWithin(REQUEST_MS));
      else await interval.pause(AGAIN_MS);
    }
  }

  send(osd: OsdId, message: OsdMessage, payload?: Uint8Array): boolean {
    const outgoing = payload === undefined ? { message } : { message, payload };
    return this.#options.transport.send(this.#routes.peerOf(osd), outgoing);
  }

  /** One question without any interval; undefined if no answer of that kind comes in time. */
  async question<Type extends OsdMessage["type"]>(
    osd: OsdId,
    message: OsdMessage,
    type: Type,
    timeoutMs: number,
  ): Promise<OsdMessageOf<Type> | undefined> {
    const { transport } = this.#options;
    try {
      const peer = this.#routes.peerOf(osd);
      const answer = await transport.request(peer, { message }, { timeoutMs });
      return answer.message.type === type ? (answer.message as OsdMessageOf<Type>) : undefined;
    } catch (error) {
      if (!isClusterError(error)) throw error;
      return undefined;
    }
  }

  async #attempt(
    interval: Interval,
    osd: OsdId,
    question: OsdMessage,
    payload: Uint8Array | undefined,
  ): Promise<{ readonly message: OsdMessage; readonly payload: Uint8Array } | undefined> {
    // Asked again, it is by the newest map.
    const message = "sender" in question ? { ...question, sender: this.sender } : question;
    const outgoing = payload === undefined ? { message } : { message, payload };
    const abort = new AbortController();
    const forget = interval.whenOver(() => abort.abort());
    const options = { signal: abort.signal, timeoutMs: REQUEST_MS };
    try {
      return await this.#options.transport.request(this.#routes.peerOf(osd), outgoing, options);
    } catch (error) {
      if (!isClusterError(error)) throw error;
      interval.check();
      this.#options.log.debug(`osd.${osd} does not answer ${question.type}`, { error });
      return undefined;
    } finally {
      forget();
    }
  }

  #isUp(osd: OsdId, nonce: number): boolean {
    const info = this.#options.maps.map.osds.get(osd);
    return info?.up === true && info.nonce === nonce;
  }
}
