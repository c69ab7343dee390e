/**
 * The topology changes that the benchmark applies. At each level of the hierarchy, the seed picks
 * several items. Each is cloned, removed, failed, marked out, and reweighted to half.
 */

import { assertDefined } from "../../cluster/base/assert.ts";
import { createPrng, randomShuffle } from "../../cluster/base/prng.ts";
import { unlinkItem } from "../../crush/map/builder.ts";
import { shadowIdsOf } from "../../crush/map/classes.ts";
import { editMap } from "../../crush/map/edit.ts";
import { itemWeightsOf } from "../../crush/map/make-bucket.ts";
import { bucketOf, type CrushBucket, type CrushMap } from "../../crush/map/types.ts";
import { analyzeRule, type Cluster, createCluster, FULL_WEIGHT } from "./cluster.ts";

const CHANGE_KINDS = ["added", "removed", "failed", "marked out", "reweighted"] as const;
export type ChangeKind = (typeof CHANGE_KINDS)[number];

export interface Change {
  /** For example "host removed". */
  readonly name: string;
  readonly kind: ChangeKind;
  /** CRUSH type of the item; 0 is a device. */
  readonly type: number;
  readonly itemName: string;
  apply(cluster: Cluster): Cluster;
}

/** Returns up to `trialCount` changes of each name, all for different items. */
export function generateChanges({ map, ruleId }: Cluster, seed: number, trialCount = 1): Change[] {
  const prng = createPrng(seed);
  return levelsBelow(map, analyzeRule(map, ruleId).root).flatMap(({ type, items }) => {
    // Skip levels with a single item: its data would have nowhere to go.
    if (items.length < 2) return [];
    const picked = randomShuffle(prng, preferWeighted(map, items)).slice(0, trialCount);
    const victims = picked.map((item) => originalOf(map, item));
    const level = map.typeNames.get(type) ?? `type ${type}`;
    return CHANGE_KINDS.flatMap((kind) =>
      victims.map((victim) => ({
        name: `${level} ${kind}`,
        kind,
        type,
        itemName: nameOf(map, victim),
        apply: (cluster: Cluster) => EDITS[kind](cluster, victim, 0.5),
      })),
    );
  });
}

/** `factor` applies to reweighting only. Throws CrushError if the map cannot hold the result. */
type Edit = (cluster: Cluster, item: number, factor: number) => Cluster;

export const EDITS: Readonly<Record<ChangeKind, Edit>> = {
  added: (cluster, item) => withMap(cluster, cloneItem(cluster.map, item)),
  removed: (cluster, item) => withMap(cluster, removeItem(cluster.map, item)),
  // A failed OSD stays in the CRUSH map with reweight 0. Only Kelp and Ceph also see it as down.
  failed: (...args) => EDITS["marked out"](...args),
  "marked out": (cluster, item) => {
    const deviceWeights = cluster.deviceWeights.slice();
    for (const device of devicesBelow(cluster.map, item)) deviceWeights[device] = 0;
    return createCluster(cluster.map, cluster, deviceWeights);
  },
  reweighted: (cluster, item, factor) => withMap(cluster, scaleWeight(cluster.map, item, factor)),
};

/** Devices added by the edit are fully in. */
function withMap(cluster: Cluster, map: CrushMap): Cluster {
  const deviceWeights = new Uint32Array(map.maxDevices).fill(FULL_WEIGHT);
  deviceWeights.set(cluster.deviceWeights.subarray(0, map.maxDevices));
  return createCluster(map, cluster, deviceWeights);
}

/** Groups the items below `root` by type, in ascending order (normally devices first). */
function levelsBelow(map: CrushMap, root: number): { type: number; items: number[] }[] {
  const levels = new Map<number, Set<number>>();
  const visit = (bucket: CrushBucket): void => {
    for (const item of bucket.items) {
      const child = bucketOf(map, item);
      const type = child?.type ?? 0;
      levels.set(type, (levels.get(type) ?? new Set()).add(item));
      if (child !== undefined) visit(child);
    }
  };
  visit(assertDefined(bucketOf(map, root), `bucket ${root} that the rule takes`));
  return [...levels]
    .map(([type, items]) => ({ type, items: [...items] }))
    .sort((left, right) => left.type - right.type);
}

