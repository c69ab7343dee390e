/** Lower bounds of the data that a change moves, which do not depend on the planner. */

import { TOLERANCE } from "../../../cluster/balancer/pool-distribution.ts";
import { addTargets } from "../../../cluster/balancer/targets.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { Placement } from "../../../cluster/map/placement.ts";
import { groupByItem, type RuleBlock } from "../../../cluster/map/rule-constraints.ts";

/** Exceeds the cost of all moves, so that every OSD reaches its lower limit first. */
const SURPLUS_COST = 1_000_000;

interface Edge {
  readonly to: FlowNode;
  readonly cost: number;
  capacity: number;
  reverse?: Edge;
}

class FlowNode {
  readonly edges: Edge[] = [];

  link(to: FlowNode, capacity: number, cost = 0): FlowNode {
    const edge: Edge = { to, cost, capacity };
    edge.reverse = { to: this, cost: -cost, capacity: 0, reverse: edge };
    this.edges.push(edge);
    to.edges.push(edge.reverse);
    return to;
  }
}

/**
 * A lower bound of the PG copies that must be created to bring every OSD within one PG of its
 * target in `after`. `held` lists the OSD of each existing copy. Undefined if the pool's rule cannot
 * be analyzed.
 */
export function minimumMoves(
  held: ArrayLike<number>,
  after: Placement,
  pool: PoolId,
): number | undefined {
  const [constraints, pgCount] = [after.constraintsOf(pool), after.map.pools.get(pool)?.pgNum];
  if (constraints === undefined || pgCount === undefined) return undefined;
  const targets = new Float64Array(after.map.osds.length);
  for (const block of constraints.blocks)
    addTargets(targets, block, { pgCount, positions: pgCount * (block.end - block.start) });
  const counts = new Map<number, number>();
  for (const osd of Array.from(held)) counts.set(osd, (counts.get(osd) ?? 0) + 1);
  let [missing, total, keepable] = [0, 0, 0];
  for (const [osd, target] of targets.entries()) {
    const count = counts.get(osd) ?? 0;
    missing += Math.max(0, Math.floor(target + TOLERANCE) - count);
    keepable += Math.min(count, Math.ceil(target - TOLERANCE));
    total += target;
  }
  return Math.max(missing, Math.round(total) - keepable);
}

/**
 * The fewest new copies that balance a pool with one copy per host, as a minimum-cost flow from
 * PGs through hosts to OSDs. Unlike `minimumMoves`, it knows which PG may go where, but it is too
 * slow for large maps.
 */
export function exactMinimum(held: Int32Array, block: RuleBlock): number {
  const size = block.end;
  const targets = new Float64Array(block.weights.length);
  addTargets(targets, block, { pgCount: held.length / size, positions: held.length });
  const sink = new FlowNode();
  const osds = Array.from(targets, (target) => {
    const [node, floor] = [new FlowNode(), Math.floor(target + TOLERANCE)];
    node.link(sink, floor);
    node.link(sink, Math.ceil(target - TOLERANCE) - floor, SURPLUS_COST);
    return node;
  });
  const hosts = groupByItem(assertDefined(block.levels[0], "the hosts").itemOf, [...osds.keys()]);
  let cost = 0;
  for (let first = 0; first < held.length; first += size) {
    const [pg, holders] = [new FlowNode(), held.subarray(first, first + size)];
    for (const members of hosts.values()) {
      const host = pg.link(new FlowNode(), 1);
      for (const osd of members) host.link(osds[osd] as FlowNode, 1, holders.includes(osd) ? 0 : 1);
    }
    for (let copy = 0; copy < size; copy++) cost += augment(pg, sink);
  }
  return cost % SURPLUS_COST;
}

/** Sends one unit along the cheapest path, and returns its cost. */
function augment(source: FlowNode, sink: FlowNode): number {
  const paths = new Map<FlowNode, { cost: number; last?: Edge }>([[source, { cost: 0 }]]);
  const queue = new Set([source]);
  for (const node of queue) {
    queue.delete(node);
    const { cost } = assertDefined(paths.get(node), "a path");
    for (const edge of node.edges) {
      if (edge.capacity === 0 || cost + edge.cost >= (paths.get(edge.to)?.cost ?? Infinity))
        continue;
      paths.set(edge.to, { cost: cost + edge.cost, last: edge });
      if (edge.to !== sink) queue.add(edge.to);
    }
  }
  const { cost, last } = assertDefined(paths.get(sink), "a place for every copy");
  for (let edge = last; edge?.reverse; edge = paths.get(edge.reverse.to)?.last) {
    edge.capacity -= 1;
    edge.reverse.capacity += 1;
  }
  return cost;
}
