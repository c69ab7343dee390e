/** Acts on each survey of the daemons' builds: enables features and tracks mixed versions. */
import { type DaemonBuild, groupByVersion, listOsdBuilds } from "../../cluster/map/build.ts";
import { FEATURES } from "../../cluster/map/features.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { featureEnable } from "../commands/features.ts";
import type { ControllerState, LeaderState, UpgradeState } from "./controller-state.ts";
import { pendingMapOf } from "./pending-map.ts";
import { proposeEdit } from "./propose-edit.ts";

/**
 * How long all daemons must support a feature before it is enabled automatically. An old gateway
 * is briefly unregistered while it restarts, and would otherwise be locked out.
 */
export const FEATURE_SETTLE_MS = 10_000;

export function createUpgradeState(): UpgradeState {
  return { daemons: undefined, supportedSinceMs: new Map(), mixed: undefined };
}

export function onBuildsSurveyed(
  state: ControllerState,
  leader: LeaderState,
  daemons: readonly DaemonBuild[] | undefined,
  nowMs: number,
): void {
  const { upgrade, pipeline } = leader;
  upgrade.daemons = daemons;
  for (const feature of FEATURES) {
    const enable = (pending: OsdMap) => featureEnable(pending, { feature }, { daemons });
    const pending = pendingMapOf(pipeline);
    if (pending.features.has(feature) || enable(pending).type === "rejected") {
      upgrade.supportedSinceMs.delete(feature);
      continue;
    }
    const sinceMs = upgrade.supportedSinceMs.get(feature) ?? nowMs;
    upgrade.supportedSinceMs.set(feature, sinceMs);
    if (state.settings.autoEnableFeatures && nowMs - sinceMs >= FEATURE_SETTLE_MS)
      proposeEdit(state, leader, enable, { author: state.name }, nowMs);
  }
  if (daemons === undefined) return;
  const groups = groupByVersion([...daemons, ...listOsdBuilds(pipeline.published)]);
  groups.delete(undefined);
  const sinceMs = upgrade.mixed?.sinceMs ?? nowMs;
  upgrade.mixed = groups.size > 1 ? { sinceMs, groups } : undefined;
}

/** The daemons of each version, if the versions have differed for too long. */
export function findOverdueVersions(
  { mixed }: UpgradeState,
  delayMs: number,
  nowMs: number,
): ReadonlyMap<string | undefined, readonly string[]> | undefined {
  return mixed !== undefined && nowMs - mixed.sinceMs >= delayMs ? mixed.groups : undefined;
}
