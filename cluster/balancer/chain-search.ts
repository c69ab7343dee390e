/**
 * Chooses the source and destination OSDs of the balancer's moves, starting with the OSD that is
 * furthest from its target number of slots (PG replicas; see slot-table.ts).
 *
 * Usually a slot can move directly. If the CRUSH rule prevents that, a breadth-first search finds a
 * chain: one slot moves from osd.1 to osd.2 and another from osd.2 to osd.3, so only the counts at
 * the ends change. Every chain lowers the sum of squared deviations, so the search terminates.
 */

import { type Prng, randomFloat } from "../base/prng.ts";
import { type PoolDistribution, TOLERANCE } from "./pool-distribution.ts";

/** 1 for overfull OSDs, -1 for underfull OSDs. */
type Side = 1 | -1;

export class ChainSearch {
  readonly #distribution: PoolDistribution;
  /** An OSD counts as balanced ("in range") if it is less than this many slots from its target. */
  readonly #range: number;
  /** Overfull and underfull OSDs that no chain can improve. */
  readonly #exhausted = { 1: new Set<number>(), [-1]: new Set<number>() };
  /**
   * Overfull and underfull OSDs for which every chain would push the OSD at the chain's other end
   * out of range.
   */
  readonly #constrained = { 1: new Set<number>(), [-1]: new Set<number>() };
  #current: { readonly osd: number; readonly side: Side } | undefined;
  readonly #prng: Prng | undefined;

  /**
   * With `prng`, similar partners take turns at random. In a fixed order, each new OSD would get
   * all its PGs from the same few OSDs, and could later hand them to only a few hosts.
   */
  constructor(distribution: PoolDistribution, range: number, prng?: Prng) {
    this.#prng = prng;
    this.#distribution = distribution;
    this.#range = range - TOLERANCE;
  }

  /** Returns the next chain, source OSD first, or undefined if no chain improves the balance. */
  next(): readonly number[] | undefined {
    for (;;) {
      const osd = this.#findWorst();
      if (osd === undefined) return undefined;
      const side = this.#sideOf(osd);
      const chain = this.#findChain(osd, side);
      this.#current = { osd, side };
      if (chain !== undefined) return side === 1 ? chain : chain.toReversed();
      this.skip();
    }
  }

  /** Excludes the OSD for which the last chain was found from further searches. */
  skip(): void {
    if (this.#current !== undefined) this.#exhausted[this.#current.side].add(this.#current.osd);
  }

  #sideOf(osd: number): Side {
    return (this.#distribution.deviations[osd] as number) > 0 ? 1 : -1;
  }

  #findWorst(): number | undefined {
    const { osds, deviations } = this.#distribution;
    let worst: number | undefined;
    let maxDeviation = this.#range;
    for (const osd of osds) {
      const deviation = Math.abs(deviations[osd] as number);
      if (deviation <= maxDeviation || this.#exhausted[this.#sideOf(osd)].has(osd)) continue;
      worst = osd;
      maxDeviation = deviation;
    }
    return worst;
  }

  #findChain(osd: number, side: Side): number[] | undefined {
    const isConstrained = this.#constrained[side].has(osd);
    const limit = isConstrained ? this.#improvementLimit(osd, side) : this.#range - 1;
    const { osds } = this.#distribution;
    const neighbors = this.#distribution.neighborhoodOf(osd);
    const partner =
      this.#findUpmapRemovalPartner(osd, side) ??
      this.#findPartner(osd, neighbors, side, limit) ??
      (neighbors.length === osds.length ? undefined : this.#findPartner(osd, osds, side, limit));
    return partner === undefined ? this.#findLongChain(osd, side) : [osd, partner];
  }

  /**
   * A move lowers the sum of squared deviations only if the other OSD's deviation is below this.
   */
  #improvementLimit(osd: number, side: Side): number {
    return side * (this.#distribution.deviations[osd] as number) - 1 - TOLERANCE;
  }

  /**
   * Finds an OSD to exchange a slot with such that the move removes an existing upmap item. That
   * OSD must itself be out of range; otherwise the move would copy data needlessly.
   */
  #findUpmapRemovalPartner(osd: number, side: Side): number | undefined {
    const others =
      side === 1
        ? this.#distribution.upmapRemovalTargets(osd)
        : this.#distribution.upmapRemovalSources(osd);
    return this.#findLowest(others, side, -this.#range);
  }

  #findPartner(
    osd: number,
    candidates: readonly number[],
    side: Side,
    limit: number,
  ): number | undefined {
    return this.#findLowest(candidates, side, limit, (other) =>
      this.#canMoveBetween(osd, other, side),
    );
  }

  #canMoveBetween(osd: number, other: number, side: Side): boolean {
    if (osd === other) return false;
    return side === 1
      ? this.#distribution.canMoveSlot(osd, other)
      : this.#distribution.canMoveSlot(other, osd);
  }

  /** Returns the OSD with the lowest `side * deviation`, if that value is below `limit`. */
  #findLowest(
    osds: readonly number[],
    side: Side,
    limit: number,
    isEligible: (osd: number) => boolean = () => true,
  ): number | undefined {
    const { deviations } = this.#distribution;
    let best: number | undefined;
    let minDeviation = limit;
    for (const osd of osds) {
      let deviation = side * (deviations[osd] as number);
      if (this.#prng && deviation < -this.#range) deviation -= randomFloat(this.#prng);
      if (deviation >= minDeviation || !isEligible(osd)) continue;
      best = osd;
      minDeviation = deviation;
    }
    return best;
  }

  #findLongChain(start: number, side: Side): number[] | undefined {
    const predecessors = new Map<number, number | undefined>([[start, undefined]]);
    let unvisited = this.#distribution.osds.filter((osd) => osd !== start);
    let reached = [start];
    let fallback: number | undefined;
    let limit = this.#improvementLimit(start, side);
    while (reached.length > 0) {
      const frontier: number[] = [];
      for (const osd of reached) {
        const found = unvisited.filter((other) => this.#canMoveBetween(osd, other, side));
        if (found.length === 0) continue;
        for (const other of found) predecessors.set(other, osd);
        unvisited = unvisited.filter((other) => !predecessors.has(other));
        frontier.push(...found);
      }
      const end = this.#findLowest(frontier, side, this.#range - 1);
      if (end !== undefined) return traceChain(end, predecessors);
      const better = this.#findLowest(frontier, side, limit);
      if (better !== undefined) {
        fallback = better;
        limit = side * (this.#distribution.deviations[better] as number);
      }
      reached = frontier;
    }
    for (const osd of predecessors.keys()) this.#constrained[side].add(osd);
    if (fallback !== undefined) return traceChain(fallback, predecessors);
    // Every visited OSD deviates no more than `start`, and can reach only OSDs that `start` can
    // reach. No chain can improve the visited OSDs either.
    for (const osd of predecessors.keys()) this.#exhausted[side].add(osd);
    return undefined;
  }
}

function traceChain(end: number, predecessors: ReadonlyMap<number, number | undefined>): number[] {
  const chain: number[] = [];
  for (let osd: number | undefined = end; osd !== undefined; osd = predecessors.get(osd)) {
    chain.unshift(osd);
  }
  return chain;
}
