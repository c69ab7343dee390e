/**
 * Edits of the CRUSH hierarchy, like the `ceph osd crush` commands. Each returns a new map that
 * shares unchanged parts with the old one, or throws CrushError. Items are identified by name, and
 * weights are 16.16 fixed point. Weight changes propagate up to the roots.
 */
import { resolveShadowId, shadowIdsOf } from "./classes.ts";
import { type Edit, editMap } from "./edit.ts";
import { CrushError } from "./error.ts";
import { MAX_DEVICES, MAX_RULES } from "./limits.ts";
import { itemWeightsOf, makeBucket } from "./make-bucket.ts";
import { findIdByName } from "./map-draft.ts";
import {
  ALGORITHM,
  type Algorithm,
  bucketOf,
  type CrushBucket,
  type CrushMap,
  OPCODE,
  RULE_TYPE,
  type RuleStep,
  slotOf,
} from "./types.ts";
import { formatWeight, MAX_DEVICE_WEIGHT } from "./weight.ts";

export interface NewDevice {
  readonly id: number;
  readonly name: string;
  readonly weight: number;
  /** Name of the parent bucket. */
  readonly parent: string;
  readonly deviceClass?: string;
}

export function addDevice(map: CrushMap, device: NewDevice): CrushMap {
  const { id, name, weight, parent, deviceClass } = device;
  return editMap(map, (edit) => {
    if (!Number.isInteger(id) || id < 0 || id >= MAX_DEVICES) {
      throw new CrushError("LIMIT", `device id must be from 0 to ${MAX_DEVICES - 1}, got ${id}`);
    }
    if (edit.draft.itemNames.has(id)) {
      throw new CrushError("DUPLICATE", `device ${id} already exists`);
    }
    requireDeviceWeight(weight);
    requireNewName(edit, name);
    edit.draft.itemNames.set(id, name);
    if (deviceClass !== undefined) assignDeviceClass(edit, id, deviceClass);
    edit.addTo(edit.bucket(parent), id, weight);
  });
}

export interface NewBucket {
  readonly name: string;
  /** Name of the bucket type, such as "host". */
  readonly type: string;
  /** Defaults to the best algorithm that the map's tunables allow. */
  readonly alg?: Algorithm;
  /** If omitted, the bucket becomes a new root. */
  readonly parent?: string;
}

/** Adds an empty bucket. */
export function addBucket(map: CrushMap, bucket: NewBucket): CrushMap {
  const { name, type, alg, parent } = bucket;
  return editMap(map, (edit) => {
    requireNewName(edit, name);
    const { draft } = edit;
    const shadowIds = shadowIdsOf(map);
    const id = draft.findFreeBucketId((free) => shadowIds.has(free));
    const content = { items: [], weights: [], hash: 0, alg: alg ?? preferredAlgorithm(map) };
    const { strawCalcVersion } = draft.tunables;
    draft.addBucket(makeBucket({ id, type: edit.typeId(type), ...content }, strawCalcVersion));
    draft.itemNames.set(id, name);
    if (parent !== undefined) edit.addTo(edit.bucket(parent), id, 0);
  });
}

/** An item and a parent bucket, both by name. */
interface Link {
  readonly item: string;
  readonly parent: string;
}

/** Unlinks an item from all its parents and adds it, with its subtree, to `parent`. */
export function moveItem(map: CrushMap, { item, parent }: Link): CrushMap {
  return editMap(map, (edit) => {
    const id = edit.itemId(item);
    const parents = edit.parentsOf(id);
    const target = edit.bucket(parent).id;
    // Keep the item where it is: removing and re-adding it would change its position in the bucket,
    // which can move data.
    if (parents.length === 1 && parents[0]?.id === target) return;
    const weight = getItemWeight(edit, id);
    requireNoLoop(edit, { item, parent });
    for (const oldParent of parents) edit.removeFrom(oldParent, id);
    edit.addTo(edit.bucket(parent), id, weight);
  });
}

/** Adds an item to another parent, keeping its existing ones. */
export function linkItem(map: CrushMap, { item, parent }: Link): CrushMap {
  return editMap(map, (edit) => {
    const id = edit.itemId(item);
    const bucket = edit.bucket(parent);
    if (bucket.items.includes(id)) {
      throw new CrushError("DUPLICATE", `"${parent}" already contains "${item}"`);
    }
    requireNoLoop(edit, { item, parent });
    edit.addTo(bucket, id, getItemWeight(edit, id));
  });
}

