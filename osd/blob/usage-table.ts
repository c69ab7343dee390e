/** Accounts for garbage. A deleted blob takes up space for as long as its partition or segment (unit). */

/** Units whose garbage shares differ by less than one part in this many are not ordered. */
const BUCKET_COUNT = 100;

export interface Usage {
  readonly liveBytes: number;
  readonly garbageBytes: number;
}

/** The usage of each unit, as in LFS. No operation visits the units that have little garbage. */
export class UsageTable<Unit> implements Usage {
  liveBytes = 0;
  garbageBytes = 0;
  readonly #usages = new Map<Unit, Usage>();
  readonly #buckets = Array.from({ length: BUCKET_COUNT + 1 }, () => new Set<Unit>());

  get size(): number {
    return this.#usages.size;
  }

  get(unit: Unit): Usage | undefined {
    return this.#usages.get(unit);
  }

  set(unit: Unit, { liveBytes, garbageBytes }: Usage): void {
    this.#subtract(unit);
    const usage = { liveBytes, garbageBytes };
    this.#usages.set(unit, usage);
    this.#bucketOf(usage)?.add(unit);
    this.liveBytes += liveBytes;
    this.garbageBytes += garbageBytes;
  }

  delete(unit: Unit): void {
    this.#subtract(unit);
    this.#usages.delete(unit);
  }

  /** Yields the units with at least this positive share of garbage, highest share first. */
  *byGarbageShare(minShare: number): Generator<[Unit, Usage]> {
    for (let bucket = BUCKET_COUNT; bucket >= minShare * BUCKET_COUNT; bucket--) {
      for (const unit of this.#buckets[bucket] ?? []) yield [unit, this.#usages.get(unit) as Usage];
    }
  }

  #subtract(unit: Unit): void {
    const usage = this.#usages.get(unit);
    if (usage === undefined) return;
    this.#bucketOf(usage)?.delete(unit);
    this.liveBytes -= usage.liveBytes;
    this.garbageBytes -= usage.garbageBytes;
  }

  #bucketOf(usage: Usage): Set<Unit> | undefined {
    const bucket = Math.floor(garbageShare(usage) * BUCKET_COUNT);
    return bucket === 0 ? undefined : this.#buckets[bucket];
  }
}

export function garbageShare({ liveBytes, garbageBytes }: Usage): number {
  return liveBytes === 0 ? 1 : garbageBytes / (liveBytes + garbageBytes);
}