/** Prefers items with nonzero weight, because changing an empty item moves no data. */
function preferWeighted(map: CrushMap, items: number[]): number[] {
  const weighted = items.filter((item) => item >= 0 || (bucketOf(map, item)?.weight ?? 0) > 0);
  return weighted.length > 0 ? weighted : items;
}

/** Maps a shadow bucket to its original. Shadow trees are rebuilt after each edit. */
export function originalOf(map: CrushMap, item: number): number {
  for (const [original, shadows] of map.classBuckets) {
    for (const shadow of shadows.values()) if (shadow === item) return original;
  }
  return item;
}

/** Adds a copy of the item's subtree next to it, with new names and IDs. */
function cloneItem(map: CrushMap, item: number): CrushMap {
  const shadowIds = shadowIdsOf(map);
  return editMap(map, (edit) => {
    const { draft } = edit;
    let device = map.maxDevices;
    const names = new Set(map.itemNames.values());
    const createName = (prefix: string, first: number): string => {
      let number = first;
      while (names.has(`${prefix}${number}`)) number++;
      names.add(`${prefix}${number}`);
      return `${prefix}${number}`;
    };
    const clone = (original: number): number => {
      const bucket = bucketOf(map, original);
      const items = bucket?.items.map(clone) ?? [];
      const id =
        bucket === undefined ? device++ : draft.findFreeBucketId((free) => shadowIds.has(free));
      if (bucket !== undefined) draft.addBucket({ ...bucket, id, items });
      const deviceClass = map.itemClasses.get(original);
      if (deviceClass !== undefined) draft.itemClasses.set(id, deviceClass);
      const typeName = bucket && (map.typeNames.get(bucket.type) ?? "bucket");
      draft.itemNames.set(id, typeName ? createName(typeName, 0) : createName("osd.", id));
      return id;
    };
    const parent = parentOf(map, item);
    edit.addTo(parent, clone(item), weightIn(parent, item));
  });
}

function removeItem(map: CrushMap, item: number): CrushMap {
  const parent = nameOf(map, parentOf(map, item).id);
  return unlinkItem(map, { item: nameOf(map, item), parent });
}

function scaleWeight(map: CrushMap, item: number, factor: number): CrushMap {
  return editMap(map, (edit) => {
    const devices = edit.devicesBelow(item);
    for (const bucket of edit.draft.buckets) {
      if (bucket === undefined || !bucket.items.some((id) => devices.has(id))) continue;
      const weights = itemWeightsOf(bucket).map((weight, index) =>
        devices.has(bucket.items[index] as number) ? Math.round(weight * factor) : weight,
      );
      edit.setContent(bucket, { items: bucket.items, weights });
    }
  });
}

function devicesBelow(map: CrushMap, item: number): number[] {
  const bucket = bucketOf(map, item);
  return bucket === undefined ? [item] : bucket.items.flatMap((child) => devicesBelow(map, child));
}

/** Returns the first parent that is not a shadow bucket. */
function parentOf(map: CrushMap, item: number): CrushBucket {
  const shadows = shadowIdsOf(map);
  const parent = map.buckets.find(
    (bucket) => bucket?.items.includes(item) && !shadows.has(bucket.id),
  );
  return assertDefined(parent, `the bucket that holds ${item}`);
}

function weightIn(bucket: CrushBucket, item: number): number {
  return itemWeightsOf(bucket)[bucket.items.indexOf(item)] ?? 0;
}

function nameOf(map: CrushMap, item: number): string {
  return assertDefined(map.itemNames.get(item), `the name of item ${item}`);
}
