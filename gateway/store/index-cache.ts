/**
 * Caches the index of each bucket by the bucket's ID. Stale shard ranges are corrected on use, so
 * these entries do not expire with the cached bucket record.
 */
import { BucketIndex } from "./bucket-index.ts";
import { type BucketName, type BucketRecord, bucketSubject } from "./bucket-record.ts";
import { RangeCache } from "./range-cache.ts";
import { type RootedPool, reportLoss } from "./roots.ts";

const MAX_CACHED_BUCKETS = 10_000;

type IndexOptions = RootedPool &
  Omit<ConstructorParameters<typeof BucketIndex>[0], "bucket" | "ranges" | "reportIfLost">;
/** Reads a bucket's record, bypassing any cache. */
type FindRecord = (name: BucketName) => Promise<BucketRecord | undefined>;

export class IndexCache {
  readonly #options: IndexOptions;
  readonly #find: FindRecord;
  readonly #indexes = new Map<string, { index: BucketIndex; isNamed: boolean }>();
  readonly #ranges = new RangeCache();

  constructor(options: IndexOptions, find: FindRecord) {
    this.#options = options;
    this.#find = find;
  }

  get(id: string, bucket?: BucketName): BucketIndex {
    const cached = this.#indexes.get(id);
    if (cached !== undefined && (cached.isNamed || bucket === undefined)) return cached.index;
    if (this.#indexes.size >= MAX_CACHED_BUCKETS) this.#indexes.clear();
    const name = bucket && { tenant: bucket.tenant, name: bucket.name };
    const reportIfLost = async (object: string) => {
      // Shards are removed only after the record, so the bucket must not be read from the cache.
      if (name === undefined || (await this.#find(name))?.id !== id) return undefined;
      return reportLoss(this.#options, bucketSubject(name), `index shard ${object} is missing`);
    };
    const index = new BucketIndex({
      ...this.#options,
      bucket: id,
      ranges: this.#ranges,
      reportIfLost,
    });
    this.#indexes.set(id, { index, isNamed: name !== undefined });
    return index;
  }
}
