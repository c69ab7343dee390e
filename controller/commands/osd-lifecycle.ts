/**
 * The commands osd new, destroy, purge and lost.
 *
 * An OSD ID belongs to one store. Another store can take the ID only after a destroy or a purge
 * (invariant O28). Irreversible commands require confirmation, and the prompt says whether data is
 * at risk.
 */

import type { OsdId } from "../../cluster/base/ids.ts";
import { nextEpoch } from "../../cluster/map/incremental.ts";
import { withLostPgs } from "../../cluster/map/lost-pgs.ts";
import {
  DEFAULT_REWEIGHT,
  NEW_OSD,
  type OsdInfo,
  type OsdReweight,
} from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { pgEntries, updatePgTable, withoutPgEntries } from "../../cluster/map/pg-table.ts";
import type { UpmapPair } from "../../cluster/map/placement.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { removeItem } from "../../crush/map/builder.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import { findFreeOsdId, withSlowMark } from "../edit/osd-edits.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { editCrush } from "./crush-tree.ts";
import { formatList, isRejection, suggestCheck } from "./format.ts";
import { findOsd, type OsdState, withOsdStates } from "./lookup.ts";
import { findDestroyRisk, listPgsAtStake } from "./osd-safety.ts";

/** The highest allowed OSD ID. Placement allocates arrays up to the highest ID in use. */
export const MAX_OSD_ID = 65_535;
const MAX_UUID_LENGTH = 64;

/** A new OSD is out until its first boot. */
const NEW_OSD_REWEIGHT: OsdReweight = { ...DEFAULT_REWEIGHT, weight: 0 };

export function osdNew(pending: OsdMap, { uuid, osd }: CommandOf<"osdNew">): CommandResult {
  if (!/^[0-9A-Za-z-]+$/.test(uuid) || uuid.length > MAX_UUID_LENGTH) {
    return rejected("INVALID", `invalid store UUID ${JSON.stringify(uuid)}`);
  }
  const owner = [...pending.osds].find(([, info]) => info.uuid === uuid)?.[0];
  if (owner !== undefined) {
    if (osd === undefined || osd === owner) {
      return resultWithOsd(pending, `osd.${owner} already has UUID ${uuid}`, owner);
    }
    return rejected("MISMATCH", `UUID ${uuid} belongs to osd.${owner}, not osd.${osd}`);
  }
  const id = osd ?? findFreeOsdId(pending);
  if (id > MAX_OSD_ID) {
    return rejected("INVALID", `OSD ID must be between 0 and ${MAX_OSD_ID}, got ${id}`);
  }
  const info = pending.osds.get(id);
  if (info === undefined) {
    const state = { info: { ...NEW_OSD, uuid }, reweight: NEW_OSD_REWEIGHT };
    return resultWithOsd(withOsdStates(pending, new Map([[id, state]])), `added osd.${id}`, id);
  }
  if (!info.destroyed) {
    return rejected("EXISTS", `osd.${id} belongs to another store; destroy it first`);
  }
  const osds = new Map(pending.osds).set(id, { ...info, uuid, destroyed: false });
  return resultWithOsd({ ...pending, osds }, `assigned osd.${id} to a new store`, id);
}

/** Keeps the ID and the CRUSH location for a replacement store. */
export function osdDestroy(
  pending: OsdMap,
  { osd, confirm }: CommandOf<"osdDestroy">,
  context: CommandContext,
): CommandResult {
  const state = findDownOsd(pending, osd, "destroyed");
  if (isRejection(state)) return state;
  const { info, reweight } = state;
  if (info.destroyed) return edit(pending, `osd.${osd} is already destroyed`);
  const map = giveUpData(pending, { osd, confirm }, "destroyed", context);
  if (isRejection(map)) return map;
  const destroyed: OsdInfo = {
    ...info,
    uuid: "",
    born: NEW_OSD.born,
    address: "",
    heartbeatAddress: "",
    fullness: "ok",
    // Destroying an OSD also marks it lost, so PGs do not wait for the old store's data.
    lostAt: info.downAt,
    destroyed: true,
  };
  return edit(
    withOsdStates(withSlowMark(map, osd, false), new Map([[osd, { info: destroyed, reweight }]])),
    `destroyed osd.${osd}`,
  );
}

