/**
 * Measures each bucket, volume and file system. Counters give most totals, but the other sizes take
 * a scan, and stay unknown once the budget of reads is spent.
 */
import { isRemoved, visibleNameOf } from "../../block/volume/record.ts";
import { estimateUsageReads } from "../../block/volume/usage.ts";
import { AssertionError } from "../../cluster/base/assert.ts";
import { formerNameOf } from "../../fs/catalog/record.ts";
import { OBJECT_SIZE } from "../../fs/store/schema.ts";
import { readHistory } from "../../gateway/store/bucket-history.ts";
import type { OperationContext } from "../core/context.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { measureFileHistory } from "../history/file-timeline.ts";
import { APPLICATIONS, readSavedUsage } from "../history/usage.ts";
import { openVisibleBuckets } from "../history/visible-buckets.ts";
import { formatBucketName } from "../view/buckets.ts";
import { formatTarget, type HistoryKind } from "../view/history.ts";
import { NO_SIZES, type Sizes, type SpaceEntry, splitVolumeUsage } from "../view/space.ts";
import { openVolumes } from "../volumes/volumes.ts";
import { listUploads, listVersions } from "./listings.ts";

/** Listing this many versions costs about as much as one small read. */
const VERSIONS_PER_READ = 100;

/** Takes the reads from the budget, or returns false if it has fewer. */
type TrySpend = (reads: number) => boolean;

const LISTERS = { bucket: listBuckets, volume: listVolumes, fs: listFileSystems };

/** An unreadable subject gets an entry without sizes. */
export async function* measureSubjects(
  context: OperationContext,
  kind: HistoryKind,
  maxReads = Infinity,
): AsyncGenerator<SpaceEntry> {
  const pools = [...(await context.map()).poolSettings.values()];
  if (!pools.some(({ application }) => application === APPLICATIONS[kind])) return;
  let spentReads = 0;
  const trySpend: TrySpend = (reads) => {
    const isAffordable = spentReads + reads <= maxReads;
    if (isAffordable) spentReads += reads;
    return isAffordable;
  };
  for await (const { name, isRemoved, measure } of LISTERS[kind](context, trySpend))
    yield {
      target: formatTarget({ kind, name }),
      isRemoved,
      ...(await measure().catch(toUnknown)),
    };
}

/** Health checks report why a size cannot be read. */
export function toUnknown(error: unknown): undefined {
  if (error instanceof AssertionError) throw error;
  return undefined;
}

async function* listBuckets(context: OperationContext, trySpend: TrySpend) {
  const { signal } = context.caller;
  const visible = await openVisibleBuckets(context);
  const { buckets } = visible.store;
  for await (const bucket of visible.list()) {
    const isDeleted = readHistory(bucket).deletedAtMs !== undefined;
    const measure = async (): Promise<Sizes> => {
      const { bytes, objects, historyBytes = 0 } = await buckets.usage(bucket);
      if (isDeleted) return { ...NO_SIZES, historyBytes, totalBytes: historyBytes };
      const counted = { snapshotBytes: 0, historyBytes, totalBytes: bytes + historyBytes };
      let [uploadBytes, versionBytes] = [0, 0];
      for await (const upload of listUploads(buckets, bucket, "", signal)) {
        if (!trySpend(1)) return counted;
        uploadBytes += upload.bytes;
      }
      if (bucket.versioning !== "off") {
        if (!trySpend(objects / VERSIONS_PER_READ)) return { ...counted, uploadBytes };
        let count = 0;
        for await (const version of listVersions(bucket, "", signal)) {
          // The count of objects omits delete markers.
          if (++count > objects && !trySpend(1 / VERSIONS_PER_READ))
            return { ...counted, uploadBytes };
          if (version.kind === "versionBytes") versionBytes += version.bytes;
        }
      }
      const liveBytes = Math.max(0, bytes - uploadBytes - versionBytes);
      return { ...counted, liveBytes, versionBytes, uploadBytes };
    };
    yield { name: formatBucketName(bucket), isRemoved: isDeleted, measure };
  }
}

async function* listVolumes(context: OperationContext, trySpend: TrySpend) {
  const { volumes } = await openVolumes(context);
  const checkSignal = () => context.caller.signal?.throwIfAborted();
  for await (const volume of volumes.catalog.list()) {
    const measure = async (): Promise<Sizes> => {
      if (trySpend(estimateUsageReads(volume)))
        return splitVolumeUsage(await volumes.measure(volume, checkSignal));
      // The controller measures volumes with history, but not their other snapshots.
      const { measured } =
        (await readSavedUsage(context.session.client, "volume", volume.id)) ?? {};
      const liveBytes = isRemoved(volume) ? 0 : measured?.liveBytes;
      const historyBytes = volume.historyMs ? measured?.bytes : 0;
      return { liveBytes, versionBytes: 0, historyBytes, uploadBytes: 0, isEstimate: true };
    };
    yield { name: visibleNameOf(volume), isRemoved: isRemoved(volume), measure };
  }
}

async function* listFileSystems(context: OperationContext, trySpend: TrySpend) {
  const { fileSystems } = await openFileSystems(context);
  for await (const record of fileSystems.catalog.list()) {
    const measure = async (): Promise<Sizes> => {
      const { usedBytes, snapshotBytes: retainedBytes = 0 } = await fileSystems.measure(record);
      const totalBytes = usedBytes + retainedBytes;
      if (record.removedAtMs) return { ...NO_SIZES, historyBytes: totalBytes, totalBytes };
      const counted = {
        ...NO_SIZES,
        liveBytes: usedBytes,
        totalBytes,
        isEstimate: retainedBytes > 0,
      };
      if (!record.historyMs) return { ...counted, snapshotBytes: retainedBytes };
      if (!trySpend(retainedBytes / OBJECT_SIZE))
        return { ...counted, snapshotBytes: undefined, historyBytes: undefined };
      const { bytes: historyBytes } = await measureFileHistory(fileSystems, record);
      return { ...counted, snapshotBytes: Math.max(0, retainedBytes - historyBytes), historyBytes };
    };
    yield { name: formerNameOf(record), isRemoved: Boolean(record.removedAtMs), measure };
  }
}
