/**
 * No two primaries serve one PG: once the primary of a newer interval has answered anything, none of an older one answers a read
 * any more. (An old one may still tell that a write was done, if it was done by all members before they went on.)
 */

import { formatPgId } from "../../../cluster/map/pg-id.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import type { OsdMessage } from "../../../osd/message/peer-messages.ts";
import type { Seat } from "./seat.ts";

interface Reigning {
  readonly seat: Seat;
  readonly since: number;
}

export class Reign {
  readonly #violated: (reason: string) => void;
  readonly #isMutation: (message: OsdMessage) => boolean;
  readonly #reigning = new Map<string, Reigning>();
  /** What OSDs have answered, by the type of the question. */
  readonly answered = new Map<OsdMessage["type"], number>();

  constructor(options: {
    readonly violated: (reason: string) => void;
    readonly isMutation: (message: OsdMessage) => boolean;
  }) {
    this.#violated = options.violated;
    this.#isMutation = options.isMutation;
  }

  heard(seat: Seat, handler: TransportHandler<OsdMessage>): TransportHandler<OsdMessage> {
    return {
      receive: (received) => handler.receive(received),
      answer: async (received, context) => {
        const answer = await handler.answer(received, context);
        const { message } = received;
        this.answered.set(message.type, (this.answered.get(message.type) ?? 0) + 1);
        if (message.type === "operate" && answer.message.type !== "retarget") {
          this.#answered(seat, message);
        }
        return answer;
      },
    };
  }

  #answered(seat: Seat, message: OsdMessage & { readonly type: "operate" }): void {
    const since = seat.running?.osd.pgs.get(message.pg)?.copy.since;
    if (since === undefined) return;
    const pg = formatPgId(message.pg);
    const newest = this.#reigning.get(pg);
    if (newest === undefined || since >= newest.since) this.#reigning.set(pg, { seat, since });
    else if (!this.#isMutation(message)) {
      const other = `osd.${newest.seat.osd} has served it since epoch ${newest.since}`;
      this.#violated(
        `osd.${seat.osd} reads in PG ${pg} as its primary of epoch ${since}; ${other}`,
      );
    }
  }
}
