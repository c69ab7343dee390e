/** Bounded caches. */
import type { Clock } from "./clock.ts";

interface CacheLimits<Value> {
  readonly ttlMs: number;
  /** Maximum total size of the entries. The oldest are evicted. */
  readonly maxSize: number;
  /** The size of a value, 1 by default. Required if a client can make values large. */
  readonly sizeOf?: (value: Value) => number;
}

/** A bounded cache of lookups that expire. Concurrent callers share a lookup; failures are dropped. */
export class PromiseCache<Value> {
  /** In order of expiry. */
  readonly #entries = new Map<string, { value: Promise<Value>; untilMs: number; size: number }>();
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #limits: CacheLimits<Value>;
  #size = 0;

  constructor(clock: Pick<Clock, "nowMs">, limits: CacheLimits<Value>) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /** The TTL runs from the start of the lookup, so it bounds how stale the value can be. */
  get(key: string, load: () => Promise<Value>): Promise<Value> {
    const nowMs = this.#clock.nowMs();
    const cached = this.#entries.get(key);
    if (cached !== undefined && nowMs < cached.untilMs) return cached.value;
    const entry = { value: load(), untilMs: nowMs + this.#limits.ttlMs, size: 0 };
    const resize = (size = 1): void => {
      if (this.#entries.get(key) !== entry) return;
      this.#size += size - entry.size;
      entry.size = size;
      for (const [oldest, { untilMs }] of this.#entries) {
        if (nowMs < untilMs && this.#size <= this.#limits.maxSize) break;
        this.delete(oldest);
      }
    };
    this.delete(key);
    this.#entries.set(key, entry);
    resize();
    entry.value.then(
      (value) => resize(this.#limits.sizeOf?.(value)),
      () => this.delete(key),
    );
    return entry.value;
  }

  delete(key: string): void {
    this.#size -= this.#entries.get(key)?.size ?? 0;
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
