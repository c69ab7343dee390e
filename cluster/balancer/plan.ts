/**
 * Plans the upmaps that accompany a new pool, or a change of weights or of the CRUSH hierarchy.
 *
 * straw2 moves data at every level whose weights change, and leaves the result unbalanced. A plan
 * first maps every copy back to the OSD that has it, wherever the rule still allows that. It then
 * balances the pool, starting with the copies that have to move anyway.
 *
 * Only the set of a PG's OSDs matters, because peering assigns the positions of fragments.
 */
import { NONE } from "../../crush/map/types.ts";
import { createPrng } from "../base/prng.ts";
import type { PgId } from "../map/pg-id.ts";
import { pgEntry } from "../map/pg-table.ts";
import { isOsd, Placement, type PlacementMap, type UpmapPair } from "../map/placement.ts";
import type { PlacementPool } from "../map/pool.ts";
import { allowsUpmap, type RuleConstraints } from "../map/rule-constraints.ts";
import { MAX_POOL_SIZE } from "../map/validate.ts";
import { ChainSearch } from "./chain-search.ts";
import { type DistributionInput, PoolDistribution } from "./pool-distribution.ts";
import { SlotTable } from "./slot-table.ts";
import { balancePool, runningConstraintsOf } from "./upmap.ts";
import {
  cleanUpmaps,
  type ItemsEntry,
  isPinned,
  overrideChanges,
  type UpmapChanges,
  withReturnItems,
  withUpmapChanges,
} from "./upmap-changes.ts";

const NO_CHANGES: UpmapChanges = { set: [], remove: [], removeFull: [] };

/** Returns changes to the upmaps of `after`. The result is deterministic (invariant C25). */
export function planUpmaps(before: PlacementMap, after: PlacementMap): UpmapChanges {
  const entries: ItemsEntry[] = [];
  for (const [pg, table] of planPools(before, after, { mayMoveHolders: true })) {
    const items = withReturnItems(after, pg, table.itemsOf(pg.seed));
    if (!hasSamePairs(items, pgEntry(after.pgUpmapItems, pg) ?? [])) entries.push([pg, items]);
  }
  return overrideChanges(NO_CHANGES, entries);
}

/**
 * Plans the mark-out of OSDs that are down. Only their copies move. The new items redirect CRUSH's
 * replacements and follow the old ones, so they have no effect while those OSDs are in. An OSD that
 * returns therefore gets its PGs back without another plan (invariant C35).
 */
export function planRebuild(before: PlacementMap, after: PlacementMap): UpmapChanges {
  const { pgUpmapItems } = withUpmapChanges(before, cleanUpmaps(new Placement(before)));
  // An old item may violate the rule until a new one has redirected the replacement.
  const unchecked = new Placement({ ...after, pgUpmapItems, checksUpmaps: false });
  const entries: ItemsEntry[] = [];
  for (const [pg, table] of planPools(before, after, { mayMoveHolders: false })) {
    const [planned, mapped] = [table.osdsOf(pg.seed), unchecked.pgToUpmap(pg).osds.filter(isOsd)];
    const targets = planned.filter((osd) => !mapped.includes(osd));
    const added = mapped
      .filter((osd) => !planned.includes(osd))
      .flatMap((from) => targets.splice(0, 1).map((to) => ({ from, to })));
    const items = [...(pgEntry(pgUpmapItems, pg) ?? []), ...added].slice(-MAX_POOL_SIZE);
    if (!hasSamePairs(items, pgEntry(after.pgUpmapItems, pg) ?? [])) entries.push([pg, items]);
  }
  return overrideChanges(NO_CHANGES, entries);
}

interface PlanOptions {
  /** Whether copies that could stay where they are may move to improve the balance. */
  readonly mayMoveHolders: boolean;
}

/** Yields each PG whose upmap items may change, with the table that holds its planned OSDs. */
function* planPools(before: PlacementMap, after: PlacementMap, options: PlanOptions) {
  const [origin, target] = [new Placement(before), new Placement(after)];
  const surpluses = new Float64Array(after.osds.length);
  for (const pool of after.pools.values())
    if (pool.type === "replicated" || pool.hasStickyPositions)
      yield* planPool(origin, target, pool, { surpluses, ...options });
}

