/** Handles requests from OSDs. The OSD ID in a request must match the authenticated peer. */

import type { PeerName } from "../../cluster/base/ids.ts";
import type { ControllerMessageOf } from "../../cluster/message/controller.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import { deferred } from "../edit/osd-edits.ts";
import { handleBootRequest, handleOsdCreate } from "../membership/boot.ts";
import {
  handleAlive,
  handleFailure,
  recordOsdMessage,
  recordStatsMessage,
} from "../membership/membership.ts";
import { handleFullness, handleStopping } from "../membership/osd-requests.ts";
import { recordOsdStat } from "../stats/osd-stats.ts";
import { recordPgStats } from "../stats/pg-stats.ts";
import { recordCopies } from "../stats/progress.ts";
import type {
  ControllerRequest,
  ControllerState,
  LeaderState,
  PendingBoot,
} from "./controller-state.ts";
import { expediteHealth } from "./health-updates.ts";
import { hasCapacity, pendingMapOf, propose } from "./pending-map.ts";
import { planChange } from "./planning.ts";
import {
  acknowledgment,
  pendingViewOf,
  proposeEdit,
  sendRejection,
  sendResponse,
} from "./propose-edit.ts";

/**
 * Maximum time that a boot request stays deferred. By then the OSD has timed out and sent a new
 * request.
 */
const MAX_BOOT_WAIT_MS = 30_000;
/**
 * Retry interval for deferred boots. A boot can wait for an event that changes no map, such as the
 * expiry of an old session.
 */
const BOOT_RETRY_MS = 100;

/** Returns false if the message is not an OSD request. */
export function handleOsdRequest(
  state: ControllerState,
  leader: LeaderState,
  { from, message, callId }: ControllerRequest,
  nowMs: number,
): boolean {
  const requester = { author: from, callId };
  switch (message.type) {
    case "osdCreate":
      proposeEdit(
        state,
        leader,
        (pending) => handleOsdCreate(pending, message),
        requester,
        nowMs,
        (epoch, { osd }) => ({ type: "osdCreated", osd, epoch }),
      );
      return true;
    case "failure":
    case "alive":
      if (checkSender(state, from, message.reporter, callId))
        handleFailureReport(state, leader, message, callId, nowMs);
      return true;
    case "boot":
      if (checkSender(state, from, message.osd, callId))
        handleBoot(state, leader, { from, message, callId }, nowMs);
      return true;
    case "stats":
      if (checkSender(state, from, message.osd, callId))
        handleStats(state, leader, { from, message, callId }, nowMs);
      return true;
    case "upThru":
    case "pgTemp":
    case "pgsCreated":
      if (checkSender(state, from, message.osd, callId)) {
        recordOsdMessage(leader.membership, nowMs);
        leader.routineRequests.push({ from, message, callId });
      }
      return true;
    case "stopping":
      if (checkSender(state, from, message.osd, callId)) {
        recordOsdMessage(leader.membership, nowMs);
        proposeEdit(state, leader, () => markStopped(leader, message), requester, nowMs);
      }
      return true;
    default:
      return false;
  }
}

/** Retries deferred boots when the base map has changed or BOOT_RETRY_MS has passed. */
export function retryBoots(
  state: ControllerState,
  leader: LeaderState,
  nowMs: number,
  { isForced = false } = {},
): void {
  const { base } = pendingViewOf(leader);
  const isNewBase = base !== leader.bootRetryBase;
  leader.bootRetryBase = base;
  for (const [osd, pendingBoot] of leader.boots) {
    if (nowMs - pendingBoot.receivedAtMs > MAX_BOOT_WAIT_MS) {
      leader.boots.delete(osd);
      sendRejection(state, pendingBoot.callId, rejected("LATER", `osd.${osd} cannot boot yet`));
      continue;
    }
    const isDue = isNewBase || nowMs - pendingBoot.lastTriedAtMs >= BOOT_RETRY_MS;
    if (isDue || isForced) tryBoot(state, leader, pendingBoot, nowMs);
  }
}

function checkSender(state: ControllerState, from: PeerName, osd: number, callId: number): boolean {
  if (from === `osd.${osd}`) return true;
  sendRejection(state, callId, rejected("MISMATCH", `${from} cannot send requests for osd.${osd}`));
  return false;
}

function handleFailureReport(
  state: ControllerState,
  leader: LeaderState,
  message: ControllerMessageOf<"failure" | "alive">,
  callId: number,
  nowMs: number,
): void {
  const { base } = pendingViewOf(leader);
  const rejection =
    message.type === "failure"
      ? handleFailure(leader.membership, base, message, nowMs)
      : handleAlive(leader.membership, base, message, nowMs);
  if (rejection !== undefined) sendRejection(state, callId, rejection);
  else sendResponse(state, callId, acknowledgment(leader.pipeline.published.epoch));
}

