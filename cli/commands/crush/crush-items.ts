/** Lists and formats the buckets, rules and tunables of a CRUSH map. */

import { ruleLines } from "../../../crush/format/text-printer.ts";
import { shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { TUNABLES_PROFILES } from "../../../crush/map/tunables.ts";
import {
  bucketOf,
  type CrushBucket,
  type CrushMap,
  RULE_TYPE,
  type Tunables,
} from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { formatUnknownName } from "../../args/did-you-mean.ts";
import { CommandError, EXIT_CODE } from "../../args/errors.ts";
import { formatDecimalWeight } from "../../output/format.ts";
import { type Column, formatTable, type TableOptions } from "../../output/table.ts";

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
    const names = buckets.map(({ id }) => nameOf(crush, id));
    throw new CommandError(
      EXIT_CODE.refused,
      formatUnknownName({ kind: "bucket" }, bucketName, names),
    );
  }
  const weights = itemWeightsOf(bucket);
  return bucket.items.map((id, at) => describeItem(crush, id, weights[at] ?? 0));
}

function describeItem(crush: CrushMap, id: number, weight: number): CrushItem {
  const bucket = bucketOf(crush, id);
  const type = bucket?.type ?? 0;
  return {
    id,
    name: nameOf(crush, id),
    type: crush.typeNames.get(type) ?? (type === 0 ? "osd" : `type${type}`),
    weight: weight / WEIGHT_ONE,
    ...(bucket !== undefined && { itemCount: bucket.items.length }),
  };
}

function nameOf({ itemNames }: CrushMap, id: number): string {
  return itemNames.get(id) ?? (id < 0 ? `bucket${id}` : `osd.${id}`);
}

const RIGHT = { align: "right" } as const;
const ITEM_COLUMNS: readonly Column[] = [
  { title: "ID", ...RIGHT },
  { title: "TYPE" },
  { title: "NAME" },
  { title: "WEIGHT", ...RIGHT },
  { title: "ITEMS", ...RIGHT },
];

export function formatItems(items: readonly CrushItem[], options: TableOptions = {}): string[] {
  const rows = items.map(({ id, type, name, weight, itemCount }) => [
    String(id),
    type,
    name,
    formatDecimalWeight(weight),
    itemCount === undefined ? "" : String(itemCount),
  ]);
  return formatTable(ITEM_COLUMNS, rows, options);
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
  throw new CommandError(EXIT_CODE.refused, formatUnknownName({ kind: "rule" }, name, names));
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
