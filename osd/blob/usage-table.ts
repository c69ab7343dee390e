/** Accounts for garbage. A deleted blob takes up space for as long as its partition (unit) exists. */

/** Units whose garbage shares differ by less than one part in this many are not ordered. */
const BUCKET_COUNT = 100;

export interface Usage {
  readonly liveBytes: number;
  readonly garbageBytes: number;
}

/** The usage of each unit, as in LFS. No operation visits the units that have little garbage. */
export class UsageTable implements Usage {
  liveBytes = 0;
  garbageBytes = 0;
  readonly #usages = new Map<string, Usage>();
  readonly #buckets = Array.from({ length: BUCKET_COUNT + 1 }, () => new Set<string>());

  get size(): number {
    return this.#usages.size;
  }

  get(unit: string): Usage | undefined {
    return this.#usages.get(unit);
  }

  set(unit: string, { liveBytes, garbageBytes }: Usage): void {
    this.#subtract(unit);
    const usage = { liveBytes, garbageBytes };
    this.#usages.set(unit, usage);
    this.#bucketOf(usage)?.add(unit);
    this.liveBytes += liveBytes;
    this.garbageBytes += garbageBytes;
  }

  delete(unit: string): void {
    this.#subtract(unit);
    this.#usages.delete(unit);
  }

  /** Yields the units with at least this positive share of garbage, highest share first. */
  *byGarbageShare(minShare: number): Generator<[string, Usage]> {
    for (let bucket = BUCKET_COUNT; bucket >= minShare * BUCKET_COUNT; bucket--) {
      for (const unit of this.#buckets[bucket] ?? []) yield [unit, this.#usages.get(unit) as Usage];
    }
  }

  #subtract(unit: string): void {
    const usage = this.#usages.get(unit);
    if (usage === undefined) return;
    this.#bucketOf(usage)?.delete(unit);
    this.liveBytes -= usage.liveBytes;
    this.garbageBytes -= usage.garbageBytes;
  }

  #bucketOf(usage: Usage): Set<string> | undefined {
    const bucket = Math.floor(garbageShare(usage) * BUCKET_COUNT);
    return bucket === 0 ? undefined : this.#buckets[bucket];
  }
}

export function garbageShare({ liveBytes, garbageBytes }: Usage): number {
  return liveBytes === 0 ? 1 : garbageBytes / (liveBytes + garbageBytes);
}
