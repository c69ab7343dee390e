/** Limits the total size of each user's bucket settings (invariant G43). */
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { ObjectLocks } from "../../cluster/base/object-locks.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { ServiceError } from "../service-error.ts";
import {
  type BucketSetting,
  type OwnedBuckets,
  readBucket,
  type StoredBucket,
} from "./bucket-record.ts";
import type { IndexPool } from "./operation.ts";

/** The part of each bucket's settings that is not charged, and so needs no reads of other buckets. */
const FREE_BYTES = 8 << 10;
const MAX_CHARGED_BYTES = 8 << 20;
/** A user at the limit must not be able to prevent a quota, a public access block or a failover. */
const EXEMPT: readonly BucketSetting[] = ["publicAccessBlock", "quota", "replication", "site"];
const MAX_CONCURRENT_READS = 8;

type SizedBucket = Pick<StoredBucket, "name" | "owner" | "settings">;

export function settingsBytes({ settings }: SizedBucket): number {
  return [...settings.values()].reduce((sum, value) => sum + value.byteLength, 0);
}

export function chargedSettingsBytes(bucket: SizedBucket): number {
  return Math.max(0, settingsBytes(bucket) - FREE_BYTES);
}

export class SettingsLimit {
  readonly #index: IndexPool;
  readonly #owned: OwnedBuckets;
  readonly #ownerLocks = new ObjectLocks();

  constructor(index: IndexPool, owned: OwnedBuckets) {
    this.#index = index;
    this.#owned = owned;
  }

  /** Runs `write`, which replaces `old` with `next`, or throws SETTING_TOO_LARGE. */
  async admit(next: SizedBucket, write: () => Promise<void>, old?: SizedBucket): Promise<void> {
    const { owner, settings } = next;
    const grows = ([name, { byteLength }]: [BucketSetting, Uint8Array]) =>
      !EXEMPT.includes(name) && byteLength > (old?.settings.get(name)?.byteLength ?? 0);
    let total = chargedSettingsBytes(next);
    if (total === 0 || ![...settings].some(grows)) return await write();
    await this.#ownerLocks.acquire(owner, true);
    try {
      const slots = new Semaphore(MAX_CONCURRENT_READS);
      await forEachConcurrently(this.#owned.list(owner), slots, async (each) => {
        const other = each.name === next.name ? undefined : await readBucket(this.#index, each);
        if (other?.owner === owner) total += chargedSettingsBytes(other);
        if (total <= MAX_CHARGED_BYTES) return;
        const message = `The bucket settings of user ${owner} would exceed ${MAX_CHARGED_BYTES} bytes. Remove rules from this or another bucket.`;
        throw new ServiceError("SETTING_TOO_LARGE", message);
      });
      await write();
    } finally {
      this.#ownerLocks.release(owner);
    }
  }
}
