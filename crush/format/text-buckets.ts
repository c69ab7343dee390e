/**
 * Compiles the bucket definitions of a text map: their order, IDs and weights. A bucket is built
 * only after the buckets that it contains.
 */
import type { ShadowIds } from "../map/classes.ts";
import { MAX_DEPTH } from "../map/limits.ts";
import { makeBucket } from "../map/make-bucket.ts";
import type { MapDraft } from "../map/map-draft.ts";
import { ALGORITHM, type Algorithm, bucketOf } from "../map/types.ts";
import { parseWeight, WEIGHT_ONE } from "../map/weight.ts";
import type { BucketBlock, ItemLine } from "./text-parser.ts";
import type { TextErrors } from "./text-scanner.ts";

/** The names defined so far. Devices and buckets share one namespace. */
export interface TextNames {
  readonly items: Map<string, number>;
  readonly types: ReadonlyMap<string, number>;
}

/** Adds all buckets to `draft`. Returns the shadow bucket IDs given in the text. */
export function defineBuckets(
  draft: MapDraft,
  blocks: readonly BucketBlock[],
  names: TextNames,
  errors: TextErrors,
): ShadowIds {
  const usedNames = new Set(names.items.keys());
  for (const { name } of blocks) {
    if (usedNames.has(name.text)) {
      throw errors.at(name.at, "DUPLICATE", `a device or bucket is already named "${name.text}"`);
    }
    usedNames.add(name.text);
  }
  const definer = new BucketDefiner(draft, blocks, names, errors);
  for (const block of reorderBuckets(blocks, errors)) definer.define(block);
  return definer.shadowIds;
}

/**
 * Reorders buckets as crushtool does, to allow some forward references: each bucket that lists a
 * later one is swapped with it. This is not a topological sort. If a forward reference remains, the
 * map is rejected, as in Ceph. The resulting order determines the automatically assigned IDs.
 */
function reorderBuckets(blocks: readonly BucketBlock[], errors: TextErrors): BucketBlock[] {
  const positions = new Map(blocks.map(({ name }, index) => [name.text, index]));
  const itemNames = blocks.map(({ items }) => new Set(items.map(({ name }) => name.text)));
  const order = [...blocks];
  for (const [index, block] of blocks.entries()) {
    const forwardRefs = new Map<number, ItemLine>();
    for (const item of block.items) {
      const slot = positions.get(item.name.text);
      if (slot !== undefined && slot > index) forwardRefs.set(slot, item);
    }
    for (const slot of [...forwardRefs.keys()].sort((left, right) => left - right)) {
      const other = blocks[slot];
      if (other === undefined) continue;
      if (itemNames[slot]?.has(block.name.text)) {
        const at = forwardRefs.get(slot)?.name.at ?? block.name.at;
        const pair = `"${block.name.text}" and "${other.name.text}"`;
        throw errors.at(at, "LOOP", `the buckets ${pair} contain each other`);
      }
      const displaced = order[index] ?? block;
      order[index] = order[slot] ?? other;
      order[slot] = displaced;
    }
  }
  return order;
}

class BucketDefiner {
  readonly shadowIds = new Map<number, Map<number, number>>();
  readonly #draft: MapDraft;
  readonly #blocks: ReadonlyMap<string, BucketBlock>;
  readonly #names: TextNames;
  readonly #errors: TextErrors;
  /** All explicit IDs in the text, which automatic IDs must avoid. */
  readonly #explicitIds: ReadonlySet<number>;
  readonly #usedIds = new Set<number>();
  readonly #depths = new Map<number, number>();
  #lastAllocatedId = -1;

  constructor(
    draft: MapDraft,
    blocks: readonly BucketBlock[],
    names: TextNames,
    errors: TextErrors,
  ) {
    this.#draft = draft;
    this.#blocks = new Map(blocks.map((block) => [block.name.text, block]));
    this.#names = names;
    this.#errors = errors;
    this.#explicitIds = new Set(blocks.flatMap(({ ids }) => ids.map(({ id }) => id.value)));
  }

