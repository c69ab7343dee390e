/**
 * Breaks the disk usage down by purpose. It reads counters, and scans only within a small budget.
 *
 * The usage is divided into *parts*, which SPACE_PARTS in view/space.ts explains. *Subjects* are
 * buckets, volumes and file systems. *History* is overwritten or deleted data that is kept for
 * restores. *Ballast* is space that an OSD reserves, and releases when its disk is full.
 *
 * A size that cannot be read in time is undefined, and its bytes count towards another part.
 */

import { withDeadline } from "../../cluster/base/clock.ts";
import { coalesce, waitForAll } from "../../cluster/base/concurrency.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { type OsdDfRow, poolDfRow } from "../../cluster/message/query.ts";
import { measureGarbage } from "../../gateway/store/collector.ts";
import { estimateBallast, JOURNAL_BYTES } from "../../osd/store/disk-space.ts";
import { storeUsage } from "../cluster/osds.ts";
import { OperationContext, perSession } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { APPLICATIONS, readServiceUsage } from "../history/usage.ts";
import { openIndex } from "../s3/gateway.ts";
import { HISTORY_KINDS, type HistoryKind } from "../view/history.ts";
import { count, json, type View } from "../view/json-schema.ts";
import { breakdownView, partView, type SpacePart } from "../view/space.ts";
import { logUnknown, measureSubjects } from "./subjects.ts";
import { Tally } from "./tally.ts";

/** How long the account waits for the OSDs. The controller's figures do not need them. */
const READ_TIMEOUT_MS = 10_000;
/** Scans are cancelled after this share of the timeout. */
const SCAN_SHARE = 0.5;
/** No more counters are read after this share of the timeout. */
const COUNTER_SHARE = 0.8;
/** The budget of reads for scans. Buckets, volumes and file systems each get one of this size. */
const MAX_READS = 2_000;

const accountView = json.object({
  totalBytes: json.number(),
  usedBytes: json.number(),
  diskBytes: json.integer({ description: "The disk usage of the OSDs, and the sum of `parts`." }),
  silentOsds: json.integer({ description: "OSDs that `diskBytes` lacks, for want of a report." }),
  parts: json.array(partView),
  subjects: breakdownView,
  storedBytes: json.optional(json.integer({ description: "Without history and garbage." })),
  historyBytes: count,
  isHistoryPartial: json.boolean({ description: "`historyBytes` is only a lower bound." }),
  rawUsedBytes: json.integer({ description: "`diskBytes` without the ballast." }),
  pendingGcBytes: json.optional(count),
  pendingCompactionBytes: json.optional(count),
  pools: json.array(json.fromCodec(poolDfRow)),
});
export type SpaceAccount = View<typeof accountView>;

export const getSpace = defineOperation({
  name: "space.get",
  summary: "Get the parts of the disk usage, and the largest buckets, volumes and file systems",
  allow: ["apiAdmin", "gateway", "nbd", "nfs", "osd", "client"],
  input: {},
  output: accountView,
  async run(context): Promise<SpaceAccount> {
    const [{ status }, { df }] = await Promise.all([
      context.request({ type: "queryStatus" }, "status"),
      context.request({ type: "queryOsdDf" }, "osdDf"),
    ]);
    const { parts: dataParts, ...data } = await divideStoredData(context);
    const { parts: osdParts, ...osds } = measureOsds(df.rows);
    const parts = [...dataParts, ...osdParts];
    const restBytes = osds.diskBytes - sumBy(parts, ({ bytes = 0 }) => bytes);
    parts.push({ name: "unattributed", bytes: restBytes });
    return { totalBytes: status.totalBytes, usedBytes: status.usedBytes, ...osds, parts, ...data };
  },
  audit: "read-only",
});

/** Divides the data of the pools into parts. Only the part "redundancy" counts further replicas. */
async function divideStoredData(context: OperationContext) {
  const { rows: pools } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const [{ poolSettings }, volumes, files, buckets, garbageBytes, measured] = await Promise.all([
    context.map(),
    readServiceUsage(context, pools, "volume"),
    readServiceUsage(context, pools, "fs"),
    readBucketUsage(context),
    readGarbage(context),
    readSubjects(context),
  ]);
  const subjects = measured ?? { entries: [], total: {}, isComplete: false };
  const uploadBytes = subjects.isComplete ? subjects.total.uploadBytes : undefined;
  const s3Bytes = sumBy(pools, ({ pool, storedBytes }) =>
    poolSettings.get(pool)?.application === APPLICATIONS.bucket ? storedBytes : 0,
  );
  const nonS3Bytes = sumBy(pools, (pool) => pool.storedBytes) - s3Bytes;
  const sampledBytes = volumes.historyBytes + files.historyBytes;
  const historyBytes = sampledBytes + (buckets?.historyBytes ?? 0);
  const isHistoryPartial = !(buckets && volumes.isComplete && files.isComplete);
  const isEstimate = isHistoryPartial || sampledBytes > 0;
  // The index pool also holds small objects, which already count for their buckets. So the indexes
  // get the S3 bytes that nothing else explains, up to the size of that pool.
  const indexPoolBytes = pools.find(({ pool }) => pool === buckets?.indexPool)?.storedBytes ?? 0;
  let indexBytes: number | undefined;
  if (buckets !== undefined && garbageBytes !== undefined) {
    const unexplainedBytes = s3Bytes - buckets.bytes - buckets.historyBytes - garbageBytes;
    indexBytes = Math.max(0, Math.min(indexPoolBytes, unexplainedBytes));
  }
  const isHistoryUnknown = isHistoryPartial && historyBytes === 0;
  const redundantBytes = Math.round(sumBy(pools, (pool) => pool.usedBytes - pool.storedBytes));
  const parts: SpacePart[] = [
    { name: "buckets", bytes: buckets && Math.max(0, buckets.bytes - (uploadBytes ?? 0)) },
    { name: "volumes", bytes: volumes.storedBytes - volumes.historyBytes, isEstimate: true },
    { name: "fileSystems", bytes: files.storedBytes - files.historyBytes, isEstimate: true },
    { name: "history", bytes: isHistoryUnknown ? undefined : historyBytes, isEstimate },
    { name: "uploads", bytes: uploadBytes },
    { name: "garbage", bytes: garbageBytes },
    { name: "indexes", bytes: indexBytes, isEstimate: true },
    { name: "otherPools", bytes: nonS3Bytes - volumes.storedBytes - files.storedBytes },
    { name: "redundancy", bytes: redundantBytes, isEstimate: true },
  ];
  const storedBytes = isHistoryPartial ? undefined : buckets.bytes + nonS3Bytes - sampledBytes;
  const totals = { storedBytes, historyBytes, isHistoryPartial, pendingGcBytes: garbageBytes };
  return { parts, subjects, ...totals, pools };
}

