/**
 * The failure-domain constraints of a CRUSH rule. For example, the rule
 *
 *   take root · choose firstn 2 type rack · chooseleaf firstn 2 type host · emit
 *
 * requires two racks under `root`, two hosts in each rack, and one device in each host. An upmap
 * may substitute any OSD that keeps these constraints (compare CrushWrapper::verify_upmap).
 */
import { itemWeightsOf } from "../../crush/map/make-bucket.ts";
import {
  bucketOf,
  type CrushBucket,
  type CrushMap,
  isChooseleafStep,
  isChooseStep,
  NONE,
  OPCODE,
  RULE_TYPE,
} from "../../crush/map/types.ts";

export interface RuleConstraints {
  /** In the order of the result positions that they fill. */
  readonly blocks: readonly RuleBlock[];
  /** Indexed by result position. */
  readonly blockAt: readonly RuleBlock[];
}

/** The steps from a take to its emit. They fill the result positions [start, end). */
export interface RuleBlock {
  readonly start: number;
  readonly end: number;
  /** From the root down. The items of the last level are devices. */
  readonly levels: readonly RuleLevel[];
  /** Per device: CRUSH weight times reweight, or 0 if the block cannot choose the device. */
  readonly weights: Float64Array;
}

export interface RuleLevel {
  /** Maximum number of items chosen at this level within one item of the parent level. */
  readonly maxItems: number;
  /** Maximum number of result positions within one item of this level. */
  readonly maxPositions: number;
  /**
   * Indexed by device: its ancestor at this level (or the device itself), or NONE if the rule
   * cannot choose the device.
   */
  readonly itemOf: Int32Array;
}

export interface AnalyzeOptions {
  readonly size: number;
  /** Per device: the multiplier for its CRUSH weight. Missing entries count as 0. */
  readonly reweights: ArrayLike<number>;
}

/** Returns undefined for rules that cannot be analyzed, such as one that emits buckets. */
export function analyzeRule(
  map: CrushMap,
  ruleId: number,
  { size, reweights }: AnalyzeOptions,
): RuleConstraints | undefined {
  const blocks: RuleBlock[] = [];
  let takenItem: number | undefined;
  let choices: Choice[] = [];
  let start = 0;
  const maySpread = map.rules[ruleId]?.type === RULE_TYPE.erasure;
  for (const { op, arg1, arg2 } of map.rules[ruleId]?.steps ?? []) {
    if (op === OPCODE.take) {
      takenItem = arg1;
      choices = [];
    } else if (op === OPCODE.emit) {
      const root = takenItem === undefined ? undefined : bucketOf(map, takenItem);
      if (root === undefined || choices.at(-1)?.type !== 0) return undefined;
      const block = buildBlock(map, root, choices, { start, size, reweights, maySpread });
      blocks.push(block);
      start = block.end;
      takenItem = undefined;
    } else if (isChooseStep(op)) {
      const count = arg1 > 0 ? arg1 : Math.max(arg1 + size, 0);
      choices.push({ type: arg2, count });
      if (isChooseleafStep(op) && arg2 !== 0) choices.push({ type: 0, count: 1 });
    }
  }
  const blockAt = blocks.flatMap((block) =>
    new Array<RuleBlock>(block.end - block.start).fill(block),
  );
  return { blocks, blockAt };
}

interface Choice {
  readonly type: number;
  readonly count: number;
}

interface BlockOptions extends AnalyzeOptions {
  readonly start: number;
  /** A PG may use more failure domains than the rule chooses, as it does after `fillHoles`. */
  readonly maySpread: boolean;
}

function buildBlock(
  map: CrushMap,
  root: CrushBucket,
  choices: readonly Choice[],
  { start, size, reweights, maySpread }: BlockOptions,
): RuleBlock {
  const levels: RuleLevel[] = [];
  let positions = 1;
  for (const { count } of choices.toReversed()) {
    const itemOf = new Int32Array(map.maxDevices).fill(NONE);
    levels.unshift({ maxItems: maySpread ? size : count, maxPositions: positions, itemOf });
    positions = Math.min(positions * count, size);
  }
  const weights = new Float64Array(map.maxDevices);
  new DeviceFinder(map, choices, levels, weights).walk(root, []);
  const products = weights.map((weight, device) => weight * (reweights[device] ?? 0));
  return { start, end: Math.min(start + positions, size), levels, weights: products };
}

