/** The map changes of `kelp disk replace`. Unlike osd destroy, they cannot give up data (invariant O14). */

import { formatBytes } from "../../cluster/base/format.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { isInState } from "../../cluster/map/pg-state.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { reweightItem, setDeviceClass } from "../../crush/map/builder.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { crushWeightForSize, hasLocation } from "../edit/crush-location.ts";
import { edit, rejected } from "../edit/edit.ts";
import { withOsds } from "../edit/osd-edits.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { editCrush } from "./crush-tree.ts";
import { formatList, isRejection } from "./format.ts";
import { findDownOsd, osdDestroy, osdNew } from "./osd-lifecycle.ts";
import { osdIn, osdOut } from "./osd-marks.ts";
import { deferLoss, isSettling, listPgsAtStake } from "./osd-safety.ts";

export function osdReplace(
  pending: OsdMap,
  { osd, store }: CommandOf<"osdReplace">,
  context: CommandContext,
): CommandResult {
  const state = findDownOsd(pending, osd, "replaced");
  if (isRejection(state)) return state;
  const destroy = { type: "osdDestroy", osd, confirm: true } as const;
  if (state.info.lostAt < state.info.downAt) {
    const deferral = deferLoss(pending, destroy, context.stats);
    if (deferral !== undefined) return deferral;
    const atStake = listPgsAtStake(pending, osd, context.stats);
    const pgs = [
      ...new Set([...atStake, ...listDoubtfulPgs(pending, osd, context)].map(formatPgId)),
    ];
    if (pgs.length > 0) {
      const problem = `cannot replace osd.${osd}: PG ${formatList(pgs)} may need its data`;
      const settling = [...context.stats.reports()].filter(isSettling);
      const names = new Set(settling.map(({ pg }) => formatPgId(pg)));
      if (pgs.every((pg) => names.has(pg)))
        return rejected("LATER", `${problem}; repeat this command after peering and recovery`);
      const hint = `keep its disk, start the OSDs that are down, repair damaged PGs, and try again. To give up the data, run "kelp osd lost ${osd}"`;
      return rejected("UNSAFE", `${problem}; ${hint}`);
    }
  }
  if (store === undefined) return edit(pending, `no PG needs osd.${osd}`);
  const destroyed = osdDestroy(pending, destroy, context);
  if (isRejection(destroyed)) return destroyed;
  const created = osdNew(destroyed.map, { type: "osdNew", osd, uuid: store.uuid });
  if (isRejection(created)) return created;
  const change = (crush: CrushMap) => withDisk(crush, osd, store, customClassOf(crush, osd));
  return editCrush(created.map, change, `replaced the store of osd.${osd}`);
}

/** Returns the PGs whose remaining copies may be too damaged to rebuild those of the down OSD. */
function listDoubtfulPgs(map: OsdMap, osd: OsdId, { stats }: CommandContext): PgId[] {
  const downAt = map.osds.get(osd)?.downAt ?? 0;
  return [...stats.reports()].flatMap(({ pg, state, acting, unverified, lastClean = 0 }) => {
    const remaining = acting.filter((each) => map.osds.get(each)?.up);
    const doubtful =
      remaining.filter((each) => unverified?.includes(each)).length +
      Number(isInState(state, "inconsistent"));
    const needed = map.erasureProfiles.get(pg.pool)?.k ?? 1;
    return lastClean <= downAt && doubtful > 0 && remaining.length - doubtful < needed ? [pg] : [];
  });
}

/** Both weights change in one epoch, so that the host never appears to gain or lose a disk. */
export function osdHandOver(
  pending: OsdMap,
  { osd, successor, bytes }: CommandOf<"osdHandOver">,
): CommandResult {
  const isReady = pending.osds.get(successor)?.up && pending.reweights.get(successor)?.weight;
  if (successor === osd || !isReady || !hasLocation(pending.crush, successor))
    return rejected("UNSAFE", `osd.${successor} must be up and in to take over from osd.${osd}`);
  const out = osdOut(pending, [osd]);
  if (isRejection(out)) return out;
  const change = (crush: CrushMap) => {
    const emptied = reweightItem(crush, { item: `osd.${osd}`, weight: 0 });
    return withDisk(emptied, successor, { bytes }, customClassOf(crush, osd));
  };
  return editCrush(out.map, change, `moving the data of osd.${osd} to osd.${successor}`);
}

/** Returns the map in which the OSD runs on the new disk. */
export function previewNewDisk(map: OsdMap, disk: { osd: OsdId; bytes: number }): CommandResult {
  const { osd, bytes } = disk;
  const marked = osdIn(map, { type: "osdIn", osds: [osd] });
  if (isRejection(marked)) return marked;
  const booted = withOsds(marked.map, [[osd, { up: true }]]);
  const description = `replace the disk of osd.${osd} with one of ${formatBytes(bytes)}`;
  return editCrush(booted, (crush) => withDisk(crush, osd, disk), description);
}

/** A class that an operator has named passes to the new disk. A detected one does not. */
function customClassOf(crush: CrushMap, osd: OsdId): string | undefined {
  const name = crush.classNames.get(crush.itemClasses.get(osd) ?? -1);
  return name === "hdd" || name === "ssd" ? undefined : name;
}

function withDisk(
  crush: CrushMap,
  osd: OsdId,
  disk: { readonly bytes?: number | undefined; readonly deviceClass?: string | undefined },
  deviceClass = disk.deviceClass,
): CrushMap {
  if (disk.bytes === undefined || !hasLocation(crush, osd)) return crush;
  const device = `osd.${osd}`;
  const weighted = reweightItem(crush, { item: device, weight: crushWeightForSize(disk.bytes) });
  return deviceClass ? setDeviceClass(weighted, { device, deviceClass }) : weighted;
}
