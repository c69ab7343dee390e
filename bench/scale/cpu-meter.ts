/**
 * Attributes the CPU time of one process to the daemons that are simulated in it.
 *
 * The scheduler runs one event at a time, together with the promise callbacks that follow from it.
 * An event is charged to the owner of the clock or network interface that delivered it. Garbage
 * collection is charged to the event that it interrupts.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { Scheduler } from "../../test/sim/engine/scheduler.ts";

export type Owner = "controller" | "balancer" | "osd" | "model";

export interface CpuUsage {
  totalMs: number;
  longestEventMs: number;
  /** CPU time by simulated second. */
  readonly bySecond: Map<number, number>;
}

const START_WALL_MS = Date.UTC(2026, 0, 1);

export class CpuMeter {
  readonly #scheduler: Scheduler;
  #usages = createUsages();
  #owner: Owner = "model";
  #switchedAtMs = processCpuMs();

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Charges the rest of the current event to `owner`. */
  switchTo(owner: Owner): void {
    if (owner === this.#owner) return;
    const atMs = processCpuMs();
    const usedMs = atMs - this.#switchedAtMs;
    const usage = this.#usages[this.#owner];
    const second = Math.floor(this.#scheduler.nowMs / 1_000);
    usage.totalMs += usedMs;
    usage.longestEventMs = Math.max(usage.longestEventMs, usedMs);
    usage.bySecond.set(second, (usage.bySecond.get(second) ?? 0) + usedMs);
    this.#owner = owner;
    this.#switchedAtMs = atMs;
  }

  /** Returns the usage since the previous call. */
  take(): Readonly<Record<Owner, CpuUsage>> {
    const usages = this.#usages;
    this.#usages = createUsages();
    return usages;
  }

  /** Returns a function that runs callbacks at the expense of `owner`. */
  runnerFor(owner: Owner): (callback: () => void) => void {
    return (callback) => {
      this.switchTo(owner);
      callback();
    };
  }

  clockFor(owner: Owner): Clock {
    const scheduler = this.#scheduler;
    const run = this.runnerFor(owner);
    return {
      nowMs: () => scheduler.nowMs,
      wallMs: () => START_WALL_MS + Math.floor(scheduler.nowMs),
      after: (delayMs, callback) => scheduler.after(delayMs, () => run(callback)),
      soon: (callback) => void scheduler.after(0, () => run(callback)),
    };
  }
}

function createUsages(): Record<Owner, CpuUsage> {
  const unused = (): CpuUsage => ({ totalMs: 0, longestEventMs: 0, bySecond: new Map() });
  return { controller: unused(), balancer: unused(), osd: unused(), model: unused() };
}

function processCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}
