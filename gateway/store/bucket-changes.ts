/** Prepares changes of buckets, and describes them for the security log (invariant A20). */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { USER_AUTHOR_PREFIX } from "../../cluster/base/author.ts";
import { EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { MAX_OMAP_VALUE_SIZE } from "../../cluster/message/osd-op.ts";
import { ServiceError } from "../service-error.ts";
import { bucketBusy, lockNeedsVersioning } from "./bucket-errors.ts";
import { readHistory } from "./bucket-history.ts";
import {
  BUCKET_SETTINGS,
  type BucketSetting,
  bucketObjectName,
  qualifiedName,
  type StoredBucket,
  toSettingStep,
} from "./bucket-record.ts";
import { readSite } from "./bucket-replication.ts";
import { markStep } from "./marks.ts";
import { callIndex, type IndexPool } from "./operation.ts";

/** The settings whose time of change is recorded, with their names in reports. */
export const TRACKED_SETTINGS: ReadonlyMap<BucketSetting, string> = new Map([
  ["acl", "ACL"],
  ["cors", "CORS rules"],
  ["grants", "grants"],
  ["lifecycle", "lifecycle rules"],
  ["notification", "notifications"],
  ["objectLock", "default retention"],
  ["ownership", "object ownership"],
  ["policy", "policy"],
  ["publicAccessBlock", "public access block"],
  ["replication", "replication"],
  ["swift", "Swift ACLs, keys or archive"],
  ["website", "website"],
]);

function listChanged(before: StoredBucket, after: StoredBucket): BucketSetting[] {
  return BUCKET_SETTINGS.filter((name) => {
    const [old, value] = [before.settings.get(name), after.settings.get(name)];
    return !equalBytes(old ?? EMPTY_BYTES, value ?? EMPTY_BYTES);
  });
}

/** Dates the changed settings by the OSDs' clocks, like the history of objects (invariant H18). */
export async function dateChanges(index: IndexPool, before: StoredBucket, after: StoredBucket) {
  const changed = listChanged(before, after).filter((name) => TRACKED_SETTINGS.has(name));
  if (changed.length === 0) return after;
  const address = { pool: index.pool, object: bucketObjectName(before) };
  const { wallMs } = await callIndex(index.client, address, indexClass.clusterTime, {});
  const changedMs = new Map(before.changedMs);
  for (const name of changed) changedMs.set(name, wallMs);
  return { ...after, changedMs };
}

export function formatRequester(userId = "Anonymous", address = ""): string {
  return `${USER_AUTHOR_PREFIX}${userId}@${address}`;
}

/** Returns undefined if nothing has changed. Omits the values of settings, which can be secret. */
export function describeChange(before: StoredBucket, after: StoredBucket): string | undefined {
  const changes = listChanged(before, after).flatMap((name) => {
    if (name === "history") {
      const { periodMs } = readHistory(after);
      return periodMs === readHistory(before).periodMs ? [] : `history ${formatDuration(periodMs)}`;
    }
    const site = name === "site" && readSite(after);
    if (site) return `role ${site.role} in term ${site.term}`;
    return `${after.settings.has(name) ? "set" : "removed"} ${name}`;
  });
  if (after.versioning !== before.versioning) changes.push(`versioning ${after.versioning}`);
  if (after.owner !== before.owner) changes.push(`owner ${after.owner}`);
  if (changes.length === 0) return undefined;
  return `changed bucket ${qualifiedName(after, ":")}: ${changes.join(", ")}`;
}

export function planSetting<B extends StoredBucket>(
  bucket: B,
  setting: BucketSetting,
  value?: Uint8Array,
) {
  if (value !== undefined && value.byteLength > MAX_OMAP_VALUE_SIZE) {
    const message = `The ${setting} configuration takes ${value.byteLength} bytes to store; the limit is ${MAX_OMAP_VALUE_SIZE}.`;
    throw new ServiceError("SETTING_TOO_LARGE", message);
  }
  if (setting === "objectLock" && bucket.versioning !== "enabled") throw lockNeedsVersioning();
  const isSame = equalBytes(bucket.settings.get(setting) ?? EMPTY_BYTES, value ?? EMPTY_BYTES);
  const settings = new Map(bucket.settings);
  if (value === undefined) settings.delete(setting);
  else settings.set(setting, value);
  const next = { ...nextGeneration(bucket, isSame), settings };
  const steps = [toSettingStep(setting, value)];
  if (setting === "lifecycle" || setting === "replication" || setting === "history")
    steps.push(markStep(setting, value !== undefined));
  if (setting === "lifecycle" || setting === "storageClass") steps.push(markStep("transitions"));
  return { next, steps };
}

/** Rewriting the same value keeps the generation, so identical requests do not conflict. */
export function nextGeneration<B extends StoredBucket>(bucket: B, isSame: boolean): B {
  // Sending a new generation to the shards would reopen those that DeleteBucket has closed.
  if (bucket.closing !== undefined) throw bucketBusy(bucket);
  return isSame ? bucket : { ...bucket, generation: bucket.generation + 1 };
}
