/** `kelp osd tree`: the CRUSH hierarchy with the status of each OSD. */

import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { findRoots, shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { bucketOf, type CrushMap } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { formatDecimalWeight } from "../../output/format.ts";
import type { Cell, Column } from "../../output/table.ts";
import {
  matchesFilters,
  type OsdFilter,
  type OsdStatus,
  osdIds,
  osdStatus,
  STATUS_STYLE,
} from "./osd-state.ts";

const INDENT = 2;
/** Maximum indentation, so that names still fit in deep trees. */
const MAX_INDENT = 16;

/** Sorts host2 before host10. */
const NATURAL = new Intl.Collator("en", { numeric: true });

export interface TreeNode {
  readonly id: number;
  readonly name: string;
  readonly type: string;
  readonly depth: number;
  /** Decimal weight of the item in its parent bucket. */
  readonly crushWeight: number;
  readonly deviceClass?: string;
  /** Set for devices that exist as OSDs. */
  readonly status?: OsdStatus;
  readonly reweight?: number;
  readonly primaryAffinity?: number;
  /** Set for buckets. */
  readonly children?: readonly number[];
}

export interface OsdTree {
  /** In depth-first pre-order. */
  readonly nodes: readonly TreeNode[];
  /** OSDs that are not in the CRUSH hierarchy. */
  readonly stray: readonly TreeNode[];
}

/** With filters, includes only the matching OSDs and their ancestors. */
export function buildOsdTree(map: OsdMap, filters: readonly OsdFilter[] = []): OsdTree {
  const walk = new TreeWalk(map, filters);
  const { crush } = map;
  const shadows = shadowIdsOf(crush);
  for (const root of findRoots(crush).toReversed()) {
    if (!shadows.has(root.id)) walk.visit(root.id, root.weight, 0);
  }
  return { nodes: walk.nodes, stray: walk.strays() };
}

class TreeWalk {
  readonly nodes: TreeNode[] = [];
  readonly #map: OsdMap;
  readonly #filters: readonly OsdFilter[];
  readonly #seen = new Set<number>();

  constructor(map: OsdMap, filters: readonly OsdFilter[]) {
    this.#map = map;
    this.#filters = filters;
  }

  /** Returns true if any part of the subtree is shown. */
  visit(id: number, weight: number, depth: number): boolean {
    const { crush } = this.#map;
    const bucket = bucketOf(crush, id);
    if (bucket === undefined) return this.#visitDevice(id, weight, depth);
    const at = this.nodes.length;
    const type = crush.typeNames.get(bucket.type) ?? `type${bucket.type}`;
    const weights = itemWeightsOf(bucket);
    // Buckets store items in insertion order; sort them by name.
    const items = bucket.items
      .map((item, index) => ({ item, weight: weights[index] ?? 0, name: nameOf(crush, item) }))
      .sort((left, right) => NATURAL.compare(left.name, right.name));
    const children = items.map(({ item }) => item);
    this.nodes.push({ ...baseNode(crush, id, weight), type, depth, children });
    let isAnyShown = false;
    for (const each of items) {
      if (this.visit(each.item, each.weight, depth + 1)) isAnyShown = true;
    }
    if (isAnyShown || this.#filters.length === 0) return true;
    this.nodes.splice(at);
    return false;
  }

  strays(): TreeNode[] {
    return osdIds(this.#map).flatMap((id) => {
      const isShown = !this.#seen.has(id) && matchesFilters(this.#map, id, this.#filters);
      return isShown ? [this.#device(id, 0, 0)] : [];
    });
  }

  #visitDevice(id: number, weight: number, depth: number): boolean {
    this.#seen.add(id);
    if (this.#filters.length > 0 && !matchesFilters(this.#map, osdId(id), this.#filters))
      return false;
    this.nodes.push(this.#device(id, weight, depth));
    return true;
  }

  #device(id: number, weight: number, depth: number): TreeNode {
    const { crush, osds, reweights } = this.#map;
    const info = osds.get(osdId(id));
    const weights = reweights.get(osdId(id));
    const deviceClass = crush.classNames.get(crush.itemClasses.get(id) ?? -1);
    return {
      ...baseNode(crush, id, weight),
      type: crush.typeNames.get(0) ?? "osd",
      depth,
      ...(deviceClass !== undefined && { deviceClass }),
      ...(info !== undefined && { status: osdStatus(info) }),
      ...(weights !== undefined && {
        reweight: weights.weight / WEIGHT_ONE,
        primaryAffinity: weights.primaryAffinity / WEIGHT_ONE,
      }),
    };
  }
}

function baseNode(
  crush: CrushMap,
  id: number,
  weight: number,
): Pick<TreeNode, "id" | "name" | "crushWeight"> {
  return { id, name: nameOf(crush, id), crushWeight: weight / WEIGHT_ONE };
}

function nameOf({ itemNames }: CrushMap, id: number): string {
  return itemNames.get(id) ?? (id < 0 ? `bucket${id}` : `osd.${id}`);
}

export const TREE_COLUMNS: readonly Column[] = [
  { title: "ID", align: "right" },
  { title: "CLASS" },
  { title: "WEIGHT", align: "right" },
  { title: "TYPE NAME" },
  { title: "STATUS" },
  { title: "REWEIGHT", align: "right" },
  { title: "PRI-AFF", align: "right" },
];

export function treeRows({ nodes, stray }: OsdTree): Cell[][] {
  return [...nodes, ...stray].map(formatRow);
}

function formatRow(node: TreeNode): Cell[] {
  const { id, name, type, depth, crushWeight, deviceClass = "", status, children } = node;
  const indent = " ".repeat(Math.min(depth * INDENT, MAX_INDENT));
  const label = children === undefined ? name : `${type} ${name}`;
  const row: Cell[] = [
    String(id),
    deviceClass,
    formatDecimalWeight(crushWeight),
    `${indent}${label}`,
  ];
  if (children !== undefined) return row;
  if (status === undefined) return [...row, { text: "no OSD", style: "warning" }];
  return [
    ...row,
    { text: status, style: STATUS_STYLE[status] },
    node.reweight === 0
      ? { text: formatDecimalWeight(0), style: "warning" }
      : formatDecimalWeight(node.reweight ?? 0),
    formatDecimalWeight(node.primaryAffinity ?? 0),
  ];
}
