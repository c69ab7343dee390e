/**
 * Compares a bucket with its replica, and queues the versions that differ. It only reads from the
 * target, and leaves the repairs to the replicator, so any process can run it at any time.
 */

import { isDeepStrictEqual } from "node:util";
import { replicationStatus } from "../../client/class/bucket-index/index-values.ts";
import { METADATA_PREFIX } from "../../client/s3/protocol/object-headers.ts";
import type { S3Client } from "../../client/s3/s3-client.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { Remote } from "../remotes/remote.ts";
import type { RemoteStore } from "../remotes/remote-store.ts";
import type { ObjectService } from "../service/object-service.ts";
import { findRule, readReplication, shardReplicationOf } from "../store/bucket-replication.ts";
import type { Bucket } from "../store/buckets.ts";
import type { IndexPool } from "../store/operation.ts";
import { settlePending } from "../store/pending-versions.ts";
import { ReplicationBoard } from "../store/replication-status.ts";
import { type KeyVersions, MAX_CONCURRENT_KEYS, mergeListings } from "./copy.ts";
import { type Copy, servesOther } from "./current-version.ts";
import { findRemote, inspectTarget } from "./destination.ts";
import { type LocalEntry, LocalSource } from "./local-source.ts";
import { extendRetention } from "./plain-target.ts";
import { S3Source } from "./s3-source.ts";
import { isUnreachable, UNLISTED_PREFIX } from "./unlisted.ts";
import type { DescribedVersion, ListedVersion } from "./versions.ts";

export interface VerifyOptions {
  readonly index: IndexPool;
  readonly objects: ObjectService;
  readonly remotes: Pick<RemoteStore, "get">;
  readonly clock: Clock;
  readonly connect: (remote: Remote) => S3Client;
}

export interface VerifyCounts {
  /** The versions that were reported as replicated. Includes the missing and different ones. */
  checked: number;
  missing: number;
  different: number;
  /** The versions that were already queued. Failed ones are retried at once. */
  pending: number;
  failed: number;
  /** The versions that only the target has. They are kept. */
  extra: number;
  /** The keys for which a GET without a version ID has another result at the target. */
  divergedKeys: number;
  /** The keys with so many versions that only the newest were compared. */
  truncatedKeys: number;
}

interface Comparison {
  readonly bucket: Bucket;
  readonly local: LocalSource;
  readonly remote: S3Source;
  readonly isKelp: boolean;
  readonly counts: VerifyCounts;
  readonly clock: Clock;
  isMissing(entry: LocalEntry): Promise<boolean>;
}

export async function verifyReplica(
  { index, objects, remotes, clock, connect }: VerifyOptions,
  bucket: Bucket,
  caller: { signal?: AbortSignal | undefined; onProgress?(counts: VerifyCounts): void } = {},
): Promise<VerifyCounts> {
  const { signal = new AbortController().signal, onProgress } = caller;
  const replication = readReplication(bucket);
  if (replication === undefined) throw usageError(`bucket ${bucket.name} is not replicated`);
  const client = connect(await findRemote(remotes, replication));
  const others = { extra: 0, divergedKeys: 0, truncatedKeys: 0 };
  const counts = { checked: 0, missing: 0, different: 0, pending: 0, failed: 0, ...others };
  try {
    const { isKelp } = await inspectTarget(client, replication.bucket);
    const local = new LocalSource(objects, bucket, signal);
    const remote = new S3Source(client, replication.bucket);
    const isMissing = (entry: LocalEntry) => isUnreachable(client, replication.bucket, entry);
    const slots = new Semaphore(MAX_CONCURRENT_KEYS);
    await forEachConcurrently(mergeListings(local, remote), slots, async (versions) => {
      signal.throwIfAborted();
      await verifyKey({ bucket, local, remote, isKelp, counts, clock, isMissing }, versions);
      onProgress?.(counts);
    });
  } finally {
    client.close();
  }
  await new ReplicationBoard(index).wake(bucket);
  return counts;
}

