/** Describes the items and rules of a CRUSH map. */
import { ruleLines } from "../../../crush/format/text-printer.ts";
import { type CrushMap, RULE_TYPE } from "../../../crush/map/types.ts";

export function itemNameOf({ itemNames }: CrushMap, id: number): string {
  return itemNames.get(id) ?? (id < 0 ? `bucket${id}` : `osd.${id}`);
}

export function deviceClassOf(crush: CrushMap, id: number): string | undefined {
  return crush.classNames.get(crush.itemClasses.get(id) ?? -1);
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

export function listCrushRules(crush: CrushMap): CrushRule[] {
  return crush.rules.flatMap((rule, id) => {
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
}
