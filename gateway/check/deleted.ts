/** Checks and repairs the deleted buckets that history keeps (invariant H12). */
import { tryDecode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import {
  closedBucket,
  deletedObjectName,
  parseDeletedObjectName,
  readHistory,
  swapDeleted,
  withHistory,
} from "../store/bucket-history.ts";
import { type BucketName, RECORD_ATTRIBUTE, readBucket } from "../store/bucket-record.ts";
import { parseIndexObject } from "../store/marks.ts";
import { attributesOf, listObjectNames, operateIfExists } from "../store/operation.ts";
import { ignoreMissingShard, readHeader } from "../store/shard-locator.ts";
import { checkIndex, createReporter } from "./buckets.ts";
import { findDependency, ignoreUnreadable, type Scan } from "./scan.ts";
import { fillGaps } from "./shards.ts";

/** `object` is the record of a deleted bucket, and `shard` has a copy of it. */
export type DeletedRef = BucketName & { readonly object: string; readonly shard?: string };

/** Reads one shard of every bucket, because only shards reveal a lost record. */
export async function findDeleted(scan: Scan): Promise<DeletedRef[]> {
  const [found, seen] = [new Map<string, DeletedRef>(), new Set<string>()];
  for await (const listed of listObjectNames(scan.partialListing)) {
    const [name, shard] = [parseDeletedObjectName(listed), parseIndexObject(listed)];
    if (name && !found.has(listed)) found.set(listed, { ...name, object: listed });
    if (!shard?.isShard || seen.has(shard.bucket)) continue;
    seen.add(shard.bucket);
    const copy = await readCopy(scan, listed).catch(ignoreUnreadable);
    const object = copy && deletedObjectName(copy);
    if (copy && object) found.set(object, { ...copy, object, shard: listed });
  }
  return [...found.values()];
}

/** Derives a record from a closed shard. Its period starts again, and it has no other settings. */
async function readCopy(scan: Scan, object: string) {
  const { client, pool, clock } = scan;
  const results = await operateIfExists(client, { pool, object }, [{ type: "getAttributes" }]);
  const stored = attributesOf(results?.[0]).get(RECORD_ATTRIBUTE);
  const closed = stored && tryDecode(closedBucket, stored);
  const header = closed && (await readHeader(scan, object).catch(ignoreMissingShard));
  if (!closed || header?.state !== "closing" || !header.history?.periodMs) return undefined;
  const generation = Math.max(header.generation, header.history.generation) + 1;
  const history = { periodMs: header.history.periodMs, deletedAtMs: Math.floor(clock.wallMs()) };
  return withHistory({ ...closed, ...closed.record, generation, settings: new Map() }, history);
}

/** Returns undefined if the bucket is live or has expired. A deletion removes the live record last. */
async function readDeleted(scan: Scan, ref: DeletedRef) {
  const live = await readBucket(scan, ref);
  if (live !== undefined && deletedObjectName(live) === ref.object) return undefined;
  try {
    const bucket = await readBucket(scan, ref, ref.object);
    if (bucket) return readHistory(bucket).periodMs > 0 ? { bucket, isLost: false } : undefined;
  } catch (error) {
    if (!(error instanceof CodecError) || ref.shard === undefined) throw error;
  }
  const bucket = ref.shard === undefined ? undefined : await readCopy(scan, ref.shard);
  return bucket && { bucket, isLost: true };
}

export async function checkDeleted(scan: Scan, ref: DeletedRef): Promise<void> {
  const report = createReporter(scan, ref);
  report({ type: "all" }, findDependency(scan, ref.object));
  const found = await readDeleted(scan, ref);
  if (found === undefined) return;
  const message = `${ref.object}, the record of a deleted bucket, is missing or corrupt`;
  const repair = "rebuild it without the bucket's settings";
  if (found.isLost) report({ type: "all" }, { state: "damaged", message, repair });
  await checkIndex(scan, found.bucket, async () => !(await readDeleted(scan, ref)));
}

export async function repairDeleted(scan: Scan, ref: DeletedRef): Promise<void> {
  const found = await readDeleted(scan, ref);
  if (found?.isLost) {
    await scan.writer.client.operate({ pool: scan.pool, object: ref.object }, [{ type: "remove" }]);
    await swapDeleted(scan.writer, undefined, found.bucket);
  }
  if (found !== undefined) await fillGaps(scan, found.bucket);
}
