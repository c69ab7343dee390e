/** `kelp osd tree`: the CRUSH hierarchy with the status of each OSD. */

import { formatDecimalWeight } from "../../../cluster/base/format.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { findRoots, shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { bucketOf } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import type { Cell, Column, TableOptions } from "../../output/table.ts";
import { formatTable } from "../../output/table.ts";
import { deviceClassOf, itemNameOf } from "../crush/crush-items.ts";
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
  readonly isSlow?: true;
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
  // Sorts host2 before host10.
  const collator = new Intl.Collator("en", { numeric: true });
  const { crush } = map;
  const nodes: TreeNode[] = [];
  const linkedDevices = new Set<number>();

  /** Appends the item's subtree to `nodes`. Returns true if any part of it is shown. */
  const visit = (id: number, weight: number, depth: number): boolean => {
    const bucket = bucketOf(crush, id);
    if (bucket === undefined) {
      linkedDevices.add(id);
      if (filters.length > 0 && !matchesFilters(map, osdId(id), filters)) return false;
      nodes.push(buildDeviceNode(map, id, weight, depth));
      return true;
    }
    const bucketIndex = nodes.length;
    const type = crush.typeNames.get(bucket.type) ?? `type${bucket.type}`;
    const weights = itemWeightsOf(bucket);
    // Buckets store items in insertion order; sort them by name.
    const items = bucket.items
      .map((item, index) => ({ item, weight: weights[index] ?? 0, name: itemNameOf(crush, item) }))
      .sort((left, right) => collator.compare(left.name, right.name));
    const children = items.map(({ item }) => item);
    const crushWeight = weight / WEIGHT_ONE;
    nodes.push({ id, name: itemNameOf(crush, id), crushWeight, type, depth, children });
    const areShown = items.map((child) => visit(child.item, child.weight, depth + 1));
    if (areShown.includes(true) || filters.length === 0) return true;
    nodes.splice(bucketIndex);
    return false;
  };

  const shadows = shadowIdsOf(crush);
  for (const root of findRoots(crush).toReversed()) {
    if (!shadows.has(root.id)) visit(root.id, root.weight, 0);
  }
  const stray = osdIds(map)
    .filter((id) => !linkedDevices.has(id) && matchesFilters(map, id, filters))
    .map((id) => buildDeviceNode(map, id, 0, 0));
  return { nodes, stray };
}

function buildDeviceNode(map: OsdMap, id: number, weight: number, depth: number): TreeNode {
  const info = map.osds.get(osdId(id));
  const weights = map.reweights.get(osdId(id));
  const deviceClass = deviceClassOf(map.crush, id);
  return {
    id,
    name: itemNameOf(map.crush, id),
    crushWeight: weight / WEIGHT_ONE,
    type: map.crush.typeNames.get(0) ?? "osd",
    depth,
    ...(deviceClass !== undefined && { deviceClass }),
    ...(info !== undefined && { status: osdStatus(info) }),
    ...(map.slowOsds.has(osdId(id)) && { isSlow: true }),
    ...(weights !== undefined && {
      reweight: weights.weight / WEIGHT_ONE,
      primaryAffinity: weights.primaryAffinity / WEIGHT_ONE,
    }),
  };
}

const TREE_COLUMNS: readonly Column[] = [
  { title: "ID", align: "right" },
  { title: "CLASS" },
  { title: "WEIGHT", align: "right" },
  { title: "TYPE NAME" },
  { title: "STATUS" },
  { title: "REWEIGHT", align: "right" },
  { title: "PRI-AFF", align: "right" },
];

export function formatOsdTree({ nodes, stray }: OsdTree, options: TableOptions = {}): string[] {
  return formatTable(TREE_COLUMNS, [...nodes, ...stray].map(formatRow), options);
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
    node.isSlow
      ? { text: "slow", style: "warning" }
      : formatDecimalWeight(node.primaryAffinity ?? 0),
  ];
}
