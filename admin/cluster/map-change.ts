/**
 * Runs an operator's map command. If the command reduces the protection of a pool, this *announces*
 * it, which means notifying the alert destinations (invariant A15).
 */

import type { PoolId } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { REPLACE_LOCK_PATH } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { isOsd } from "../../cluster/map/placement.ts";
import type { Command } from "../../cluster/message/command.ts";
import { randomUuid } from "../../cluster/runtime/machine.ts";
import { tryWithLock } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { samplePgs } from "../../controller/commands/pool-hazards.ts";
import type { OperationContext, Session } from "../core/context.ts";
import { guardCommand } from "../core/safeguards.ts";

/** Takes the replace lock for an API admin, so do not call this under `withReplaceLock`. */
export async function applyMapChange(context: OperationContext, command: Command, force?: boolean) {
  const apply = () => checkAndApply(context, command, force);
  if (context.caller.role !== "apiAdmin") return await apply();
  // Serialize the check and the change: two changes that are each allowed could together lower the
  // redundancy (invariant A5).
  return await withReplaceLock(context.session, apply);
}

/**
 * Runs `work` under the cluster-wide *replace lock*, which serializes the changes that rely on
 * which OSDs exist and run. Throws BUSY instead of waiting. The lock is not reentrant.
 *
 * `work` must not return undefined, because `tryWithLock` uses that to report a busy lock.
 */
export async function withReplaceLock<T extends object | string>(
  { client, machine }: Pick<Session, "client" | "machine">,
  work: () => Promise<T>,
) {
  const lock = { directory: REPLACE_LOCK_PATH, id: randomUuid(machine) };
  const result = await tryWithLock(client, lock, work);
  if (result !== undefined) return result;
  throw new OperationError("BUSY", "another change of the cluster is in progress; try again");
}

async function checkAndApply(context: OperationContext, command: Command, force?: boolean) {
  await guardCommand(context, command, force);
  const before = await context.map();
  const result = await context.execute(command, { force });
  const after = await context.map();
  const weakened = [...before.poolSettings]
    .filter(([pool]) => losesProtection(before, after, pool))
    .map(([, { name }]) => name);
  if (weakened.length > 0) {
    const change = `reduced the protection of ${weakened.join(", ")}: ${result.text}`;
    await context.announce("protection", change);
  }
  return result;
}

/** Whether any measure of the pool has fallen. Each measure of a deleted pool counts as 0. */
function losesProtection(before: OsdMap, after: OsdMap, pool: PoolId): boolean {
  const oldMeasures = measureProtection(before, pool);
  const newMeasures = measureProtection(after, pool);
  return oldMeasures.some((old, index) => (newMeasures[index] ?? 0) < old);
}

/**
 * Returns measures for which higher is safer, or none if the pool does not exist. The last two are
 * the fewest hosts and the fewest OSDs of any sampled PG. They reveal changes of rules, weights and
 * the CRUSH map.
 */
function measureProtection(map: OsdMap, pool: PoolId): number[] {
  const settings = map.poolSettings.get(pool);
  if (settings === undefined) return [];
  const sets = samplePgs(map, pool).map((pg) => placementOf(map).pgToRaw(pg).osds.filter(isOsd));
  const hosts = sets.map((osds) => new Set(osds.map((osd) => map.osds.get(osd)?.host)).size);
  const disks = sets.map((osds) => osds.length);
  const { size, minSize, nodelete } = settings;
  return [size, minSize, Number(nodelete), Math.min(...hosts), Math.min(...disks)];
}
