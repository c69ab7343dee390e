/** Finds the stripes that are not where the applied plan wants them (docs/internals/controller.md). */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import type { OwnerEntry, OwnerKind } from "../../client/class/bucket-index/relocation-class.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type PoolId, poolId } from "../../cluster/base/ids.ts";
import { BUILT_IN_CLASSES } from "../service/storage-classes.ts";
import type { StoredBucket } from "../store/bucket-record.ts";
import type { Bucket } from "../store/buckets.ts";
import { isIndexError } from "../store/operation.ts";
import { type HistoryStore, listDeleted } from "./retention.ts";

export interface PlanPools {
  readonly defaultPool: PoolId;
  readonly targetPool: PoolId;
  readonly formerPools: ReadonlySet<PoolId>;
  /** The classes that an operator has defined. The pool is undefined if it is unusable. */
  readonly classPools: ReadonlyMap<string, PoolId | undefined>;
}

/**
 * Whether data in `pool` must leave it. Data in the pool of an operator's class stays, unless its own
 * class follows the plan. Uploads and garbage have no class.
 */
export function isMisplaced(planPools: PlanPools, pool: PoolId, storageClass?: string): boolean {
  const { targetPool, formerPools, classPools } = planPools;
  if (pool === targetPool) return false;
  if (storageClass === undefined || classPools.has(storageClass)) {
    const isClassPool = classPools.values().some((each) => each === pool);
    return formerPools.has(pool) && !isClassPool;
  }
  return BUILT_IN_CLASSES.includes(storageClass) || formerPools.has(pool);
}

export function findDestination({ classPools, targetPool }: PlanPools, storageClass: string) {
  return classPools.has(storageClass) ? classPools.get(storageClass) : targetPool;
}

/** Yields the live buckets, and then the deleted ones that keep history. */
export async function* listAllBuckets(store: HistoryStore): AsyncGenerator<Bucket> {
  const withIndex = (bucket: StoredBucket) => ({
    ...bucket,
    index: store.buckets.getIndex(bucket.id, bucket),
  });
  for await (const bucket of store.buckets.listAll()) yield withIndex(bucket);
  yield* listDeleted(store);
}

/** Yields one page at a time, which may be empty. Splits and merges of shards do not affect the search. */
export async function* searchBucket(
  { id, index }: Bucket,
  kind: OwnerKind,
  planPools: PlanPools,
): AsyncGenerator<OwnerEntry[]> {
  const { defaultPool, targetPool } = planPools;
  const exceptPools = targetPool === defaultPool ? [targetPool, undefined] : [targetPool];
  const hasMisplacedData = ({ pools, version }: OwnerEntry): boolean =>
    pools.some((pool) =>
      isMisplaced(planPools, poolId(pool ?? defaultPool), version?.storageClass),
    );
  try {
    for (let from: IndexPosition | undefined = EMPTY_BYTES; from !== undefined;) {
      const input = { bucket: id, kind, from, exceptPools };
      const page: { items: readonly OwnerEntry[]; end?: IndexPosition | undefined } =
        await index.callAt(indexClass.findStripes, from, input);
      yield page.items.filter(hasMisplacedData);
      from = page.end;
    }
  } catch (error) {
    // The bucket has been deleted meanwhile. A lost shard throws another error (invariant G18).
    if (!isIndexError(error, "GONE")) throw error;
  }
}