/** Walks the hierarchy to find the devices that a block can choose. */
class DeviceFinder {
  readonly #map: CrushMap;
  readonly #choices: readonly Choice[];
  readonly #levels: readonly RuleLevel[];
  readonly #weights: Float64Array;
  /**
   * An item that is linked in several places is excluded with its subtree, because its failure
   * domain is ambiguous.
   */
  readonly #visited = new Set<number>();
  readonly #excluded = new Set<number>();

  constructor(
    map: CrushMap,
    choices: readonly Choice[],
    levels: readonly RuleLevel[],
    weights: Float64Array,
  ) {
    this.#map = map;
    this.#choices = choices;
    this.#levels = levels;
    this.#weights = weights;
  }

  /** `path` holds the items chosen at the levels above `bucket`. */
  walk(bucket: CrushBucket, path: readonly number[]): void {
    const weights = itemWeightsOf(bucket);
    for (const [index, item] of bucket.items.entries()) {
      if (this.#visited.has(item)) {
        this.#exclude(item);
        continue;
      }
      this.#visited.add(item);
      const child = bucketOf(this.#map, item);
      const isChosen = (child?.type ?? 0) === this.#choices[path.length]?.type;
      const below = isChosen ? [...path, item] : path;
      if (child !== undefined) this.walk(child, below);
      else if (below.length === this.#choices.length) this.#add(item, below, weights[index] ?? 0);
    }
  }

  #add(device: number, path: readonly number[], weight: number): void {
    for (const [depth, { itemOf }] of this.#levels.entries()) itemOf[device] = path[depth] ?? NONE;
    this.#weights[device] = weight;
  }

  #exclude(item: number): void {
    if (this.#excluded.has(item)) return;
    this.#excluded.add(item);
    for (const below of bucketOf(this.#map, item)?.items ?? []) this.#exclude(below);
    if (item >= 0) this.#add(item, [], 0);
  }
}

/** Whether the device is in the part of the hierarchy that the block chooses from. */
export function hasDevice({ levels }: RuleBlock, device: number): boolean {
  return levels.every(({ itemOf }) => (itemOf[device] ?? NONE) !== NONE);
}

/** Groups devices by `itemOf[device]`, preserving their order. */
export function groupByItem(
  itemOf: ArrayLike<number>,
  devices: readonly number[],
): Map<number, number[]> {
  const groups = new Map<number, number[]>();
  for (const device of devices) {
    const item = itemOf[device] ?? NONE;
    const group = groups.get(item);
    if (group === undefined) groups.set(item, [device]);
    else group.push(device);
  }
  return groups;
}

export function allowsUpmap(constraints: RuleConstraints, list: readonly number[]): boolean {
  return hasWeights(constraints, list) && satisfiesRule(constraints, list);
}

/** Whether every OSD in the list has a nonzero weight. */
export function hasWeights({ blockAt }: RuleConstraints, list: readonly number[]): boolean {
  return list.every((osd, index) => osd === NONE || (blockAt[index]?.weights[osd] ?? 0) > 0);
}

/** Whether the rule could have produced this OSD list, ignoring holes. */
export function satisfiesRule({ blocks }: RuleConstraints, list: readonly number[]): boolean {
  if (list.some((osd, index) => osd !== NONE && list.indexOf(osd) < index)) return false;
  return blocks.every((block) => {
    const inBlock = list.slice(block.start, block.end).filter((osd) => osd !== NONE);
    return block.levels.every((level, depth) =>
      satisfiesLevel(level, block.levels[depth - 1], inBlock),
    );
  });
}

/** Compares all pairs, which is faster than building maps for the few OSDs of a PG. */
function satisfiesLevel(
  level: RuleLevel,
  parentLevel: RuleLevel | undefined,
  osds: readonly number[],
): boolean {
  const { itemOf, maxItems, maxPositions } = level;
  // One OSD for each combination of an item and its parent.
  const distinct: number[] = [];
  for (const osd of osds) {
    const item = itemOf[osd] ?? NONE;
    let positions = 0;
    for (const other of osds) if (itemOf[other] === item) positions++;
    if (item === NONE || positions > maxPositions) return false;
    const parent = parentLevel?.itemOf[osd];
    const siblings = distinct.filter((other) => parentLevel?.itemOf[other] === parent);
    if (siblings.some((other) => itemOf[other] === item)) continue;
    if (siblings.length >= maxItems) return false;
    distinct.push(osd);
  }
  return true;
}
