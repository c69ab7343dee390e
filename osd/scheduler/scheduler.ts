/**
 * Divides an OSD's time between clients and background work. It has the role of Ceph's mClock
 * scheduler, but measures time instead of bytes, so it need not know how fast the disk is.
 *
 * Client operations are never delayed. Background work runs in short turns, with a queue for each
 * kind. While clients are active, a queue runs one turn at a time, and then rests in proportion to
 * the turn's duration and to the client load. Otherwise it runs several turns at once and never rests.
 *
 * Client load is estimated from latency. By Little's law, total operation time divided by elapsed
 * time is the mean number of operations in flight; below 1, it approximates utilization.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import type { OsdSettings } from "../config/osd-config.ts";

/**
 * Divides the length of a rest. "backfill" moves data that has all its copies, "recovery" restores
 * lost copies, and "critical" does so for data that would not survive another failure.
 */
const WEIGHTS = { critical: 36, recovery: 6, backfill: 4, verify: 2, scrub: 1, trim: 1 } as const;
export type BackgroundKind = keyof typeof WEIGHTS;
export const BACKGROUND_KINDS = Object.keys(WEIGHTS) as readonly BackgroundKind[];

/** Fixed cost of an operation (seek, sync, metadata), in bytes. */
export const OPERATION_COST_BYTES = 64 << 10;
/** Time constant of the moving average of client load. */
const LOAD_DECAY_MS = 500;
/** Clients count as idle up to this mean number of operations in flight. */
const IDLE_LOAD = 0.1;
/** Concurrent turns of one kind while clients are idle. */
export const MAX_TURNS = 8;
/** A turn expires after this long, so that a PG that waits for a peer does not hold up the others. */
export const MAX_TURN_MS = 3_000;
/** A scrub may start a turn this late without losing any of its bandwidth. */
const MAX_SCRUB_LATENESS_MS = 250;
/** Disk verification starts this much before or after a scrub would, so that they take turns. */
const VERIFY_OFFSET_MS = 50;

export type SchedulerSettings = Pick<OsdSettings, "backgroundShare" | "scrubBandwidthMax">;

export interface Turn {
  /** Whether clients were active when the turn began. */
  readonly hasClients: boolean;
  /** Idempotent. */
  readonly end: () => void;
}

interface Queue {
  readonly kind: BackgroundKind;
  /** In arrival order. Each PG has at most one entry. */
  readonly waiting: Set<(turn: Turn) => void>;
  /** The expiry timer of each running turn. */
  readonly running: Set<Timer>;
  restUntilMs: number;
  wakeup?: Timer;
}

export class Scheduler {
  readonly #clock: Clock;
  readonly #queues = new Map<BackgroundKind, Queue>();
  #settings: SchedulerSettings;
  /** Client load at `#loadAtMs`. Capped at 1, so that it decays quickly. */
  #load = 0;
  #loadAtMs = 0;
  #nextScrubAtMs = 0;
  #lastCappedKind: BackgroundKind | undefined;

  constructor(options: { readonly clock: Clock; readonly settings: SchedulerSettings }) {
    this.#clock = options.clock;
    this.#settings = options.settings;
  }

  /** Also clears the delays that were computed from the old settings. */
  setSettings(settings: SchedulerSettings): void {
    this.#settings = settings;
    this.#nextScrubAtMs = 0;
    for (const queue of this.#queues.values()) {
      queue.restUntilMs = 0;
      this.#admitReady(queue);
    }
  }

  /** Records a client operation that finished on this OSD, as primary or replica. */
  recordClientOperation(latencyMs: number): void {
    const nowMs = this.#clock.nowMs();
    this.#load = Math.min(1, this.#loadAt(nowMs) + latencyMs / LOAD_DECAY_MS);
    this.#loadAtMs = nowMs;
  }

