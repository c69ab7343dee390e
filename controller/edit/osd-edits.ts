/** Helpers for editing OSD state. An OSD goes up or down at most once per epoch (invariant C5). */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { nextEpoch } from "../../cluster/map/incremental.ts";
import type { OsdInfo, OsdReweight } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { keepUpmapTargets } from "./upmap-edits.ts";

/** The pending map and the map that it is based on. */
export interface PendingView {
  /** The newest published or in-flight map. */
  readonly base: OsdMap;
  /** `base` plus the edits so far. It keeps the epoch number of `base` until published. */
  readonly pending: OsdMap;
}

/** The request cannot go into the pending epoch and should be retried. */
export interface Deferral {
  readonly type: "deferred";
  readonly reason: string;
  /** An edit that must be published before the retry. */
  readonly prerequisite: { readonly map: OsdMap; readonly description: string } | undefined;
}

export function deferred(reason: string, prerequisite?: Deferral["prerequisite"]): Deferral {
  return { type: "deferred", reason, prerequisite };
}

export function findFreeOsdId({ osds }: OsdMap): OsdId {
  let id = 0;
  while (osds.has(osdId(id))) id += 1;
  return osdId(id);
}

export type OsdChange = readonly [OsdId, Partial<OsdInfo>];

/** Returns the same map if nothing changes. */
export function withOsds(map: OsdMap, changes: Iterable<OsdChange>): OsdMap {
  let osds: Map<OsdId, OsdInfo> | undefined;
  for (const [id, change] of changes) {
    const info = assertDefined(map.osds.get(id), `osd.${id}`);
    if (isNoOp(change, info)) continue;
    osds ??= new Map(map.osds);
    osds.set(id, { ...info, ...change });
  }
  return osds === undefined ? map : { ...map, osds };
}

export function withReweights(
  map: OsdMap,
  weights: Iterable<readonly [OsdId, OsdReweight["weight"]]>,
): OsdMap {
  const reweights = new Map(map.reweights);
  for (const [id, weight] of weights) {
    reweights.set(id, { ...assertDefined(reweights.get(id), `reweight of osd.${id}`), weight });
  }
  return { ...map, reweights };
}

export function withSlowMark(map: OsdMap, osd: OsdId, isSlow: boolean): OsdMap {
  if (map.slowOsds.has(osd) === isSlow) return map;
  const others = [...map.slowOsds].filter((id) => id !== osd);
  return { ...map, slowOsds: new Set(isSlow ? [...others, osd] : others) };
}

/** The fields that mark an OSD down in the pending epoch. */
export function downFields(pending: OsdMap): Partial<OsdInfo> {
  return { up: false, downAt: nextEpoch(pending) };
}

/** Whether the pending epoch already changes the OSD's up state or nonce. */
export function changesState({ base, pending }: PendingView, id: OsdId): boolean {
  assert(base.epoch === pending.epoch, "the pending map and its base must have the same epoch");
  const before = base.osds.get(id);
  const after = pending.osds.get(id);
  const isUp = (info: OsdInfo | undefined): boolean => info?.up ?? false;
  return isUp(before) !== isUp(after) || (before?.nonce ?? 0) !== (after?.nonce ?? 0);
}

function isNoOp(change: Partial<OsdInfo>, info: OsdInfo): boolean {
  const fields = Object.keys(change) as (keyof OsdInfo)[];
  return fields.every((field) => change[field] === info[field]);
}

/** Marks down OSDs out, and saves the reweights that their next boot restores. */
export function markOutUntilBoot(pending: OsdMap, outs: readonly OsdId[]): OsdMap {
  const withSavedWeights = withOsds(
    pending,
    outs.map((osd) => [osd, { weightBeforeOut: pending.reweights.get(osd)?.weight }]),
  );
  const map = withReweights(
    withSavedWeights,
    outs.map((osd) => [osd, 0]),
  );
  return keepUpmapTargets(pending, map);
}

export function isDownAndIn({ osds, reweights }: OsdMap, osd: OsdId): boolean {
  const info = osds.get(osd);
  if (info === undefined || info.up || info.destroyed) return false;
  return (reweights.get(osd)?.weight ?? 0) > 0;
}
