/**
 * Checks read leases (invariant O2): once the primary of a newer interval has responded to a
 * client, no older primary may serve a read. An older primary may still acknowledge a write that
 * all replicas committed before the interval changed.
 */

import { formatPgId } from "../../../cluster/map/pg-id.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { isMutation } from "../../../osd/op/plan.ts";
import type { OsdMessage } from "../../../osd/pg/message/peer-messages.ts";
import type { OsdNode } from "./daemons.ts";

interface ServingPrimary {
  readonly osdNode: OsdNode;
  readonly since: number;
  readonly pg: string;
}

export class PrimaryChecker {
  readonly #reportViolation: (reason: string) => void;
  /** How often an object was served by another PG than before. */
  splitCount = 0;
  /** By PG and by object name. */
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
        if (
          message.type === "operate" &&
          !["retarget", "backoff"].includes(response.message.type)
        ) {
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
    // After a split, only the object links the parent's primary to the child's.
    const newestOfObject = this.#newestPrimary.get(message.object);
    const [newest] = [this.#newestPrimary.get(pg), newestOfObject].filter(
      (each) => each !== undefined && each.since > since,
    );
    if (newest === undefined) {
      this.splitCount += Number(newestOfObject !== undefined && newestOfObject.pg !== pg);
      for (const key of [pg, message.object]) this.#newestPrimary.set(key, { osdNode, since, pg });
    } else if (!isMutation(message.steps, OBJECT_CLASSES)) {
      const other = `osd.${newest.osdNode.osd} has served it since epoch ${newest.since}`;
      this.#reportViolation(
        `osd.${osdNode.osd} served a read in PG ${pg} as the primary of epoch ${since}; ${other}`,
      );
    }
  }
}
