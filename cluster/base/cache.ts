/** Bounded caches, which are emptied when they are full. */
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

const MAX_MEMOIZED_KEYS = 256;
const MAX_KEY_LENGTH = 1_024;

/**
 * Caches a pure function of a string, for inputs that repeat from one request to the next. The
 * cache is bounded, so the input may be untrusted. Callers must not modify the result.
 */
export function memoize<T>(compute: (key: string) => T): (key: string) => T {
  const cache = new Map<string, T>();
  return (key) => {
    const cached = cache.get(key);
    if (cached !== undefined) return cached;
    const value = compute(key);
    if (cache.size >= MAX_MEMOIZED_KEYS) cache.clear();
    if (key.length <= MAX_KEY_LENGTH) cache.set(key, value);
    return value;
  };
}
