/**
 * Finds the gateway's index and data pools.
 *
 * The first gateway creates them, or adopts pools with the default names, and records their IDs in
 * a znode. Later gateways use the IDs, so a rename is harmless. A gateway never creates a
 * replacement for a deleted pool: an empty index would release every bucket name to other users.
 */

import type { ClusterClient } from "../../client/cluster-client.ts";
import { ClusterError, configError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { GATEWAY_POOLS_PATH } from "../../cluster/coordination/paths.ts";
import {
  GATEWAY_APPLICATION,
  GATEWAY_POOL_NAMES,
  poolIdCodec,
} from "../../cluster/map/pool-info.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { bool, decode, encode, optional, type TypeOf } from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import type { RootMarker } from "./roots.ts";

export const poolsRecord = extendedRecord(
  { index: poolIdCodec, data: poolIdCodec },
  /** Set once the root objects of the index pool have been created (roots.ts). */
  { hasRoots: optional(bool) },
);
export type GatewayPools = Omit<TypeOf<typeof poolsRecord>, "hasRoots">;

export interface OpenPoolsOptions {
  readonly zookeeper: ZooKeeperClient;
  readonly client: Pick<ClusterClient, "ready" | "nextMap">;
  readonly controller: Pick<ControllerClient, "request">;
  readonly newId: () => string;
  /** Set if STANDARD objects go to another pool. A conversion then leaves the default one empty. */
  readonly isDataPoolOptional?: boolean;
}

/** Throws POOL_MISSING if a required pool was deleted and the operator has not replaced it. */
export async function openPools(options: OpenPoolsOptions): Promise<GatewayPools> {
  const { zookeeper } = options;
  for (;;) {
    const node = await readPoolsNode(zookeeper);
    const stored = node?.pools;
    const index = await resolvePool(options, GATEWAY_POOL_NAMES.index, stored?.index);
    const data = await resolvePool(options, GATEWAY_POOL_NAMES.data, stored?.data);
    if (index === stored?.index && data === stored.data) return { index, data };
    const hasRoots = index === stored?.index ? stored.hasRoots : undefined;
    // If another gateway writes first, the next iteration uses its record.
    const value = encode(poolsRecord, { index, data, hasRoots });
    await withRetries<unknown>(zookeeper, () =>
      node === undefined
        ? ignoreError("NODEEXISTS", zookeeper.create(GATEWAY_POOLS_PATH, value))
        : ignoreError("BADVERSION", zookeeper.setData(GATEWAY_POOLS_PATH, value, node.version)),
    );
  }
}

/** Returns undefined if the pools have not been recorded yet. */
export async function readRecordedPools(
  zookeeper: ZooKeeperClient,
): Promise<GatewayPools | undefined> {
  return (await readPoolsNode(zookeeper))?.pools;
}

/** The marker of the recorded index pool. */
export function createRootMarker(zookeeper: ZooKeeperClient, index: PoolId): RootMarker {
  let isSet = false;
  const refresh = async () => {
    const { version, pools } = (await readPoolsNode(zookeeper)) ?? {};
    if (pools?.index !== index) {
      throw new ClusterError(
        "POOL_MISSING",
        `pool ${index} is no longer the index pool; restart all gateways`,
      );
    }
    isSet ||= pools.hasRoots === true;
    return { version, pools };
  };
  return {
    async isSet() {
      if (!isSet) await refresh();
      return isSet;
    },
    async set() {
      while (!isSet) {
        const { version, pools } = await refresh();
        if (isSet) return;
        const value = encode(poolsRecord, { ...pools, hasRoots: true });
        await withRetries(zookeeper, () =>
          ignoreError("BADVERSION", zookeeper.setData(GATEWAY_POOLS_PATH, value, version)),
        );
      }
    },
  };
}

/** `pools` is undefined if the znode was created empty, with the cluster's first credential. */
async function readPoolsNode(zookeeper: ZooKeeperClient) {
  const node = await withRetries(zookeeper, async () => {
    await zookeeper.sync(GATEWAY_POOLS_PATH);
    return await ignoreError("NONODE", zookeeper.getData(GATEWAY_POOLS_PATH));
  });
  if (node === undefined) return undefined;
  const pools = node.data.byteLength === 0 ? undefined : decode(poolsRecord, node.data);
  return { version: node.stat.version, pools };
}

async function resolvePool(
  options: OpenPoolsOptions,
  name: string,
  recorded: PoolId | undefined,
): Promise<PoolId> {
  const { client } = options;
  // `confirm` allows a pool size of 1 if the operator has configured that as the default.
  const settings = { name, application: GATEWAY_APPLICATION, confirm: true };
  for (;;) {
    const { poolSettings, poolIdMax } = await client.ready();
    if (recorded !== undefined && poolSettings.has(recorded)) return recorded;
    if (recorded !== undefined && recorded > poolIdMax) {
      await client.nextMap(); // This map predates the pool.
      continue;
    }
    for (const [id, pool] of poolSettings) {
      if (pool.name !== name) continue;
      // The application tag makes the controller guard the pool against rename and deletion.
      // OSDs check it too, so wait for the map that has it.
      if (pool.application === "") {
        const tagged = client.nextMap();
        await sendCommand(options, { type: "poolSet", ...settings });
        await tagged;
      }
      return id;
    }
    if (recorded !== undefined) {
      if (name === GATEWAY_POOL_NAMES.data && options.isDataPoolOptional) return recorded;
      throw new ClusterError(
        "POOL_MISSING",
        `pool ${recorded} (${name}) was deleted; to serve S3 without the data it held, ` +
          `run "kelp pool create ${name}" and restart all gateways`,
      );
    }
    // The new map can arrive before the controller's response.
    const changed = client.nextMap();
    await sendCommand(options, { type: "poolCreate", ...settings });
    await changed;
  }
}

async function sendCommand(
  { controller, newId }: OpenPoolsOptions,
  command: CommandOf<"poolCreate" | "poolSet">,
): Promise<void> {
  const request = { type: "command", requestId: newId(), author: "gateway", command } as const;
  const response = await controller.request(request);
  if (response.type !== "rejected" || response.code === "EXISTS") return;
  throw configError(`cannot set up pool ${command.name}: ${response.message}`);
}
