/**
 * `kelp crush diff`: describes the differences between two CRUSH maps and the data movement they
 * cause.
 */

import { TUNABLE_NAMES } from "../../../crush/format/text.ts";
import { ruleLines } from "../../../crush/format/text-printer.ts";
import { shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import {
  bucketOf,
  type CrushBucket,
  type CrushMap,
  chooseArgsFor,
  DEFAULT_CHOOSE_ARGS,
  NONE,
  RULE_TYPE,
} from "../../../crush/map/types.ts";
import { formatWeight } from "../../../crush/map/weight.ts";
import { compile } from "../../../crush/mapper/compiled.ts";
import { deviceClassOf } from "./crush-items.ts";
import type { Range } from "./test-report.ts";
import { deviceWeights } from "./test-report.ts";

/**
 * Returns one line per difference. Items are matched by ID. Shadow trees are derived data and are
 * skipped.
 */
export function formatDiff(before: CrushMap, after: CrushMap): string[] {
  return [
    ...tunableDifferences(before, after),
    ...sortedIds(before.typeNames, after.typeNames).flatMap((id) =>
      nameDifference(`type ${id}`, before.typeNames.get(id), after.typeNames.get(id)),
    ),
    ...itemDifferences(before, after),
    ...ruleDifferences(before, after),
    ...chooseArgsDifferences(before, after),
  ].map((line) => `${line}\n`);
}

function tunableDifferences(before: CrushMap, after: CrushMap): string[] {
  return Object.entries(TUNABLE_NAMES).flatMap(([name, tunable]) => {
    const [left, right] = [before.tunables[tunable], after.tunables[tunable]];
    return left === right ? [] : [`tunable ${name}: ${left} -> ${right}`];
  });
}

/** `subject` identifies the type, bucket or device, as in "bucket -2". */
function nameDifference(subject: string, before?: string, after?: string): string[] {
  if (before === after) return [];
  if (before === undefined) return [`${subject} ${after}: added`];
  return [`${subject} ${before}: ${after === undefined ? "removed" : `renamed to ${after}`}`];
}

function itemDifferences(before: CrushMap, after: CrushMap): string[] {
  const shadows = new Set([...shadowIdsOf(before), ...shadowIdsOf(after)]);
  return sortedIds(before.itemNames, after.itemNames)
    .filter((id) => !shadows.has(id))
    .flatMap((id) => {
      const subject = `${id < 0 ? "bucket" : "device"} ${id}`;
      const [oldName, newName] = [before.itemNames.get(id), after.itemNames.get(id)];
      const changes = [
        ...classDifference(before, after, id),
        ...bucketDifferences(before, after, id),
      ];
      return [
        ...nameDifference(subject, oldName, newName),
        ...changes.map((line) => `${subject} ${oldName ?? newName}: ${line}`),
      ];
    });
}

function classDifference(before: CrushMap, after: CrushMap, id: number): string[] {
  const [left = "none", right = "none"] = [deviceClassOf(before, id), deviceClassOf(after, id)];
  return left === right ? [] : [`class ${left} -> ${right}`];
}

function bucketDifferences(before: CrushMap, after: CrushMap, id: number): string[] {
  const [left, right] = [bucketOf(before, id), bucketOf(after, id)];
  const lines: string[] = [];
  if (left !== undefined && right !== undefined) {
    if (left.alg !== right.alg) lines.push(`alg ${left.alg} -> ${right.alg}`);
    if (left.hash !== right.hash) lines.push(`hash ${left.hash} -> ${right.hash}`);
    if (left.type !== right.type) {
      lines.push(`type ${typeName(before, left.type)} -> ${typeName(after, right.type)}`);
    }
  }
  const [leftItems, rightItems] = [itemWeights(left), itemWeights(right)];
  for (const item of sortedIds(leftItems, rightItems)) {
    const name = before.itemNames.get(item) ?? after.itemNames.get(item) ?? item;
    const [from, to] = [leftItems.get(item), rightItems.get(item)];
    if (from === to) continue;
    if (from === undefined) lines.push(`+ ${name} weight ${to}`);
    else if (to === undefined) lines.push(`- ${name} weight ${from}`);
    else lines.push(`${name} weight ${from} -> ${to}`);
  }
  return lines;
}

function typeName(map: CrushMap, type: number): string {
  return map.typeNames.get(type) ?? String(type);
}

/** Maps item IDs to formatted weights. An item that appears more than once lists every weight. */
function itemWeights(bucket: CrushBucket | undefined): Map<number, string> {
  const items = new Map<number, string>();
  if (bucket === undefined) return items;
  for (const [index, weight] of itemWeightsOf(bucket).entries()) {
    const item = bucket.items[index] ?? 0;
    const others = items.get(item);
    items.set(item, `${others === undefined ? "" : `${others} and `}${formatWeight(weight)}`);
  }
  return items;
}

function ruleDifferences(before: CrushMap, after: CrushMap): string[] {
  return sortedIds(new Map(before.rules.entries()), new Map(after.rules.entries())).flatMap(
    (id) => {
      const [left, right] = [ruleLines(before, id), ruleLines(after, id)];
      if (left.join() === right.join()) return [];
      if (left.length === 0) return [`rule ${id} ${after.ruleNames.get(id) ?? ""}: added`];
      const title = `rule ${id} ${before.ruleNames.get(id) ?? ""}`;
      if (right.length === 0) return [`${title}: removed`];
      return [
        `${title}: changed`,
        ...left.map((line) => `  - ${line.trim()}`),
        ...right.map((line) => `  + ${line.trim()}`),
      ];
    },
  );
}

function chooseArgsDifferences(before: CrushMap, after: CrushMap): string[] {
  return sortedIds(before.chooseArgs, after.chooseArgs).flatMap((key) => {
    const name = key === DEFAULT_CHOOSE_ARGS ? "choose_args (default)" : `choose_args ${key}`;
    const [left, right] = [before.chooseArgs.get(key), after.chooseArgs.get(key)];
    if (left === undefined) return [`${name}: added`];
    if (right === undefined) return [`${name}: removed`];
    return sortedIds(left, right)
      .filter((id) => JSON.stringify(left.get(id)) !== JSON.stringify(right.get(id)))
      .map((id) => `${name}: bucket ${before.itemNames.get(id) ?? id} changed`);
  });
}

/** Returns the keys of both maps: non-negative ascending, then negative descending. */
function sortedIds(
  before: ReadonlyMap<number, unknown>,
  after: ReadonlyMap<number, unknown>,
): number[] {
  const ids = [...new Set([...before.keys(), ...after.keys()])];
  return ids.sort((left, right) =>
    left < 0 && right < 0 ? right - left : left < 0 ? 1 : right < 0 ? -1 : left - right,
  );
}

export interface MovedOptions {
  readonly x: Range;
  readonly numRep: number;
}

/** For each rule present in both maps, reports how many replicas move. */
export function* formatMovement(
  before: CrushMap,
  after: CrushMap,
  { x: range, numRep }: MovedOptions,
): Generator<string> {
  const left = createMapper(before);
  const right = createMapper(after);
  for (const [id, rule] of before.rules.entries()) {
    if (rule === undefined || after.rules[id] === undefined) continue;
    const keepsPositions = rule.type === RULE_TYPE.erasure;
    let total = 0;
    let moved = 0;
    for (let x = range.min; x <= range.max; x += 1) {
      const [from, to] = [left(id, x, numRep), right(id, x, numRep)];
      const placed = [...to.entries()].filter(([, device]) => device !== NONE);
      total += placed.length;
      moved += placed.filter(([position, device]) =>
        keepsPositions ? from[position] !== device : !from.includes(device),
      ).length;
    }
    const share = total === 0 ? 0 : (100 * moved) / total;
    const name = before.ruleNames.get(id) ?? "";
    yield `rule ${id} (${name}): ${moved} of ${total} replicas move (${share.toFixed(2)} %)\n`;
  }
}

function createMapper(map: CrushMap): (ruleId: number, x: number, numRep: number) => number[] {
  const compiled = compile(map, chooseArgsFor(map, 0));
  const weights = deviceWeights(map, []);
  return (ruleId, x, numRep) => compiled.doRule(ruleId, x, numRep, weights);
}