async function verifyKey(comparison: Comparison, versions: KeyVersions<LocalEntry>): Promise<void> {
  const { bucket, counts, isKelp } = comparison;
  const epoch = shardReplicationOf(bucket)?.epoch;
  const copies = new Map(versions.target.map((copy) => [copy.id, copy]));
  const hidden = findHidden(versions.source, versions.target, isKelp);
  const current = versions.source.at(-1);
  if (current === undefined && versions.key.startsWith(UNLISTED_PREFIX)) return;
  const mustAgree = current
    ? ["COMPLETED", "FAILED"].includes(replicationStatus(current.indexed, epoch) ?? "")
    : findRule(readReplication(bucket)?.rules ?? [], versions.key, undefined);
  if (mustAgree && servesOther(current, versions.target)) counts.divergedKeys += 1;
  for (const entry of versions.source) {
    const requeue = (receipt?: string) =>
      settlePending(bucket, [{ ...entry, state: "pending", receipt }]);
    const { targetId = entry.id } = entry.receipt;
    const copy = copies.get(targetId);
    copies.delete(targetId);
    const status = replicationStatus(entry.indexed, epoch);
    if (status === "FAILED") await requeue();
    if (status === "FAILED" || status === "PENDING") counts.pending += 1;
    if (status === "FAILED") counts.failed += 1;
    if (status !== "COMPLETED") continue;
    counts.checked += 1;
    const difference = entry === hidden ? "content" : await compare(comparison, entry, copy);
    if (difference === undefined) continue;
    counts[difference === "missing" ? "missing" : "different"] += 1;
    await requeue(difference === "content" && !isKelp ? "" : undefined);
  }
  counts.extra += copies.size;
  counts.truncatedKeys += Number(versions.isTruncated);
}

/** Returns the newest copied version if it must be sent again to become current at the target. */
export function findHidden(
  source: readonly LocalEntry[],
  target: readonly Copy[],
  isKelp: boolean,
): LocalEntry | undefined {
  const newest = source.findLast(({ receipt }) => receipt.targetId !== undefined);
  const current = target.at(-1);
  if (newest === undefined || current === undefined) return undefined;
  const copy = target.find(({ id }) => id === newest.receipt.targetId);
  if (copy === undefined || !servesOther(newest, target)) return undefined;
  if (isKelp) return newest === source.at(-1) ? newest : undefined;
  // A delayed request can put an older version on top, or a removed one above a restored one.
  const isOlder = source.some(
    ({ etag, sequence }) => etag === current.etag && sequence < newest.sequence,
  );
  return isOlder || newest.revision > 0 ? newest : undefined;
}

/** "state" is a difference that an update of the existing copy repairs. */
async function compare(
  { local, remote, isKelp, clock, isMissing }: Comparison,
  entry: LocalEntry,
  listed: ListedVersion | undefined,
): Promise<"missing" | "content" | "state" | undefined> {
  const { targetId = entry.id } = entry.receipt;
  // The target created no version for this directory marker or delete marker.
  if (!isKelp && targetId === "null" && (listed === undefined || entry.isDeleteMarker))
    return undefined;
  // The copy can be newer than the listing.
  if (listed === undefined) return (await isMissing(entry)) ? "missing" : undefined;
  const [version, copy] = await Promise.all([local.describe(entry), remote.describe(listed)]);
  if (version === undefined) return undefined;
  if (copy === undefined) return "missing";
  if (!hasSameContent(version, copy, isKelp)) return "content";
  const isSame =
    isDeepStrictEqual(version.tags, copy.tags) &&
    (!version.lock?.hasLegalHold || copy.lock?.hasLegalHold) &&
    !extendRetention(copy.lock?.retention, version.lock?.retention, clock.wallMs());
  return isSame ? undefined : "state";
}

function hasSameContent(version: DescribedVersion, copy: DescribedVersion, isKelp: boolean) {
  const hasMd5 = ({ etag, encryption }: DescribedVersion) => !encryption && etag.length === 32;
  const comparesEtags = isKelp || (hasMd5(version) && hasMd5(copy));
  // Other servers encode non-ASCII values, and drop empty ones.
  const metadata = [...version.headers].filter(
    ([name, value]) => name.startsWith(METADATA_PREFIX) && /^[ -~]+$/.test(value),
  );
  return (
    version.isDeleteMarker === copy.isDeleteMarker &&
    version.size === copy.size &&
    (!comparesEtags || version.etag === copy.etag) &&
    metadata.every(([name, value]) => copy.headers.get(name) === value)
  );
}