/** Removes the OSD from the map and frees its ID. */
export function osdPurge(
  pending: OsdMap,
  { osd, confirm }: CommandOf<"osdPurge">,
  context: CommandContext,
): CommandResult {
  const state = findDownOsd(pending, osd, "purged");
  if (isRejection(state)) return state;
  const map = giveUpData(pending, { osd, confirm }, "purged", context);
  if (isRejection(map)) return map;
  const name = pending.crush.itemNames.get(osd);
  const description = `purged osd.${osd}`;
  const result =
    name === undefined
      ? edit(map, description)
      : editCrush(map, (crush) => removeItem(crush, name), description);
  return isRejection(result) ? result : edit(withoutOsd(result.map, osd), description);
}

export function osdLost(
  pending: OsdMap,
  { osd, confirm }: CommandOf<"osdLost">,
  context: CommandContext,
): CommandResult {
  const state = findDownOsd(pending, osd, "lost");
  if (isRejection(state)) return state;
  const { info, reweight } = state;
  if (info.downAt === NEW_OSD.downAt) {
    return rejected("INVALID", `osd.${osd} has never been up, so it cannot be marked lost`);
  }
  if (info.lostAt >= info.downAt) return edit(pending, `osd.${osd} is already marked lost`);
  const map = giveUpData(pending, { osd, confirm }, "marked lost", context);
  if (isRejection(map)) return map;
  const lost = { info: { ...info, lostAt: info.downAt }, reweight };
  return edit(withOsdStates(map, new Map([[osd, lost]])), `osd.${osd} marked lost`);
}

/** The OSD must be down in a published map: its state changes once per epoch (invariant C5). */
export function findDownOsd(pending: OsdMap, osd: OsdId, action: string): OsdState | Rejection {
  const state = findOsd(pending, osd);
  if (isRejection(state)) return state;
  const { up, downAt } = state.info;
  if (up) return rejected("IN_USE", `osd.${osd} is up and cannot be ${action}; stop it first`);
  if (downAt === nextEpoch(pending)) {
    return rejected("LATER", `osd.${osd} is being marked down; try again`);
  }
  return state;
}

/** Records the PGs that may lose data with the OSD. Without confirmation, only names them. */
function giveUpData(
  pending: OsdMap,
  { osd, confirm }: Omit<CommandOf<"osdLost">, "type">,
  action: "destroyed" | "purged" | "marked lost",
  { stats }: CommandContext,
): OsdMap | Rejection {
  const pgs = listPgsAtStake(pending, osd, stats);
  if (confirm) return withLostPgs(pending, pgs);
  const risk =
    pgs[0] === undefined
      ? findDestroyRisk(pending, [osd], stats)
      : `PG ${formatList(pgs.map(formatPgId))} may lose data; ${suggestCheck(pgs[0])}`;
  const safety = risk === undefined ? "no data depends on it" : `this is not safe: ${risk}`;
  return rejected(
    "UNCONFIRMED",
    `osd.${osd} would be ${action}, which cannot be undone; ${safety}`,
  );
}

function resultWithOsd(map: OsdMap, description: string, osd: OsdId): CommandResult {
  return { ...edit(map, description), reply: { osd } };
}

/** Removes the OSD and every upmap and pg_temp entry that refers to it. */
export function withoutOsd(map: OsdMap, osd: OsdId): OsdMap {
  const osds = new Map(map.osds);
  const reweights = new Map(map.reweights);
  osds.delete(osd);
  reweights.delete(osd);
  return {
    ...withSlowMark(map, osd, false),
    osds,
    reweights,
    pgUpmap: withoutPgEntries(map.pgUpmap, (list) => list.includes(osd)),
    pgUpmapItems: withoutUpmapItems(map, osd),
    pgTemp: withoutPgEntries(map.pgTemp, (list) => list.includes(osd)),
    primaryTemp: withoutPgEntries(map.primaryTemp, (primary) => primary === osd),
  };
}

/** Removes the upmap items that refer to the OSD, keeping each PG's other items. */
function withoutUpmapItems({ pgUpmapItems }: OsdMap, osd: OsdId): OsdMap["pgUpmapItems"] {
  const changes: [PgId, readonly UpmapPair[] | undefined][] = [];
  for (const [pg, items] of pgEntries(pgUpmapItems)) {
    const otherItems = items.filter(({ from, to }) => from !== osd && to !== osd);
    if (otherItems.length < items.length)
      changes.push([pg, otherItems.length > 0 ? otherItems : undefined]);
  }
  return changes.length === 0 ? pgUpmapItems : updatePgTable(pgUpmapItems, changes);
}