  define(block: BucketBlock): void {
    const { name, hash } = block;
    const type = this.#resolveType(block);
    const alg = this.#resolveAlgorithm(block);
    const id = this.#assignId(block);
    const content = this.#resolveContent(block);
    this.#depths.set(id, this.#checkDepth(block, content.items));
    const { strawCalcVersion } = this.#draft.tunables;
    const bucket = this.#errors.withLocation(name.at, () =>
      makeBucket({ id, type, alg, hash, ...content }, strawCalcVersion),
    );
    if (bucket.alg === "uniform" && bucket.items.length > 0 && bucket.itemWeight === 0) {
      throw this.#errors.at(name.at, "WEIGHT", "items of a uniform bucket must not have weight 0");
    }
    this.#draft.addBucket(bucket);
    this.#draft.itemNames.set(id, name.text);
    this.#names.items.set(name.text, id);
  }

  #resolveType({ type }: BucketBlock): number {
    const id = this.#names.types.get(type.text);
    if (id === undefined) {
      throw this.#errors.at(type.at, "UNKNOWN", `unknown type "${type.text}"`);
    }
    if (id === 0) {
      throw this.#errors.at(
        type.at,
        "MISPLACED",
        `"${type.text}" is the type of devices, not of buckets`,
      );
    }
    return id;
  }

  #resolveAlgorithm({ alg }: BucketBlock): Algorithm {
    const names = Object.keys(ALGORITHM) as Algorithm[];
    const found = names.find((name) => name === alg.text);
    if (found !== undefined) return found;
    const message = `unknown algorithm "${alg.text}"; expected one of ${names.join(", ")}`;
    throw this.#errors.at(alg.at, "UNKNOWN", message);
  }

  /** If a bucket has several `id` lines, the last one wins. */
  #assignId(block: BucketBlock): number {
    let bucketId: number | undefined;
    const shadows = new Map<number, number>();
    for (const { id, deviceClass } of block.ids) {
      if (this.#usedIds.has(id.value)) {
        throw this.#errors.at(id.at, "DUPLICATE", `bucket id ${id.value} is already used`);
      }
      this.#usedIds.add(id.value);
      if (deviceClass === undefined) {
        bucketId = id.value;
        continue;
      }
      const classId = this.#errors.withLocation(deviceClass.at, () =>
        this.#draft.getOrCreateClassId(deviceClass.text),
      );
      if (shadows.has(classId)) {
        const message = `an id for class "${deviceClass.text}" is already given`;
        throw this.#errors.at(deviceClass.at, "DUPLICATE", message);
      }
      shadows.set(classId, id.value);
    }
    bucketId ??= this.#errors.withLocation(block.name.at, () => this.#allocateId());
    this.shadowIds.set(bucketId, shadows);
    return bucketId;
  }

  #allocateId(): number {
    const id = this.#draft.findFreeBucketId(
      (free) => this.#explicitIds.has(free),
      this.#lastAllocatedId,
    );
    this.#lastAllocatedId = id;
    return id;
  }

  #resolveContent(block: BucketBlock): { items: number[]; weights: number[] } {
    const positions = this.#assignPositions(block);
    const items = new Array<number>(block.items.length).fill(0);
    const weights = [...items];
    for (const [index, line] of block.items.entries()) {
      const slot = positions[index] ?? index;
      const item = this.#resolveItem(block, line);
      items[slot] = item;
      weights[slot] = this.#resolveWeight(line, item);
    }
    return { items, weights };
  }

  /** Returns each item's position. Items without `pos` fill the remaining positions in order. */
  #assignPositions({ items }: BucketBlock): number[] {
    const usedPositions = new Set<number>();
    for (const { position } of items) {
      if (position === undefined) continue;
      if (position.value >= items.length) {
        const message = `position ${position.value} is too large for ${items.length} items`;
        throw this.#errors.at(position.at, "LIMIT", message);
      }
      if (usedPositions.has(position.value)) {
        const message = `position ${position.value} is already taken`;
        throw this.#errors.at(position.at, "DUPLICATE", message);
      }
      usedPositions.add(position.value);
    }
    let free = 0;
    return items.map(({ position }) => {
      if (position !== undefined) return position.value;
      while (usedPositions.has(free)) free += 1;
      free += 1;
      return free - 1;
    });
  }

  #resolveItem(block: BucketBlock, { name }: ItemLine): number {
    const id = this.#names.items.get(name.text);
    if (id !== undefined) return id;
    if (!this.#blocks.has(name.text)) {
      throw this.#errors.at(name.at, "UNKNOWN", `unknown device or bucket "${name.text}"`);
    }
    if (this.#isBelow(block.name.text, name.text)) {
      const message = `bucket "${block.name.text}" would contain itself through "${name.text}"`;
      throw this.#errors.at(name.at, "LOOP", message);
    }
    const hint = `move it above "${block.name.text}"`;
    const message = `bucket "${name.text}" is used above its definition; ${hint}`;
    throw this.#errors.at(name.at, "MISPLACED", message);
  }

  /** Whether `name` is `top` or one of its descendants. */
  #isBelow(name: string, top: string): boolean {
    const visited = new Set([top]);
    // Breadth-first search: iterating a Set also visits the elements added meanwhile.
    for (const next of visited) {
      for (const item of this.#blocks.get(next)?.items ?? []) visited.add(item.name.text);
    }
    return visited.has(name);
  }

  #resolveWeight({ weight }: ItemLine, item: number): number {
    const bucket = bucketOf(this.#draft, item);
    if (weight === undefined) return bucket?.weight ?? WEIGHT_ONE;
    return this.#errors.withLocation(weight.at, () =>
      parseWeight(weight.text, bucket === undefined ? "device" : "bucket"),
    );
  }

  #checkDepth({ name }: BucketBlock, items: readonly number[]): number {
    let childDepth = 0;
    for (const item of items) childDepth = Math.max(childDepth, this.#depths.get(item) ?? 0);
    if (childDepth < MAX_DEPTH) return childDepth + 1;
    throw this.#errors.at(name.at, "LIMIT", `there are more than ${MAX_DEPTH} levels of buckets`);
  }
}