/** Returns the OSDs' total disk usage, and the parts of it that belong to no pool. */
export function measureOsds(osds: readonly OsdDfRow[]) {
  const stores = osds.filter(({ storeBytes }) => storeBytes !== undefined);
  const pendingCompactionBytes = stores.every((osd) => osd.garbageBytes !== undefined)
    ? sumBy(stores, (osd) => osd.garbageBytes ?? 0)
    : undefined;
  // The size of a store excludes its metadata device, which holds the journal.
  const journalBytes = sumBy(stores, ({ metadata }) => (metadata ? 0 : JOURNAL_BYTES));
  const ballastBytes = sumBy(stores, (osd) =>
    estimateBallast(osd.totalBytes, osd.usedBytes, storeUsage(osd)),
  );
  const parts: SpacePart[] = [
    { name: "compaction", bytes: pendingCompactionBytes, isEstimate: true },
    { name: "journals", bytes: journalBytes, isEstimate: true },
    { name: "ballast", bytes: ballastBytes, isEstimate: true },
  ];
  const rawUsedBytes = Math.round(sumBy(osds, storeUsage));
  const diskBytes = rawUsedBytes + ballastBytes;
  const silentOsds = osds.filter(({ isHeard }) => !isHeard).length;
  return { parts, diskBytes, silentOsds, rawUsedBytes, pendingCompactionBytes };
}

function sumBy<T>(items: readonly T[], measure: (item: T) => number): number {
  return items.reduce((sum, item) => sum + measure(item), 0);
}

/**
 * Returns a function that resolves with undefined if `read` fails or is slow. A session runs one
 * `read` at a time, so that they do not accumulate while OSDs are unavailable.
 *
 * Concurrent callers share a result, so `read` runs with the role admin instead of a caller's role.
 * Do not use this for results that an ordinary user can receive.
 */
function shareRead<T>(name: string, read: (context: OperationContext) => Promise<T>) {
  const open = perSession(async (session) =>
    coalesce(() => read(new OperationContext(session, { role: "admin", author: session.label }))),
  );
  return async (context: OperationContext): Promise<T | undefined> => {
    const { timeoutMs = READ_TIMEOUT_MS } = context.session;
    const run = await open(context);
    return await withDeadline(run(), timeoutMs, context.clock).catch(logUnknown(context, name));
  };
}

function ignoreNoGateway(error: unknown): undefined {
  if (!isOperationError(error, "NO_GATEWAY")) throw error;
}

const readBucketUsage = shareRead("all buckets", async (context) => {
  const index = await openIndex(context).catch(ignoreNoGateway);
  const { bytes = 0, historyBytes = 0 } = (await index?.buckets.totalUsage()) ?? {};
  return { bytes, historyBytes, indexPool: index?.pools.index };
});

const readGarbage = shareRead("the garbage", async (context) => {
  const index = await openIndex(context).catch(ignoreNoGateway);
  return index ? await measureGarbage(index.collector) : 0;
});

const readSubjects = shareRead("the largest users of space", async ({ session, caller, clock }) => {
  const { timeoutMs = READ_TIMEOUT_MS } = session;
  const tally = new Tally();
  const scans = new AbortController();
  const context = new OperationContext(session, { ...caller, signal: scans.signal });
  const timer = clock.after(timeoutMs * SCAN_SHARE, () => scans.abort());
  const endMs = clock.nowMs() + timeoutMs * COUNTER_SHARE;
  // Returns false if time ran out before all subjects of the kind were added.
  const addAll = async (kind: HistoryKind) => {
    for await (const entry of measureSubjects(context, kind, MAX_READS)) {
      tally.add(entry);
      if (clock.nowMs() > endMs) return false;
    }
    return true;
  };
  const completed = await waitForAll(HISTORY_KINDS.map(addAll)).finally(() => timer.cancel());
  return tally.finish(completed.every(Boolean));
});
