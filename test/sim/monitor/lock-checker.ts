/**
 * Checks mutual exclusion of the lock recipe. A holder that loses its session must be disconnected
 * before another client acquires the lock (invariant M7).
 *
 * A paused client cannot notice the disconnection. Each holder therefore runs a heartbeat timer,
 * and one that misses a heartbeat is exempt.
 */
import type { Clock } from "../../../cluster/base/clock.ts";
import type { SessionStatus } from "../../../cluster/zookeeper/client/session-state.ts";
import type { Scheduler } from "../engine/scheduler.ts";

const HEARTBEAT_MS = 20;
const MAX_HEARTBEAT_GAP_MS = 100;
/** Allowance for clock drift: 5,000 ppm on both sides, over the longest session timeout. */
const TOLERANCE_MS = 60;

interface Holder {
  readonly name: string;
  readonly status: () => SessionStatus;
  readonly heartbeat: { lastAtMs: number; hasStopped: boolean };
}

export class LockChecker {
  readonly #reportViolation: (reason: string) => void;
  readonly #scheduler: Scheduler;
  readonly #holders = new Map<string, Holder>();
  readonly #acquiring = new Set<string>();
  acquiredCount = 0;

  constructor(scheduler: Scheduler, reportViolation: (reason: string) => void) {
    this.#scheduler = scheduler;
    this.#reportViolation = reportViolation;
  }

  acquired(name: string, status: () => SessionStatus, clock: Clock): void {
    this.acquiredCount += 1;
    const heartbeat = { lastAtMs: this.#scheduler.nowMs, hasStopped: false };
    const holder = { name, status, heartbeat };
    this.#holders.set(name, holder);
    this.#heartbeat(holder, clock);
    const rivals = [...this.#holders.values()].filter((other) => other !== holder);
    this.#scheduler.after(TOLERANCE_MS, () => {
      for (const rival of rivals) this.#checkExclusion(holder, rival);
    });
  }

  released(name: string): void {
    this.#holders.delete(name);
    this.#acquiring.delete(name);
  }

  /** A session makes only one attempt to lock at a time. */
  isAcquiring(name: string): boolean {
    return this.#acquiring.has(name);
  }

  acquiring(name: string): void {
    this.#acquiring.add(name);
  }

  #checkExclusion(holder: Holder, rival: Holder): void {
    if (this.#believesItHolds(holder) && this.#believesItHolds(rival)) {
      this.#reportViolation(`${holder.name} and ${rival.name} both hold the lock`);
    }
  }

  #believesItHolds({ name, status, heartbeat }: Holder): boolean {
    const isHolding = this.#holders.get(name)?.heartbeat === heartbeat;
    const isAlive =
      !heartbeat.hasStopped && this.#scheduler.nowMs - heartbeat.lastAtMs < MAX_HEARTBEAT_GAP_MS;
    return isHolding && isAlive && status() === "connected";
  }

  #heartbeat(holder: Holder, clock: Clock): void {
    const { name, heartbeat } = holder;
    if (this.#scheduler.nowMs - heartbeat.lastAtMs > MAX_HEARTBEAT_GAP_MS)
      heartbeat.hasStopped = true;
    heartbeat.lastAtMs = this.#scheduler.nowMs;
    if (this.#holders.get(name) !== holder) return;
    clock.after(HEARTBEAT_MS, () => this.#heartbeat(holder, clock));
  }
}
