const MAX_ENTRIES = 256;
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
    if (cache.size >= MAX_ENTRIES) cache.clear();
    if (key.length <= MAX_KEY_LENGTH) cache.set(key, value);
    return value;
  };
}
