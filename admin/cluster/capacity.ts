/** The capacity of a pool, for the schedulers of Kubernetes and Cinder. */
import { BLOCK_SERVICE } from "../../block/volume/environment.ts";
import { findPool } from "../../client/service-pools.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { count, json } from "../view/json-schema.ts";

const SERVICES = [BLOCK_SERVICE, FS_SERVICE];
const ASSUMED_REPLICAS = 3;

export const getCapacity = defineOperation({
  name: "capacity.get",
  summary: "Get the capacity of a pool for volumes or file systems",
  allow: ["apiAdmin", "apiProvisioner"],
  input: { pool: json.optional(json.string({ description: "Defaults to the pool for volumes." })) },
  output: json.object(
    { totalBytes: count, availableBytes: count },
    { description: "Usable bytes, within the pool's quota. Pools share their free space." },
  ),
  async run(context, { pool: name = BLOCK_SERVICE.poolName }) {
    const map = await context.map();
    const isKnown = SERVICES.some(
      (service) => name === service.poolName || findPool(service, map, name) !== undefined,
    );
    if (!isKnown)
      throw new OperationError(
        "NOT_FOUND",
        `pool ${name} is not set up for volumes or file systems`,
      );
    const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
    const row = rows.find((each) => each.name === name);
    // A default pool has no row until its first use creates it.
    const freeBytes = row === undefined ? await estimateFreeBytes(context) : row.maxAvailBytes;
    if (freeBytes === undefined)
      throw new OperationError("FAILED", "no OSD has reported its free space yet; try again later");
    const { storedBytes = 0, quotaBytes = 0 } = row ?? {};
    // A quota of 0 means no quota.
    const totalBytes = Math.floor(Math.min(storedBytes + freeBytes, quotaBytes || Infinity));
    return { totalBytes, availableBytes: Math.max(0, Math.floor(totalBytes - storedBytes)) };
  },
  audit: "read-only",
});

/**
 * Estimates the usable free space of a default pool that does not exist yet. Returns undefined if
 * no OSD has reported its size.
 */
export async function estimateFreeBytes(context: OperationContext): Promise<number | undefined> {
  const { usable, totalBytes, usedBytes } = (
    await context.request({ type: "queryStatus" }, "status")
  ).status;
  // `usable` describes the main pool. Its figure applies to the new pool only if it is replicated.
  if (usable !== undefined && usable.erasure === undefined) return usable.bytes;
  return totalBytes === 0 ? undefined : (totalBytes - usedBytes) / ASSUMED_REPLICAS;
}
