/**
 * Readmission: an OSD that was marked down as unreachable may not boot until it is reachable again.
 *
 * Every boot request carries the result of a connectivity check (osd/daemon/membership.ts), so the
 * rule survives restarts of the OSD and of the controller. An intermittent fault can pass the
 * check, so readmission also backs off exponentially.
 */

import { findKeys } from "../../cluster/base/find-keys.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { BootMessage } from "../../cluster/message/osd-report.ts";
import { hostOf } from "../edit/crush-ancestry.ts";
import { type Rejection, rejected } from "../edit/edit.ts";
import {
  changesState,
  type Deferral,
  deferred,
  downFields,
  type PendingView,
  withOsds,
} from "../edit/osd-edits.ts";
import { CONFIRM_MS, describeLinks, listOsds } from "./broken-links.ts";
import { graceOf } from "./grace.ts";
import { isResponsive, type Membership } from "./membership-state.ts";

const FIRST_DELAY_MS = 5_000;

/** Records that an OSD is being marked down as unreachable. Idempotent per incarnation. */
export function recordUnreachable(
  state: Membership,
  osd: OsdId,
  reason: string,
  stallAdjustedMs: number,
): void {
  const { incarnations, backoffs, unreachable, options } = state;
  const incarnation = incarnations.get(osd);
  const previous = backoffs.get(osd);
  if (incarnation === undefined || previous?.upFrom === incarnation.upFrom) return;
  const isRepeat =
    previous !== undefined && stallAdjustedMs - incarnation.observedAtMs < options.markdownPeriod;
  const delayMs = Math.min(
    Math.max(FIRST_DELAY_MS, isRepeat ? 2 * previous.delayMs : 0),
    options.readmissionDelayMax,
  );
  backoffs.set(osd, { upFrom: incarnation.upFrom, delayMs, untilMs: stallAdjustedMs + delayMs });
  unreachable.set(osd, {
    reason,
    peers: [],
    firstRejectedAtMs: stallAdjustedMs,
    lastRejectedAtMs: stallAdjustedMs,
    isConfirmed: true,
  });
}

/**
 * Returns the reason why the OSD may not boot yet, or undefined. After a rejection, the OSD repeats
 * its connectivity check and retries.
 */
export function checkConnectivityAndBackoff(
  state: Membership,
  view: PendingView,
  boot: BootMessage,
  stallAdjustedMs: number,
): Rejection | Deferral | undefined {
  const { osd, wasWronglyDown } = boot;
  const { pending } = view;
  if (pending.flags.has("nodown")) return undefined;
  // After a power loss the map still shows dead peers as up. For a restarted OSD, a failed check
  // therefore counts only if the peer is known to be running.
  const failed = boot.failedChecks.filter(
    ({ peer }) =>
      pending.osds.get(peer)?.up === true &&
      (wasWronglyDown || isResponsive(state, peer, stallAdjustedMs)),
  );
  const isBackingOff =
    wasWronglyDown && stallAdjustedMs < (state.backoffs.get(osd)?.untilMs ?? stallAdjustedMs);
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
  const firstRejectedAtMs =
    previous?.peers.join() === peers.join() ? previous.firstRejectedAtMs : stallAdjustedMs;
  const isConfirmed =
    previous?.isConfirmed || stallAdjustedMs - firstRejectedAtMs >= state.options.heartbeatGrace;
  state.unreachable.set(osd, {
    reason,
    peers,
    firstRejectedAtMs,
    lastRejectedAtMs: stallAdjustedMs,
    isConfirmed,
  });
  // The OSD was partitioned rather than slow, so its grace period must not grow.
  if (isConfirmed) state.failedIncarnations.delete(osd);
  return markBlockingPeersDown(state, view, peers, stallAdjustedMs) ?? rejected("LATER", reason);
}

/**
 * Handles the case where the OSD with the broken network is the one that is up, so healthy OSDs
 * fail their connectivity checks against it and cannot boot.
 *
 * `blockers` are the up peers with which the booting OSD's check failed. They are marked down if
 * they are all on one host, and the OSDs that are blocked only by them either outnumber them or
 * span at least two other hosts.
 */
function markBlockingPeersDown(
  state: Membership,
  view: PendingView,
  blockers: readonly OsdId[],
  stallAdjustedMs: number,
): Deferral | undefined {
  const { pending } = view;
  if (countHosts(pending, blockers) !== 1) return undefined;
  if (blockers.some((osd) => changesState(view, osd))) return undefined;
  const graces = blockers.map((osd) => graceOf(state.graces, osd, state.options, stallAdjustedMs));
  const waiting = [...state.unreachable]
    .filter(([, { peers }]) => peers.length > 0 && peers.every((peer) => blockers.includes(peer)))
    .filter(
      ([, { firstRejectedAtMs, lastRejectedAtMs }]) =>
        lastRejectedAtMs - firstRejectedAtMs >= Math.max(...graces) + CONFIRM_MS,
    )
    .map(([osd]) => osd);
  const otherHosts = countHosts(pending, [...waiting, ...blockers]) - 1;
  if (waiting.length <= blockers.length && otherHosts < 2) return undefined;
  // Of two hosts, the one that is up may have accepted writes alone, so the other cannot take over.
  const upOsds = findKeys(pending.osds, ({ up }) => up);
  if (otherHosts < 2 && countHosts(pending, upOsds) === 1) return undefined;
  const reason = `no connectivity with ${listOsds(waiting)}`;
  for (const osd of blockers) recordUnreachable(state, osd, reason, stallAdjustedMs);
  const map = withOsds(
    pending,
    blockers.map((osd) => [osd, downFields(pending)]),
  );
  const description = `${listOsds(blockers)} marked down: ${reason}`;
  return deferred(description, { map, description });
}

function countHosts(map: OsdMap, osds: readonly OsdId[]): number {
  return new Set(osds.map((osd) => hostOf(map, osd))).size;
}
