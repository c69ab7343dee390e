/** Creates and tags the pools that volumes use. */
import type { PoolId } from "../../cluster/base/ids.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { BLOCK_APPLICATION, BLOCK_POOL_NAME } from "../../cluster/map/pool-info.ts";
import { VolumeError } from "../volume/errors.ts";
import { findBlockPool } from "./connect.ts";

const COMMAND_TIMEOUT_MS = 15_000;

export interface PoolAccess {
  readonly client: Pick<ClusterClient, "ready" | "waitForEpoch">;
  readonly controller: Pick<ControllerClient, "request">;
  /** Recorded in the map history. */
  readonly author: string;
  /** Returns a unique request ID. */
  readonly newId: () => string;
}

/**
 * Call before creating a volume. Creates the catalog's pool if necessary, and returns the pool for
 * the volume's data. Any other pool must exist already, and is tagged if it has no application yet.
 */
export async function ensureBlockPool(access: PoolAccess, name = BLOCK_POOL_NAME): Promise<PoolId> {
  const map = await access.client.ready();
  if (!map.features.has("block-volumes"))
    throw new VolumeError(
      "BUSY",
      "the block-volumes feature is not enabled; run kelp versions to see why",
    );
  if (name !== BLOCK_POOL_NAME) {
    checkPool(map, name);
    await preparePool(access, BLOCK_POOL_NAME);
  }
  return await preparePool(access, name);
}

async function preparePool(access: PoolAccess, name: string): Promise<PoolId> {
  const { client, controller, author, newId } = access;
  for (let type: "poolCreate" | "poolSet" = "poolCreate"; ; type = "poolSet") {
    const map = await client.ready();
    const id = findBlockPool(map, name);
    if (id !== undefined) return id;
    if (checkPool(map, name)) type = "poolSet";
    // On creation, `confirm` allows a pool size of 1 if that is the configured default. Without it,
    // the controller refuses to replace a tag that this map does not show yet.
    const command = { type, name, application: BLOCK_APPLICATION, confirm: type === "poolCreate" };
    const request = { type: "command", requestId: newId(), author, command } as const;
    const response = await controller.request(request, { timeoutMs: COMMAND_TIMEOUT_MS });
    if (response.type === "commandDone") await client.waitForEpoch(response.epoch);
    else if (response.type !== "rejected" || response.code !== "EXISTS") {
      const reason =
        response.type === "rejected" ? response.message : `unexpected ${response.type} response`;
      throw new VolumeError("INVALID", `cannot set up pool ${name}: ${reason}`);
    }
  }
}

/** Returns whether the pool exists. Throws if volumes cannot use it. */
function checkPool({ poolSettings }: OsdMap, name: string): boolean {
  const pool = [...poolSettings.values()].find((each) => each.name === name);
  if (pool === undefined) {
    if (name === BLOCK_POOL_NAME) return false;
    throw new VolumeError("NOT_FOUND", `pool ${name} does not exist; create it first`);
  }
  if (pool.application === "" || pool.application === BLOCK_APPLICATION) return true;
  const advice = name === BLOCK_POOL_NAME ? "volumes need that name" : "choose another pool";
  throw new VolumeError(
    "INVALID",
    `pool ${name} is used by application ${pool.application}; ${advice}`,
  );
}
