/**
 * The `/readyz/recovered` probe, which paces a rolling restart. An OSD is up well before its PGs
 * have recovered the writes that it missed. Stopping the next OSD at that point could take those PGs
 * below min_size.
 *
 * Only primaries know the state of a PG, so the probe asks the controller. Once it has passed, it
 * keeps passing for as long as the OSD stays up. Otherwise one stopped OSD would make all its peers
 * fail the probe too.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { formatPgState, isInState, pgState } from "../../cluster/map/pg-state.ts";
import { MAX_PG_PAGE_SIZE, type PgRow } from "../../cluster/message/query.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";

const QUERY_TIMEOUT_MS = 2_000;
const UNRECOVERED = pgState("degraded", "undersized", "stale");

export interface RecoveryProbeOptions {
  readonly osd: OsdId;
  readonly controller: Pick<ControllerClient, "request">;
  /** The epoch in which the OSD was last marked up, or undefined while it is down. */
  readonly upFrom: () => Epoch | undefined;
  readonly hasPgs: () => boolean;
}

export class RecoveryProbe {
  readonly #options: RecoveryProbeOptions;
  #recoveredUpFrom: Epoch | undefined;
  /** Shared by concurrent requests, because the HTTP port is not authenticated. */
  #check: Promise<string | undefined> | undefined;

  constructor(options: RecoveryProbeOptions) {
    this.#options = options;
  }

  /** Resolves with the reason why the probe fails, or with undefined if it passes. */
  async whyNotRecovered(): Promise<string | undefined> {
    const upFrom = this.#options.upFrom();
    if (upFrom === undefined) return "the OSD is not up in the cluster map";
    if (upFrom === this.#recoveredUpFrom) return undefined;
    this.#check ??= this.#checkPgs(upFrom).finally(() => {
      this.#check = undefined;
    });
    return await this.#check.catch((error: unknown) => {
      if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
      return `cannot query the controller: ${error.message}`;
    });
  }

  async #checkPgs(upFrom: Epoch): Promise<string | undefined> {
    const { osd, controller, hasPgs } = this.#options;
    const filter = { osd, states: 0, unknown: false };
    let after: PgId | undefined;
    do {
      const query = { type: "queryPgs", filter, after, limit: MAX_PG_PAGE_SIZE } as const;
      const response = await controller.request(query, { timeoutMs: QUERY_TIMEOUT_MS });
      if (response.type !== "pgs") return "the controller is not ready";
      // An OSD can see the epoch of its boot before the controller has applied it.
      if (response.rows.length === 0 && hasPgs()) return "the controller lists no PGs for this OSD";
      for (const row of response.rows) {
        const problem = describeUnrecovered(row, upFrom);
        if (problem !== undefined) return `PG ${formatPgId(row.pg)} ${problem}`;
      }
      after = response.next;
    } while (after !== undefined);
    this.#recoveredUpFrom = upFrom;
    return undefined;
  }
}

function describeUnrecovered({ state, reportEpoch }: PgRow, upFrom: Epoch): string | undefined {
  if (reportEpoch < upFrom) return "has not been reported since the OSD came up";
  const isRecovered = isInState(state, "active") && (state & UNRECOVERED) === 0;
  return isRecovered ? undefined : `is ${formatPgState(state)}`;
}
