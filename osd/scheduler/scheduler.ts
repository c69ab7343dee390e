/**
 * Throttles background work. Callers await `admit` before each work item, and the OSD reports
 * finished client operations. The policy is in background.ts.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { OsdSettings } from "../config/osd-config.ts";
import {
  admitNext,
  type BackgroundKind,
  type BackgroundLimits,
  type BackgroundState,
  cancelItem,
  chargeCost,
  createBackground,
  enqueueItem,
  recordClientOperation,
  setLimits,
} from "./background.ts";

/** Maximum queued items per kind. Each PG queues only a few, so reaching it indicates a bug. */
export const MAX_QUEUED_ITEMS = 10_000;

export type SchedulerSettings = Pick<
  OsdSettings,
  "backgroundShare" | "recoveryBandwidthMin" | "scrubBandwidthMax"
>;

type StartCallback = () => void;

export class Scheduler {
  readonly #clock: Clock;
  readonly #state: BackgroundState<StartCallback>;
  #timer: { readonly wakeAtMs: number; readonly timer: Timer } | undefined;

  constructor({
    clock,
    settings,
  }: { readonly clock: Clock; readonly settings: SchedulerSettings }) {
    this.#clock = clock;
    this.#state = createBackground(limitsOf(settings), clock.nowMs());
  }

  setSettings(settings: SchedulerSettings): void {
    setLimits(this.#state, limitsOf(settings), this.#clock.nowMs());
    this.#admitReady();
  }

  /** Records a client operation that finished on this OSD, as primary or replica. */
  recordClientOperation(bytes: number, latencyMs: number): void {
    recordClientOperation(this.#state, { bytes, latencyMs }, this.#clock.nowMs());
    if (this.#timer !== undefined) this.#admitReady();
  }

  /** Resolves when the work may start. Rejects with OVERLOADED or with the signal's reason. */
  admit(kind: BackgroundKind, bytes: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      if (this.waitingCount(kind) >= MAX_QUEUED_ITEMS) {
        throw new ClusterError(
          "OVERLOADED",
          `the ${kind} queue is full (${MAX_QUEUED_ITEMS} items)`,
        );
      }
      const cancel = (): void => {
        cancelItem(this.#state, { kind, item });
        reject(signal?.reason);
      };
      const item = (): void => {
        signal?.removeEventListener("abort", cancel);
        resolve();
      };
      signal?.addEventListener("abort", cancel, { once: true });
      enqueueItem(this.#state, { kind, bytes, item });
      this.#admitReady();
    });
  }

  /** Charges work that ran without admission because clients were waiting for it. */
  charge(kind: BackgroundKind, bytes: number): void {
    chargeCost(this.#state, { kind, bytes }, this.#clock.nowMs());
  }

  waitingCount(kind: BackgroundKind): number {
    return this.#state.queues.find((queue) => queue.kind === kind)?.waiting.length ?? 0;
  }

  /** Drops all queued items. Their promises never settle. */
  close(): void {
    this.#timer?.timer.cancel();
    this.#timer = undefined;
    for (const { waiting } of this.#state.queues) waiting.length = 0;
  }

  #admitReady(): void {
    const nowMs = this.#clock.nowMs();
    let next = admitNext(this.#state, nowMs);
    for (; next?.type === "admit"; next = admitNext(this.#state, nowMs)) next.item();
    if (next !== undefined) this.#wakeAt(next.untilMs, nowMs);
  }

  /**
   * Keeps an existing earlier timer: an early wakeup is cheaper than a new timer per client
   * operation.
   */
  #wakeAt(wakeAtMs: number, nowMs: number): void {
    if (this.#timer !== undefined && this.#timer.wakeAtMs <= wakeAtMs) return;
    this.#timer?.timer.cancel();
    const timer = this.#clock.after(wakeAtMs - nowMs, () => {
      this.#timer = undefined;
      this.#admitReady();
    });
    this.#timer = { wakeAtMs, timer };
  }
}

function limitsOf(settings: SchedulerSettings): BackgroundLimits {
  return {
    minShare: settings.backgroundShare,
    minBytesPerSecond: settings.recoveryBandwidthMin,
    maxScrubBytesPerSecond: settings.scrubBandwidthMax,
  };
}
