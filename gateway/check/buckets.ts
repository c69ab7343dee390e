/** Checks and repairs one bucket: its record, its index shards and its versions. */
import { type Location, type Problem, recordIfRevertible } from "../../client/damage.ts";
import { compareBytes, utf8 } from "../../cluster/base/bytes.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { privateAcl } from "../s3/access/acl.ts";
import { storedAcl, storedPublicAccessBlock } from "../s3/handlers/stored-settings.ts";
import { BucketCatalog } from "../store/bucket-catalog.ts";
import { readHistory, withHistory } from "../store/bucket-history.ts";
import { BucketIndex } from "../store/bucket-index.ts";
import {
  type BucketName,
  bucketObjectName,
  bucketRecord,
  bucketSubject,
  createBucketSteps,
  RECORD_ATTRIBUTE,
  readBucket,
  type StoredBucket,
} from "../store/bucket-record.ts";
import { MAX_TERM_TOKENS, readSite, storedSite } from "../store/bucket-replication.ts";
import { failureToError, removeObject } from "../store/operation.ts";
import { type Shard, ShardLocator } from "../store/shard-locator.ts";
import { newToken } from "./roots.ts";
import { findDependency, type Scan } from "./scan.ts";
import {
  fillGaps,
  findUnlinkedShards,
  mergeUnlinkedShards,
  rebuildDirectory,
  searchShards,
  surveyShards,
  toKeyRange,
  toRefillRange,
  toShardProblem,
} from "./shards.ts";
import { VersionCheck } from "./versions.ts";

export function createReporter({ context }: Scan, name: BucketName) {
  return (location: Location, problem: Problem | undefined) =>
    problem && context.report({ subject: bucketSubject(name), location, ...problem });
}

/** `findLost` returns the copy of the bucket if its record is lost. */
export async function checkBucket(
  scan: Scan,
  name: BucketName,
  findLost: () => Promise<StoredBucket | undefined>,
  mayHaveReverted: (bucketId: string) => Promise<boolean>,
): Promise<void> {
  const report = createReporter(scan, name);
  report({ type: "all" }, findDependency(scan, bucketObjectName(name)));
  const replacement = await findCopyIfCorrupt(scan, name);
  const stored = replacement ? undefined : await readBucket(scan, name);
  const bucket = stored ?? replacement ?? (await findLost());
  if (bucket === undefined) return;
  if (stored === undefined || (await isReverted(scan, stored))) {
    const loss = replacement ? "cannot be decoded" : "is missing";
    const message = `the bucket record ${stored ? "has reverted to an older version" : loss}`;
    const repair = "restore it from the bucket catalog; review the bucket's settings afterwards";
    report({ type: "all" }, { state: "damaged", message, repair });
  }
  const isGone = async () =>
    stored !== undefined && (await readBucket(scan, name))?.id !== bucket.id;
  await checkIndex(scan, bucket, isGone, mayHaveReverted);
}

export async function checkIndex(
  scan: Scan,
  bucket: StoredBucket,
  isGone: () => Promise<boolean>,
  mayHaveReverted?: (bucketId: string) => Promise<boolean>,
): Promise<void> {
  const report = createReporter(scan, bucket);
  const locator = new ShardLocator({ ...scan, bucket: bucket.id });
  const versions = new VersionCheck(scan, bucket, locator);
  await scan.context.resume(bucket.id, async (start, advance) => {
    // A resumed check skips versions, but still follows every link.
    const checkShard = async (shard: Shard): Promise<undefined> => {
      const { to } = shard.header;
      if (start && to && compareBytes(to, start) <= 0) return;
      await versions.checkShard(shard);
      if (to !== undefined) await advance?.(to);
    };
    for await (const item of surveyShards(scan, bucket.id, locator)) {
      const range = toKeyRange("header" in item ? item.header : item);
      report(range, findDependency(scan, item.object));
      if ("header" in item) {
        const address = { pool: scan.pool, object: item.object };
        const refillable = toRefillRange(bucket, range);
        await recordIfRevertible(scan.context, address, bucketSubject(bucket), refillable);
      }
      const problem =
        "header" in item
          ? await checkShard(item).catch((error: unknown) => toShardProblem(error, item.object))
          : item.problem;
      if (problem === undefined) continue;
      // The garbage collector removes the shards of a bucket that was deleted during the check.
      if (await isGone()) return;
      report(range, problem);
    }
    if (!(await mayHaveReverted?.(bucket.id))) return;
    for (const { object, header } of await findUnlinkedShards(scan, bucket.id)) {
      const message = `index shard ${object} is unreachable, because it or an earlier shard has reverted to an older version; these keys may be missing or outdated`;
      const repair = `merge it into the index${header.history ? "; these keys lose their history" : ""}`;
      report(toKeyRange(header), { state: "damaged", message, repair });
    }
  });
}

/** Returns the catalog's copy of a record that cannot be decoded. */
async function findCopyIfCorrupt(scan: Scan, name: BucketName): Promise<StoredBucket | undefined> {
  try {
    await readBucket(scan, name);
    return undefined;
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    return await new BucketCatalog(scan).readCopy(name);
  }
}