/** Sets the weight of a device, or of every device under a bucket, in all its parents. */
export function reweightItem(
  map: CrushMap,
  { item, weight }: { item: string; weight: number },
): CrushMap {
  return editMap(map, (edit) => {
    requireDeviceWeight(weight);
    const top = edit.itemId(item);
    const devices = edit.devicesBelow(top);
    if (top < 0 && devices.size === 0) {
      throw new CrushError("MISPLACED", `"${item}" contains no devices`);
    }
    for (const bucket of edit.draft.buckets) {
      if (bucket === undefined || !bucket.items.some((id) => devices.has(id))) continue;
      const weights = itemWeightsOf(bucket);
      edit.setContent(bucket, {
        items: bucket.items,
        weights: bucket.items.map((id, index) =>
          devices.has(id) ? weight : (weights[index] ?? 0),
        ),
      });
    }
  });
}

/** Removes an item from one parent. It stays in the map, possibly as a root. */
export function unlinkItem(map: CrushMap, { item, parent }: Link): CrushMap {
  return editMap(map, (edit) => {
    const id = edit.itemId(item);
    const bucket = edit.bucket(parent);
    if (!bucket.items.includes(id)) {
      throw new CrushError("UNKNOWN", `"${parent}" does not contain "${item}"`);
    }
    edit.removeFrom(bucket, id);
  });
}

/** Removes a device or an empty bucket. */
export function removeItem(map: CrushMap, item: string): CrushMap {
  return editMap(map, (edit) => {
    const id = edit.itemId(item);
    const childCount = bucketOf(edit.draft, id)?.items.length ?? 0;
    if (childCount > 0) {
      const message = `"${item}" still contains ${childCount} items; move or remove them first`;
      throw new CrushError("IN_USE", message);
    }
    for (const oldParent of edit.parentsOf(id)) edit.removeFrom(oldParent, id);
    if (id < 0) edit.draft.buckets[slotOf(id)] = undefined;
    edit.draft.itemNames.delete(id);
    edit.draft.itemClasses.delete(id);
  });
}

export function renameItem(map: CrushMap, { from, to }: { from: string; to: string }): CrushMap {
  return editMap(map, (edit) => {
    const id = edit.itemId(from);
    requireNewName(edit, to);
    edit.draft.itemNames.set(id, to);
  });
}

/**
 * Swaps the names and contents of two buckets, like `ceph osd crush swap-bucket`. IDs stay where
 * they are, so a rule that took one bucket now takes the other's contents.
 */
export function swapBuckets(
  map: CrushMap,
  { first, second }: { first: string; second: string },
): CrushMap {
  return editMap(map, (edit) => {
    const left = edit.bucket(first);
    const right = edit.bucket(second);
    if (left.type !== right.type) {
      throw new CrushError("MISPLACED", `"${first}" and "${second}" have different types`);
    }
    if (edit.isWithin(left.id, right.id) || edit.isWithin(right.id, left.id)) {
      throw new CrushError(
        "LOOP",
        `cannot swap "${first}" and "${second}": one contains the other`,
      );
    }
    edit.setContent({ ...right, id: left.id }, contentOf(right));
    edit.setContent({ ...left, id: right.id }, contentOf(left));
    edit.draft.itemNames.set(left.id, second).set(right.id, first);
  });
}

export function setDeviceClass(
  map: CrushMap,
  { device, deviceClass }: { device: string; deviceClass: string },
): CrushMap {
  return editMap(map, (edit) =>
    assignDeviceClass(edit, requireDeviceId(edit, device), deviceClass),
  );
}

function requireDeviceId(edit: Edit, device: string): number {
  const id = edit.itemId(device);
  if (id >= 0) return id;
  throw new CrushError("MISPLACED", `"${device}" is a bucket; only devices have a class`);
}

function assignDeviceClass(edit: Edit, id: number, deviceClass: string): void {
  requireValidName(deviceClass);
  edit.draft.itemClasses.set(id, edit.draft.getOrCreateClassId(deviceClass));
}

function contentOf(bucket: CrushBucket): { items: readonly number[]; weights: readonly number[] } {
  return { items: bucket.items, weights: itemWeightsOf(bucket) };
}

/** Returns a bucket's total weight, or a device's weight in its first parent. */
function getItemWeight(edit: Edit, id: number): number {
  const bucket = bucketOf(edit.draft, id);
  if (bucket !== undefined) return bucket.weight;
  const [oldParent] = edit.parentsOf(id);
  return (oldParent && itemWeightsOf(oldParent)[oldParent.items.indexOf(id)]) ?? 0;
}

function preferredAlgorithm({ tunables }: CrushMap): Algorithm {
  const preference: readonly Algorithm[] = ["straw2", "straw", "tree", "list", "uniform"];
  const isAllowed = (alg: Algorithm): boolean =>
    (tunables.allowedBucketAlgs & (1 << ALGORITHM[alg])) !== 0;
  return preference.find(isAllowed) ?? "straw2";
}

