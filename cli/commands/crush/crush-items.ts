/** Lists and formats the buckets, rules, tunables and hierarchy of a CRUSH map. */

import { formatUnknownName } from "../../../admin/view/did-you-mean.ts";
import { formatDecimalWeight, truncate } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { ruleLines } from "../../../crush/format/text-printer.ts";
import { findRoots, shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { TUNABLES_PROFILES } from "../../../crush/map/tunables.ts";
import {
  bucketOf,
  type CrushBucket,
  type CrushMap,
  RULE_TYPE,
  type Tunables,
} from "../../../crush/map/types.ts";
import { formatWeight, WEIGHT_ONE } from "../../../crush/map/weight.ts";
import {
  type Column,
  formatTable,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";

export interface CrushItem {
  readonly id: number;
  readonly name: string;
  readonly type: string;
  /** Decimal weight, not 16.16 fixed point. */
  readonly weight: number;
  /** Number of children; set only for buckets. */
  readonly itemCount?: number;
}

/** Lists all buckets, or the children of one. Shadow buckets are omitted. */
export function listCrushItems(crush: CrushMap, bucketName?: string): CrushItem[] {
  const shadows = shadowIdsOf(crush);
  const buckets = crush.buckets.filter(
    (bucket): bucket is CrushBucket => bucket !== undefined && !shadows.has(bucket.id),
  );
  if (bucketName === undefined)
    return buckets.map((bucket) => describeItem(crush, bucket.id, bucket.weight));
  const bucket = buckets.find(({ id }) => crush.itemNames.get(id) === bucketName);
  if (bucket === undefined) {
    const names = buckets.map(({ id }) => itemNameOf(crush, id));
    throw new OperationError("REJECTED", formatUnknownName({ kind: "bucket" }, bucketName, names));
  }
  const weights = itemWeightsOf(bucket);
  return bucket.items.map((id, at) => describeItem(crush, id, weights[at] ?? 0));
}

function describeItem(crush: CrushMap, id: number, weight: number): CrushItem {
  const bucket = bucketOf(crush, id);
  return {
    id,
    name: itemNameOf(crush, id),
    type: typeNameOf(crush, bucket?.type ?? 0),
    weight: weight / WEIGHT_ONE,
    ...(bucket !== undefined && { itemCount: bucket.items.length }),
  };
}

export function itemNameOf({ itemNames }: CrushMap, id: number): string {
  return itemNames.get(id) ?? (id < 0 ? `bucket${id}` : `osd.${id}`);
}

export function deviceClassOf(crush: CrushMap, id: number): string | undefined {
  return crush.classNames.get(crush.itemClasses.get(id) ?? -1);
}

function typeNameOf({ typeNames }: CrushMap, type: number): string {
  return typeNames.get(type) ?? (type === 0 ? "osd" : `type${type}`);
}

export function formatItems(items: readonly CrushItem[], options: TableOptions = {}): string[] {
  return tabulate(items, options, [
    numberColumn("ID", (item) => item.id),
    textColumn("TYPE", (item) => item.type),
    textColumn("NAME", (item) => item.name),
    numberColumn("WEIGHT", (item) => formatDecimalWeight(item.weight)),
    numberColumn("ITEMS", (item) => item.itemCount ?? ""),
  ]);
}

export interface CrushRule {
  readonly id: number;
  readonly name: string;
  readonly type: string;
  readonly minSize: number;
  readonly maxSize: number;
  /** Steps in decompiled syntax. */
  readonly steps: readonly string[];
}

/** Lists all rules, or only the named one. */
export function listCrushRules(crush: CrushMap, name?: string): CrushRule[] {
  const rules = crush.rules.flatMap((rule, id) => {
    if (rule === undefined) return [];
    const { type, minSize, maxSize } = rule;
    const typeName = Object.entries(RULE_TYPE).find(([, number]) => number === type)?.[0];
    const steps = ruleLines(crush, id).filter((line) => /^\s*step /.test(line));
    return [
      {
        id,
        name: crush.ruleNames.get(id) ?? `rule${id}`,
        type: typeName ?? `type${type}`,
        minSize,
        maxSize,
        steps: steps.map((line) => line.trim().replace(/^step /, "")),
      },
    ];
  });
  if (name === undefined) return rules;
  const found = rules.filter((rule) => rule.name === name);
  if (found.length > 0) return found;
  const names = rules.map((rule) => rule.name);
  throw new OperationError("REJECTED", formatUnknownName({ kind: "rule" }, name, names));
}

export function formatRules(rules: readonly CrushRule[]): string[] {
  return rules.flatMap(({ id, name, type, minSize, maxSize, steps }) => [
    `rule ${name} (${id}): ${type}, for pools of size ${minSize} to ${maxSize}\n`,
    ...steps.map((step) => `    ${step}\n`),
  ]);
}

/** Returns the names of the profiles that match these tunables. */
export function matchingProfiles(tunables: Tunables): string[] {
  return [...TUNABLES_PROFILES].flatMap(([name, profile]) => {
    const isSame = Object.entries(profile).every(
      ([field, value]) => tunables[field as keyof Tunables] === value,
    );
    return isSame ? [name] : [];
  });
}

const TREE_WIDTH = 80;
const INDENT = 2;
/** Maximum indentation, so that names still fit in deep trees. */
const MAX_INDENT = 24;

const TREE_COLUMNS: readonly Column[] = [
  { title: "ID", align: "right" },
  { title: "CLASS" },
  { title: "WEIGHT", align: "right" },
  { title: "TYPE" },
  { title: "NAME" },
];

export interface TreeOptions {
  /** Include the shadow trees of device classes. */
  readonly withShadows: boolean;
}

/** Formats the table of `kelp crush tree`. A bucket with several parents is expanded only once. */
export function formatCrushTree(map: CrushMap, { withShadows }: TreeOptions): string[] {
  const shadows = shadowIdsOf(map);
  const rows: string[][] = [];
  const expandedBuckets = new Set<number>();
  const show = (id: number, weight: number, depth: number): void => {
    const bucket = bucketOf(map, id);
    const isRepeated = bucket !== undefined && expandedBuckets.has(id);
    const indent = " ".repeat(Math.min(depth * INDENT, MAX_INDENT));
    rows.push([
      String(id),
      deviceClassOf(map, id) ?? "",
      formatWeight(weight),
      typeNameOf(map, bucket?.type ?? 0),
      `${indent}${map.itemNames.get(id) ?? ""}${isRepeated ? " (as above)" : ""}`,
    ]);
    if (bucket === undefined || isRepeated) return;
    expandedBuckets.add(id);
    const weights = itemWeightsOf(bucket);
    for (const [index, item] of bucket.items.entries()) show(item, weights[index] ?? 0, depth + 1);
  };
  for (const root of findRoots(map)) {
    if (withShadows || !shadows.has(root.id)) show(root.id, root.weight, 0);
  }
  return formatTable(TREE_COLUMNS, rows).map((line) => `${truncate(line.trimEnd(), TREE_WIDTH)}\n`);
}
