/** Handles operator requests: commands, previews, mutes, audit records and queries. */
import type { Epoch } from "../../cluster/base/ids.ts";
import type { UndoRecord } from "../../cluster/map/epoch-record.ts";
import type { ControllerMessage, ControllerMessageOf } from "../../cluster/message/controller.ts";
import {
  type ClusterStatus,
  type HealthReport,
  MAX_LISTED_OSDS,
  MAX_LISTED_PG_STATES,
  MAX_LISTED_POOLS,
  MAX_PG_PAGE_SIZE,
  type PgRow,
  type ProgressEvent,
} from "../../cluster/message/query.ts";
import { applyCommand } from "../commands/apply-command.ts";
import type { CommandContext, PgReport } from "../commands/command-context.ts";
import { deferDrain } from "../commands/drain.ts";
import { deferLoss } from "../commands/osd-safety.ts";
import { rejected } from "../edit/edit.ts";
import { HEALTH_CODES } from "../health/health-codes.ts";
import type { HealthInput } from "../health/health-input.ts";
import { buildHealthReport, withMute, withoutMute } from "../health/mutes.ts";
import { forecastMarkOuts } from "../membership/membership.ts";
import { computeOsdDf, computeOsdLoads } from "../stats/osd-df.ts";
import { clusterCapacity, clusterLatencies, clusterRates } from "../stats/osd-stats.ts";
import { buildPgMap } from "../stats/pg-map.ts";
import { recommendPgNum } from "../stats/pg-num-recommendation.ts";
import { listPgPage } from "../stats/pg-query.ts";
import { summarizePgs } from "../stats/pg-stats.ts";
import { assessCluster } from "../stats/pg-tolerance.ts";
import { computePoolDf, computeUsableSpace } from "../stats/pool-df.ts";
import { listEpisodes } from "../stats/progress.ts";
import { forecastUtilization } from "../stats/space-forecast.ts";
import type {
  ControllerRequest,
  ControllerState,
  LeaderState,
  PendingCommand,
} from "./controller-state.ts";
import { formatAuthor, formatChange } from "./log-text.ts";
import { attachToPendingRequest, baseMapOf, pendingMapOf, resultOf } from "./pending-map.ts";
import { PLAN_TIMEOUT_MS, planChange } from "./planning.ts";
import { queuePreview } from "./previews.ts";
import { acknowledgment, proposeEdit, sendRejection, sendResponse } from "./propose-edit.ts";

/** Maximum length of an unknown health code quoted in an error message. */
const MAX_SHOWN_CODE_LENGTH = 64;
/** Further commands do not wait for a plan. */
const MAX_WAITING_COMMANDS = 32;

/** Returns false if the message is not an operator request. */
export function handleOperatorRequest(
  state: ControllerState,
  leader: LeaderState,
  { from, message, callId, undo }: ControllerRequest,
  nowMs: number,
): boolean {
  switch (message.type) {
    case "command": {
      const waitMs = leader.commands.length < MAX_WAITING_COMMANDS ? PLAN_TIMEOUT_MS : 0;
      const command = { from, message, callId, undo, planDeadlineMs: nowMs + waitMs };
      if (!tryCommand(state, leader, command, nowMs)) leader.commands.push(command);
      return true;
    }
    case "preview": {
      const context = {
        force: message.force === true,
        ...buildCommandContext(state, leader, undo, nowMs),
      };
      queuePreview(state, leader, { message, callId, context });
      return true;
    }
    case "audit":
      handleAudit(state, leader, { from, message, callId }, nowMs);
      return true;
    case "mute":
    case "unmute":
      handleMute(state, leader, message, callId, nowMs);
      return true;
    default: {
      const response = handleQuery(state, leader, message, nowMs);
      if (response === undefined) return false;
      sendResponse(state, callId, response);
      return true;
    }
  }
}

export function retryCommands(state: ControllerState, leader: LeaderState, nowMs: number): void {
  const { commands } = leader;
  while (commands[0] && tryCommand(state, leader, commands[0], nowMs)) commands.shift();
}

/**
 * Returns false if the command must wait for a plan. A retried command is not executed again; it
 * returns its original result (invariant C2).
 */
