/** Chooses the pool of a new file system, and admits the conversion of an existing one. */

import { checkPool } from "../../client/service-pools.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { isPlanPool, isPoolClosed } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { FS_DATA_POOL_NAME, rawFactor } from "../../cluster/map/pool-info.ts";
import { describeProtectionLoss } from "../../controller/commands/pool-hazards.ts";
import { type FileSystemEnvironment, FS_SERVICE } from "../../fs/catalog/environment.ts";
import type { FileSystems } from "../../fs/catalog/file-systems.ts";
import {
  bulkPoolOf,
  checkComplete,
  type DataPools,
  type FileSystemRecord,
} from "../../fs/catalog/record.ts";
import type { OperationContext } from "../core/context.ts";
import { guardPool, provisionerOf } from "../core/provisioners.ts";
import { requireCli } from "../core/safeguards.ts";

interface FileSystemAccess {
  readonly environment: FileSystemEnvironment;
  readonly fileSystems: FileSystems;
}

/** Returns undefined if new file systems are replicated. */
export async function readDefaultPool(context: OperationContext): Promise<string | undefined> {
  const { plan, poolSettings, features } = await context.map();
  if (plan !== undefined) return plan.filePool && poolSettings.get(plan.filePool)?.name;
  const entries = await listCentralConfig(context.session.client);
  if (!entries.some(({ name }) => name === "fs-data-erasure")) return undefined;
  return features.has("release-0-4") ? FS_DATA_POOL_NAME : undefined;
}

/** Returns the pool for a copy of the file system: its own, unless a plan has closed that. */
export async function readInheritedPool(context: OperationContext, record: DataPools) {
  const [map, pool] = [await context.map(), bulkPoolOf(record)];
  if (!isPoolClosed(map, pool)) return map.poolSettings.get(pool)?.name;
  return (await readDefaultPool(context)) ?? FS_SERVICE.poolName;
}

/** Throws unless the file system may be converted. Returns a function that starts the conversion. */
export async function admitConversion(
  context: OperationContext,
  { environment, fileSystems }: FileSystemAccess,
  name: string,
  poolName: string,
): Promise<() => Promise<FileSystemRecord>> {
  await guardPool(context, FS_SERVICE, poolName);
  const record = await fileSystems.require(name);
  checkComplete(record);
  const map = await context.map();
  const pool = requireDestination(map, record, poolName);
  checkNotOverridden(map, record, pool);
  const source = bulkPoolOf(record, environment.isPoolDeleted);
  const failures = describeProtectionLoss(map, source, pool, "data");
  const loss = failures && `survives the loss of ${failures}`;
  if (loss !== undefined) {
    const action = `convert a file system to pool ${poolName}, which ${loss}`;
    requireCli(context, action);
    if (provisionerOf(context))
      throw new OperationError("DENIED", `a provisioner cannot ${action}`);
  }
  await requireRoom(context, (await fileSystems.measure(record)).baseBytes, pool);
  return async () => {
    await environment.ensurePools(context.caller.author, poolName);
    // The announcement comes first, because a repeated request would find no loss (invariant A15).
    if (loss !== undefined) {
      const change = `is converting file system ${name} to pool ${poolName}, which ${loss}`;
      await context.announce("protection", change);
      context.caller.progress?.printLine(`kelp: pool ${poolName} ${loss}`);
    }
    return await fileSystems.setPool(record, pool);
  };
}

/** Whether plans convert a file system whose bulk data is in `pool`. */
export function followsPlans(map: OsdMap, record: FileSystemRecord, pool: PoolId): boolean {
  return pool === record.metadataPool || isPlanPool(map, pool);
}

function checkNotOverridden(map: OsdMap, record: FileSystemRecord, pool: PoolId): void {
  const { plan } = map;
  if (plan === undefined || plan.state === "done" || !followsPlans(map, record, pool)) return;
  if (pool === (plan.filePool ?? record.dataPool)) return;
  const problem = `the plan that is being applied would convert ${record.name} back`;
  throw errorWithHint("BUSY", problem, "Repeat this once kelp plan shows no conversion.");
}

function requireDestination(map: OsdMap, { name, dataPool }: FileSystemRecord, poolName: string) {
  const exists = [...map.poolSettings.values()].some((each) => each.name === poolName);
  const pool = exists ? checkPool(FS_SERVICE, map, poolName) : undefined;
  if (pool === undefined) {
    const hint = `Create it with kelp pool create ${poolName} --erasure K+M.`;
    throw errorWithHint("NOT_FOUND", `pool ${poolName} does not exist`, hint);
  }
  if (pool === dataPool || map.erasureProfiles.has(pool)) return pool;
  const replicated = map.poolSettings.get(dataPool)?.name ?? dataPool;
  const hint = `Choose an erasure-coded pool, or ${replicated} to return to replicas.`;
  throw errorWithHint(
    "REJECTED",
    `file system ${name} cannot move to another replicated pool`,
    hint,
  );
}

/** A conversion deletes its sources as it proceeds, so it needs room only for the growth. */
async function requireRoom(
  context: OperationContext,
  baseBytes: ReadonlyMap<PoolId, number> | undefined,
  destination: PoolId,
): Promise<void> {
  const map = await context.map();
  const factor = rawFactor(map, destination);
  let growthBytes = 0;
  for (const [pool, bytes] of baseBytes ?? [])
    if (map.pools.has(pool)) growthBytes += bytes * (factor - rawFactor(map, pool));
  if (growthBytes <= 0) return;
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const freeBytes =
    (rows.find(({ pool }) => pool === destination)?.maxAvailBytes ?? Infinity) * factor;
  if (growthBytes <= freeBytes) return;
  const problem = `the conversion needs ${formatBytes(growthBytes)} more disk space, but only ${formatBytes(freeBytes)} are free`;
  throw errorWithHint("FULL", problem, "Add disks or delete files, and repeat it.");
}
