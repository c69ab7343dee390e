/**
 * Measures each *subject*: a bucket, a volume or a file system.
 *
 * Counters give most totals, but the other sizes take a scan. Scans draw on a *budget* of reads. A
 * size stays unknown once the budget is spent or the caller's signal has aborted.
 */
import { isRemoved, visibleNameOf } from "../../block/volume/record.ts";
import { estimateUsageReads } from "../../block/volume/usage.ts";
import { formerNameOf } from "../../fs/catalog/record.ts";
import { OBJECT_SIZE } from "../../fs/store/schema.ts";
import { readHistory } from "../../gateway/store/bucket-history.ts";
import type { Bucket, Buckets } from "../../gateway/store/buckets.ts";
import type { OperationContext } from "../core/context.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { measureFileHistory } from "../history/file-timeline.ts";
import { toProblem } from "../history/provider.ts";
import { APPLICATIONS, readSavedUsage } from "../history/usage.ts";
import { openVisibleBuckets } from "../history/visible-buckets.ts";
import { formatBucketName } from "../view/buckets.ts";
import { formatTarget, type HistoryKind } from "../view/history.ts";
import { NO_SIZES, type Sizes, type SpaceEntry, splitVolumeUsage } from "../view/space.ts";
import { openVolumes } from "../volumes/volumes.ts";
import { listUploads, listVersions } from "./listings.ts";

/** Listing this many versions costs about as much as one small read. */
const VERSIONS_PER_READ = 100;

/** Takes the reads from the budget, or returns false if it has fewer or the scan is cancelled. */
type TrySpend = (reads: number) => boolean;
/** Records sizes as soon as they are known, so that a failed scan does not lose the counters. */
type Report = (sizes: Sizes) => void;

const LISTERS = { bucket: listBuckets, volume: listVolumes, fs: listFileSystems };

/**
 * Yields an entry for each subject of this kind. An entry lacks the sizes that could not be read.
 */
export async function* measureSubjects(
  context: OperationContext,
  kind: HistoryKind,
  maxReads = Infinity,
): AsyncGenerator<SpaceEntry> {
  const pools = [...(await context.map()).poolSettings.values()];
  // Without a pool for this kind of subject, there is nothing to list.
  if (!pools.some(({ application }) => application === APPLICATIONS[kind])) return;
  let spentReads = 0;
  const trySpend: TrySpend = (reads) => {
    const isAffordable = spentReads + reads <= maxReads && !context.caller.signal?.aborted;
    if (isAffordable) spentReads += reads;
    return isAffordable;
  };
  for await (const { name, isRemoved, measure } of LISTERS[kind](context, trySpend)) {
    const target = formatTarget({ kind, name });
    const entry = { target, isRemoved };
    await measure((sizes) => Object.assign(entry, sizes)).catch(logUnknown(context, target));
    yield entry;
  }
}

/** Returns an error handler that logs the failure to measure `name`, and yields undefined. */
export function logUnknown({ session, caller }: OperationContext, name: string) {
  return (error: unknown): undefined => {
    const { problem } = toProblem(error);
    if (!caller.signal?.aborted) session.log.warn(`cannot measure ${name}: ${problem}`);
  };
}

async function* listBuckets(context: OperationContext, trySpend: TrySpend) {
  const visible = await openVisibleBuckets(context);
  const { buckets } = visible.store;
  for await (const bucket of visible.list()) {
    const isDeleted = readHistory(bucket).deletedAtMs !== undefined;
    const measure = async (report: Report) => {
      const { bytes, objects, historyBytes = 0 } = await buckets.usage(bucket);
      if (isDeleted) return report({ ...NO_SIZES, historyBytes, totalBytes: historyBytes });
      report({ snapshotBytes: 0, historyBytes, totalBytes: bytes + historyBytes });
      const uploadBytes = await sumUploads(buckets, bucket, trySpend);
      if (uploadBytes === undefined) return;
      report({ uploadBytes });
      const versionBytes = await sumNoncurrent(bucket, objects, trySpend);
      if (versionBytes === undefined) return;
      report({ liveBytes: Math.max(0, bytes - uploadBytes - versionBytes), versionBytes });
    };
    yield { name: formatBucketName(bucket), isRemoved: isDeleted, measure };
  }
}

/** Returns undefined if the budget runs out. */
async function sumUploads(buckets: Buckets, bucket: Bucket, trySpend: TrySpend) {
  let bytes = 0;
  for await (const upload of listUploads(buckets, bucket, "")) {
    if (!trySpend(1)) return undefined;
    bytes += upload.bytes;
  }
  return bytes;
}

/** Returns the size of the noncurrent versions, or undefined if the budget runs out. */
async function sumNoncurrent(bucket: Bucket, objectCount: number, trySpend: TrySpend) {
  if (bucket.versioning === "off") return 0;
  if (!trySpend(objectCount / VERSIONS_PER_READ)) return undefined;
  let bytes = 0;
  let listedCount = 0;
  for await (const version of listVersions(bucket, "")) {
    listedCount += 1;
    // The budget was charged for `objectCount` versions, which omits delete markers. Charge for any
    // further ones as they are listed.
    const reads = listedCount > objectCount ? 1 / VERSIONS_PER_READ : 0;
    if (!trySpend(reads)) return undefined;
    if (version.kind === "versionBytes") bytes += version.bytes;
  }
  return bytes;
}

async function* listVolumes(context: OperationContext, trySpend: TrySpend) {
  const { volumes } = await openVolumes(context);
  const checkSignal = () => context.caller.signal?.throwIfAborted();
  for await (const volume of volumes.catalog.list()) {
    const measure = async (report: Report) => {
      if (trySpend(estimateUsageReads(volume)))
        return report(splitVolumeUsage(await volumes.measure(volume, checkSignal)));
      // The budget does not cover a scan, so use the controller's last figures. It measures only
      // volumes with history, and not their other snapshots.
      const { measured } =
        (await readSavedUsage(context.session.client, "volume", volume.id)) ?? {};
      const liveBytes = isRemoved(volume) ? 0 : measured?.liveBytes;
      const historyBytes = volume.historyMs ? measured?.bytes : 0;
      report({ liveBytes, versionBytes: 0, historyBytes, uploadBytes: 0, isEstimate: true });
    };
    yield { name: visibleNameOf(volume), isRemoved: isRemoved(volume), measure };
  }
}

async function* listFileSystems(context: OperationContext, trySpend: TrySpend) {
  const { fileSystems } = await openFileSystems(context);
  for await (const record of fileSystems.catalog.list()) {
    const measure = async (report: Report) => {
      const { usedBytes, snapshotBytes: retainedBytes = 0 } = await fileSystems.measure(record);
      const totalBytes = usedBytes + retainedBytes;
      if (record.removedAtMs) return report({ ...NO_SIZES, historyBytes: totalBytes, totalBytes });
      const isEstimate = retainedBytes > 0;
      report({ liveBytes: usedBytes, versionBytes: 0, uploadBytes: 0, totalBytes, isEstimate });
      if (!record.historyMs) return report({ snapshotBytes: retainedBytes, historyBytes: 0 });
      if (!trySpend(retainedBytes / OBJECT_SIZE)) return;
      const { bytes } = await measureFileHistory(fileSystems, record, context.caller.signal);
      report({ snapshotBytes: Math.max(0, retainedBytes - bytes), historyBytes: bytes });
    };
    yield { name: formerNameOf(record), isRemoved: Boolean(record.removedAtMs), measure };
  }
}
