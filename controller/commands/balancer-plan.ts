/**
 * Applies a balancer plan to the pending map.
 *
 * The plan was computed from a map that is a few seconds old. A PG's change is applied only if its
 * pool, raw mapping, OSD reweights and upmaps are unchanged. Skipped PGs are left to the next plan.
 */

import { isPinned, type UpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { hasSameContent } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf, placementPoolOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { pgEntry, updatePgTable } from "../../cluster/map/pg-table.ts";
import { isOsd, type UpmapPair } from "../../cluster/map/placement.ts";
import { type Edit, edit } from "../edit/edit.ts";

export function applyBalancerPlan(pending: OsdMap, baseMap: OsdMap, changes: UpmapChanges): Edit {
  const { set, remove, removeFull } = changes;
  const plannedCount = set.length + remove.length + removeFull.length;
  if (plannedCount === 0) return edit(pending, "balancer: no changes needed");
  const isCurrent = buildIsCurrent(pending, baseMap);
  const toRemoval = (pg: PgId): readonly [PgId, undefined] => [pg, undefined];
  const items = [...set, ...remove.map(toRemoval)].filter(([pg, pairs]) =>
    isCurrent(pg, pairs ?? []),
  );
  const full = removeFull.filter((pg) => isCurrent(pg, [])).map(toRemoval);
  const appliedCount = items.length + full.length;
  if (appliedCount === 0) {
    return edit(
      pending,
      `balancer: discarded an outdated plan for ${formatQuantity(plannedCount, "PG")}`,
    );
  }
  const skipped = appliedCount < plannedCount ? ` (${plannedCount - appliedCount} outdated)` : "";
  const map: OsdMap = {
    ...pending,
    pgUpmap: full.length === 0 ? pending.pgUpmap : updatePgTable(pending.pgUpmap, full),
    pgUpmapItems: updatePgTable(pending.pgUpmapItems, items),
  };
  return edit(map, `balancer: updated upmaps of ${formatQuantity(appliedCount, "PG")}${skipped}`);
}

/** Returns a test for whether the plan's inputs for a PG are equal in both maps. */
function buildIsCurrent(
  pending: OsdMap,
  base: OsdMap,
): (pg: PgId, pairs: readonly UpmapPair[]) => boolean {
  // Fast path: avoids computing any mappings.
  if (hasSameInputs(pending, base)) return () => true;
  if (!hasSameContent(base, { ...base, crush: pending.crush })) return () => false;
  const [current, planned] = [placementOf(pending), placementOf(base)];
  const hasSameReweight = (osd: OsdId): boolean =>
    pending.reweights.get(osd)?.weight === base.reweights.get(osd)?.weight;
  return (pg, pairs) => {
    if (poolKey(pending, pg) !== poolKey(base, pg)) return false;
    if (isPinned(pending, pg) !== isPinned(base, pg)) return false;
    const raw = current.pgToRaw(pg).osds;
    if (raw.join() !== planned.pgToRaw(pg).osds.join()) return false;
    const involved = [...raw.filter(isOsd), ...pairs.flatMap(({ from, to }) => [from, to])];
    return involved.every(hasSameReweight) && upmapKey(pending, pg) === upmapKey(base, pg);
  };
}

/** Whether none of the balancer's inputs changed. */
function hasSameInputs(pending: OsdMap, base: OsdMap): boolean {
  const isSame = (name: keyof OsdMap): boolean => pending[name] === base[name];
  return (
    PLAN_INPUTS.every(isSame) && [...pending.osds.keys()].join() === [...base.osds.keys()].join()
  );
}

const PLAN_INPUTS = [
  "crush",
  "reweights",
  "pools",
  "poolSettings",
  "pgUpmap",
  "pgUpmapItems",
  "pinnedUpmaps",
] as const satisfies readonly (keyof OsdMap)[];

function poolKey(map: OsdMap, { pool }: PgId): string | undefined {
  return JSON.stringify(placementPoolOf(map, pool));
}

function upmapKey({ pgUpmap, pgUpmapItems }: OsdMap, pg: PgId): string {
  return JSON.stringify([pgEntry(pgUpmap, pg) ?? [], pgEntry(pgUpmapItems, pg) ?? []]);
}
