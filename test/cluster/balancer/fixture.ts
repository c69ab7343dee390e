/** Builds balancer state from hand-written mappings, on the trees of placement-fixture.ts. */

import { PoolDistribution } from "../../../cluster/balancer/pool-distribution.ts";
import { SlotTable } from "../../../cluster/balancer/slot-table.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { analyzeRule } from "../../../cluster/map/rule-constraints.ts";
import { compileText } from "../../../crush/format/text.ts";
import { crushText, osdCountOf, RULES, type Tree } from "../map/placement-fixture.ts";

export interface DistributionOptions {
  readonly tree: Tree;
  readonly steps?: readonly string[];
  readonly raw: readonly (readonly number[])[];
  /** The mappings with upmaps applied. Defaults to `raw`. */
  readonly upmapped?: readonly (readonly number[])[];
  /** OSDs that take no data. */
  readonly excluded?: readonly number[];
  readonly pinned?: readonly number[];
  readonly surpluses?: readonly number[];
}

/** A list of mappings: the OSDs of each PG, in seed order. */
export function pgs(...mappings: number[][]): number[][] {
  return mappings;
}

export function buildTable(options: DistributionOptions): SlotTable {
  const { tree, steps = RULES.host, raw, excluded } = options;
  const size = assertDefined(raw[0], "the first mapping").length;
  const map = compileText(crushText(tree, steps));
  const reweights = Array.from({ length: osdCountOf(tree) }, (_, osd) =>
    excluded?.includes(osd) ? 0 : 1,
  );
  const constraints = assertDefined(analyzeRule(map, 0, { size, reweights }), "the constraints");
  const upmapped = Int32Array.from((options.upmapped ?? raw).flat());
  return new SlotTable({ constraints, size, raw: Int32Array.from(raw.flat()), upmapped });
}

export function buildDistribution(options: DistributionOptions): PoolDistribution {
  const { tree, surpluses = [], pinned = [] } = options;
  return new PoolDistribution({
    table: buildTable(options),
    surpluses: Float64Array.from({ length: osdCountOf(tree) }, (_, osd) => surpluses[osd] ?? 0),
    isPinned: (seed) => pinned.includes(seed),
  });
}

export function mappingAt(table: SlotTable, seed: number): number[] {
  return Array.from({ length: table.size }, (_, position) =>
    table.osdAt(seed * table.size + position),
  );
}
