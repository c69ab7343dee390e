/** A pool as `kelp pool ls` and the admin API show it. */
import type { PoolId } from "../../cluster/base/ids.ts";
import type { ErasureProfile } from "../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import {
  erasureProfileOf,
  type PoolInfo,
  type PoolScaling,
  type PoolSettings,
  scalingOf,
} from "../../cluster/map/pool-info.ts";
import { layoutSettingsOf } from "../../cluster/map/pool-layout.ts";

export interface PoolEntry
  extends Omit<PoolInfo, "hashpspool" | "objectHash">,
    Omit<PoolSettings, "rule">,
    Partial<ReturnType<typeof layoutSettingsOf>>,
    PoolScaling {
  readonly pool: PoolId;
  /** Whether the size, min_size and rule of a replicated pool follow the hardware. */
  readonly isAutomatic: boolean;
  readonly erasure?: ErasureProfile | undefined;
  /** Rule name, or undefined if no rule matches the pool. */
  readonly rule: string | undefined;
}

/** Returns the pools sorted by ID. */
export function listPools(map: OsdMap): PoolEntry[] {
  const pools = [...map.pools].sort(([left], [right]) => left - right);
  return pools.flatMap(([id, { hashpspool: _, objectHash: __, ...info }]) => {
    const settings = map.poolSettings.get(id);
    if (settings === undefined) return [];
    const ruleId = placementOf(map).ruleIdOf(id);
    const rule =
      ruleId === undefined ? undefined : (map.crush.ruleNames.get(ruleId) ?? `${ruleId}`);
    return {
      pool: id,
      ...settings,
      ...info,
      ...scalingOf(map, id),
      ...layoutSettingsOf(map, id),
      // Replaces the `rule` of `settings`, so it must follow that spread.
      rule,
      isAutomatic: map.automaticPools.get(id) === true,
      erasure: erasureProfileOf(map, id),
    };
  });
}
