/**
 * Asks whoever serves a PG for what changes nothing and has no order: again and again, until it answers. Operations on
 * objects go through the objecter.
 */
import type { Clock } from "../base/clock.ts";
import { ClusterError } from "../base/error.ts";
import { Waiters } from "../base/waiters.ts";
import type { OsdMap } from "../map/osd-map.ts";
import { formatPgId, type PgId } from "../map/pg-id.ts";
import { situationOf } from "../map/pg-interval.ts";
import type { ClientMessage } from "../message/osd-op.ts";
import type { Transport } from "../net/transport.ts";
import { isPassing } from "./objecter.ts";
import type { OsdRoutes } from "./osd-routes.ts";
import { serverOf } from "./pg-server.ts";

const PAUSE_MS = 100;
/** One that is busy for longer is asked again, which costs it little. */
const ATTEMPT_MS = 30_000;

export interface PgReaderOptions {
  readonly transport: Pick<Transport<ClientMessage>, "request">;
  readonly routes: OsdRoutes;
  readonly clock: Clock;
  /** The newest map. */
  readonly map: () => OsdMap;
}

export class PgReader {
  readonly #options: PgReaderOptions;
  readonly #closing = new Waiters();
  #end: ClusterError | undefined;

  constructor(options: PgReaderOptions) {
    this.#options = options;
  }

  /** Questions without an answer are given up. */
  close(reason: ClusterError): void {
    this.#end = reason;
    this.#closing.wake();
  }

  async ask(
    pg: PgId,
    question: (map: OsdMap) => ClientMessage,
    timeoutMs: number,
  ): Promise<ClientMessage> {
    const { clock, map } = this.#options;
    const deadlineMs = clock.nowMs() + timeoutMs;
    for (;;) {
      const leftMs = Math.max(1, deadlineMs - clock.nowMs());
      const timeLimitMs = Math.min(ATTEMPT_MS, leftMs);
      const answer = await this.#attempt(map(), pg, question, timeLimitMs);
      if (typeof answer !== "string") return answer;
      if (this.#end !== undefined) throw this.#end;
      if (clock.nowMs() >= deadlineMs) {
        const text = `PG ${formatPgId(pg)} has not answered within ${timeoutMs} ms: ${answer}`;
        throw new ClusterError("TIMEOUT", text);
      }
      await this.#closing.nextWithin(clock, PAUSE_MS);
    }
  }

  /** The answer, or why there is none yet. */
  async #attempt(
    map: OsdMap,
    pg: PgId,
    question: (map: OsdMap) => ClientMessage,
    timeoutMs: number,
  ): Promise<ClientMessage | string> {
    const { osd, obstacle } = serverOf(map, pg, situationOf(map, pg));
    if (osd === undefined) return obstacle;
    const { transport, routes } = this.#options;
    const outgoing = { message: question(map) };
    try {
      const { message } = await transport.request(routes.peerOf(osd), outgoing, { timeoutMs });
      return message.type === "retarget" ? `osd.${osd} does not serve it now` : message;
    } catch (error) {
      if (isPassing(error)) return error.message;
      throw error;
    }
  }
}
