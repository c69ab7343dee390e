/** Finds out what the applied plan has yet to convert, and what it waits for. */
import { OWNER_KINDS, type OwnerKind } from "../../client/class/bucket-index/relocation-class.ts";
import { findPool } from "../../client/service-pools.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import {
  type AppliedPlan,
  isFormerPool,
  isPlanPool,
  isPoolClosed,
} from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { GATEWAY_APPLICATION, GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { sumBy } from "../../cluster/plan/inventory.ts";
import { type Coding, hasSameCoding } from "../../cluster/plan/layout.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { bulkPoolOf, type FileSystemRecord, formerNameOf } from "../../fs/catalog/record.ts";
import type { Counters } from "../../fs/store/schema.ts";
import { readPlanPools } from "../../gateway/daemon/watch-config.ts";
import { listAllBuckets, searchBucket } from "../../gateway/history/misplaced.ts";
import { measureGarbage } from "../../gateway/store/collector.ts";
import type { OperationContext } from "../core/context.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { followsPlans } from "../files/fs-pools.ts";
import { readClasses } from "../s3/config.ts";
import { openIndex, readGatewayConfig } from "../s3/gateway.ts";
import { formatBucketName } from "../view/buckets.ts";
import { describeConversion } from "../view/file-systems.ts";

export type PlannedMap = OsdMap & { readonly plan: AppliedPlan };

interface Remainder {
  readonly convertedBytes: number;
  readonly leftBytes: number;
}

const NOTHING: Remainder = { convertedBytes: 0, leftBytes: 0 };
const INDEX_POOL = { application: GATEWAY_APPLICATION, poolName: GATEWAY_POOL_NAMES.index };

/** Returns undefined if no gateway has ever run. */
async function openObjects(context: OperationContext, map: PlannedMap) {
  if (findPool(INDEX_POOL, map) === undefined) return undefined;
  const { client, pools, index, buckets, collector } = await openIndex(context);
  await client.waitForEpoch(map.epoch);
  const planPools = readPlanPools({ config: await readGatewayConfig(context), map, pools });
  return planPools && { store: { ...index, buckets }, collector, planPools };
}

/** Estimates from the pools' statistics. Converted data stays in its former pool as garbage for a while. */
export async function measureObjects(context: OperationContext, map: PlannedMap) {
  const objects = await openObjects(context, map);
  if (objects === undefined) return NOTHING;
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const sumPools = (isCounted: (pool: PoolId) => boolean) =>
    sumBy(rows, ({ pool, storedBytes }) => (isCounted(pool) ? storedBytes : 0));
  const formerBytes = sumPools((pool) => objects.planPools.formerPools.has(pool));
  return {
    convertedBytes: sumPools((pool) => pool === map.plan.objectPool),
    leftBytes: Math.max(0, formerBytes - (await measureGarbage(objects.collector))),
  };
}

/** Lists the pools from which a new plan would move data, and possibly its targets (invariant A5). */
export async function listSourcePools(context: OperationContext, map: OsdMap): Promise<PoolId[]> {
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const classPools = new Set((await readClasses(context.session.client)).values());
  const objectPools = rows.filter(
    ({ pool, name, objects }) =>
      map.poolSettings.get(pool)?.application === GATEWAY_APPLICATION &&
      name !== GATEWAY_POOL_NAMES.index &&
      objects > 0 &&
      (isPlanPool(map, pool) || !classPools.has(name)),
  );
  const pools = objectPools.map(({ pool }) => pool);
  if (findPool(FS_SERVICE, map) === undefined) return pools;
  const records = await (await openFileSystems(context)).fileSystems.catalog.readAll();
  const filePools = records.flatMap((record) => findFollowedPool(map, record) ?? []);
  return [...new Set([...pools, ...filePools])];
}

/** Returns the pool of the file system's bulk data, unless an operator's choice exempts it from plans. */
function findFollowedPool(map: OsdMap, record: FileSystemRecord): PoolId | undefined {
  const pool = bulkPoolOf(record, (each) => !map.pools.has(each));
  return followsPlans(map, record, pool) ? pool : undefined;
}

/**
 * Searches every index for an entry that references misplaced stripes. Returns what the plan waits for
 * because of the first one. `checkCurrent` throws to end the search.
 */
export async function findUnfinishedObjects(
  context: OperationContext,
  map: PlannedMap,
  checkCurrent: () => void,
): Promise<string | undefined> {
  const objects = await openObjects(context, map);
  if (objects === undefined) return undefined;
  const { store, planPools } = objects;
  for await (const bucket of listAllBuckets(store)) {
    for (const kind of OWNER_KINDS) {
      for await (const [entry] of searchBucket(bucket, kind, planPools)) {
        checkCurrent();
        if (entry === undefined) continue;
        const subject = `${JSON.stringify(entry.key)} in bucket ${formatBucketName(bucket)}`;
        return await explainEntry(context, kind, subject);
      }
    }
  }
  return undefined;
}

async function explainEntry(
  { session }: OperationContext,
  kind: OwnerKind,
  subject: string,
): Promise<string> {
  if ((await readRegistrations(session.client, "gateway")).size === 0) return "a running gateway";
  if (kind === "i") return `the upload of ${subject} to end, or to expire after 20 idle minutes`;
  if (kind === "p") return `the multipart upload of ${subject} to be completed or aborted`;
  if (kind !== "x") return `a gateway to convert ${subject}; if this lasts, see kelp health`;
  return "garbage collection to delete the old copies";
}

/**
 * Lists the open erasure-coded pools from which a plan to `target` must delete data, but which have
 * too few OSDs for that, even after backfill.
 */
export async function listBlockedPools(context: OperationContext, map: OsdMap, target: Coding) {
  const classPools = new Set((await readClasses(context.session.client)).values());
  const placement = placementOf(map);
  const countMembers = (pg: PgId) =>
    new Set([...membersOf(placement.pgToActing(pg)), ...membersOf(placement.pgToUp(pg))]).size;
  return [...map.poolSettings].flatMap(([pool, { name, nodelete, minSize }]) => {
    const profile = map.erasureProfiles.get(pool);
    if (profile === undefined || hasSameCoding(profile, target)) return [];
    if (!isPlanPool(map, pool) || isPoolClosed(map, pool) || classPools.has(name)) return [];
    const seeds = Array.from({ length: map.pools.get(pool)?.pgNum ?? 0 }, (_, seed) => seed);
    const isBlocked = seeds.some((seed) => countMembers({ pool, seed }) < minSize);
    return isBlocked ? { pool, name, nodelete } : [];
  });
}

/**
 * Points the file systems at the plan's pool, unless the plan is paused. Their servers then convert
 * them, even removed ones. `waitsFor` names the first that is unfinished.
 */
export async function convertFileSystems(
  context: OperationContext,
  map: PlannedMap,
): Promise<Remainder & { readonly waitsFor?: string | undefined }> {
  if (findPool(FS_SERVICE, map) === undefined) return NOTHING;
  const { client, fileSystems } = await openFileSystems(context);
  await client.waitForEpoch(map.epoch);
  const { records, corrupt } = await fileSystems.catalog.survey();
  let waitsFor = corrupt.size > 0 ? "kelp check --repair to fix a file system" : undefined;
  let [convertedBytes, leftBytes] = [0, 0];
  for (const stored of records) {
    context.caller.signal?.throwIfAborted();
    const name = formerNameOf(stored);
    if (stored.isRemoving) {
      if (stored.basePools?.some((pool) => isFormerPool(map, pool)))
        waitsFor ??= `the removal of file system ${name} to finish`;
      continue;
    }
    const pool = map.plan.filePool ?? stored.dataPool;
    const follows = findFollowedPool(map, stored) !== undefined;
    const mustChange = follows && pool !== bulkPoolOf(stored);
    const isChanged = mustChange && map.plan.state === "running";
    const record = isChanged ? await fileSystems.setPool(stored, pool) : stored;
    const counters = await fileSystems.measure(record);
    const hasFormerData = counters.baseBytes?.keys().some((each) => isFormerPool(map, each));
    if (!follows && !hasFormerData) continue;
    const isConverting = describeConversion(map, record, counters).convertedPercent !== undefined;
    const isUnfinished = isConverting || (mustChange && !isChanged);
    if (isUnfinished) waitsFor ??= `an NFS server to convert file system ${name}`;
    const bytes = counters.usedBytes + (counters.snapshotBytes ?? 0);
    const unconverted = isUnfinished ? estimateUnconverted(map, counters, bytes) : 0;
    convertedBytes += Math.max(0, bytes - unconverted);
    leftBytes += unconverted;
  }
  return { convertedBytes, leftBytes, waitsFor };
}

/** Small files count as unconverted, because only the server's pass can tell that they stay replicated. */
function estimateUnconverted({ plan }: PlannedMap, { baseBytes }: Counters, totalBytes: number) {
  if (plan.filePool === undefined) return sumBy([...(baseBytes?.values() ?? [])], (bytes) => bytes);
  return Math.max(0, totalBytes - (baseBytes?.get(plan.filePool) ?? 0));
}
