/**
 * Sends the reads that bypass the primary, limits their number per OSD, and decides when one is late
 * enough to be hedged.
 *
 * A request that has been sent is never cancelled: its response shows that a stalled OSD works again.
 */
import type { Clock } from "../cluster/base/clock.ts";
import { isClusterError } from "../cluster/base/error.ts";
import type { OsdId } from "../cluster/base/ids.ts";
import type { ClientMessage } from "../cluster/message/osd-op.ts";
import type { InboundMessage, Transport } from "../cluster/net/transport.ts";
import type { OsdRoutes } from "./routing.ts";

/** A quarter of the requests that an OSD handles per connection, which index operations share. */
export const MAX_FRAGMENT_READS_PER_OSD = 64;
const MIN_HEDGE_DELAY_MS = 20;
const MAX_HEDGE_DELAY_MS = 2_000;
/** Each response earns this fraction of a hedge. */
const HEDGE_RATE = 0.02;
export const MAX_HEDGE_BURST = 10;
/** A request is hedged without credit after this time, or after four hedge delays if that is longer. */
const STUCK_MS = 1_000;

export interface FragmentRequest {
  readonly osd: OsdId;
  readonly message: Extract<ClientMessage, { readonly type: "readFragment" | "readReplica" }>;
  readonly startedAtMs: number;
  readonly deadlineMs: number;
  /** Receives undefined if the request failed. */
  readonly onDone: (response: InboundMessage<ClientMessage> | undefined) => void;
}

export interface FragmentRequestsOptions {
  readonly transport: Pick<Transport<ClientMessage>, "request">;
  readonly routes: Pick<OsdRoutes, "resolvePeer">;
  readonly clock: Clock;
}

class OsdQueue {
  readonly waiting = new Set<FragmentRequest>();
  inFlight = 0;
  respondedAtMs = -Infinity;
  isStalled = false;
}

export class FragmentRequests {
  readonly #options: FragmentRequestsOptions;
  readonly #queues = new Map<OsdId, OsdQueue>();
  /** Smoothed latency and its deviation, as for TCP's retransmission timer (RFC 6298). */
  #latencyMs = 50;
  #deviationMs = 25;
  #hedgeCredit = MAX_HEDGE_BURST;

  constructor(options: FragmentRequestsOptions) {
    this.#options = options;
  }

  get hedgeDelayMs(): number {
    const delayMs = 2 * this.#latencyMs + 4 * this.#deviationMs;
    return Math.min(Math.max(delayMs, MIN_HEDGE_DELAY_MS), MAX_HEDGE_DELAY_MS);
  }

  /** Whether the OSD has not responded since a request that failed or was hedged. */
  isStalled(osd: OsdId): boolean {
    return this.#queueOf(osd).isStalled;
  }

  needsProbe(osd: OsdId): boolean {
    const { isStalled, inFlight } = this.#queueOf(osd);
    return isStalled && inFlight === 0;
  }

  send(request: FragmentRequest): void {
    const queue = this.#queueOf(request.osd);
    if (queue.inFlight < MAX_FRAGMENT_READS_PER_OSD) void this.#run(queue, request);
    else queue.waiting.add(request);
  }

  /** Drops a request unless it has been sent. */
  withdraw(request: FragmentRequest): void {
    this.#queueOf(request.osd).waiting.delete(request);
  }

  /** Returns true if the caller should now read from other OSDs instead. */
  tryHedge({ osd, startedAtMs }: FragmentRequest): boolean {
    const queue = this.#queueOf(osd);
    if (queue.isStalled) return true;
    const ageMs = this.#options.clock.nowMs() - startedAtMs;
    if (ageMs < Math.max(STUCK_MS, 4 * this.hedgeDelayMs)) {
      if (ageMs < this.hedgeDelayMs || this.#hedgeCredit < 1) return false;
      this.#hedgeCredit -= 1;
    }
    queue.isStalled = queue.respondedAtMs <= startedAtMs;
    return true;
  }

  async #run(queue: OsdQueue, request: FragmentRequest): Promise<void> {
    const { transport, routes, clock } = this.#options;
    const { osd, message, startedAtMs, deadlineMs } = request;
    const send = (allowsUnverified: boolean) => {
      const options = { timeoutMs: Math.max(1, deadlineMs - clock.nowMs()) };
      return transport.request(routes.resolvePeer(osd), { message, allowsUnverified }, options);
    };
    let response: InboundMessage<ClientMessage> | undefined;
    queue.inFlight += 1;
    try {
      // The OSD repairs its copy only if its own verification fails (invariant D18).
      response = await send(true).catch((error: unknown) => {
        if (isClusterError(error, "STORE_CORRUPT")) return send(false);
        throw error;
      });
      queue.respondedAtMs = clock.nowMs();
      if (response.payload.byteLength > 0) this.#recordLatency(clock.nowMs() - startedAtMs);
    } catch (error) {
      if (!isClusterError(error)) throw error;
    }
    queue.inFlight -= 1;
    queue.isStalled = response === undefined;
    const [next] = queue.waiting;
    if (next !== undefined && queue.waiting.delete(next)) this.send(next);
    request.onDone(response);
  }

  #recordLatency(sampleMs: number): void {
    // The cap limits the effect of a response from an OSD that was paused.
    const errorMs = Math.min(sampleMs, 2 * this.hedgeDelayMs) - this.#latencyMs;
    this.#latencyMs += errorMs / 16;
    this.#deviationMs += (Math.abs(errorMs) - this.#deviationMs) / 16;
    this.#hedgeCredit = Math.min(this.#hedgeCredit + HEDGE_RATE, MAX_HEDGE_BURST);
  }

  #queueOf(osd: OsdId): OsdQueue {
    const queue = this.#queues.get(osd) ?? new OsdQueue();
    this.#queues.set(osd, queue);
    return queue;
  }
}
