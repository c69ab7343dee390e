/**
 * Sends requests that concern a whole PG to its primary, retrying until it responds. They must be
 * idempotent and need no ordering. Operations on objects go through the objecter instead.
 */
import type { Clock } from "../cluster/base/clock.ts";
import { ClusterError } from "../cluster/base/error.ts";
import { Waiters } from "../cluster/base/waiters.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../cluster/map/pg-id.ts";
import { pgMappingOf } from "../cluster/map/pg-interval.ts";
import type { ClientMessage } from "../cluster/message/osd-op.ts";
import type { Transport } from "../cluster/net/transport.ts";
import { isTransient } from "./objecter.ts";
import type { OsdRoutes } from "./routing.ts";
import { findPrimary } from "./routing.ts";

const RETRY_DELAY_MS = 100;
/** Timeout of one attempt. A retry costs the primary little. */
const ATTEMPT_TIMEOUT_MS = 30_000;

export interface PgRequesterOptions {
  readonly transport: Pick<Transport<ClientMessage>, "request">;
  readonly routes: OsdRoutes;
  readonly clock: Clock;
  /** Returns the latest map. */
  readonly map: () => OsdMap;
}

export class PgRequester {
  readonly #options: PgRequesterOptions;
  readonly #closing = new Waiters();
  #closeReason: ClusterError | undefined;

  constructor(options: PgRequesterOptions) {
    this.#options = options;
  }

  /** Fails all pending requests. */
  close(reason: ClusterError): void {
    this.#closeReason = reason;
    this.#closing.wakeAll();
  }

  async request(
    pg: PgId,
    buildRequest: (map: OsdMap) => ClientMessage,
    timeoutMs: number,
  ): Promise<ClientMessage> {
    const { clock, map } = this.#options;
    const deadlineMs = clock.nowMs() + timeoutMs;
    for (;;) {
      const remainingMs = Math.max(1, deadlineMs - clock.nowMs());
      const timeLimitMs = Math.min(ATTEMPT_TIMEOUT_MS, remainingMs);
      const response = await this.#attempt(map(), pg, buildRequest, timeLimitMs);
      if (typeof response !== "string") return response;
      if (this.#closeReason !== undefined) throw this.#closeReason;
      if (clock.nowMs() >= deadlineMs) {
        const text = `PG ${formatPgId(pg)} did not respond within ${timeoutMs} ms: ${response}`;
        throw new ClusterError("TIMEOUT", text);
      }
      await this.#closing.waitWithTimeout(clock, RETRY_DELAY_MS);
    }
  }

  /** Returns the response, or the reason to retry. */
  async #attempt(
    map: OsdMap,
    pg: PgId,
    buildRequest: (map: OsdMap) => ClientMessage,
    timeoutMs: number,
  ): Promise<ClientMessage | string> {
    const { osd, reason } = findPrimary(map, pg, pgMappingOf(map, pg));
    if (osd === undefined) return reason;
    const { transport, routes } = this.#options;
    const outgoing = { message: buildRequest(map) };
    try {
      const { message } = await transport.request(routes.resolvePeer(osd), outgoing, { timeoutMs });
      return message.type === "retarget" ? `osd.${osd} is not the primary` : message;
    } catch (error) {
      if (isTransient(error)) return error.message;
      throw error;
    }
  }
}
