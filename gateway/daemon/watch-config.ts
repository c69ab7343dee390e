/** Keeps a gateway's settings up to date with the central configuration. */
import { findPool } from "../../client/service-pools.ts";
import type { PeerName, PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { GATEWAY_APPLICATION } from "../../cluster/map/pool-info.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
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

/** Returns a storage class's pool, or undefined if it has none. Throws if the pool is unusable. */
export function findClassPool(
  { config, map, pools }: { config: GatewayConfig; map: OsdMap | undefined; pools: GatewayPools },
  storageClass: string,
): PoolId | undefined {
  const poolName = config.values.storageClasses?.get(storageClass);
  if (poolName === undefined) return undefined;
  const id = findPool({ application: GATEWAY_APPLICATION, poolName }, map);
  if (id !== undefined && id !== pools.index) return id;
  const message = `Storage class ${storageClass} is unavailable: "${poolName}" is not an S3 data pool.`;
  throw new ServiceError("UNKNOWN_STORAGE_CLASS", message);
}
