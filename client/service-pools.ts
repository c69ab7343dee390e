/** Creates and tags the pools that volumes and file systems use. */
import type { PoolId } from "../cluster/base/ids.ts";
import { OperationError, usageError } from "../cluster/base/operation-error.ts";
import type { ControllerClient } from "../cluster/coordination/controller-client.ts";
import { isPoolClosed } from "../cluster/map/applied-plan.ts";
import { nextEpoch } from "../cluster/map/incremental.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import type { Command } from "../cluster/message/command.ts";
import type { ClusterClient } from "./cluster-client.ts";
import { createCatalog } from "./record-catalog.ts";
import { createChecks, type Service } from "./service.ts";

const COMMAND_TIMEOUT_MS = 15_000;

export interface PoolAccess {
  readonly client: Pick<ClusterClient, "ready" | "operate" | "waitForEpoch">;
  readonly controller: Pick<ControllerClient, "request">;
  /** Recorded in the map history. */
  readonly author: string;
  /** Returns a unique request ID. */
  readonly newId: () => string;
}

export function findPool(
  service: Pick<Service, "application" | "poolName">,
  map: OsdMap | undefined,
  name = service.poolName,
): PoolId | undefined {
  for (const [id, pool] of map?.poolSettings ?? [])
    if (pool.name === name && pool.application === service.application) return id;
  return undefined;
}

/**
 * Creates the catalog and its pool if necessary, and returns the ID of the data pool `name`. A
 * separate data pool must exist already, unless it is the service's default erasure-coded one. It is
 * tagged if it has no application yet.
 */
export async function ensurePools(
  service: Service,
  access: PoolAccess,
  name = service.poolName,
): Promise<PoolId> {
  const map = await access.client.ready();
  if (name !== service.poolName) {
    checkPool(service, map, name);
    await preparePool(service, access, service.poolName);
  }
  return await preparePool(service, access, name);
}

async function preparePool(service: Service, access: PoolAccess, name: string): Promise<PoolId> {
  const { client, controller, author, newId } = access;
  for (;;) {
    const map = await client.ready();
    const id = findPool(service, map, name);
    if (id !== undefined) return id;
    const untagged = checkPool(service, map, name);
    if (untagged !== undefined && name === service.poolName)
      createChecks().checkResult(await createCatalog(client, untagged));
    // On creation, `confirm` allows a pool size of 1 if that is the configured default. Without it,
    // the controller refuses to replace a tag that this map does not show yet.
    const command: Command =
      untagged === undefined
        ? { type: "poolCreate", name, application: "", confirm: true }
        : { type: "poolSet", name, application: service.application, confirm: false };
    const request = { type: "command", requestId: newId(), author, command } as const;
    const response = await controller.request(request, { timeoutMs: COMMAND_TIMEOUT_MS });
    if (response.type === "commandDone") await client.waitForEpoch(response.epoch);
    else if (response.type === "rejected" && response.code === "EXISTS")
      await client.waitForEpoch(nextEpoch(map));
    else {
      const reason =
        response.type === "rejected" ? response.message : `unexpected ${response.type} response`;
      throw usageError(`cannot set up pool ${name}: ${reason}`);
    }
  }
}

/** Returns the pool's ID, if it exists. Throws if the service cannot use it. */
export function checkPool(
  service: Service,
  { poolSettings, erasureProfiles, features, plan }: OsdMap,
  name: string,
): PoolId | undefined {
  const [id, pool] = [...poolSettings].find(([, each]) => each.name === name) ?? [];
  if (pool === undefined) {
    if (name === service.poolName || name === service.erasurePoolName) return undefined;
    throw new OperationError("NOT_FOUND", `pool ${name} does not exist; create it first`);
  }
  if (id !== undefined && isPoolClosed({ plan }, id))
    throw usageError(`pool ${name} is being removed; choose another pool`);
  if (id !== undefined && erasureProfiles.has(id)) {
    if (service.erasurePoolName === undefined)
      throw usageError(`pool ${name} is erasure-coded; ${service.noun}s need a replicated pool`);
    if (!features.has("release-0-4"))
      throw usageError(`pool ${name} is erasure-coded; finish the upgrade first (kelp versions)`);
  }
  if (pool.application === "" || pool.application === service.application) return id;
  const advice =
    name === service.poolName ? `${service.noun}s need that name` : "choose another pool";
  throw usageError(`pool ${name} is used by application ${pool.application}; ${advice}`);
}
