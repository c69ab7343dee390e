/**
 * Enforces a volume's rate limit on the clients of a block server (invariant B35).
 *
 * A read waits before it runs. A change runs at once, and its reply waits. Neither holds data while
 * it waits, so the server keeps reading its connections, and a limit never reorders writes.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import { Wakeup } from "../../cluster/base/waiters.ts";
import { RateLimiter } from "../../cluster/net/rate-limiter.ts";
import type { RateLimit, VolumeRecord } from "./record.ts";

/** Half of Linux's default timeout for SCSI and NBD requests. */
export const MAX_DELAY_MS = 15_000;

type LimitedVolume = Pick<VolumeRecord, "id" | "revision" | "rateLimit">;

export class Throttle {
  readonly #clock: Clock;
  readonly #waiting = new Set<Wakeup>();
  #limiter: RateLimiter;
  #limit: RateLimit | undefined;
  #revision = -1;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#limiter = new RateLimiter(clock);
  }

  get isLimited(): boolean {
    return this.#limit !== undefined;
  }

  /** Adopts the limit of a newer record. The waiting requests are charged again at the new rates. */
  update({ revision, rateLimit }: LimitedVolume): void {
    if (revision <= this.#revision) return;
    this.#revision = revision;
    const isUnchanged =
      rateLimit?.requestsPerSecond === this.#limit?.requestsPerSecond &&
      rateLimit?.bytesPerSecond === this.#limit?.bytesPerSecond;
    if (isUnchanged) return;
    this.#limit = rateLimit;
    this.#limiter = new RateLimiter(this.#clock);
    for (const wakeup of this.#waiting) wakeup.set();
  }

  /** Charges one request. Resolves once it is within the limit, or when `signal` aborts. */
  async wait(byteCount: number, signal: AbortSignal): Promise<void> {
    const deadlineMs = this.#clock.nowMs() + MAX_DELAY_MS;
    const wakeup = new Wakeup(this.#clock);
    this.#waiting.add(wakeup);
    let charged: RateLimiter | undefined;
    while (charged !== this.#limiter && !signal.aborted) {
      charged = this.#limiter;
      const delayMs = Math.max(
        this.#spend("requests", 1, this.#limit?.requestsPerSecond),
        this.#spend("bytes", byteCount, this.#limit?.bytesPerSecond),
      );
      if (delayMs > 0)
        await wakeup.wait(Math.min(delayMs, deadlineMs - this.#clock.nowMs()), signal);
    }
    this.#waiting.delete(wakeup);
  }

  #spend(bucket: string, amount: number, perSecond: number | undefined): number {
    if (!perSecond || amount === 0) return 0;
    // Without this bound, the debt of a deep queue would delay requests long after it has drained.
    if (this.#limiter.delayMs(bucket) >= MAX_DELAY_MS) return MAX_DELAY_MS;
    return this.#limiter.spend(bucket, amount, perSecond);
  }
}

/** Shares one throttle among a process's attachments to a volume and its snapshots. */
export class Throttles {
  readonly #clock: Clock;
  readonly #shared = new Map<string, { readonly throttle: Throttle; userCount: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The caller uses the throttle until `signal` aborts. */
  open(volume: LimitedVolume, signal: AbortSignal): Throttle {
    const { id } = volume;
    const shared = this.#shared.get(id) ?? { throttle: new Throttle(this.#clock), userCount: 0 };
    this.#shared.set(id, shared);
    shared.userCount += 1;
    signal.addEventListener("abort", () => {
      shared.userCount -= 1;
      if (shared.userCount === 0) this.#shared.delete(id);
    });
    shared.throttle.update(volume);
    return shared.throttle;
  }
}
