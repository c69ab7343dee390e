/**
 * Token buckets for the rate limits of users and volumes, kept as in the generic cell rate
 * algorithm: each use costs time, and a bucket is the instant at which all uses are paid for.
 */
import type { Clock } from "../base/clock.ts";

/** An idle bucket allows this much of its rate at once. */
const BURST_MS = 1_000;
const REPORT_INTERVAL_MS = 100;

export type RateUsage = readonly (readonly [bucket: string, costMs: number])[];

/** Connects the worker processes of one gateway, so that they enforce one limit together. */
export interface RatePeers {
  publish(usage: RateUsage): void;
  subscribe(listener: (usage: RateUsage) => void): void;
}

export class RateLimiter {
  readonly #clock: Clock;
  readonly #peers: RatePeers | undefined;
  /** Buckets exist only for configured limits, so clients cannot grow this. */
  readonly #paidAtMs = new Map<string, number>();
  readonly #unreportedMs = new Map<string, number>();

  constructor(clock: Clock, peers?: RatePeers) {
    this.#clock = clock;
    this.#peers = peers;
    peers?.subscribe((usage) => {
      for (const [bucket, costMs] of usage) this.#add(bucket, costMs);
    });
  }

  /** Returns the time until the uses so far are within the rate. */
  delayMs(bucket: string): number {
    return Math.max(0, (this.#paidAtMs.get(bucket) ?? -Infinity) - this.#clock.nowMs() - BURST_MS);
  }

  /** Records a use, and returns how long it must be delayed. */
  spend(bucket: string, amount: number, perSecond: number): number {
    const costMs = (1_000 * amount) / perSecond;
    this.#add(bucket, costMs);
    if (this.#peers !== undefined) {
      if (this.#unreportedMs.size === 0) this.#clock.after(REPORT_INTERVAL_MS, this.#report);
      this.#unreportedMs.set(bucket, (this.#unreportedMs.get(bucket) ?? 0) + costMs);
    }
    return this.delayMs(bucket);
  }

  #add(bucket: string, costMs: number): void {
    const fromMs = Math.max(this.#paidAtMs.get(bucket) ?? -Infinity, this.#clock.nowMs());
    this.#paidAtMs.set(bucket, fromMs + costMs);
  }

  readonly #report = (): void => {
    this.#peers?.publish([...this.#unreportedMs]);
    this.#unreportedMs.clear();
  };
}