export async function repairBucket(scan: Scan, name: BucketName): Promise<void> {
  const newId = () => newToken(scan);
  if (await findCopyIfCorrupt(scan, name))
    await removeObject(scan.writer.client, { pool: scan.pool, object: bucketObjectName(name) });
  const stored = await readBucket(scan, name);
  if (stored === undefined || (await isReverted(scan, stored))) {
    const catalog = new BucketCatalog(scan);
    const copy = await (stored ? catalog.findNewest(stored) : catalog.findLost(name));
    if (copy === undefined) return;
    await restoreRecord(scan, copy, stored);
    await new BucketCatalog(scan.writer).update(name, newId);
  }
  const bucket = await readBucket(scan, name);
  if (bucket === undefined) return;
  await fillGaps(scan, bucket);
  // A change of the settings that failed at a gap has not reached the shards after it.
  const current = await readBucket(scan, name);
  if (current?.id !== bucket.id || current.closing !== undefined) return;
  const index = new BucketIndex({
    ...scan.writer,
    clock: scan.clock,
    bucket: bucket.id,
    newId,
    bypassesDirectory: true,
  });
  await index.configure(current);
  await mergeUnlinkedShards(scan, bucket.id, index);
  await rebuildDirectory(scan, bucket.id);
  if (scan.copies?.listNames(current).length)
    await checkIndex({ ...scan, repairsData: true }, current, async () => false);
}

/**
 * A lost PG may have continued with an outdated replica. A record changes before its shards do, so a
 * shard with a newer generation proves that. Such a shard rejects all writes.
 */
async function isReverted(scan: Scan, bucket: StoredBucket): Promise<boolean> {
  if (!scan.context.isLost(scan.pool, bucketObjectName(bucket))) return false;
  let generation = 0;
  for await (const item of surveyShards(scan, bucket.id)) {
    if ("header" in item) generation = Math.max(generation, item.header.generation);
  }
  const current = await readBucket(scan, bucket);
  return current?.id === bucket.id && current.generation < generation;
}

async function restoreRecord(
  scan: Scan,
  copy: StoredBucket,
  reverted: StoredBucket | undefined,
): Promise<void> {
  let { generation, versioning } = copy;
  let term = 0;
  let { periodMs } = readHistory(copy);
  for (const { header } of await searchShards({ ...scan, bucket: copy.id }, scan.listing)) {
    if (header.generation >= generation) ({ generation, versioning } = header);
    term = Math.max(term, header.replication?.term ?? 0);
    if (header.history !== undefined && header.history.generation >= copy.generation)
      periodMs = Math.max(periodMs, header.history.periodMs);
  }
  const isCurrent = generation === copy.generation && copy.settings.has("acl");
  if (!isCurrent)
    await scan.context.recordLoss(bucketSubject(copy), "its access and lifecycle rules were lost");
  const updated = periodMs > 0 ? withHistory(copy, { periodMs }) : copy;
  const settings = new Map(isCurrent ? updated.settings : restrictSettings(updated));
  const site = readSite(copy) ?? { lineage: copy.id, term: 0, tokens: [] };
  if (site.term < term) {
    // The copy predates a failover. Empty tokens match no sender (invariant X37).
    const lost = Array<string>(term - site.term).fill("");
    const tokens = [...lost, ...site.tokens].slice(0, MAX_TERM_TOKENS);
    settings.set("site", encode(storedSite, { ...site, term, tokens, role: "replica" }));
  }
  // The new generation fences requests that were authorized against the lost record.
  const steps = createBucketSteps({ ...copy, generation: generation + 1, versioning, settings });
  if (reverted !== undefined) steps.splice(0, 1, ...clearSettingsSteps(reverted));
  const address = { pool: scan.pool, object: bucketObjectName(copy) };
  const result = await scan.writer.client.operate(address, steps);
  if (result.type === "failed" && result.failure.code !== "EXISTS") {
    throw failureToError(result.failure, address);
  }
}

/** These steps replace the exclusive creation of a record. They fail if it has changed. */
function clearSettingsSteps(bucket: StoredBucket): ObjectStep[] {
  return [
    { type: "compareAttribute", name: RECORD_ATTRIBUTE, value: encode(bucketRecord, bucket) },
    { type: "removeOmapKeys", keys: [...bucket.settings.keys()].map(utf8) },
  ];
}

/** Outdated settings could grant access that was revoked, or expire objects that must be kept. */
function restrictSettings({ owner, settings }: StoredBucket): StoredBucket["settings"] {
  const restricted = new Map(settings);
  for (const name of ["grants", "lifecycle", "policy", "swift"] as const) restricted.delete(name);
  const block = {
    blockPublicAcls: true,
    ignorePublicAcls: true,
    blockPublicPolicy: true,
    restrictPublicBuckets: true,
  };
  return restricted
    .set("acl", encode(storedAcl, privateAcl(owner)))
    .set("publicAccessBlock", encode(storedPublicAccessBlock, block));
}
