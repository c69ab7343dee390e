import type { Clock } from "./clock.ts";

/** A bounded cache of lookups that expire. Concurrent callers share a lookup; failures are dropped. */
export class PromiseCache<Value> {
  readonly #entries = new Map<string, { value: Promise<Value>; expiresAtMs: number }>();
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #ttlMs: number;
  readonly #maxSize: number;

  constructor(clock: Pick<Clock, "nowMs">, { ttlMs, maxSize }: { ttlMs: number; maxSize: number }) {
    this.#clock = clock;
    this.#ttlMs = ttlMs;
    this.#maxSize = maxSize;
  }

  /** The TTL runs from the start of the lookup, so it bounds how stale the value can be. */
  get(key: string, load: () => Promise<Value>): Promise<Value> {
    const nowMs = this.#clock.nowMs();
    const cached = this.#entries.get(key);
    if (cached !== undefined && nowMs < cached.expiresAtMs) return cached.value;
    if (this.#entries.size >= this.#maxSize) this.#entries.clear();
    const value = load();
    this.#entries.set(key, { value, expiresAtMs: nowMs + this.#ttlMs });
    value.catch(() => this.delete(key));
    return value;
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }
}
