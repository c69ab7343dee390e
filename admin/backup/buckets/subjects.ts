/**
 * Lists the buckets to back up, and holds their history during a run.
 *
 * Buckets have no snapshots. Instead, a *hold* makes the index keep a record of every change, even
 * if the bucket's history is off, so that the backup can show the bucket as of one instant.
 */
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { MAX_CLOCK_SKEW_MS } from "../../../cluster/base/clock.ts";
import {
  type HistoryStore,
  holdHistory,
  releaseHistory,
  renewHold,
} from "../../../gateway/history/retention.ts";
import type { ObjectServiceOptions } from "../../../gateway/service/object-service.ts";
import { readHistory, readIndexTime } from "../../../gateway/store/bucket-history.ts";
import { collectPages } from "../../../gateway/store/bucket-index.ts";
import { readSite } from "../../../gateway/store/bucket-replication.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { formatBucketName } from "../../view/buckets.ts";
import { type BackupSubject, estimateTreeSize } from "../subjects/provider.ts";
import { BucketSource } from "./source.ts";

const HOLDER = "backup";
/** The search for repositories in a bucket gives up after this many folders. */
const MAX_FOLDERS = 16;
/** The folders that another cluster's backups create: its repository, and that of its probes. */
const BACKUP_FOLDER = /^kelp-(?:[0-9a-f]{16}|probe)\/$/;

export async function* listBuckets(
  gateway: ObjectServiceOptions & HistoryStore,
): AsyncGenerator<BackupSubject> {
  const { buckets } = gateway;
  for await (const listed of buckets.listAll()) {
    let bucket: Bucket = { index: buckets.getIndex(listed.id, listed), ...listed };
    // An abandoned run may have left its hold.
    let mayBeHeld = readHistory(bucket).holds.has(HOLDER);
    // The instant that the backup shows. Undefined until `hold` has succeeded.
    let atMs: number | undefined;
    const readTime = async () => (await readIndexTime(gateway, bucket)).wallMs;
    yield {
      name: formatBucketName(bucket),
      id: bucket.id,
      createdMs: bucket.createdMs,
      findExclusion: () => findExclusion(bucket),
      async measure() {
        const { bytes, objects } = await buckets.usage(bucket);
        return estimateTreeSize(bytes, objects);
      },
      async hold() {
        if (atMs !== undefined)
          return await renewHold(gateway, bucket, HOLDER, atMs - MAX_CLOCK_SKEW_MS);
        // Set this first, because a request that fails may still have stored the hold.
        mayBeHeld = true;
        bucket = await holdHistory(gateway, bucket, HOLDER, (await readTime()) - MAX_CLOCK_SKEW_MS);
        // Read the time again. If history was off, the shards record changes only from now on.
        atMs = await readTime();
      },
      async release() {
        if (mayBeHeld) await releaseHistory(gateway, bucket, HOLDER);
        mayBeHeld = false;
        atMs = undefined;
      },
      withSource: (_, body) =>
        body(new BucketSource(gateway, bucket, assertDefined(atMs, "a hold"))),
    };
  }
}

/**
 * Returns why the bucket is left out by default, or undefined if it must be backed up. Do not add
 * an opt-out by tag or marker object, because a stolen key could set it (invariant P24).
 */
async function findExclusion(bucket: Bucket): Promise<string | undefined> {
  const site = readSite(bucket);
  // The lineage is the ID of the first source. That bucket is backed up even as a replica.
  if (site?.role === "replica" && site.lineage !== bucket.id) return "it is a replica";
  const folders = [""];
  // A breadth-first search, which appends to `folders`. Any object outside a backup folder ends it.
  for (const prefix of folders) {
    const { items, isComplete } = await collectPages(bucket, {
      ...{ from: EMPTY_BYTES, prefix, delimiter: "/", limit: MAX_FOLDERS },
      fetchPage: (page) => bucket.index.listPage(indexClass.listVersions, page),
    });
    if (!isComplete || folders.length > MAX_FOLDERS) return undefined;
    // An empty bucket may yet become a replica or receive a repository. Its settings are in the
    // backup of the cluster state.
    if (items.length === 0 && prefix === "") return "until it has objects";
    for (const item of items) {
      if (item.type !== "commonPrefix") return undefined;
      const folder = item.prefix.slice(prefix.length);
      if (!BACKUP_FOLDER.test(folder)) folders.push(item.prefix);
    }
  }
  return "it holds only the backups of other clusters";
}
