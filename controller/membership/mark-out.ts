/**
 * Marks OSDs out after they have been down for `downOutInterval`, so their data is re-replicated.
 *
 * As in Ceph, an OSD stays in if `noout` is set, if too few OSDs would remain in, or if its whole
 * subtree is down, which suggests a power or switch failure. The reweight is saved and restored
 * when the OSD boots.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { buildDownSubtreePredicate } from "../edit/crush-ancestry.ts";
import { type Edit, edit } from "../edit/edit.ts";
import { isDownAndIn, markOutUntilBoot } from "../edit/osd-edits.ts";
import type { MembershipOptions } from "./membership-options.ts";

type OutOptions = Pick<MembershipOptions, "downOutInterval" | "minInRatio" | "downOutSubtreeLimit">;

export interface DownOsd {
  readonly osd: OsdId;
  readonly downForMs: number;
  /** Time since the subtree limit last blocked this OSD's mark-out. Infinity if it never did. */
  readonly unblockedForMs: number;
}

/**
 * OSDs that have been down past the down-out interval but are not marked out, grouped by the
 * reason: the noout flag or an interval of 0, the minimum in ratio, or the subtree limit.
 */
export interface BlockedMarkOuts {
  readonly noout: readonly OsdId[];
  readonly ratio: readonly OsdId[];
  readonly subtree: readonly OsdId[];
}

export interface OutDecision {
  /** Undefined if no OSD is marked out. */
  readonly edit: Edit | undefined;
  readonly blocked: BlockedMarkOuts;
}

const NONE_BLOCKED: BlockedMarkOuts = { noout: [], ratio: [], subtree: [] };
const NO_OUTS: OutDecision = { edit: undefined, blocked: NONE_BLOCKED };

/**
 * Decides which of the down OSDs to mark out. When some OSDs of a fully down subtree come back up,
 * the down-out timer restarts for the OSDs that are still down.
 */
export function decideOuts(
  pending: OsdMap,
  downOsds: readonly DownOsd[],
  options: OutOptions,
): OutDecision {
  const { downOutInterval: intervalMs, downOutSubtreeLimit } = options;
  const overdue = downOsds
    .filter(({ osd, downForMs }) => downForMs >= intervalMs && isDownAndIn(pending, osd))
    .sort((left, right) => right.downForMs - left.downForMs || left.osd - right.osd);
  if (overdue.length === 0) return NO_OUTS;
  if (intervalMs <= 0 || pending.flags.has("noout")) {
    return { ...NO_OUTS, blocked: { ...NONE_BLOCKED, noout: overdue.map(({ osd }) => osd) } };
  }
  const isInDownSubtree = buildDownSubtreePredicate(pending, downOutSubtreeLimit);
  const subtree: OsdId[] = [];
  const eligible: OsdId[] = [];
  for (const { osd, unblockedForMs } of overdue) {
    if (isInDownSubtree(osd)) subtree.push(osd);
    else if (unblockedForMs >= intervalMs) eligible.push(osd);
  }
  const outs = eligible.slice(0, countAllowedMarkOuts(pending, options));
  const blocked = { noout: [], ratio: eligible.slice(outs.length), subtree };
  return {
    edit: outs.length === 0 ? undefined : buildMarkOutEdit(pending, outs, intervalMs),
    blocked,
  };
}

/** How many OSDs `minInRatio` allows to be marked out. New, destroyed and rebuilt ones do not count. */
function countAllowedMarkOuts(map: OsdMap, { minInRatio }: OutOptions): number {
  let count = 0;
  let inCount = 0;
  for (const [osd, { isNew, destroyed }] of map.osds) {
    const isIn = (map.reweights.get(osd)?.weight ?? 0) > 0;
    if (isNew || destroyed || (!isIn && map.rebuiltOsds.has(osd))) continue;
    count += 1;
    if (isIn) inCount += 1;
  }
  return Math.max(0, inCount - Math.ceil(count * minInRatio));
}

function buildMarkOutEdit(pending: OsdMap, outs: readonly OsdId[], intervalMs: number): Edit {
  const names = outs.map((osd) => `osd.${osd}`).join(", ");
  const isShort = intervalMs < 60_000;
  const interval = isShort
    ? `${intervalMs / 1_000} s`
    : `${Math.round(intervalMs / 6_000) / 10} min`;
  return edit(markOutUntilBoot(pending, outs), `${names} marked out: down for ${interval}`);
}
