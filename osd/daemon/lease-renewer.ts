/**
 * Requests read leases from replicas (invariant O2).
 *
 * Only reads renew a lease. A read in the second half of a lease requests the next one in the
 * background, so frequent reads never wait. A rare read, such as a job's poll, waits for one round
 * trip, and causes no messages afterwards.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import type { OsdMessageOf } from "../pg/message/peer-messages.ts";
import { LEASE_MS, type LeaseTable } from "./leases.ts";

export const RENEW_MS = LEASE_MS / 2;

export interface LeaseRenewerOptions {
  readonly leases: LeaseTable;
  readonly clock: Pick<Clock, "nowMs">;
  /** Resolves with undefined unless the OSD grants a lease within `timeoutMs`. Never rejects. */
  readonly request: (osd: OsdId, timeoutMs: number) => Promise<OsdMessageOf<"leased"> | undefined>;
}

export class LeaseRenewer {
  readonly #options: LeaseRenewerOptions;
  readonly #inFlight = new Map<OsdId, Promise<void>>();
  readonly #requestedAtMs = new Map<OsdId, number>();

  constructor(options: LeaseRenewerOptions) {
    this.#options = options;
  }

  /** Returns `LeaseTable.untilMs` for a read, and renews the leases if they end soon. */
  use(members: readonly OsdId[], epochs: { since: Epoch; mapEpoch: Epoch }): number {
    const { leases, clock } = this.#options;
    const untilMs = leases.untilMs(members, epochs);
    if (untilMs - clock.nowMs() <= RENEW_MS) this.#renewAhead(members);
    return untilMs;
  }

  /** Resolves when every member has responded or timed out. */
  async renew(members: readonly OsdId[]): Promise<void> {
    await Promise.all(members.map((osd) => this.#renewOne(osd)));
  }

  /** Asks each member at most once per RENEW_MS, even if its newest lease is not usable yet. */
  #renewAhead(members: readonly OsdId[]): void {
    const nowMs = this.#options.clock.nowMs();
    for (const osd of members) {
      const requestedAtMs = this.#requestedAtMs.get(osd) ?? Number.NEGATIVE_INFINITY;
      if (nowMs - requestedAtMs >= RENEW_MS) void this.#renewOne(osd);
    }
  }

  /** Joins the request that is in flight, if there is one. */
  #renewOne(osd: OsdId): Promise<void> {
    return this.#inFlight.getOrInsertComputed(osd, () =>
      this.#request(osd).finally(() => this.#inFlight.delete(osd)),
    );
  }

  async #request(osd: OsdId): Promise<void> {
    const { leases, clock, request } = this.#options;
    const requestedAtMs = clock.nowMs();
    this.#requestedAtMs.set(osd, requestedAtMs);
    const response = await request(osd, RENEW_MS);
    if (response !== undefined) leases.recordLease(osd, requestedAtMs, response);
  }
}
