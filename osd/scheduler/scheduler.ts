/**
 * Shell: whoever has background work to do asks here before each piece of it, and waits until it may go on; what clients were
 * served is told here. The decisions are background.ts's.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { OsdSettings } from "../daemon/osd-config.ts";
import {
  askForPiece,
  type BackgroundKind,
  type BackgroundLimits,
  type BackgroundState,
  clientServed,
  createBackground,
  limit,
  nextPiece,
  spend,
  withdrawPiece,
} from "./background.ts";

/** Of one kind. Each PG has a few at most, so more are a bug of whoever asks, or an OSD with far too many PGs. */
export const WAITING_MAX = 10_000;

export type SchedulerSettings = Pick<
  OsdSettings,
  "backgroundShare" | "recoveryBandwidthMin" | "scrubBandwidthMax"
>;

type Go = () => void;

export class Scheduler {
  readonly #clock: Clock;
  readonly #state: BackgroundState<Go>;
  #timer: { readonly timeMs: number; readonly timer: Timer } | undefined;

  constructor({
    clock,
    settings,
  }: { readonly clock: Clock; readonly settings: SchedulerSettings }) {
    this.#clock = clock;
    this.#state = createBackground(limitsOf(settings), clock.nowMs());
  }

  /** Takes effect at once. */
  setSettings(settings: SchedulerSettings): void {
    limit(this.#state, limitsOf(settings), this.#clock.nowMs());
    this.#turn();
  }

  /** An operation of a client is done here, as the primary or for one. */
  served(bytes: number, latencyMs: number): void {
    clientServed(this.#state, { bytes, latencyMs }, this.#clock.nowMs());
    if (this.#timer !== undefined) this.#turn();
  }

  /** Resolves when a piece of such a size may go. Rejects with OVERLOADED if too many wait, and with the signal's reason. */
  admit(kind: BackgroundKind, bytes: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      if (this.waitingCount(kind) >= WAITING_MAX) {
        throw new ClusterError("OVERLOADED", `${WAITING_MAX} pieces of ${kind} wait to go on`);
      }
      const giveUp = (): void => {
        withdrawPiece(this.#state, { kind, piece });
        reject(signal?.reason);
      };
      const piece = (): void => {
        signal?.removeEventListener("abort", giveUp);
        resolve();
      };
      signal?.addEventListener("abort", giveUp, { once: true });
      askForPiece(this.#state, { kind, bytes, piece });
      this.#turn();
    });
  }

  /** A piece of such a size went without asking: somebody waits for what it holds up. */
  spent(kind: BackgroundKind, bytes: number): void {
    spend(this.#state, { kind, bytes }, this.#clock.nowMs());
  }

  waitingCount(kind: BackgroundKind): number {
    return this.#state.lanes.find((lane) => lane.kind === kind)?.waiting.length ?? 0;
  }

  /** Nothing that waits goes on any more. */
  close(): void {
    this.#timer?.timer.cancel();
    this.#timer = undefined;
    for (const { waiting } of this.#state.lanes) waiting.length = 0;
  }

  #turn(): void {
    const nowMs = this.#clock.nowMs();
    let next = nextPiece(this.#state, nowMs);
    for (; next?.type === "go"; next = nextPiece(this.#state, nowMs)) next.piece();
    if (next !== undefined) this.#lookAt(next.untilMs, nowMs);
  }

  /** Looking too early costs a look; a new timer for each operation of a client would cost more. */
  #lookAt(timeMs: number, nowMs: number): void {
    if (this.#timer !== undefined && this.#timer.timeMs <= timeMs) return;
    this.#timer?.timer.cancel();
    const timer = this.#clock.after(timeMs - nowMs, () => {
      this.#timer = undefined;
      this.#turn();
    });
    this.#timer = { timeMs, timer };
  }
}

function limitsOf(settings: SchedulerSettings): BackgroundLimits {
  return {
    shareMin: settings.backgroundShare,
    bytesPerSecondMin: settings.recoveryBandwidthMin,
    scrubBytesPerSecondMax: settings.scrubBandwidthMax,
  };
}
