/**
 * Answers a primary's requests about fragments. Any OSD does so, whatever the state of its copy of
 * the PG.
 */

import { HEADER_ONLY } from "../../../cluster/erasure/fragment.ts";
import { isSameVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectStore } from "../../store/object-store.ts";
import { readFragment, WHOLE_FRAGMENT } from "../backend/stored-fragment.ts";
import type { OsdMessageOf, ScannedObject } from "../message/peer-messages.ts";
import type { LocalPg } from "../state/local-pg.ts";
import { type LostLog, mayHaveLostObjects } from "../state/pg-damage.ts";

export interface PulledFragment {
  readonly message: OsdMessageOf<"pulledFragment">;
  readonly payload: readonly Uint8Array[];
}

/** `local` is undefined if this OSD does not have the PG. `storeLoss` applies to all its PGs. */
export async function serveFragmentPull(
  store: ObjectStore,
  local: LocalPg | undefined,
  request: OsdMessageOf<"pullFragment">,
  storeLoss?: LostLog,
): Promise<PulledFragment> {
  const { pg, object: name, hash, need } = request;
  const stored = await readFragment(store, { pool: pg.pool, hash, name }, WHOLE_FRAGMENT);
  const isFound = typeof stored === "object" && isSameVersion(stored.version, need);
  const mayBeLost = stored === "corrupt" || (storeLoss && storeLoss.epoch >= need.epoch);
  const isUnwritten = !isFound && !mayBeLost && explainsAbsence(local, request);
  return {
    message: { type: "pulledFragment", found: isFound ? stored : undefined, isUnwritten },
    payload: isFound ? stored.parts : [],
  };
}

/** Whether the PG's state shows that a fragment is absent because it never arrived. */
function explainsAbsence(
  local: LocalPg | undefined,
  request: OsdMessageOf<"pullFragment">,
): boolean {
  if (local === undefined) return true;
  const { object, need } = request;
  const { log, damage } = local;
  if (damage.lostLog !== undefined && damage.lostLog.epoch >= need.epoch) return false;
  if (!local.isBackfilled(request)) return !mayHaveLostObjects(damage);
  const missing = local.missing.get(object);
  if (missing !== undefined && isSameVersion(missing.need, need))
    return missing.isUnwritten === true;
  return need.number > log.tail.number && !log.contains(need);
}

/** Reports fragments of another position as corrupt, so that backfill replaces them (invariant E3). */
export async function invalidateOtherPositions(
  store: ObjectStore,
  local: LocalPg,
  objects: readonly ScannedObject[],
): Promise<readonly ScannedObject[]> {
  const { fragmentPosition, lastBackfill } = local.info;
  if (fragmentPosition === undefined || lastBackfill === undefined) return objects;
  const checked: ScannedObject[] = [];
  for (const { name, hash, version } of objects) {
    const stored = await readFragment(store, { pool: local.pg.pool, hash, name }, HEADER_ONLY);
    const isUsable = typeof stored === "object" && stored.header.position === fragmentPosition;
    checked.push({ name, hash, version: isUsable ? version : VERSION_ZERO });
  }
  return checked;
}
