/**
 * Keeps an unreachable OSD down until it is reachable.
 *
 * Every boot request carries the result of a connectivity check (osd/daemon/boot-check.ts), so the rule
 * survives restarts of the OSD and of the controller. An intermittent fault can pass the check, so
 * readmission also backs off exponentially.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { BootMessage } from "../../../cluster/message/osd-report.ts";
import { hostOf } from "../edit/crush-ancestry.ts";
import { type Refusal, refused } from "../edit/edit.ts";
import {
  changesState,
  downIn,
  type EpochDraft,
  type Later,
  later,
  withOsds,
} from "../edit/osd-rows.ts";
import { CONFIRM_MS, describeLinks, listOsds } from "./broken-links.ts";
import { graceOf } from "./grace.ts";
import { isResponsive, type Membership } from "./membership-state.ts";

const FIRST_DELAY_MS = 5_000;

/** Records that an OSD is being marked down as unreachable. Idempotent per incarnation. */
export function noteUnreachable(
  state: Membership,
  osd: OsdId,
  reason: string,
  ownMs: number,
): void {
  const { incarnations, backoffs, unreachable, options } = state;
  const incarnation = incarnations.get(osd);
  const previous = backoffs.get(osd);
  if (incarnation === undefined || previous?.upFrom === incarnation.upFrom) return;
  const isRepeat = previous !== undefined && ownMs - incarnation.sinceMs < options.markdownPeriod;
  const delayMs = Math.min(
    Math.max(FIRST_DELAY_MS, isRepeat ? 2 * previous.delayMs : 0),
    options.readmissionDelayMax,
  );
  backoffs.set(osd, { upFrom: incarnation.upFrom, delayMs, untilMs: ownMs + delayMs });
  unreachable.set(osd, { reason, peers: [], sinceMs: ownMs, seenMs: ownMs, isConfirmed: true });
}

/** Why the OSD may not boot yet, or undefined. A refused OSD repeats its check and retries. */
export function checkReadmission(
  state: Membership,
  drafting: EpochDraft,
  boot: BootMessage,
  ownMs: number,
): Refusal | Later | undefined {
  const { osd, wasWronglyDown } = boot;
  const { draft } = drafting;
  if (draft.flags.has("nodown")) return undefined;
  // After a power loss the map still shows dead peers as up. They must not delay a new process.
  const failed = boot.failedChecks.filter(
    ({ peer }) =>
      draft.osds.get(peer)?.up === true && (wasWronglyDown || isResponsive(state, peer, ownMs)),
  );
  const isBackingOff = wasWronglyDown && ownMs < (state.backoffs.get(osd)?.untilMs ?? ownMs);
  if (failed.length === 0 && !isBackingOff) return undefined;
  const links = failed.map(({ peer, direction, port }) =>
    direction === "inbound" ? { from: peer, to: osd, port } : { from: osd, to: peer, port },
  );
  const reason =
    links.length > 0
      ? describeLinks(osd, links)
      : "reachable again, waiting for the readmission delay";
  const peers = isBackingOff ? [] : failed.map(({ peer }) => peer);
  const previous = state.unreachable.get(osd);
  const sinceMs = previous?.peers.join() === peers.join() ? previous.sinceMs : ownMs;
  const isConfirmed = previous?.isConfirmed || ownMs - sinceMs >= state.options.heartbeatGrace;
  state.unreachable.set(osd, { reason, peers, sinceMs, seenMs: ownMs, isConfirmed });
  // The OSD was cut off rather than slow, so its grace period must not grow.
  if (isConfirmed) state.judged.delete(osd);
  return evictBlockers(state, drafting, peers, ownMs) ?? refused("LATER", reason);
}

/**
 * A broken OSD that booted first would lock out all healthy ones. Marks `blockers` down if they are
 * on one host and are all that keeps more OSDs, or OSDs on several other hosts, from booting.
 */
function evictBlockers(
  state: Membership,
  drafting: EpochDraft,
  blockers: readonly OsdId[],
  ownMs: number,
): Later | undefined {
  const { draft } = drafting;
  if (countHosts(draft, blockers) !== 1) return undefined;
  if (blockers.some((osd) => changesState(drafting, osd))) return undefined;
  const graces = blockers.map((osd) => graceOf(state.graces, osd, state.options, ownMs));
  const waiting = [...state.unreachable]
    .filter(([, { peers }]) => peers.length > 0 && peers.every((peer) => blockers.includes(peer)))
    .filter(([, { sinceMs, seenMs }]) => seenMs - sinceMs >= Math.max(...graces) + CONFIRM_MS)
    .map(([osd]) => osd);
  const otherHosts = countHosts(draft, [...waiting, ...blockers]) - 1;
  if (waiting.length <= blockers.length && otherHosts < 2) return undefined;
  const reason = `no connectivity with ${listOsds(waiting)}`;
  for (const osd of blockers) noteUnreachable(state, osd, reason, ownMs);
  const map = withOsds(
    draft,
    blockers.map((osd) => [osd, downIn(draft)]),
  );
  const what = `mark ${listOsds(blockers)} down: ${reason}`;
  return later(what, { first: { map, what } });
}

function countHosts(map: OsdMap, osds: readonly OsdId[]): number {
  return new Set(osds.map((osd) => hostOf(map, osd))).size;
}
