/**
 * Layers, and which of them a volume or snapshot sees.
 *
 * A volume is divided into objects, and each object can have one version per layer. Writes go to
 * the top layer. A snapshot freezes that layer and starts the next; a rollback starts a layer on top
 * of an older one. A reader sees the newest version among its own layer and the layers beneath it.
 * Layers are never merged: deleting a snapshot only turns the versions that no remaining view sees
 * into garbage.
 */
import { type Branch, isHidden, type VolumeRecord } from "./record.ts";

/** Holds the objects that flattening copies from the parent. It lies beneath every other layer. */
export const BASE_LAYER = 0;
/** Layers that a restore of the catalog skips, because they may have been issued without a trace. */
export const RESTORED_LAYER_GAP = 65_536;

export interface Version {
  readonly layer: number;
  /** False for a whiteout, which hides older versions and reads as zeros. */
  readonly hasData: boolean;
  /** Set if the data is a fork in the object of this lower layer. The fork's ID is `layer`. */
  readonly home?: number | undefined;
}

/** What a volume or snapshot sees. */
export interface View {
  /** Inclusive ranges of layers, newest first. */
  readonly ranges: readonly (readonly [first: number, last: number])[];
  readonly objectCount: number;
  readonly size: number;
}

/** Returns the view from a snapshot, or by default from the volume itself. */
export function viewOf(
  volume: VolumeRecord,
  { layer, size }: Pick<VolumeRecord, "layer" | "size"> = volume,
): View {
  const ranges: [number, number][] = [];
  let last = layer;
  for (const branch of volume.branches.toReversed()) {
    if (branch.layer > last) continue;
    ranges.push([branch.layer, last]);
    last = branch.base;
  }
  ranges.push([BASE_LAYER, last]);
  return { ranges, objectCount: Math.ceil(size / volume.objectSize), size };
}

/** Returns the views of the snapshots, followed by that of the volume unless it is hidden. */
export function listViews(volume: VolumeRecord): View[] {
  if (volume.isRemoving) return [];
  const tops = isHidden(volume) ? volume.snapshots : [...volume.snapshots, volume];
  return tops.map((top) => viewOf(volume, top));
}

export function listLayers({ ranges }: View): number[] {
  return ranges.flatMap(([first, last]) =>
    Array.from({ length: last - first + 1 }, (_, step) => first + step),
  );
}

/** Returns the version that the view sees. `versions` must be in ascending order of layer. */
export function findVisible(view: View, versions: readonly Version[]): Version | undefined {
  return versions.findLast(({ layer }) => seesAny(view, layer, layer));
}

/** Returns the versions of one object that no view sees (invariant B4). */
export function findGarbage(
  views: readonly View[],
  index: number,
  versions: readonly Version[],
): Version[] {
  const garbage = new Set(versions);
  for (const view of views) {
    const visible = index < view.objectCount ? findVisible(view, versions) : undefined;
    if (visible !== undefined) garbage.delete(visible);
    if (garbage.size === 0) break;
  }
  return [...garbage];
}

/**
 * Returns the branches that are still needed after a complete garbage collection. A layer that no
 * view sees is empty by then, so a branch that skips only such layers has no effect. The branch
 * of a restore stays, or a later repair would suspect lost objects in every skipped layer.
 */
export function pruneBranches(volume: VolumeRecord): Branch[] {
  const views = listViews(volume);
  const isLive = (first: number, last: number) => views.some((view) => seesAny(view, first, last));
  return volume.branches.filter(
    ({ layer, base }) =>
      isLive(layer, layer) && (layer - base > RESTORED_LAYER_GAP || isLive(base + 1, layer - 1)),
  );
}

export function seesAny({ ranges }: View, first: number, last: number): boolean {
  return ranges.some((range) => Math.max(range[0], first) <= Math.min(range[1], last));
}
