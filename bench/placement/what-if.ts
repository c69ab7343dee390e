/** A cluster before and after changes that a user has chosen, and its ideal placement. */

import { formatCount } from "../../cluster/base/format.ts";
import { CrushError } from "../../crush/map/error.ts";
import { itemWeightsOf } from "../../crush/map/make-bucket.ts";
import { bucketOf } from "../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { type ChangeKind, EDITS, originalOf } from "./change.ts";
import { analyzeRule, type Cluster, hasSimpleRule } from "./cluster.ts";
import { catchCrushError, type Pool } from "./scheme.ts";
import { fairShares, type Shares } from "./shares.ts";

export const MAX_OSDS = 4_096;
export const MAX_CHANGES = 20;
/** The hash ring's size is proportional to the total weight. */
const MAX_WEIGHT_GROWTH = 16;

export interface WhatIf {
  readonly before: Cluster;
  readonly after: Cluster;
  readonly pool: Pool;
}

export interface ItemChange {
  readonly kind: ChangeKind;
  /** The name of an OSD or bucket. Unlike a position, it stays valid when the live map changes. */
  readonly item: string;
  /** Multiplies the CRUSH weights, if the item is reweighted. */
  readonly factor?: number;
}

export interface TopologyItem {
  readonly id: number;
  readonly name: string;
  readonly type: string;
  /** The CRUSH weight, as a decimal number. */
  readonly weight: number;
  readonly children: readonly TopologyItem[];
}

/** Returns the hierarchy that the rule chooses from. Shadow buckets appear as their originals. */
export function describeTopology({ map, ruleId }: Cluster): TopologyItem {
  const describe = (item: number, weight: number): TopologyItem => {
    const bucket = bucketOf(map, item);
    const id = bucket === undefined ? item : originalOf(map, item);
    const weights = bucket === undefined ? [] : itemWeightsOf(bucket);
    return {
      id,
      name: map.itemNames.get(id) ?? `${id}`,
      type: map.typeNames.get(bucket?.type ?? 0) ?? "item",
      weight: weight / WEIGHT_ONE,
      children: bucket?.items.map((child, index) => describe(child, weights[index] ?? 0)) ?? [],
    };
  };
  const { root } = analyzeRule(map, ruleId);
  return describe(root, bucketOf(map, root)?.weight ?? 0);
}

/** Lists the descendants of `root`, each bucket before its contents. */
export function listItems(root: TopologyItem): TopologyItem[] {
  return root.children.flatMap((child) => [child, ...listItems(child)]);
}

/** Applies the changes in order. An impossible change is skipped, with its reason in `problems`. */
export function applyChanges(
  before: Cluster,
  changes: readonly ItemChange[],
): { after: Cluster; problems: (string | undefined)[] } {
  let after = before;
  const problems = changes.map((change, index) => {
    if (index >= MAX_CHANGES) return `at most ${MAX_CHANGES} changes can be combined`;
    const result = catchCrushError(() => applyChange(after, change, totalWeight(before)));
    if (result instanceof CrushError) return result.message;
    after = result;
    return undefined;
  });
  return { after, problems };
}

function applyChange(cluster: Cluster, change: ItemChange, originalWeight: number): Cluster {
  const { kind, item, factor = 1 } = change;
  const found = listItems(describeTopology(cluster)).find(({ name }) => name === item);
  if (found === undefined) throw new CrushError("UNKNOWN", `${item} is not in the topology`);
  const changed = requireSupportedSize(EDITS[kind](cluster, found.id, factor));
  const weight = totalWeight(changed);
  if (weight === 0) throw new CrushError("WEIGHT", "no OSD would be left to store data");
  if (weight <= MAX_WEIGHT_GROWTH * originalWeight) return changed;
  throw new CrushError("LIMIT", `the total weight would grow more than ${MAX_WEIGHT_GROWTH} times`);
}

export function requireSupportedSize(cluster: Cluster): Cluster {
  requireOsdCount(cluster.devices.length);
  return cluster;
}

export function requireOsdCount(count: number): void {
  if (count <= MAX_OSDS) return;
  const problem = `${formatCount(count)} OSDs exceed the limit of ${formatCount(MAX_OSDS)}`;
  throw new CrushError("LIMIT", `${problem}; use kelp bench placement for larger clusters`);
}

function totalWeight({ devices }: Cluster): number {
  return devices.reduce((sum, { weight }) => sum + weight, 0);
}

/** Under a rule that is not simple, the shares follow the weights and ignore failure domains. */
export function idealShares(cluster: Cluster): Shares {
  const { devices, replicas } = cluster;
  if (hasSimpleRule(cluster)) return fairShares(devices, replicas);
  return fairShares(
    devices.map(({ id, weight }) => ({ id, weight, domain: id })),
    replicas,
  );
}
