/**
 * Device classes. A rule that takes `root class ssd` descends a shadow tree: a copy of the root
 * with only the devices of that class. Shadow buckets are ordinary buckets whose IDs and weights
 * affect placement, so they must be built exactly as Ceph builds them.
 */
import { CrushError } from "./error.ts";
import { itemWeightsOf, makeBucket } from "./make-bucket.ts";
import { findIdByName, type MapDraft } from "./map-draft.ts";
import { bucketOf, type CrushBucket, type CrushMap, slotOf } from "./types.ts";

/** Original bucket ID -> class ID -> shadow bucket ID. */
export type ShadowIds = CrushMap["classBuckets"];

export function shadowName(original: string, className: string): string {
  return `${original}~${className}`;
}

/** Resolves `take <bucket> class <class>`. Throws CrushError if there is no such shadow bucket. */
export function resolveShadowId(
  map: CrushMap,
  { item, className }: { item: number; className: string },
): number {
  const classId = findIdByName(map.classNames, className);
  if (classId === undefined) {
    throw new CrushError("UNKNOWN", `unknown device class "${className}"`);
  }
  const shadow = map.classBuckets.get(item)?.get(classId);
  if (shadow !== undefined) return shadow;
  const name = map.itemNames.get(item) ?? item;
  throw new CrushError(
    "MISPLACED",
    item >= 0
      ? `"${name}" is a device; only buckets are taken by class`
      : `"${name}" has no shadow bucket for class "${className}": uniform buckets do not support classes`,
  );
}

export function shadowIdsOf(map: CrushMap): Set<number> {
  return new Set([...map.classBuckets.values()].flatMap((shadows) => [...shadows.values()]));
}

/** Returns the buckets without a parent, including shadow roots, by ascending ID. */
export function findRoots(map: CrushMap): CrushBucket[] {
  const children = new Set(map.buckets.flatMap((bucket) => bucket?.items ?? []));
  return map.buckets
    .filter((bucket) => bucket !== undefined)
    .filter((bucket) => !children.has(bucket.id))
    .sort((left, right) => left.id - right.id);
}

/**
 * Builds the shadow tree of every root and class, like CrushWrapper::populate_classes. IDs come
 * from `existingIds` where possible. The draft must have no shadow buckets yet.
 *
 * The shadow of a uniform bucket starts with item weight 0 and cannot accept heavier items. Like
 * Ceph, this stops silently at the first such bucket and keeps the shadows built so far.
 */
export function buildShadowTrees(draft: MapDraft, existingIds: ShadowIds = new Map()): void {
  const builder = new ShadowBuilder(draft, existingIds);
  const classIds = [...draft.classNames.keys()].sort((left, right) => left - right);
  for (const root of findRoots(draft)) {
    for (const classId of classIds) {
      if (builder.build(root, classId) === undefined) return;
    }
  }
}

/** Removes all shadow trees. Returns their IDs, so that they can be rebuilt with the same ones. */
export function dropShadowTrees(draft: MapDraft): ShadowIds {
  const ids = new Map(draft.classBuckets);
  for (const id of shadowIdsOf(draft)) {
    draft.buckets[slotOf(id)] = undefined;
    draft.itemNames.delete(id);
    draft.itemClasses.delete(id);
  }
  draft.classBuckets.clear();
  return ids;
}

class ShadowBuilder {
  readonly #draft: MapDraft;
  readonly #existingIds: ShadowIds;
  readonly #reserved: ReadonlySet<number>;
  #lastAllocatedId = -1;

  constructor(draft: MapDraft, existingIds: ShadowIds) {
    this.#draft = draft;
    this.#existingIds = existingIds;
    this.#reserved = new Set([...existingIds.values()].flatMap((shadows) => [...shadows.values()]));
  }

  /**
   * Returns the shadow bucket, or undefined if it cannot be built. A shared bucket is copied once.
   */
  build(original: CrushBucket, classId: number): CrushBucket | undefined {
    const draft = this.#draft;
    const existingId = draft.classBuckets.get(original.id)?.get(classId);
    if (existingId !== undefined) return bucketOf(draft, existingId);
    const content = this.#buildShadowContent(original, classId);
    if (content === undefined) return undefined;
    const id = this.#existingIds.get(original.id)?.get(classId) ?? this.#allocateId();
    const { type, alg, hash } = original;
    const { strawCalcVersion } = draft.tunables;
    const shadow = makeBucket({ id, type, alg, hash, ...content }, strawCalcVersion);
    draft.addBucket(shadow);
    const name = draft.itemNames.get(original.id) ?? String(original.id);
    draft.itemNames.set(id, shadowName(name, draft.classNames.get(classId) ?? String(classId)));
    draft.itemClasses.set(id, classId);
    draft.setClassBucket(original.id, classId, id);
    return shadow;
  }

  #buildShadowContent(
    original: CrushBucket,
    classId: number,
  ): { items: number[]; weights: number[] } | undefined {
    const items: number[] = [];
    const weights: number[] = [];
    const itemWeights = itemWeightsOf(original);
    for (const [index, item] of original.items.entries()) {
      const child = bucketOf(this.#draft, item);
      if (child === undefined && this.#draft.itemClasses.get(item) !== classId) continue;
      const shadow = child && this.build(child, classId);
      if (child !== undefined && shadow === undefined) return undefined;
      const weight = shadow?.weight ?? itemWeights[index] ?? 0;
      if (original.alg === "uniform" && weight !== 0) return undefined;
      items.push(shadow?.id ?? item);
      weights.push(weight);
    }
    return { items, weights };
  }

  #allocateId(): number {
    const id = this.#draft.findFreeBucketId(
      (free) => this.#reserved.has(free),
      this.#lastAllocatedId,
    );
    this.#lastAllocatedId = id;
    return id;
  }
}