  /** Counts bytes against `scrub-bandwidth-max`, which applies even when clients are idle. */
  recordScrub(bytes: number): void {
    const { scrubBandwidthMax } = this.#settings;
    if (scrubBandwidthMax === 0) return;
    const fromMs = Math.max(this.#nextScrubAtMs, this.#clock.nowMs() - MAX_SCRUB_LATENESS_MS);
    this.#nextScrubAtMs = fromMs + (1_000 * bytes) / scrubBandwidthMax;
  }

  /** Waits for a turn, which the caller must end. Rejects with the signal's reason. */
  admit(kind: BackgroundKind, signal?: AbortSignal): Promise<Turn> {
    const queue = this.#queues.get(kind) ?? this.#addQueue(kind);
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const cancel = (): void => {
        queue.waiting.delete(start);
        reject(signal?.reason);
      };
      const start = (turn: Turn): void => {
        signal?.removeEventListener("abort", cancel);
        resolve(turn);
      };
      signal?.addEventListener("abort", cancel, { once: true });
      queue.waiting.add(start);
      this.#admitReady(queue);
    });
  }

  waitingCount(kind: BackgroundKind): number {
    return this.#queues.get(kind)?.waiting.size ?? 0;
  }

  /** Drops all queued work. Its promises never settle. */
  close(): void {
    for (const { waiting, running, wakeup } of this.#queues.values()) {
      waiting.clear();
      for (const timer of [...running, wakeup]) timer?.cancel();
    }
  }

  #addQueue(kind: BackgroundKind): Queue {
    const queue: Queue = { kind, waiting: new Set(), running: new Set(), restUntilMs: 0 };
    this.#queues.set(kind, queue);
    return queue;
  }

  #admitReady(queue: Queue): void {
    queue.wakeup?.cancel();
    const nowMs = this.#clock.nowMs();
    const hasClients = this.#loadAt(nowMs) > IDLE_LOAD;
    for (const start of queue.waiting) {
      if (queue.running.size >= (hasClients ? 1 : MAX_TURNS)) return;
      // A rest ends early if the clients leave, so check the load again meanwhile.
      const restMs = hasClients ? Math.min(queue.restUntilMs - nowMs, LOAD_DECAY_MS) : 0;
      const delayMs = Math.max(restMs, this.#cappedUntilMs(queue.kind) - nowMs);
      if (delayMs >= 1) {
        queue.wakeup = this.#clock.after(delayMs, () => this.#admitReady(queue));
        return;
      }
      queue.waiting.delete(start);
      if (queue.kind === "scrub") this.recordScrub(OPERATION_COST_BYTES);
      if (queue.kind === "scrub" || queue.kind === "verify") this.#lastCappedKind = queue.kind;
      start({ hasClients, end: this.#startTurn(queue, nowMs) });
    }
  }

  /** Scrubs and disk verification share `scrub-bandwidth-max`. */
  #cappedUntilMs(kind: BackgroundKind): number {
    if (kind !== "verify") return kind === "scrub" ? this.#nextScrubAtMs : 0;
    return this.#nextScrubAtMs + (this.#lastCappedKind === "scrub" ? -1 : 1) * VERIFY_OFFSET_MS;
  }

  /** Returns the function that ends the turn. */
  #startTurn(queue: Queue, startMs: number): () => void {
    const finish = (): void => {
      const nowMs = this.#clock.nowMs();
      const { backgroundShare: share } = this.#settings;
      const restRatio = (this.#loadAt(nowMs) * (1 - share)) / (share * WEIGHTS[queue.kind]);
      // A rest that was too short for a timer is carried over.
      const owedMs = Math.min(1, Math.max(0, queue.restUntilMs - startMs));
      queue.restUntilMs = nowMs + owedMs + restRatio * Math.min(nowMs - startMs, MAX_TURN_MS);
      this.#admitReady(queue);
    };
    const end = (): void => {
      expiry.cancel();
      if (queue.running.delete(expiry)) finish();
    };
    const expiry = this.#clock.after(MAX_TURN_MS, end);
    queue.running.add(expiry);
    return end;
  }

  #loadAt(nowMs: number): number {
    return this.#load * Math.exp((this.#loadAtMs - nowMs) / LOAD_DECAY_MS);
  }
}
