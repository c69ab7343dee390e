/** Per-pool entries of the OSD map: state (`PoolInfo`) and operator settings (`PoolSettings`). */
import { RULE_TYPE } from "../../crush/map/types.ts";
import { type PoolId, poolId } from "../base/ids.ts";
import type { Role } from "../base/principal.ts";
import type { ErasureProfile } from "../erasure/profile.ts";
import {
  bool,
  type Codec,
  checked,
  oneOf,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../wire/codec.ts";
import { epochCodec } from "./osd-info.ts";
import type { PlacementPool } from "./pool.ts";

export const poolIdCodec: Codec<PoolId> = checked(u53, poolId);

/** The `application` setting of pools that S3 gateways use. */
export const GATEWAY_APPLICATION = "s3";
export const GATEWAY_POOL_NAMES = { index: "gateway.index", data: "gateway.data" } as const;
/** The `application` setting of pools that hold volumes. */
export const BLOCK_APPLICATION = "block";
/** The `application` setting of pools that hold file systems. */
export const FS_APPLICATION = "fs";
/** The roles that may use only the pools of one application (invariant S2). */
export const APPLICATION_BY_ROLE: Partial<Record<Role, string>> = {
  gateway: GATEWAY_APPLICATION,
  nbd: BLOCK_APPLICATION,
  nfs: FS_APPLICATION,
};
/** The pool that holds the volume catalog and, by default, the volumes' data. */
export const BLOCK_POOL_NAME = "volumes";
/** The pool that holds the catalog and metadata of file systems and, by default, their data. */
export const FS_POOL_NAME = "filesystems";
/** The erasure-coded pool of new file systems, if the setting `fs-data-erasure` has a profile. */
export const FS_DATA_POOL_NAME = "filesystems.data";
/** Maximum file systems per cluster. */
export const MAX_FILE_SYSTEMS = 4_096;
/** Object names with this prefix are reserved for znode snapshots and the load record (invariant S2). */
export const SNAPSHOT_OBJECT_PREFIX = ".monitor-snapshot.";

const POOL_TYPES = Object.keys(RULE_TYPE) as (keyof typeof RULE_TYPE)[];

export const poolInfo = record({
  created: epochCodec,
  type: oneOf(...POOL_TYPES),
  pgNum: u32,
  pgpNum: u32,
  hashpspool: bool,
  objectHash: u32,
  /** The quota is reached, so OSDs reject writes that add data. */
  isQuotaFull: bool,
});
export type PoolInfo = TypeOf<typeof poolInfo>;

export const poolSettings = record({
  name: str,
  size: u32,
  minSize: u32,
  /** A CRUSH ruleset number. */
  rule: u32,
  /** For example "s3". Empty if unset. */
  application: str,
  /** Prevents deletion of the pool. */
  nodelete: bool,
  /** 0 means no quota. */
  quotaBytes: u53,
  quotaObjects: u53,
});
export type PoolSettings = TypeOf<typeof poolSettings>;

/** How a pool's PG count grows. */
export const poolScaling = record({
  /** The controller raises pg_num and then pgp_num to this value. Never below pg_num. */
  pgNumTarget: u32,
  /** The autoscaler may raise the target. */
  autoscale: bool,
});
export type PoolScaling = TypeOf<typeof poolScaling>;

export function scalingOf(
  map: {
    readonly pools: ReadonlyMap<PoolId, PoolInfo>;
    readonly poolScaling: ReadonlyMap<PoolId, PoolScaling>;
  },
  id: PoolId,
): PoolScaling {
  return map.poolScaling.get(id) ?? { pgNumTarget: map.pools.get(id)?.pgNum ?? 0, autoscale: true };
}

export const erasureProfileCodec: Codec<ErasureProfile> = record({ k: u32, m: u32 });

/** Returns undefined if the pool is replicated or does not exist. */
export function erasureProfileOf(
  map: { readonly erasureProfiles: ReadonlyMap<PoolId, ErasureProfile> },
  id: PoolId,
): ErasureProfile | undefined {
  return map.erasureProfiles.get(id);
}

/** The fraction of a PG's logical bytes that each of its OSDs stores. */
export function fragmentShare(map: Parameters<typeof erasureProfileOf>[0], id: PoolId): number {
  return 1 / (erasureProfileOf(map, id)?.k ?? 1);
}

/** Raw bytes per stored byte. */
export function rawFactor(
  map: Parameters<typeof erasureProfileOf>[0] & {
    readonly poolSettings: ReadonlyMap<PoolId, PoolSettings>;
  },
  id: PoolId,
): number {
  return (map.poolSettings.get(id)?.size ?? 1) * fragmentShare(map, id);
}

export function placementPool(id: PoolId, info: PoolInfo, settings: PoolSettings): PlacementPool {
  const { type, pgNum, pgpNum, hashpspool, objectHash } = info;
  const { size, rule } = settings;
  return { id, type, size, pgNum, pgpNum, rule, hashpspool, objectHash };
}
