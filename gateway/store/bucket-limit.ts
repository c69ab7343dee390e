/** Limits the number of each user's live and deleted buckets (invariant H21). */
import type { NewBucket, OwnedBuckets } from "./bucket-record.ts";
import { type DeletedBuckets, MAX_DELETED_BUCKETS } from "./deleted-buckets.ts";

/** Returns why the owner cannot have this bucket. Without `deleted`, only live buckets count. */
export async function findBucketExcess(
  { owner, name, bucketsMax }: Pick<NewBucket, "owner" | "name" | "bucketsMax">,
  owned: OwnedBuckets,
  deleted: DeletedBuckets | undefined,
): Promise<string | undefined> {
  let liveCount = 1;
  for await (const other of owned.list(owner)) liveCount += other.name === name ? 0 : 1;
  if (liveCount > bucketsMax) return `User ${owner} may own at most ${bucketsMax} buckets.`;
  const deletedCount = (await deleted?.count(owner)) ?? 0;
  if (liveCount + deletedCount <= bucketsMax + MAX_DELETED_BUCKETS) return undefined;
  return `User ${owner} has ${deletedCount} deleted buckets that can still be restored. Wait until their history expires, or raise the user's bucket limit.`;
}
