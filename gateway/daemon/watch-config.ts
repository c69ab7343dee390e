/** Keeps a gateway's settings up to date with the central configuration. */
import { findPool } from "../../client/service-pools.ts";
import type { PeerName, PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import { isFormerPool } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { GATEWAY_APPLICATION } from "../../cluster/map/pool-info.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { PlanPools } from "../history/misplaced.ts";
import { BUILT_IN_CLASSES } from "../service/storage-classes.ts";
import { ServiceError } from "../service-error.ts";
import type { GatewayPools } from "../store/pools.ts";
import { type GatewayConfig, gatewayConfig } from "./gateway-config.ts";

export interface WatchConfigOptions {
  readonly machine: Machine;
  /** Turns the access log on, whatever the central configuration says. */
  readonly accessLog?: boolean | undefined;
  readonly log: Log;
  readonly shutdown: Shutdown;
  readonly fail: (error: unknown) => void;
}

/** Resolves once the central settings are known, so that they apply to the first request. */
export function watchConfig(
  { machine, accessLog, log, shutdown, fail }: WatchConfigOptions,
  source: { readonly client: ZooKeeperClient; readonly daemon: PeerName },
): Promise<GatewayConfig> {
  const flags = accessLog ? { "access-log": "true" } : {};
  const environment = machine.system?.variables ?? {};
  const config = loadConfig(gatewayConfig, { flags, environment });
  return new Promise((resolve) => {
    const options = { ...source, table: gatewayConfig, config, log, onFailure: fail };
    const watch = new CentralConfigWatch({ ...options, onUpdate: () => resolve(config) });
    shutdown.register({ name: "settings", phase: "drain", close: () => watch.stop() });
  });
}

interface ClassContext {
  readonly config: GatewayConfig;
  readonly map: OsdMap | undefined;
  readonly pools: GatewayPools;
}

/**
 * Returns a storage class's pool, or undefined if it has none. Throws if the pool is unusable. A
 * built-in class without a definition follows the applied plan.
 */
export function findClassPool(
  { config, map, pools }: ClassContext,
  storageClass: string,
): PoolId | undefined {
  const poolName = config.values.storageClasses?.get(storageClass);
  if (poolName === undefined)
    return BUILT_IN_CLASSES.includes(storageClass) ? map?.plan?.objectPool : undefined;
  const id = findDataPool({ map, pools }, poolName);
  if (id !== undefined) return id;
  const message = `Storage class ${storageClass} is unavailable: "${poolName}" is not an S3 data pool.`;
  throw new ServiceError("UNKNOWN_STORAGE_CLASS", message);
}

/** Returns undefined until a plan is applied. */
export function readPlanPools({ config, map, pools }: ClassContext): PlanPools | undefined {
  if (map?.plan === undefined) return undefined;
  const targetPool = map.plan.objectPool;
  const isFormer = (pool: PoolId) =>
    map.poolSettings.get(pool)?.application === GATEWAY_APPLICATION &&
    (isFormerPool(map, pool) || (pool === pools.data && pool !== targetPool));
  const classes = [...(config.values.storageClasses ?? [])];
  return {
    defaultPool: pools.data,
    targetPool,
    formerPools: new Set(map.pools.keys().filter(isFormer)),
    classPools: new Map(classes.map(([name, pool]) => [name, findDataPool({ map, pools }, pool)])),
  };
}

function findDataPool({ map, pools }: Omit<ClassContext, "config">, poolName: string) {
  const id = findPool({ application: GATEWAY_APPLICATION, poolName }, map);
  return id === pools.index ? undefined : id;
}
