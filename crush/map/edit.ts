/**
 * Common framework of map edits. After a change it restores the map's invariants: weights are
 * propagated to the roots, shadow trees and choose_args are updated, and every item that a rule
 * takes still exists. A failed edit throws CrushError and leaves the original map unchanged.
 */
import { buildShadowTrees, dropShadowTrees, findRoots, type ShadowIds } from "./classes.ts";
import { CrushError } from "./error.ts";
import { itemWeightsOf, makeBucket } from "./make-bucket.ts";
import { findIdByName, MapDraft } from "./map-draft.ts";
import {
  type BucketArgs,
  bucketOf,
  type CrushBucket,
  type CrushMap,
  OPCODE,
  slotOf,
} from "./types.ts";
import { requireValid } from "./validate.ts";

export interface Content {
  readonly items: readonly number[];
  readonly weights: readonly number[];
}

/** Applies `change` to a draft without shadow trees, and returns the new map. */
export function editMap(map: CrushMap, change: (edit: Edit) => void): CrushMap {
  const draft = new MapDraft(map);
  const shadowIds = dropShadowTrees(draft);
  const edit = new Edit(draft);
  change(edit);
  // Check for cycles before propagating weights.
  requireValid(draft);
  edit.propagateWeights();
  removeUnusedClasses(map, draft, shadowIds);
  buildShadowTrees(draft, shadowIds);
  updateChooseArgs(map, draft);
  requireTakeTargets(map, draft);
  return draft.finish();
}

export class Edit {
  readonly draft: MapDraft;
  readonly #changed = new Set<number>();

  constructor(draft: MapDraft) {
    this.draft = draft;
  }

  itemId(name: string): number {
    const id = findIdByName(this.draft.itemNames, name);
    if (id !== undefined) return id;
    throw new CrushError("UNKNOWN", `unknown device or bucket "${name}"`);
  }

  bucket(name: string): CrushBucket {
    const bucket = bucketOf(this.draft, this.itemId(name));
    if (bucket !== undefined) return bucket;
    throw new CrushError("MISPLACED", `"${name}" is a device, not a bucket`);
  }

  typeId(name: string): number {
    const id = findIdByName(this.draft.typeNames, name);
    if (id !== undefined) return id;
    throw new CrushError("UNKNOWN", `unknown type "${name}"`);
  }

  parentsOf(item: number): CrushBucket[] {
    return this.draft.buckets
      .filter((bucket) => bucket !== undefined)
      .filter(({ items }) => items.includes(item));
  }

  /** Whether `item` is the bucket or one of its descendants. */
  isWithin(item: number, bucketId: number): boolean {
    return this.#subtree(bucketId).has(item);
  }

