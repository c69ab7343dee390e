/** `kelp crush tree`: formats the hierarchy of a CRUSH map as an 80-column table. */

import { findRoots, shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { bucketOf, type CrushMap } from "../../../crush/map/types.ts";
import { formatWeight } from "../../../crush/map/weight.ts";
import { type Column, formatTable } from "../../output/table.ts";
import { truncate } from "../../output/text.ts";

const WIDTH = 80;
const INDENT = 2;
/** Maximum indentation, so that names still fit in deep trees. */
const MAX_INDENT = 24;

const COLUMNS: readonly Column[] = [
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

/** A bucket with several parents is expanded only once. */
export function formatCrushTree(map: CrushMap, { withShadows }: TreeOptions): string[] {
  const shadows = shadowIdsOf(map);
  const rows: string[][] = [];
  const shown = new Set<number>();
  const show = (id: number, weight: number, depth: number): void => {
    const bucket = bucketOf(map, id);
    const isRepeated = bucket !== undefined && shown.has(id);
    const indent = " ".repeat(Math.min(depth * INDENT, MAX_INDENT));
    rows.push([
      String(id),
      map.classNames.get(map.itemClasses.get(id) ?? -1) ?? "",
      formatWeight(weight),
      typeName(map, bucket?.type ?? 0),
      `${indent}${map.itemNames.get(id) ?? ""}${isRepeated ? " (as above)" : ""}`,
    ]);
    if (bucket === undefined || isRepeated) return;
    shown.add(id);
    const weights = itemWeightsOf(bucket);
    for (const [index, item] of bucket.items.entries()) show(item, weights[index] ?? 0, depth + 1);
  };
  for (const root of findRoots(map)) {
    if (withShadows || !shadows.has(root.id)) show(root.id, root.weight, 0);
  }
  return formatTable(COLUMNS, rows).map((line) => `${truncate(line.trimEnd(), WIDTH)}\n`);
}

function typeName(map: CrushMap, type: number): string {
  return map.typeNames.get(type) ?? (type === 0 ? "osd" : `type${type}`);
}
