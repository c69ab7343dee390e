/** Finds out what the applied plan has yet to convert, and what it waits for. */
import { OWNER_KINDS, type OwnerKind } from "../../client/class/bucket-index/relocation-class.ts";
import { findPool } from "../../client/service-pools.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { type AppliedPlan, isFormerPool } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { GATEWAY_APPLICATION, GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { sumBy } from "../../cluster/plan/inventory.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { bulkPoolOf, formerNameOf } from "../../fs/catalog/record.ts";
import { readPlacement } from "../../gateway/daemon/watch-config.ts";
import { listAllBuckets, searchBucket } from "../../gateway/history/misplaced.ts";
import { measureGarbage } from "../../gateway/store/collector.ts";
import { findPoolProblem } from "../../gateway/store/pool-problem.ts";
import type { OperationContext } from "../core/context.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { followsPlans } from "../files/fs-pools.ts";
import { openIndex, readGatewayConfig } from "../s3/gateway.ts";
import { formatBucketName } from "../view/buckets.ts";
import { describeConversion } from "../view/file-systems.ts";

export type PlannedMap = OsdMap & { readonly plan: AppliedPlan };

/** Work that keeps the plan from being done. `waitsFor` is undefined while data is being converted. */
export interface Unfinished {
  readonly waitsFor?: string | undefined;
}

export interface Remainder {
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
  const placement = readPlacement({ config: await readGatewayConfig(context), map, pools });
  return placement && { store: { ...index, buckets }, collector, placement };
}

/** Estimates from the pools' statistics. Converted data stays in its former pool as garbage for a while. */
export async function measureObjects(context: OperationContext, map: PlannedMap) {
  const objects = await openObjects(context, map);
  if (objects === undefined) return NOTHING;
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const sumPools = (isCounted: (pool: PoolId) => boolean) =>
    sumBy(rows, ({ pool, storedBytes }) => (isCounted(pool) ? storedBytes : 0));
  const formerBytes = sumPools((pool) => objects.placement.formerPools.has(pool));
  return {
    convertedBytes: sumPools((pool) => pool === map.plan.objectPool),
    leftBytes: Math.max(0, formerBytes - (await measureGarbage(objects.collector))),
  };
}

/** Searches every index for an entry that names misplaced stripes, and stops at the first. */
export async function findUnfinishedObjects(
  context: OperationContext,
  map: PlannedMap,
): Promise<Unfinished | undefined> {
  const objects = await openObjects(context, map);
  if (objects === undefined) return undefined;
  const { store, placement } = objects;
  for await (const bucket of listAllBuckets(store)) {
    for (const kind of OWNER_KINDS) {
      for await (const [entry] of searchBucket(bucket, kind, placement)) {
        context.caller.signal?.throwIfAborted();
        if (entry === undefined) continue;
        const subject = `${JSON.stringify(entry.key)} in bucket ${formatBucketName(bucket)}`;
        const pool = (entry.pools[0] ?? placement.defaultPool) as PoolId;
        return { waitsFor: await explainEntry(context, map, { kind, subject, pool }) };
      }
    }
  }
  return undefined;
}

async function explainEntry(
  { session }: OperationContext,
  map: OsdMap,
  { kind, subject, pool }: { kind: OwnerKind; subject: string; pool: PoolId },
): Promise<string | undefined> {
  if ((await readRegistrations(session.client, "gateway")).size === 0) return "a running gateway";
  if (kind === "i") return `the upload of ${subject} to end`;
  if (kind === "p") return `the multipart upload of ${subject} to be completed or aborted`;
  if (kind !== "x") return undefined;
  if (findPoolProblem(map, pool, { ignoresFullness: true }) === undefined)
    return "garbage collection to delete the old copies";
  const name = map.poolSettings.get(pool)?.name;
  return `pool ${name} to become writable, so that the old copies can be deleted`;
}

/** Points the file systems at the plan's pool, unless the plan is paused. Their servers convert them. */
export async function convertFileSystems(
  context: OperationContext,
  map: PlannedMap,
): Promise<Remainder & { readonly unfinished?: Unfinished | undefined }> {
  if (findPool(FS_SERVICE, map) === undefined) return NOTHING;
  const { client, fileSystems } = await openFileSystems(context);
  await client.waitForEpoch(map.epoch);
  const { records, corrupt } = await fileSystems.catalog.survey();
  const hasServer = (await readRegistrations(context.session.client, "nfs")).size > 0;
  const unfinished: Unfinished[] = [];
  if (corrupt.size > 0) unfinished.push({ waitsFor: "kelp check --repair to fix a file system" });
  let [convertedBytes, leftBytes] = [0, 0];
  for (const stored of records) {
    context.caller.signal?.throwIfAborted();
    const name = formerNameOf(stored);
    if (stored.isRemoving) {
      if (stored.basePools?.some((pool) => isFormerPool(map, pool)))
        unfinished.push({ waitsFor: `kelp fs rm ${name} to finish` });
      continue;
    }
    const pool = map.plan.filePool ?? stored.dataPool;
    const follows = followsPlans(
      map,
      stored,
      bulkPoolOf(stored, (each) => !map.pools.has(each)),
    );
    const mustChange = follows && pool !== bulkPoolOf(stored);
    const isChanged = mustChange && map.plan.state === "running";
    const record = isChanged ? await fileSystems.setPool(stored, pool) : stored;
    const counters = await fileSystems.measure(record);
    const hasFormerData = counters.baseBytes?.keys().some((each) => isFormerPool(map, each));
    if (record.removedAtMs !== undefined) {
      // No server converts a removed file system.
      if (hasFormerData)
        unfinished.push({ waitsFor: `the history of the removed file system ${name} to expire` });
      continue;
    }
    if (!follows && !hasFormerData) continue;
    const { convertedPercent } = describeConversion(map, record, counters);
    const percent = mustChange && !isChanged ? 0 : convertedPercent;
    if (percent !== undefined)
      unfinished.unshift({ waitsFor: hasServer ? undefined : "a running NFS server" });
    const bytes = counters.usedBytes + (counters.snapshotBytes ?? 0);
    convertedBytes += (bytes * (percent ?? 100)) / 100;
    leftBytes += (bytes * (100 - (percent ?? 100))) / 100;
  }
  return { convertedBytes, leftBytes, unfinished: unfinished[0] };
}