function requireNoLoop(edit: Edit, { item, parent }: Link): void {
  if (edit.isWithin(edit.bucket(parent).id, edit.itemId(item))) {
    throw new CrushError("LOOP", `"${parent}" is "${item}" or one of its descendants`);
  }
}

function requireNewName(edit: Edit, name: string): void {
  requireValidName(name);
  if (findIdByName(edit.draft.itemNames, name) === undefined) return;
  throw new CrushError("DUPLICATE", `a device or bucket is already named "${name}"`);
}

const MAX_NAME_LENGTH = 255;

/** Names must be representable in the text format. */
export function requireValidName(name: string): void {
  if (name.length > MAX_NAME_LENGTH) {
    const problem = `name is ${name.length} characters long; the limit is ${MAX_NAME_LENGTH}`;
    throw new CrushError("SYNTAX", problem);
  }
  if (/^[A-Za-z0-9_.-]+$/.test(name)) return;
  const found = JSON.stringify(name);
  throw new CrushError(
    "SYNTAX",
    `invalid name ${found}: use only letters, digits, "-", "_" and "."`,
  );
}

function requireDeviceWeight(weight: number): void {
  if (Number.isInteger(weight) && weight >= 0 && weight <= MAX_DEVICE_WEIGHT) return;
  const max = formatWeight(MAX_DEVICE_WEIGHT);
  const range = `from 0 to ${max}, in units of 1/65536`;
  throw new CrushError("WEIGHT", `device weight must be ${range}, got ${weight}`);
}

export interface NewRule {
  readonly name: string;
  /** Name of the bucket under which replicas are placed. */
  readonly root: string;
  /** Name of a bucket type, or of the device type. */
  readonly failureDomain: string;
  readonly deviceClass?: string;
  readonly type: keyof typeof RULE_TYPE;
}

/** These sizes and retry counts are Ceph's defaults. */
const SIZES = {
  replicated: { minSize: 1, maxSize: 10 },
  erasure: { minSize: 3, maxSize: 20 },
} as const;
export const ERASURE_TRIES: readonly RuleStep[] = [
  { op: OPCODE.setChooseleafTries, arg1: 5, arg2: 0 },
  { op: OPCODE.setChooseTries, arg1: 100, arg2: 0 },
];

/**
 * Adds a simple rule, like `ceph osd crush rule create-replicated`: all replicas under one root,
 * each in a different failure domain.
 */
export function addRule(map: CrushMap, rule: NewRule): CrushMap {
  const id = findFreeRuleId(map);
  const { name, root, failureDomain, deviceClass, type } = rule;
  requireValidName(name);
  if (findIdByName(map.ruleNames, name) !== undefined) {
    throw new CrushError("DUPLICATE", `a rule is already named "${name}"`);
  }
  const head = { ruleset: id, type: RULE_TYPE[type], ...SIZES[type] };
  // A compiled map without rules has no shadow trees. An empty edit builds them.
  const withShadows = editMap(map, () => {});
  return editMap(withShadows, (edit) => {
    const item = edit.bucket(root).id;
    const takeTarget =
      deviceClass === undefined
        ? item
        : resolveShadowId(withShadows, { item, className: deviceClass });
    const domain = edit.typeId(failureDomain);
    const steps: RuleStep[] = [
      ...(type === "erasure" ? ERASURE_TRIES : []),
      { op: OPCODE.take, arg1: takeTarget, arg2: 0 },
      { op: selectChooseOpcode(type, domain), arg1: 0, arg2: domain },
      { op: OPCODE.emit, arg1: 0, arg2: 0 },
    ];
    edit.draft.addRule(id, { ...head, steps });
    edit.draft.ruleNames.set(id, name);
  });
}

export function removeRule(map: CrushMap, name: string): CrushMap {
  return editMap(map, ({ draft }) => {
    const id = findIdByName(draft.ruleNames, name);
    if (id === undefined) throw new CrushError("UNKNOWN", `unknown rule "${name}"`);
    draft.rules[id] = undefined;
    draft.ruleNames.delete(id);
  });
}

export function findFreeRuleId(map: CrushMap): number {
  const gap = map.rules.indexOf(undefined);
  const id = gap < 0 ? map.rules.length : gap;
  if (id < MAX_RULES) return id;
  throw new CrushError("LIMIT", `there are already ${MAX_RULES} rules; remove one first`);
}

/** Uses `choose` if the failure domain is the device, and `chooseleaf` otherwise. */
function selectChooseOpcode(type: keyof typeof RULE_TYPE, domain: number): number {
  if (type === "replicated") return domain === 0 ? OPCODE.chooseFirstn : OPCODE.chooseleafFirstn;
  return domain === 0 ? OPCODE.chooseIndep : OPCODE.chooseleafIndep;
}