function tryCommand(
  state: ControllerState,
  leader: LeaderState,
  { from, message, callId, undo, planDeadlineMs: deadlineMs }: PendingCommand,
  nowMs: number,
): boolean {
  const { requestId, author, command, force = false } = message;
  const duplicateResponse = (epoch: Epoch): ControllerMessage => ({
    type: "commandDone",
    epoch,
    ...(leader.requests.find(requestId)?.result ?? { text: `already applied in epoch ${epoch}` }),
  });
  const isInProgress = attachToPendingRequest(leader.pipeline, requestId, {
    callId,
    respond: duplicateResponse,
  });
  if (isInProgress) return true;
  const appliedEpoch = leader.requests.find(requestId)?.epoch;
  if (appliedEpoch !== undefined) {
    sendResponse(state, callId, duplicateResponse(appliedEpoch));
    return true;
  }
  const context = { force, ...buildCommandContext(state, leader, undo, nowMs) };
  const pending = pendingMapOf(leader.pipeline);
  let result =
    deferLoss(pending, command, context.stats) ??
    deferDrain(pending, command, context) ??
    applyCommand(pending, command, context);
  if (result.type === "edit") {
    const request = { cause: command.type, before: pending, after: result.map, deadlineMs };
    const map = planChange(state, leader, request, nowMs);
    if (map === undefined) return false;
    result = { ...result, map };
  }
  proposeEdit(
    state,
    leader,
    () => result,
    { author: formatAuthor(author, from), requestId, callId },
    nowMs,
    (epoch, edit) => ({ type: "commandDone", epoch, ...resultOf(edit) }),
  );
  return true;
}

function handleAudit(
  state: ControllerState,
  leader: LeaderState,
  { from, message, callId }: ControllerRequest & { readonly message: ControllerMessageOf<"audit"> },
  nowMs: number,
): void {
  const text = formatChange(message.text, formatAuthor(message.author, from));
  const wallMs = Math.max(0, Math.floor(nowMs + state.wallOffsetMs));
  state.out.push({ type: "event", level: "info", text, wallMs });
  leader.auditCount += 1;
  sendResponse(state, callId, acknowledgment(leader.pipeline.published.epoch));
}

function buildCommandContext(
  state: ControllerState,
  leader: LeaderState,
  undo: UndoRecord | undefined,
  nowMs: number,
): Omit<CommandContext, "force"> {
  return {
    wallMs: Math.max(0, Math.floor(nowMs + state.wallOffsetMs)),
    stats: { reports: () => listPgReports(leader, nowMs), remappedAt: leader.pgs.remappedAt },
    settings: state.settings,
    isOverdue: (uuid) => nowMs > (leader.startDeadlinesMs.get(uuid) ?? nowMs),
    forecastMarkOuts: () => forecastMarkOuts(leader.membership, baseMapOf(leader.pipeline), nowMs),
    forecastUtilization: (map) => forecastUtilization(leader, leader.pipeline.published, map),
    daemons: leader.upgrade.daemons,
    findUndoEntries: (epoch) => (epoch === undo?.epoch ? undo.undoEntries : undefined),
  };
}

export function* listPgReports({ pgs, pipeline }: LeaderState, nowMs: number): Generator<PgReport> {
  const filter = { states: 0, unknown: false };
  let after: PgRow["pg"] | undefined;
  do {
    const request = { filter, after, limit: MAX_PG_PAGE_SIZE };
    const page = listPgPage(pgs, pipeline.published, request, nowMs);
    for (const row of page.rows) {
      const { pg, state, up, acting, reportEpoch: epoch, lastClean, troubleMs } = row;
      const objects = epoch === 0 ? undefined : row.objects;
      const pool = pgs.pools.get(pg.pool);
      const osds = {
        holders: pool?.holders.get(pg.seed),
        unverified: pool?.unverified.get(pg.seed),
      };
      const unsettledMs = troubleMs.stale ?? troubleMs.inactive;
      yield { pg, state, up, acting, epoch, objects, lastClean, unsettledMs, ...osds } as PgReport;
    }
    after = page.next;
  } while (after !== undefined);
}

function handleMute(
  state: ControllerState,
  leader: LeaderState,
  message: ControllerMessageOf<"mute" | "unmute">,
  callId: number,
  nowMs: number,
): void {
  const { code } = message;
  if (message.type === "mute" && !Object.hasOwn(HEALTH_CODES, code)) {
    const problem = `unknown health check ${JSON.stringify(code.slice(0, MAX_SHOWN_CODE_LENGTH))}`;
    const hint = `"kelp health" lists the current checks`;
    sendRejection(state, callId, rejected("NOT_FOUND", `${problem}; ${hint}`));
    return;
  }
  const wallMs = Math.max(0, Math.floor(nowMs + state.wallOffsetMs));
  const durationMs = message.type === "mute" ? message.durationMs : undefined;
  const untilWallMs = durationMs === undefined ? undefined : wallMs + durationMs;
  const mutes =
    message.type === "unmute"
      ? withoutMute(leader.mutes, code)
      : withMute(
          leader.mutes,
          { code, isSticky: message.isSticky, untilWallMs },
          leader.health.checks,
        );
  if (mutes === undefined) {
    const reason = "too many checks are muted; unmute some first";
    sendRejection(state, callId, rejected("IN_USE", reason));
    return;
  }
  leader.mutes = mutes;
  // Recompute health on the next tick, so that the mute shows immediately.
  leader.nextPeriodicAtMs = nowMs;
  state.out.push({ type: "storeMutes", mutes });
  const health = buildHealthReport(leader.health.checks, mutes);
  sendResponse(state, callId, { type: "health", health });
}