function* planPool(
  before: Placement,
  after: Placement,
  pool: PlacementPool,
  { surpluses, mayMoveHolders }: PlanOptions & { readonly surpluses: Float64Array },
): Generator<readonly [PgId, SlotTable]> {
  const { id, size, pgNum } = pool;
  const [constraints, running] = [after.constraintsOf(id), runningConstraintsOf(after, pool)];
  if (constraints === undefined || running === undefined) return;
  const raw = after.mapPool(id, "raw").osds;
  const upmapped = new Int32Array(raw.length).fill(NONE);
  const fixedSeeds = new Set<number>();
  const displacedSlots = new Set<number>();
  for (let seed = 0; seed < pgNum; seed++) {
    const pg = { pool: id, seed };
    const chosen = [...raw.subarray(seed * size, (seed + 1) * size)];
    const holders = before.map.pools.has(id) ? findHolders(before, after, pg) : chosen;
    const kept = isPinned(after.map, pg)
      ? undefined
      : fillVacancies(keepHolders(holders, chosen, constraints), chosen, constraints, running);
    if (kept === undefined) fixedSeeds.add(seed);
    upmapped.set(kept ?? after.pgToUpmap(pg).osds, seed * size);
    kept?.forEach((osd, position) => {
      if (osd !== NONE && !holders.includes(osd)) displacedSlots.add(seed * size + position);
    });
  }
  const table = new SlotTable({ constraints: running, size, raw, upmapped });
  const input = { table, surpluses, isPinned: (seed: number) => fixedSeeds.has(seed) };
  // The imbalance of a pool that the change does not affect is left to the throttled balancer.
  if (displacedSlots.size > 0 || !hasSameWeights(runningConstraintsOf(before, pool), running))
    balance(input, displacedSlots, mayMoveHolders);
  for (let seed = 0; seed < pgNum; seed++)
    if (!fixedSeeds.has(seed)) yield [{ pool: id, seed }, table];
}

/**
 * A backfill in progress counts as finished, so that a plan builds on the previous one. The
 * exception is a canceled drain, whose OSD keeps the PGs that it still serves.
 */
function findHolders(before: Placement, after: Placement, pg: PgId): readonly number[] {
  const isEligible = (placement: Placement, osd: number) =>
    placement.constraintsOf(pg.pool)?.blocks.some(({ weights }) => (weights[osd] ?? 0) > 0);
  const acting = pgEntry(before.map.pgTemp, pg) ?? [];
  const isCanceled = acting.some((osd) => !isEligible(before, osd) && isEligible(after, osd));
  return isCanceled ? acting : before.pgToUpmap(pg).osds;
}

/**
 * Assigns the holders to positions of the raw mapping, and leaves the other positions NONE. A
 * holder replaces the closest OSD in the hierarchy, so that its upmap item tends to stay valid if
 * the PG's other OSDs fail.
 */
function keepHolders(
  holders: readonly number[],
  raw: readonly number[],
  constraints: RuleConstraints,
): number[] {
  const hasWeight = (osd: number, position: number) => constraints.blockAt[position]?.weights[osd];
  const mapping = raw.map((osd, at) => (holders.includes(osd) && hasWeight(osd, at) ? osd : NONE));
  const options = holders
    .filter((osd) => osd !== NONE && !raw.includes(osd))
    .flatMap((osd) =>
      raw.map((replaced, position) => {
        const levels = constraints.blockAt[position]?.levels ?? [];
        const closeness = levels.filter(({ itemOf }) => itemOf[osd] === itemOf[replaced]).length;
        return { osd, position, closeness };
      }),
    );
  for (const { osd, position } of options.sort((left, right) => right.closeness - left.closeness)) {
    const isVacant = mapping[position] === NONE && raw[position] !== NONE;
    if (isVacant && allowsUpmap(constraints, mapping.with(position, osd))) mapping[position] = osd;
  }
  return mapping;
}

/** Prefers running OSDs, and then CRUSH's choice. Returns undefined if a position stays vacant. */
function fillVacancies(
  mapping: number[],
  raw: readonly number[],
  constraints: RuleConstraints,
  running: RuleConstraints,
): number[] | undefined {
  for (const [position, chosen] of raw.entries()) {
    if (chosen === NONE || mapping[position] !== NONE) continue;
    const weights = running.blockAt[position]?.weights ?? [];
    const fits = (osd: number) => allowsUpmap(constraints, mapping.with(position, osd));
    const substitute =
      weights[chosen] && fits(chosen)
        ? chosen
        : weights.findIndex((weight, osd) => weight > 0 && !raw.includes(osd) && fits(osd));
    if (substitute < 0 && !fits(chosen)) return undefined;
    mapping[position] = substitute < 0 ? chosen : substitute;
  }
  return mapping;
}

/** Displaced slots are balanced on their own first, since redirecting one copies no more data. */
function balance(
  input: DistributionInput,
  displacedSlots: ReadonlySet<number>,
  mayMoveHolders: boolean,
): void {
  if (displacedSlots.size > 0) {
    const displaced = new PoolDistribution({ ...input, movableSlots: displacedSlots });
    const search = new ChainSearch(displaced, 1);
    for (let chain = search.next(); chain !== undefined; chain = search.next())
      if (!displaced.applyChain(chain)) search.skip();
  }
  const distribution = new PoolDistribution(input);
  if (mayMoveHolders)
    balancePool(distribution, 1, { maxChanges: Infinity, maxMoves: Infinity }, createPrng(1));
  distribution.addSurpluses(input.surpluses);
}

function hasSameWeights(before: RuleConstraints | undefined, after: RuleConstraints): boolean {
  return after.blocks.every(({ weights }, block) =>
    weights.every((weight, osd) => weight === (before?.blocks[block]?.weights[osd] ?? 0)),
  );
}

function hasSamePairs(left: readonly UpmapPair[], right: readonly UpmapPair[]): boolean {
  const isKept = ({ from, to }: UpmapPair) => right.some((it) => it.from === from && it.to === to);
  return left.length === right.length && left.every(isKept);
}
