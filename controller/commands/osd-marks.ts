/** The commands osd in, out, rebuild, down, reweight and primary-affinity. All are idempotent. */
import type { OsdId } from "../../cluster/base/ids.ts";
import { nextEpoch } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import { isDownAndIn, markOutUntilBoot } from "../edit/osd-edits.ts";
import { keepUpmapTargets } from "../edit/upmap-edits.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { isOrAre, isRejection, osdNames } from "./format.ts";
import { findOsds, type OsdState, withOsdStates } from "./lookup.ts";

interface OsdUpdate {
  /** Returns the new state, or the same object if nothing needs to change. */
  apply(state: OsdState, osd: OsdId): OsdState | Rejection;
  readonly describe: (names: string) => string;
  readonly describeUnchanged: (subjectAndVerb: string) => string;
}

/** Applies the change to all of the OSDs or to none. */
function updateOsds(
  pending: OsdMap,
  osds: readonly OsdId[],
  { apply, describe, describeUnchanged }: OsdUpdate,
): CommandResult {
  const found = findOsds(pending, osds);
  if (isRejection(found)) return found;
  const changed = new Map<OsdId, OsdState>();
  for (const [osd, state] of found) {
    const next = apply(state, osd);
    if (isRejection(next)) return next;
    if (next !== state) changed.set(osd, next);
  }
  if (changed.size > 0) {
    const map = keepUpmapTargets(pending, withOsdStates(pending, changed));
    return edit(map, describe(osdNames([...changed.keys()])));
  }
  return edit(pending, describeUnchanged(`${osdNames([...found.keys()])} ${isOrAre(found.size)}`));
}

function describeMarking(state: string): Omit<OsdUpdate, "apply"> {
  return {
    describe: (names) => `${names} marked ${state}`,
    describeUnchanged: (subjectAndVerb) => `${subjectAndVerb} already ${state}`,
  };
}

/** Restores the reweight from before an automatic mark-out, or else sets it to 1. */
export function osdIn(pending: OsdMap, { osds }: CommandOf<"osdIn">): CommandResult {
  return updateOsds(pending, osds, {
    ...describeMarking("in"),
    apply(state) {
      const { info, reweight } = state;
      return reweight.weight > 0 ? state : withWeight(state, info.weightBeforeOut ?? WEIGHT_ONE);
    },
  });
}

/** Unlike an automatic mark-out, this is not reverted when the OSD boots. */
export function osdOut(pending: OsdMap, osds: readonly OsdId[]): CommandResult {
  return updateOsds(pending, osds, {
    ...describeMarking("out"),
    apply: (state) => withWeight(state, 0),
  });
}

/** Skips the rest of the down-out interval, but overrides nothing that blocks a mark-out. */
export function osdRebuild(
  pending: OsdMap,
  _: CommandOf<"osdRebuild">,
  { forecastMarkOuts }: CommandContext,
): CommandResult {
  const osds = (forecastMarkOuts?.() ?? [])
    .filter(({ osd, obstacle }) => !obstacle && isDownAndIn(pending, osd))
    .map(({ osd }) => osd);
  if (osds.length === 0) return edit(pending, "no OSD is waiting to be marked out");
  return edit(markOutUntilBoot(pending, osds), `${osdNames(osds)} marked out to rebuild now`);
}

export function osdDown(pending: OsdMap, { osds }: CommandOf<"osdDown">): CommandResult {
  const pendingEpoch = nextEpoch(pending);
  return updateOsds(pending, osds, {
    ...describeMarking("down"),
    apply(state, osd) {
      const { info } = state;
      if (!info.up) return state;
      // An OSD's state changes at most once per epoch (invariant C5).
      if (info.upFrom === pendingEpoch) {
        return rejected("LATER", `osd.${osd} is being marked up; try again`);
      }
      return { ...state, info: { ...info, up: false, downAt: pendingEpoch } };
    },
  });
}

export function osdReweight(
  pending: OsdMap,
  { osd, weight: fraction }: CommandOf<"osdReweight">,
): CommandResult {
  const weight = parseFraction(fraction, "weight");
  if (typeof weight !== "number") return weight;
  return updateOsds(pending, [osd], {
    describe: (name) => `reweighted ${name} to ${fraction}`,
    describeUnchanged: (subjectAndVerb) => `${subjectAndVerb} already reweighted to ${fraction}`,
    apply: (state) => withWeight(state, weight),
  });
}

export function osdPrimaryAffinity(
  pending: OsdMap,
  { osd, affinity }: CommandOf<"osdPrimaryAffinity">,
): CommandResult {
  const primaryAffinity = parseFraction(affinity, "primary affinity");
  if (typeof primaryAffinity !== "number") return primaryAffinity;
  return updateOsds(pending, [osd], {
    describe: (name) => `set primary affinity of ${name} to ${affinity}`,
    describeUnchanged: (subjectAndVerb) =>
      `${subjectAndVerb} already at primary affinity ${affinity}`,
    apply: (state) =>
      state.reweight.primaryAffinity === primaryAffinity
        ? state
        : { ...state, reweight: { ...state.reweight, primaryAffinity } },
  });
}

/**
 * Also clears `weightBeforeOut` and `isNew`, so that a boot does not override the operator's value.
 */
function withWeight(state: OsdState, weight: number): OsdState {
  const { info, reweight } = state;
  const isOperatorManaged = info.weightBeforeOut === undefined && !info.isNew;
  if (reweight.weight === weight && isOperatorManaged) return state;
  return {
    info: isOperatorManaged ? info : { ...info, weightBeforeOut: undefined, isNew: false },
    reweight: reweight.weight === weight ? reweight : { ...reweight, weight },
  };
}

/** Converts to 16.16 fixed point, truncating as Ceph does so that placement matches. */
function parseFraction(value: number, description: string): number | Rejection {
  if (value >= 0 && value <= 1) return Math.trunc(value * WEIGHT_ONE);
  return rejected("INVALID", `${description} must be between 0 and 1, got ${value}`);
}