function handleQuery(
  state: ControllerState,
  leader: LeaderState,
  message: ControllerMessage,
  nowMs: number,
): ControllerMessage | undefined {
  const map = leader.pipeline.published;
  const { pgs, osds, progress } = leader;
  switch (message.type) {
    case "queryStatus": {
      const status = buildStatus({
        map,
        nowMs,
        pgs: summarizePgs(pgs, map),
        pgStats: pgs,
        osdStats: osds,
        monitors: state.monitors,
        clusterId: state.clusterId,
        controller: { name: state.name, electedAtMs: leader.electedAtMs },
        health: leader.health,
        progress: listEpisodes(progress, nowMs).map(({ event }) => event),
      });
      return { type: "status", status };
    }
    case "queryHealth":
      return { type: "health", health: leader.health };
    case "queryPgs":
      return { type: "pgs", ...listPgPage(pgs, map, message, nowMs) };
    case "queryPgMap":
      return { type: "pgMap", pgMap: buildPgMap(pgs, map) };
    case "queryOsdDf":
      return { type: "osdDf", df: computeOsdDf(osds, map, computeOsdLoads(pgs, map), nowMs) };
    case "queryPoolDf": {
      const summary = summarizePgs(pgs, map);
      const recommendations = [...recommendPgNum(map, summary, state.settings)].map(
        ([id, { target: pgNum, exceedsThreshold: isFarOff }]) => [id, { pgNum, isFarOff }] as const,
      );
      return { type: "poolDf", rows: computePoolDf(osds, map, summary, new Map(recommendations)) };
    }
    case "queryProgress":
      return { type: "progress", events: listEpisodes(progress, nowMs).map(({ event }) => event) };
    case "queryEpisode": {
      const markOuts = forecastMarkOuts(leader.membership, map, nowMs).slice(0, MAX_LISTED_OSDS);
      return { type: "episode", episode: listEpisodes(progress, nowMs)[0], markOuts };
    }
    case "queryQuorum":
      return { type: "quorum", monitors: state.monitors };
    default:
      return undefined;
  }
}

export interface StatusInput
  extends Pick<HealthInput, "map" | "nowMs" | "pgs" | "pgStats" | "osdStats" | "monitors"> {
  readonly clusterId: string;
  readonly controller: { readonly name: string; readonly electedAtMs: number };
  readonly health: HealthReport;
  readonly progress: readonly ProgressEvent[];
}

export function buildStatus(input: StatusInput): ClusterStatus {
  const { map, nowMs, pgs, osdStats, controller } = input;
  const { objects, bytes, degraded, misplaced, unfound } = pgs.sums;
  const ago = (atMs: number): number => Math.max(0, Math.floor(nowMs - atMs));
  const agoIfKnown = (atMs: number | undefined): number | undefined =>
    atMs === undefined ? undefined : ago(atMs);
  // Most common state first.
  const pgStates = [...pgs.states]
    .map(([state, count]) => ({ state, count }))
    .sort((left, right) => right.count - left.count || left.state - right.state)
    .slice(0, MAX_LISTED_PG_STATES);
  return {
    clusterId: input.clusterId,
    epoch: map.epoch,
    health: input.health,
    monitors: input.monitors,
    controller: { name: controller.name, electedAgoMs: ago(controller.electedAtMs) },
    osds: {
      count: map.osds.size,
      up: osdStats.up,
      in: osdStats.in,
      upChangedAgoMs: agoIfKnown(osdStats.upChangedAtMs),
      inChangedAgoMs: agoIfKnown(osdStats.inChangedAtMs),
    },
    tolerance: assessCluster(map, input.pgStats, osdStats, input),
    poolCount: map.pools.size,
    erasurePools: [...map.erasureProfiles].slice(0, MAX_LISTED_POOLS).map(([pool, profile]) => ({
      pool,
      name: map.poolSettings.get(pool)?.name ?? "",
      profile,
      degraded: pgs.pools.get(pool)?.sums.degraded ?? 0,
    })),
    usable: computeUsableSpace(osdStats, map, pgs),
    pgCount: pgs.pgCount,
    pgStates,
    objects,
    copies: pgs.copies,
    degraded,
    misplaced,
    unfound,
    storedBytes: bytes,
    ...clusterCapacity(osdStats),
    rates: clusterRates(osdStats, nowMs),
    ...clusterLatencies(osdStats, nowMs),
    progress: input.progress,
  };
}
