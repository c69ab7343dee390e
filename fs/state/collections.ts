/** The indexes and counters that the state table is built from. */

const NO_VALUES: ReadonlySet<never> = new Set();

/** Converts an opaque value into a map key. The key does not retain the request's buffer. */
export function toKey(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
}

export function fromKey(key: string): Uint8Array {
  return Buffer.from(key, "latin1");
}

export class MultiMap<K, V> {
  readonly #sets = new Map<K, Set<V>>();

  get(key: K): ReadonlySet<V> {
    return this.#sets.get(key) ?? NO_VALUES;
  }

  add(key: K, value: V): void {
    this.#sets.set(key, (this.#sets.get(key) ?? new Set<V>()).add(value));
  }

  delete(key: K, value: V): void {
    const values = this.#sets.get(key);
    if (values?.delete(value) && values.size === 0) this.#sets.delete(key);
  }
}

export interface BudgetLimits {
  readonly max: number;
  readonly maxPerHost: number;
  /** The last quarter of `max` is reserved for hosts that use no more than this. */
  readonly reservePerHost: number;
}

/** Counts a resource that hosts share, so that a few of them cannot exhaust it. */
export class HostBudget {
  readonly #limits: BudgetLimits;
  readonly #usedByHost = new Map<string, number>();
  #used = 0;

  constructor(limits: BudgetLimits) {
    this.#limits = limits;
  }

  get used(): number {
    return this.#used;
  }

  /** Returns the limit that `amount` would exceed, if any. */
  findShortage(host: string, amount: number, mayUseReserve = false): "host" | "server" | undefined {
    const { max, maxPerHost, reservePerHost } = this.#limits;
    const usedByHost = (this.#usedByHost.get(host) ?? 0) + amount;
    if (usedByHost > maxPerHost) return "host";
    const limit = mayUseReserve || usedByHost <= reservePerHost ? max : max * 0.75;
    return this.#used + amount > limit ? "server" : undefined;
  }

  /** A negative amount releases the resource. */
  charge(host: string, amount: number): void {
    const usedByHost = (this.#usedByHost.get(host) ?? 0) + amount;
    if (usedByHost === 0) this.#usedByHost.delete(host);
    else this.#usedByHost.set(host, usedByHost);
    this.#used += amount;
  }
}