  /** Returns the devices in the subtree of `top`, or `top` itself if it is a device. */
  devicesBelow(top: number): Set<number> {
    return new Set([...this.#subtree(top)].filter((id) => id >= 0));
  }

  #subtree(top: number): Set<number> {
    const ids = new Set([top]);
    // Breadth-first search: iterating a Set also visits the elements added meanwhile.
    for (const id of ids) for (const item of bucketOf(this.draft, id)?.items ?? []) ids.add(item);
    return ids;
  }

  setContent(bucket: CrushBucket, { items, weights }: Content): void {
    const { id, type, alg, hash } = bucket;
    const { strawCalcVersion } = this.draft.tunables;
    const changed = makeBucket({ id, type, alg, hash, items, weights }, strawCalcVersion);
    this.draft.buckets[slotOf(id)] = changed;
    this.#changed.add(id);
  }

  addTo(bucket: CrushBucket, item: number, weight: number): void {
    this.setContent(bucket, {
      items: [...bucket.items, item],
      weights: [...itemWeightsOf(bucket), weight],
    });
  }

  removeFrom(bucket: CrushBucket, item: number): void {
    const weights = itemWeightsOf(bucket);
    const keptIndexes = [...bucket.items.keys()].filter((index) => bucket.items[index] !== item);
    this.setContent(bucket, {
      items: keptIndexes.map((index) => bucket.items[index] ?? 0),
      weights: keptIndexes.map((index) => weights[index] ?? 0),
    });
  }

  /** Updates the weights of all ancestors of changed buckets, bottom up. */
  propagateWeights(): void {
    const done = new Set<number>();
    const propagate = (id: number): void => {
      const bucket = bucketOf(this.draft, id);
      if (bucket === undefined || done.has(id)) return;
      done.add(id);
      for (const item of bucket.items) propagate(item);
      if (!bucket.items.some((item) => this.#changed.has(item))) return;
      const weights = itemWeightsOf(bucket).map((weight, index) => {
        const item = bucket.items[index] ?? 0;
        return this.#changed.has(item) ? (bucketOf(this.draft, item)?.weight ?? weight) : weight;
      });
      this.setContent(bucket, { items: bucket.items, weights });
    };
    for (const { id } of findRoots(this.draft)) propagate(id);
  }
}

/** Removes classes that have no devices and are not used by a rule. */
function removeUnusedClasses(before: CrushMap, draft: MapDraft, shadowIds: ShadowIds): void {
  const takeTargets = findTakeTargets(before);
  const used = new Set(draft.itemClasses.values());
  for (const shadows of shadowIds.values()) {
    for (const [classId, id] of shadows) if (takeTargets.has(id)) used.add(classId);
  }
  for (const classId of [...draft.classNames.keys()]) {
    if (!used.has(classId)) draft.classNames.delete(classId);
  }
}

/**
 * Updates choose_args to match the buckets. Existing items keep their entries. New or reweighted
 * items get their CRUSH weight at every position.
 */
function updateChooseArgs(before: CrushMap, draft: MapDraft): void {
  for (const [key, args] of draft.chooseArgs) {
    const updated = new Map<number, BucketArgs>();
    for (const [id, bucketArgs] of args) {
      const previous = bucketOf(before, id);
      const bucket = bucketOf(draft, id);
      if (previous === undefined || bucket === undefined) continue;
      updated.set(id, updateBucketArgs(bucketArgs, previous, bucket));
    }
    draft.chooseArgs.set(key, updated);
  }
}

function updateBucketArgs(
  args: BucketArgs,
  previous: CrushBucket,
  bucket: CrushBucket,
): BucketArgs {
  const previousWeights = itemWeightsOf(previous);
  const previousIndexes = new Map(previous.items.map((item, index) => [item, index]));
  const weights = itemWeightsOf(bucket);
  const entries = bucket.items.map((item, index) => {
    const previousIndex = previousIndexes.get(item) ?? -1;
    const weight = weights[index] ?? 0;
    const isSameWeight = previousWeights[previousIndex] === weight;
    return { item, weight, previousIndex, isSameWeight };
  });
  return {
    weightSets: args.weightSets.map((set) =>
      entries.map(({ weight, previousIndex, isSameWeight }) =>
        isSameWeight ? (set[previousIndex] ?? weight) : weight,
      ),
    ),
    ids:
      args.ids.length === 0
        ? []
        : entries.map(({ item, previousIndex }) => args.ids[previousIndex] ?? item),
  };
}

/** Throws if the edit removed an item that a rule takes. Items already missing are ignored. */
function requireTakeTargets(before: CrushMap, draft: MapDraft): void {
  const existed = (id: number): boolean => before.itemNames.has(id);
  for (const [item, ruleId] of findTakeTargets(draft)) {
    if (draft.itemNames.has(item) || !existed(item)) continue;
    const rule = draft.ruleNames.get(ruleId) ?? ruleId;
    const name = before.itemNames.get(item) ?? item;
    const message = `cannot remove "${name}": rule "${rule}" takes it; change the rule first`;
    throw new CrushError("IN_USE", message);
  }
}

/** Maps each item that a rule takes to the ID of one such rule. */
function findTakeTargets(map: CrushMap): Map<number, number> {
  const takeTargets = new Map<number, number>();
  for (const [id, rule] of map.rules.entries()) {
    for (const { op, arg1 } of rule?.steps ?? []) if (op === OPCODE.take) takeTargets.set(arg1, id);
  }
  return takeTargets;
}
