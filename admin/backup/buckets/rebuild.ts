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

const OLDER_OBJECT_PROBLEM = "the bucket has an older object; delete that, and refill again";
const LOST_DATA_PROBLEM = "It exists without its data; run kelp check --repair.";

type OpenVersion = Awaited<ReturnType<typeof openVersion>>;

export interface Rebuild
  extends Pick<RestoreRequest, "isDryRun" | "signal" | "onKey" | "onData" | "onCopy"> {
  readonly bucket: Bucket;
  /** False if the bucket has lost a policy, which may have restricted the ACLs (invariant P7). */
  readonly keepsAcls: boolean;
  /** Adds only these keys, and none of their versions that a client has superseded (invariant L31). */
  readonly lostRange?: KeyRange;
  /** Called before each version is written. */
  beforeAdd?(): Promise<void>;
  /** Returns the ID that a user of the backup has in this cluster, if the user exists. */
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
  const { bucket, mapUserId, isDryRun, signal } = request;
  const { key, orderTimeMs, version, stored, readSegment } = saved;
  if (request.lostRange) {
    const state = await compareWithHistory(bucket, key, version);
    if (state === "superseded") return "unchanged";
    if (state === "blockedByOlder") throw new OperationError("EXISTS", OLDER_OBJECT_PROBLEM);
  }
  // An inline object needs no lookup: it has no data to copy before its commit, which detects an
  // existing version too.
  const mustLookUp = isDryRun || stored?.data.type !== "inline";
  if (mustLookUp) {
    const state = await lookUpVersion(gateway, bucket, key, version);
    if (state === "intact") return "unchanged";
    if (state === "damaged") throw new ServiceError("DATA_DAMAGED", LOST_DATA_PROBLEM);
  }
  checkCopiedLock(bucket, stored?.extras?.lock);
  if (isDryRun) {
    if (stored) request.onCopy?.(key, stored);
    return "restored";
  }

  await request.beforeAdd?.();
  const { modifiedAtMs } = version;
  const copy = { id: formatVersionId(version), modifiedAtMs, orderTimeMs, revision: 0 };
  const owner = mapUserId(version.summary.owner) ?? bucket.owner;
  // A delete marker has no stored object.
  if (stored === undefined) {
    const marker = { selector: { type: "current" }, owner, copy } as const;
    await retryOnConflict(async () => {
      const current = withoutNotifications(await gateway.buckets.refresh(bucket));
      await gateway.buckets.mutate(current, indexClass.remove, key, marker);
    });
    return "restored";
  }

  const acl = chooseAcl(request, stored.details.acl, owner);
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

/** Returns the saved ACL with this cluster's user IDs, or else a private one. */
function chooseAcl({ keepsAcls, mapUserId }: Rebuild, savedAcl: Uint8Array, owner: string) {
  const old = decode(storedAcl, savedAcl);
  if (!keepsAcls) return BUCKET_OWNER_ACL;
  const isOwnerKnown = Boolean(mapUserId(old.owner));
  if (!isOwnerKnown) return BUCKET_OWNER_ACL;
  return encode(storedAcl, mapAcl(old, owner, mapUserId));
}

/**
 * Compares a saved version with the key's versions of the same ID. Only the ID "null" is ever reused.
 *
 * - "superseded": the key has, or has removed, this version or a later one.
 * - "blockedByOlder": the key has an earlier one, which a refill must not replace.
 * - "missing": the version can be added.
 */
async function compareWithHistory(
  bucket: Bucket,
  key: string,
  saved: IndexedVersion,
): Promise<"superseded" | "blockedByOlder" | "missing"> {
  const timeMs = (await findById(bucket, key, saved))?.version.modifiedAtMs;
  if (timeMs !== undefined && timeMs >= saved.modifiedAtMs) return "superseded";
  for await (const { change } of listChanges(bucket, rangeOfKey(key))) {
    const { version } = change;
    const hasSameId = version && formatVersionId(version) === formatVersionId(saved);
    if (hasSameId && version.modifiedAtMs >= saved.modifiedAtMs) return "superseded";
  }
  return timeMs === undefined ? "missing" : "blockedByOlder";
}

function findById(bucket: Bucket, key: string, version: IndexedVersion) {
  const selector = { type: version.isNull ? "null" : "id", id: formatVersionId(version) } as const;
  return bucket.index.callByKey(indexClass.get, key, { selector }).catch((error) => {
    // In a dry run, the bucket may not exist.
    if (!isIndexError(error, "NO_VERSION", "GONE")) throw error;
  });
}

/** A version with the same ID but another time counts as "missing". */
async function lookUpVersion(
  gateway: Gateway,
  bucket: Bucket,
  key: string,
  version: IndexedVersion,
): Promise<"missing" | "intact" | "damaged"> {
  const found = await findById(bucket, key, version);
  if (found?.version.modifiedAtMs !== version.modifiedAtMs) return "missing";
  if (found.stored && (await isDataLost(gateway.stripes, found.stored.data))) return "damaged";
  return "intact";
}