function markStopped(leader: LeaderState, message: ControllerMessageOf<"stopping">) {
  const result = handleStopping(leader.membership, pendingViewOf(leader), message);
  return result.type === "deferred" ? rejected("LATER", result.reason) : result;
}

function handleBoot(
  state: ControllerState,
  leader: LeaderState,
  { from, message, callId }: ControllerRequest & { readonly message: ControllerMessageOf<"boot"> },
  nowMs: number,
): void {
  const epochRejection = checkOsdEpoch(leader, message);
  if (epochRejection !== undefined) {
    sendRejection(state, callId, epochRejection);
    return;
  }
  const earlier = leader.boots.get(message.osd);
  if (earlier !== undefined) {
    const reason = `superseded by a newer boot request from osd.${message.osd}`;
    sendRejection(state, earlier.callId, rejected("LATER", reason));
  }
  const pendingBoot = {
    from,
    message,
    callId,
    receivedAtMs: nowMs,
    lastTriedAtMs: nowMs,
    planDeadlineMs: earlier?.planDeadlineMs,
  };
  leader.boots.set(message.osd, pendingBoot);
  tryBoot(state, leader, pendingBoot, nowMs);
}

/** Rejects a boot from an OSD with a newer map, because this controller may have been deposed. */
function checkOsdEpoch(
  leader: LeaderState,
  { osd, epoch }: ControllerMessageOf<"boot">,
): Rejection | undefined {
  const { base } = pendingViewOf(leader);
  if (epoch <= base.epoch) return undefined;
  const problem = `osd.${osd} has epoch ${epoch}, but this controller is at epoch ${base.epoch}`;
  return rejected(
    "LATER",
    `${problem}; another controller has taken over, or the OSD belongs to another cluster`,
  );
}

function tryBoot(
  state: ControllerState,
  leader: LeaderState,
  pendingBoot: PendingBoot,
  nowMs: number,
): void {
  const { from, message, callId } = pendingBoot;
  // The pending epoch has reached its edit limit. It will be published immediately, after which the
  // boot is retried.
  if (!hasCapacity(leader.pipeline)) return;
  const result = planBoot(state, leader, pendingBoot, nowMs);
  if (result.type !== "deferred") {
    leader.boots.delete(message.osd);
    proposeEdit(state, leader, () => result, { author: from, callId }, nowMs);
    return;
  }
  pendingBoot.lastTriedAtMs = nowMs;
  if (result.prerequisite === undefined) return;
  const { map, description } = result.prerequisite;
  propose(leader.pipeline, edit(map, description), { author: from }, nowMs);
}

/** Only the first boot of a store is planned. An OSD that returns already has CRUSH's data. */
function planBoot(state: ControllerState, leader: LeaderState, boot: PendingBoot, nowMs: number) {
  const { osd } = boot.message;
  const view = pendingViewOf(leader);
  const result = handleBootRequest(leader.membership, view, boot.message, nowMs);
  if (result.type !== "edit") return result;
  const [before, after] = [view.pending, result.map];
  if (before.osds.get(osd)?.born === after.osds.get(osd)?.born) return result;
  boot.planDeadlineMs ??= nowMs + MAX_BOOT_WAIT_MS;
  const request = { cause: "firstBoot", before, after, deadlineMs: boot.planDeadlineMs } as const;
  const map = planChange(state, leader, request, nowMs);
  return map === undefined ? deferred(`osd.${osd} waits for its plan`) : { ...result, map };
}

function handleStats(
  state: ControllerState,
  leader: LeaderState,
  { from, message, callId }: ControllerRequest & { readonly message: ControllerMessageOf<"stats"> },
  nowMs: number,
): void {
  const { published } = leader.pipeline;
  const isStateChange = message.pgs.some(
    ({ pg, state: reported }) => leader.pgs.pools.get(pg.pool)?.states[pg.seed] !== reported,
  );
  const result = recordPgStats(leader.pgs, published, message, nowMs);
  // An OSD does not repeat the counters of a report that was ahead of the controller's map.
  if (result.type !== "mismatch") recordCopies(leader.progress, message.stat, nowMs);
  if (result.type !== "recorded") {
    const rejection =
      result.type === "ahead"
        ? rejected("LATER", `osd.${message.osd}: its map is newer than the controller's`)
        : rejected("MISMATCH", `osd.${message.osd}: it is not up in the map`);
    sendRejection(state, callId, rejection);
    return;
  }
  if (isStateChange) expediteHealth(leader, nowMs);
  recordStatsMessage(leader.membership, message.osd, nowMs);
  recordOsdStat(leader.osds, published, message, nowMs);
  leader.backfillRate.add(message.stat.recoveredBytes);
  const fullness = handleFullness(pendingMapOf(leader.pipeline), message);
  if (fullness.type === "edit") {
    proposeEdit(state, leader, () => fullness, { author: from }, nowMs);
  }
  sendResponse(state, callId, acknowledgment(published.epoch));
}
