/** Adds every version of a backup to a bucket, as a copy with its ID, time and lock (invariant P24). */
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import type { IndexedVersion } from "../../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { type KeyRange, listChanges, rangeOfKey } from "../../../gateway/history/past.ts";
import { MAX_REMOTE_KEYS, RemoteCopier } from "../../../gateway/history/remote-copy.ts";
import { isDataLost, isKeyError, type RestoreRequest } from "../../../gateway/history/restore.ts";
import { VersionWriter, withoutNotifications } from "../../../gateway/history/version-writer.ts";
import { BUCKET_OWNER_ACL, storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import { checkCopiedLock } from "../../../gateway/service/object-lock.ts";
import type { ObjectServiceOptions as Gateway } from "../../../gateway/service/object-service.ts";
import { retryOnConflict, ServiceError } from "../../../gateway/service-error.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { isIndexError, toServiceError } from "../../../gateway/store/operation.ts";
import { tallyCopies } from "../../history/bucket-restore.ts";
import type { TreeReader } from "../../repository/tree.ts";
import { mapAcl } from "../state/bucket-plan.ts";
import { listKeys, openVersion } from "./reader.ts";

type OpenVersion = Awaited<ReturnType<typeof openVersion>>;

export interface Rebuild
  extends Pick<RestoreRequest, "isDryRun" | "signal" | "onKey" | "onData" | "onCopy"> {
  readonly bucket: Bucket;
  /** False if the bucket has lost a policy, which may have restricted the ACLs (invariant P7). */
  readonly keepsAcls: boolean;
  /** Adds only these keys, and none of their versions that a client has superseded (invariant L31). */
  readonly lostRange?: KeyRange;
  beforeAdd?(): Promise<void>;
  mapUserId(id: string): string | undefined;
}

/** Returns the bytes that the rebuilds would add. */
export async function measureRebuilds(gateway: Gateway, reader: TreeReader, requests: Rebuild[]) {
  const { demand, onCopy } = tallyCopies(gateway.stripes);
  for (const request of requests)
    await rebuildBucket(gateway, reader, { ...request, isDryRun: true, onKey() {}, onCopy });
  return demand;
}

export async function rebuildBucket(gateway: Gateway, reader: TreeReader, request: Rebuild) {
  const { bucket, signal, onKey } = request;
  const copier = new RemoteCopier();
  const keys = listKeys(reader, request.lostRange);
  await forEachConcurrently(keys, new Semaphore(MAX_REMOTE_KEYS), async (group) => {
    const { key, items } = group;
    // The index orders copies by time, but a key's timestamps need not ascend.
    let orderTimeMs = 0;
    for (const item of items.reverse()) {
      signal?.throwIfAborted();
      try {
        const saved = await openVersion(gateway, bucket, reader, item);
        orderTimeMs = Math.max(orderTimeMs, saved.version.modifiedAtMs);
        const outcome = await addVersion(gateway, request, copier, { ...saved, key, orderTimeMs });
        onKey({ key, outcome, bytes: saved.version.summary.size });
      } catch (cause) {
        const error = toServiceError(cause, key);
        if (!isKeyError(error) && !isOperationError(error, "EXISTS")) throw error;
        onKey({ key, outcome: "failed", bytes: 0, problem: error.message });
      }
    }
  });
}

async function addVersion(
  gateway: Gateway,
  request: Rebuild,
  copier: RemoteCopier,
  saved: OpenVersion & { readonly key: string; readonly orderTimeMs: number },
): Promise<"restored" | "unchanged"> {
  const { bucket, keepsAcls, mapUserId, isDryRun, signal } = request;
  const { key, orderTimeMs, version, stored, readSegment } = saved;
  if (request.lostRange && (await isSuperseded(bucket, key, version))) return "unchanged";
  // The commit detects an existing version too, which saves inline objects a request.
  const mustLookUp = isDryRun || stored?.data.type !== "inline";
  if (mustLookUp && (await hasVersion(gateway, bucket, key, version))) return "unchanged";
  if (isDryRun) {
    if (stored) request.onCopy?.(key, stored);
    return "restored";
  }

  await request.beforeAdd?.();
  const { modifiedAtMs } = version;
  const copy = { id: formatVersionId(version), modifiedAtMs, orderTimeMs, revision: 0 };
  const owner = mapUserId(version.summary.owner) ?? bucket.owner;
  if (stored === undefined) {
    const marker = { selector: { type: "current" }, owner, copy } as const;
    await retryOnConflict(async () => {
      const current = withoutNotifications(await gateway.buckets.refresh(bucket));
      await gateway.buckets.mutate(current, indexClass.remove, key, marker);
    });
    return "restored";
  }

  checkCopiedLock(bucket, stored.extras?.lock);
  const old = decode(storedAcl, stored.details.acl);
  const keepsAcl = keepsAcls && mapUserId(old.owner);
  const acl = keepsAcl ? encode(storedAcl, mapAcl(old, owner, mapUserId)) : BUCKET_OWNER_ACL;
  const mapped = { summary: { ...stored.summary, owner }, details: { ...stored.details, acl } };
  const writer = new VersionWriter(gateway, bucket, key, { ...stored, ...mapped, copy });
  const { splitNeed, isExisting } = await copier.copy(writer, stored, async (segment, range) => {
    signal?.throwIfAborted();
    request.onData?.(key, range.length);
    return await readSegment(segment, range);
  });
  // The next write repeats a split that fails.
  if (splitNeed !== "none") await bucket.index.split(key).catch(() => {});
  return isExisting ? "unchanged" : "restored";
}

/** Whether the key has, or has removed, this version or a later one with the same ID. */
async function isSuperseded(bucket: Bucket, key: string, saved: IndexedVersion): Promise<boolean> {
  const timeMs = (await findById(bucket, key, saved))?.version.modifiedAtMs;
  if (timeMs !== undefined && timeMs >= saved.modifiedAtMs) return true;
  for await (const { change } of listChanges(bucket, rangeOfKey(key))) {
    const { version } = change;
    const hasSameId = version && formatVersionId(version) === formatVersionId(saved);
    if (hasSameId && version.modifiedAtMs >= saved.modifiedAtMs) return true;
  }
  if (timeMs === undefined) return false;
  const problem = "the bucket has an older object; delete that, and refill again";
  throw new OperationError("EXISTS", problem);
}

function findById(bucket: Bucket, key: string, version: IndexedVersion) {
  const selector = { type: version.isNull ? "null" : "id", id: formatVersionId(version) } as const;
  return bucket.index.callByKey(indexClass.get, key, { selector }).catch((error) => {
    // In a dry run, the bucket may not exist.
    if (!isIndexError(error, "NO_VERSION", "GONE")) throw error;
  });
}

async function hasVersion(gateway: Gateway, bucket: Bucket, key: string, version: IndexedVersion) {
  const found = await findById(bucket, key, version);
  if (found?.version.modifiedAtMs !== version.modifiedAtMs) return false;
  if (found.stored && (await isDataLost(gateway.stripes, found.stored.data)))
    throw new ServiceError("DATA_DAMAGED", "It exists without its data; run kelp check --repair.");
  return true;
}
