/** Deletes everything that S3 and Swift clients have stored, despite policies and object lock. */
import { setTimeout as delay } from "node:timers/promises";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { RunningGateway } from "../../gateway/daemon/gateway-process.ts";
import { listLocalVersions } from "../../gateway/replication/local-source.ts";
import { parseVersionId } from "../../gateway/s3/protocol/names.ts";
import { ServiceError } from "../../gateway/service-error.ts";
import type { Bucket, Buckets } from "../../gateway/store/buckets.ts";
import { collectUnpinned } from "../../gateway/store/collector.ts";
import { toServiceError } from "../../gateway/store/operation.ts";
import { NO_SETTINGS } from "../../gateway/swift/settings.ts";

const MAX_ATTEMPTS = 200;
const RETRY_DELAY_MS = 5;

export async function eraseAccount(
  { gateway: { buckets, swift }, collector }: Pick<RunningGateway, "gateway" | "collector">,
  owner: string,
): Promise<void> {
  await retryDespiteClients(async () => {
    await swift.accounts.update(owner, () => NO_SETTINGS);
    for await (const name of buckets.listOwnedBy(owner))
      await eraseBucket(buckets, await buckets.getCurrent(name));
  });
  // Free the memory now. The grace period only protects reads, and their test has ended.
  await collectUnpinned(collector, async () => new Set());
}

/** Repeats `work` while it conflicts with the requests that a test has left in flight. */
export async function retryDespiteClients(work: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (attempt === MAX_ATTEMPTS || !(toServiceError(error, "") instanceof ServiceError))
        throw error;
      await delay(RETRY_DELAY_MS);
    }
  }
}

async function eraseBucket(buckets: Buckets, bucket: Bucket): Promise<void> {
  for await (const page of listLocalVersions(bucket)) {
    const removals = page.map(({ key, id }) =>
      buckets.mutate(bucket, indexClass.destroyVersion, key, { selector: parseVersionId(id) }),
    );
    await Promise.all(removals);
  }
  await buckets.remove(bucket);
}
