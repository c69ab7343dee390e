/**
 * Completes the mapping of an erasure-coded PG, or of one with a generated replicated rule
 * (invariant C19).
 *
 * CRUSH does not backtrack. A rule with two fragments per host leaves holes if it draws a host that
 * has fewer than two OSDs in, although other hosts have room. It also gives up on a small host after
 * a fixed number of tries. These holes are filled by a straw2 draw among all OSDs that the rule's
 * limits allow, so the result is as deterministic and stable as CRUSH's own.
 */
import { NONE } from "../../crush/map/types.ts";
import { hash2 } from "../../crush/mapper/hash.ts";
import { LN } from "../../crush/mapper/ln-table.ts";
import type { RuleBlock } from "./rule-constraints.ts";

/** Changes `list` in place. `block` is the rule's only block, and `x` the PG's CRUSH input. */
export function fillHoles(list: number[], block: RuleBlock, x: number): void {
  while (list.length < block.end) list.push(NONE);
  for (let hole = list.indexOf(NONE); hole >= 0; hole = list.indexOf(NONE)) {
    list[hole] = drawOsd(list, block, x);
    if (list[hole] === NONE) return;
  }
}

function drawOsd(list: readonly number[], { levels, weights }: RuleBlock, x: number): number {
  const limits = levels.map(({ itemOf, maxPositions }) => {
    const items = list.map((osd) => itemOf[osd]);
    const full = items.filter(
      (item) => items.filter((each) => each === item).length >= maxPositions,
    );
    return { itemOf, full };
  });
  let best = NONE;
  let largest = Number.NEGATIVE_INFINITY;
  for (let osd = 0; osd < weights.length; osd++) {
    const weight = weights[osd] as number;
    if (weight === 0) continue;
    const draw = (LN[hash2(x, osd) & 0xffff] as number) / weight;
    if (draw <= largest || limits.some(({ itemOf, full }) => full.includes(itemOf[osd]))) continue;
    best = osd;
    largest = draw;
  }
  return best;
}
