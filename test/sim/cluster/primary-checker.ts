/**
 * Checks read leases (invariant O2): once the primary of a newer interval has responded to a
 * client, no older primary may serve a read. An older primary may still acknowledge a write that
 * all replicas committed before the interval changed.
 */

import { formatPgId } from "../../../cluster/map/pg-id.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import type { OsdMessage } from "../../../osd/message/peer-messages.ts";
import { isMutation } from "../../../osd/op/plan.ts";
import type { OsdNode } from "./daemons.ts";

interface ServingPrimary {
  readonly osdNode: OsdNode;
  readonly since: number;
}

export class PrimaryChecker {
  readonly #reportViolation: (reason: string) => void;
  readonly #newestPrimary = new Map<string, ServingPrimary>();
  /** Number of requests that OSDs have handled, by message type. */
  readonly requestCounts = new Map<OsdMessage["type"], number>();

  constructor(reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
  }

  wrapHandler(
    osdNode: OsdNode,
    handler: TransportHandler<OsdMessage>,
  ): TransportHandler<OsdMessage> {
    return {
      receive: (received) => handler.receive(received),
      handleRequest: async (received, context) => {
        const response = await handler.handleRequest(received, context);
        const { message } = received;
        this.requestCounts.set(message.type, (this.requestCounts.get(message.type) ?? 0) + 1);
        if (message.type === "operate" && response.message.type !== "retarget") {
          this.#checkResponse(osdNode, message);
        }
        return response;
      },
    };
  }

  #checkResponse(osdNode: OsdNode, message: OsdMessage & { readonly type: "operate" }): void {
    const since = osdNode.running?.osd.pgs.get(message.pg)?.local.sameIntervalSince;
    if (since === undefined) return;
    const pg = formatPgId(message.pg);
    const newest = this.#newestPrimary.get(pg);
    if (newest === undefined || since >= newest.since)
      this.#newestPrimary.set(pg, { osdNode, since });
    else if (!isMutation(message.steps, OBJECT_CLASSES)) {
      const other = `osd.${newest.osdNode.osd} has served it since epoch ${newest.since}`;
      this.#reportViolation(
        `osd.${osdNode.osd} served a read in PG ${pg} as the primary of epoch ${since}; ${other}`,
      );
    }
  }
}
