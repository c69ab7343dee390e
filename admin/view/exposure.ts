/** Describes the settings through which an intruder could still reach a bucket's objects. */
import { decode } from "../../cluster/wire/codec.ts";
import { storedAcl } from "../../gateway/s3/handlers/stored-settings.ts";
import { lockConfiguration } from "../../gateway/service/object-lock.ts";
import { TRACKED_SETTINGS } from "../../gateway/store/bucket-changes.ts";
import type { BucketSetting } from "../../gateway/store/bucket-record.ts";
import { type Bucket, readSetting } from "../../gateway/store/buckets.ts";
import * as swift from "../../gateway/swift/settings.ts";
import { listValidKeys } from "../../gateway/swift/temp-url-keys.ts";
import type { User } from "../../gateway/users/user.ts";
import { formatBucketName } from "./buckets.ts";
import { formatInstant } from "./history.ts";

/** Changing or removing one of these can widen what the other settings allow. */
const RESTRICTIONS: readonly BucketSetting[] = ["ownership", "policy", "publicAccessBlock"];

/**
 * Returns a line for each setting that may expose objects and is not proven to be older than
 * `sinceMs` (invariant H18). If `sinceMs` is 0, it also lists the changes that expose nothing, such
 * as the removal of a default retention.
 */
export function describeExposure(bucket: Bucket, owner: User | undefined, sinceMs = 0): string[] {
  const active = [...TRACKED_SETTINGS.keys()].filter((name) => isActive(bucket, owner, name));
  const relevant = active.length > 0 ? [...active, ...RESTRICTIONS] : [];
  return [...TRACKED_SETTINGS].flatMap(([name, title]) => {
    const changedMs = bucket.changedMs?.get(name);
    const subject = `s3://${formatBucketName(bucket)}: ${title}`;
    if (changedMs === undefined)
      return active.includes(name) ? `${subject} set at an unknown time` : [];
    if (changedMs < sinceMs) return [];
    if (sinceMs > 0 && !relevant.includes(name)) return [];
    const verb = bucket.settings.has(name) ? "changed" : "removed";
    return `${subject} ${verb} at ${formatInstant(changedMs)}`;
  });
}

/** Whether the encoded ACL grants anything to a grantee other than the user `owner`. */
export function isShared(acl: Uint8Array | undefined, owner: string): boolean {
  const grants = acl ? decode(storedAcl, acl).grants : [];
  return grants.some(({ grantee }) => grantee.type !== "user" || grantee.id !== owner);
}

/** Whether the setting can share, copy, delete or lock an object. */
function isActive(bucket: Bucket, owner: User | undefined, name: BucketSetting): boolean {
  switch (name) {
    case "acl":
      return isShared(bucket.settings.get(name), bucket.owner);
    case "swift": {
      const settings = swift.getContainerSettings(bucket);
      const hasKeys = listValidKeys(owner, settings).length > 0;
      return hasKeys || swift.CONTAINER_SETTINGS.some((each) => settings.has(each));
    }
    case "objectLock":
      return readSetting(bucket, name, lockConfiguration)?.defaultRetention !== undefined;
    // These two only restrict other settings (see RESTRICTIONS).
    case "ownership":
    case "publicAccessBlock":
      return false;
    default:
      return bucket.settings.has(name);
  }
}
