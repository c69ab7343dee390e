/** Deletes everything that S3 and Swift clients have stored, despite policies and object lock. */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { RunningGateway } from "../../gateway/daemon/gateway-process.ts";
import { listLocalVersions } from "../../gateway/replication/local-source.ts";
import { parseVersionId } from "../../gateway/s3/protocol/names.ts";
import { isServiceError } from "../../gateway/service-error.ts";
import type { Bucket, Buckets } from "../../gateway/store/buckets.ts";
import { collectUnpinned } from "../../gateway/store/collector.ts";
import { NO_SETTINGS } from "../../gateway/swift/settings.ts";

/**
 * How often to empty a bucket and try to remove it. Writes that a test has left in flight can
 * commit after the bucket was emptied.
 */
const MAX_ATTEMPTS = 100;

export async function eraseAccount(
  { gateway: { buckets, swift }, collector }: Pick<RunningGateway, "gateway" | "collector">,
  owner: string,
): Promise<void> {
  await swift.accounts.update(owner, () => NO_SETTINGS);
  for await (const bucket of buckets.listOwnedBy(owner))
    await eraseBucket(buckets, await buckets.get(bucket));
  // Free the memory now. The grace period only protects reads, and their test has ended.
  await collectUnpinned(collector, async () => new Set());
}

async function eraseBucket(buckets: Buckets, bucket: Bucket, attempt = 1): Promise<void> {
  for await (const page of listLocalVersions(bucket)) {
    const removals = page.map(({ key, id }) =>
      buckets.mutate(bucket, indexClass.destroyVersion, key, { selector: parseVersionId(id) }),
    );
    await Promise.all(removals);
  }
  await buckets.remove(bucket).catch(async (error: unknown) => {
    if (attempt === MAX_ATTEMPTS || !isServiceError(error, "BUCKET_NOT_EMPTY")) throw error;
    await eraseBucket(buckets, await buckets.reload(bucket), attempt + 1);
  });
}
