/**
 * The controller's state machine (Ceph's OSDMonitor and the PG statistics of ceph-mgr). It performs
 * no I/O. Controllers elect a leader, which is the only writer of the OSD map. A term is one
 * controller's uninterrupted period as leader.
 *
 * OSD reports, operator commands and timers edit the pending map, which is published as the next
 * epoch. A request gets its response only once its epoch is published (invariant C2). All other
 * state is rebuilt in each term, so a new leader needs nothing from its predecessor.
 *
 *   report ---> membership, stats ---+
 *   command --> applyCommand --------+--> pending map --> publish --> responses
 *   tick -----> down, out, balancer -+
 */
import { assert } from "../../cluster/base/assert.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import { ALL_FEATURES } from "../../cluster/map/features.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import type { Tick } from "../../cluster/runtime/core.ts";
import { addRule } from "../../crush/map/builder.ts";
import { applyBalancerPlan } from "../commands/balancer-plan.ts";
import { DEFAULT_ROOT, withRoot } from "../edit/crush-location.ts";
import { type Edit, edit } from "../edit/edit.ts";
import { handleProbeResult, setRegistrations, updateSession } from "../membership/membership.ts";
import { createMembership } from "../membership/membership-state.ts";
import { RoutineBatch } from "../membership/osd-requests.ts";
import { BackfillRate } from "../stats/backfill-rate.ts";
import { createOsdStats, syncOsdStats } from "../stats/osd-stats.ts";
import { createPgStats, summarizePgs, syncPgStats } from "../stats/pg-stats.ts";
import { createProgress, syncProgress } from "../stats/progress.ts";
import type {
  ControllerEffect,
  ControllerEvent,
  ControllerSettings,
  ControllerState,
  LeaderEvent,
  LeaderState,
} from "./controller-state.ts";
import { controllerTick, proposeDownsAndOuts } from "./controller-tick.ts";
import { expediteHealth, NO_HEALTH, updateHealth } from "./health-updates.ts";
import { handleOperatorRequest, retryCommands } from "./operator-messages.ts";
import { handleOsdRequest, retryBoots } from "./osd-messages.ts";
import {
  abandonUnpublished,
  attachToLatestEpoch,
  BATCH_WINDOW_MS,
  baseMapOf,
  createPipeline,
  finishPublication,
  hasCapacity,
  propose,
  startPublication,
} from "./pending-map.ts";
import { expirePlans, recordPlan } from "./planning.ts";
import { advancePreview } from "./previews.ts";
import {
  acknowledgment,
  pendingViewOf,
  proposeEdit,
  sendRejection,
  sendResponse,
} from "./propose-edit.ts";
import { RecentRequests } from "./recent-requests.ts";
import { createUpgradeState, onBuildsSurveyed } from "./upgrades.ts";

/** Requests whose responses depend on the state of the monitors. */
const HEALTH_REQUESTS: readonly ControllerMessage["type"][] = [
  "queryStatus",
  "queryHealth",
  "queryQuorum",
  "mute",
  "unmute",
];

export function createController(options: {
  readonly name: PeerName;
  readonly clusterId: string;
  readonly settings: ControllerSettings;
  readonly wallOffsetMs: number;
}): ControllerState {
  return {
    ...options,
    monitors: [],
    isAwaitingMonitors: false,
    damage: [],
    losses: [],
    leader: undefined,
    out: [],
  };
}

export function stepController(
  state: ControllerState,
  event: ControllerEvent | Tick,
  nowMs: number,
): ControllerEffect[] {
  switch (event.type) {
    case "elected":
      onElected(state, event, nowMs);
      break;
    case "deposed":
      onDeposed(state);
      break;
    case "published":
      if (state.leader !== undefined) onPublished(state, state.leader, nowMs);
      break;
    case "request":
      onRequest(state, event, nowMs);
      break;
    case "settingsChanged":
      state.settings = event.settings;
      if (state.leader === undefined) break;
      state.leader.membership.options = event.settings;
      state.leader.balancedMap = undefined;
      break;
    case "monitorPollStarted":
      state.isAwaitingMonitors = true;
      break;
    case "monitorsPolled":
      onMonitorsPolled(state, event, nowMs);
      break;
    case "damageChanged":
      state.damage = event.damage;
      state.losses = event.losses;
      break;
    default:
      if (state.leader !== undefined) handleLeaderEvent(state, state.leader, event, nowMs);
      break;
  }
  if (state.leader !== undefined) flushPending(state, state.leader, nowMs);
  const { out } = state;
  state.out = [];
  return out;
}

function handleLeaderEvent(
  state: ControllerState,
  leader: LeaderState,
  event: LeaderEvent,
  nowMs: number,
): void {
  switch (event.type) {
    case "registrationsListed":
      setRegistrations(leader.membership, event.registrations);
      break;
    case "sessionChanged":
      updateSession(leader.membership, event.osd, event.registration);
      break;
    case "jobAlertsChanged":
      leader.jobAlerts = event.alerts;
      break;
    case "serversChanged":
      leader.membership.servers = event.servers;
      break;
    case "buildsSurveyed":
      onBuildsSurveyed(state, leader, event.daemons, nowMs);
      break;
    case "probed":
      handleProbeResult(leader.membership, event.osd, event.result, nowMs);
      proposeDownsAndOuts(state, leader, nowMs);
      break;
    case "balanced":
      onBalanced(state, leader, event, nowMs);
      break;
    case "planned":
      recordPlan(leader, event.base, event.changes);
      break;
    case "trimmed":
      leader.isTrimming = false;
      leader.oldestEpoch = event.oldestEpoch;
      break;
    case "timerFired":
      leader.isWakeScheduled = false;
      advancePreview(state, leader, nowMs);
      break;
    case "tick":
      controllerTick(state, leader, event, nowMs);
      break;
  }
}

function onElected(
  state: ControllerState,
  { map, requests, oldestEpoch, mutes }: ControllerEvent & { type: "elected" },
  nowMs: number,
): void {
  assert(state.leader === undefined, "an elected event must not arrive while already leading");
  const recent = new RecentRequests();
  for (const each of requests) recent.add(each);
  const leader: LeaderState = {
    electedAtMs: nowMs,
    pipeline: createPipeline(map),
    membership: createMembership(state.settings),
    pgs: createPgStats(),
    osds: createOsdStats(),
    progress: createProgress(),
    requests: recent,
    upgrade: createUpgradeState(),
    publishing: undefined,
    boots: new Map(),
    bootRetryBase: undefined,
    routineRequests: [],
    nextRoutineBatchAtMs: nowMs,
    previews: [],
    plans: {},
    commands: [],
    backfillRate: new BackfillRate(),
    mutes,
    jobAlerts: [],
    health: NO_HEALTH,
    deferredHealthRequests: [],
    oldestEpoch,
    isTrimming: false,
    isBalancing: false,
    lastBalanceAtMs: nowMs,
    lastPgMove: undefined,
    nextSsdCheckAtMs: nowMs,
    ssdCheckReweights: undefined,
    ssdMoveAtMs: new Map(),
    startDeadlinesMs: new Map(),
    blockedPools: new Map(),
    auditCount: 0,
    layoutCheck: { changedAtMs: nowMs, nextAtMs: nowMs },
    nextPeriodicAtMs: nowMs,
    nextTrimAtMs: nowMs,
    isWakeScheduled: false,
  };
  syncPgStats(leader.pgs, map, nowMs);
  syncOsdStats(leader.osds, map, nowMs);
  state.leader = leader;
  updateHealth(state, leader, summarizePgs(leader.pgs, map), nowMs);
  if (map.epoch === 0) proposeEdit(state, leader, createInitialMap, { author: state.name }, nowMs);
}

/**
 * Fails all waiting requests. Clients retry with the next leader, which deduplicates by request ID.
 */
function onDeposed(state: ControllerState): void {
  const { leader } = state;
  // Only the leader polls the monitors, so this list would be outdated in the next term.
  state.monitors = [];
  if (leader === undefined) return;
  state.leader = undefined;
  const waiting = [
    ...leader.boots.values(),
    ...leader.routineRequests,
    ...leader.deferredHealthRequests,
    ...leader.previews,
    ...leader.commands,
  ];
  const callIds = [...abandonUnpublished(leader.pipeline), ...waiting.map(({ callId }) => callId)];
  for (const callId of callIds) sendResponse(state, callId, { type: "notController" });
}

function onMonitorsPolled(
  state: ControllerState,
  { monitors }: ControllerEvent & { type: "monitorsPolled" },
  nowMs: number,
): void {
  const { leader, isAwaitingMonitors: isFirstPoll } = state;
  state.monitors = monitors;
  state.isAwaitingMonitors = false;
  if (leader === undefined || !isFirstPoll) return;
  updateHealth(state, leader, summarizePgs(leader.pgs, leader.pipeline.published), nowMs);
  for (const request of leader.deferredHealthRequests.splice(0)) onRequest(state, request, nowMs);
}

function onRequest(
  state: ControllerState,
  request: ControllerEvent & { type: "request" },
  nowMs: number,
): void {
  const { message, callId } = request;
  const { leader } = state;
  if (leader === undefined) {
    sendResponse(state, callId, { type: "notController" });
    return;
  }
  if (state.isAwaitingMonitors && HEALTH_REQUESTS.includes(message.type)) {
    leader.deferredHealthRequests.push(request);
    return;
  }
  if (handleOsdRequest(state, leader, request, nowMs)) return;
  if (handleOperatorRequest(state, leader, request, nowMs)) return;
  const reason = `the controller does not handle ${message.type} messages`;
  sendResponse(state, callId, { type: "rejected", code: "INVALID", message: reason });
}

function onPublished(state: ControllerState, leader: LeaderState, nowMs: number): void {
  for (const { callId, response } of finishPublication(leader.pipeline))
    sendResponse(state, callId, response);
  const after = leader.pipeline.published;
  const { logLines = [], wallMs = 0 } = leader.publishing ?? {};
  leader.publishing = undefined;
  for (const text of logLines) state.out.push({ type: "event", level: "info", text, wallMs });
  syncProgress(leader.progress, leader.pgs, after, nowMs);
  syncPgStats(leader.pgs, after, nowMs);
  syncOsdStats(leader.osds, after, nowMs);
  expediteHealth(leader, nowMs);
}

function onBalanced(
  state: ControllerState,
  leader: LeaderState,
  { base, changes }: Extract<ControllerEvent, { base: OsdMap }>,
  nowMs: number,
): void {
  leader.isBalancing = false;
  if (changes === undefined) return;
  if (Object.values(changes).every(({ length }) => length === 0)) leader.balancedMap = base;
  const author = `${state.name} balancer`;
  const makeEdit = (pending: OsdMap): Edit => applyBalancerPlan(pending, base, changes);
  proposeEdit(state, leader, makeEdit, { author }, nowMs);
}

/**
 * Retries deferred boots and applies queued requests, then publishes the pending map. Schedules a
 * wakeup if the pending map or a request has to wait, or a preview is running.
 */
function flushPending(state: ControllerState, leader: LeaderState, nowMs: number): void {
  const { pipeline, previews, routineRequests } = leader;
  resumePlanned(state, leader, nowMs);
  do {
    retryBoots(state, leader, nowMs);
    applyRoutineRequests(state, leader, nowMs);
    publish(state, leader, nowMs);
  } while (leader.bootRetryBase !== baseMapOf(pipeline));
  const isBatching = pipeline.pending !== undefined && pipeline.inFlight === undefined;
  const hasWork = isBatching || previews.length > 0 || routineRequests.length > 0;
  if (leader.isWakeScheduled || !hasWork) return;
  leader.isWakeScheduled = true;
  state.out.push({ type: "wake", afterMs: BATCH_WINDOW_MS });
}

/** Offers a finished plan to the waiting requests, and lets the next one start its own. */
function resumePlanned(state: ControllerState, leader: LeaderState, nowMs: number): void {
  const { plans, commands } = leader;
  expirePlans(leader, nowMs);
  if (plans.change?.result !== undefined) {
    retryCommands(state, leader, nowMs);
    retryBoots(state, leader, nowMs, { isForced: true });
    plans.change = undefined;
  }
  if (plans.change === undefined || nowMs >= (commands[0]?.planDeadlineMs ?? Infinity))
    retryCommands(state, leader, nowMs);
}

function publish(state: ControllerState, leader: LeaderState, nowMs: number): void {
  const wallMs = Math.max(0, Math.floor(nowMs + state.wallOffsetMs));
  const writer = { controller: state.name, wallMs };
  const { publication, completions } = startPublication(leader.pipeline, writer, nowMs);
  for (const { callId, response } of completions) sendResponse(state, callId, response);
  if (publication === undefined) return;
  const { record, undoEntries, map, logLines } = publication;
  leader.requests.add(record);
  leader.publishing = { logLines, wallMs };
  state.out.push({ type: "publish", map, record, undoEntries });
}

const DEFAULT_RULE = "replicated_rule";

/** The map of a new cluster: all features, a default root and a host-level replicated rule. */
export function createInitialMap(pending: OsdMap): Edit {
  const crush = addRule(withRoot(pending.crush), {
    name: DEFAULT_RULE,
    root: DEFAULT_ROOT,
    failureDomain: "host",
    type: "replicated",
  });
  return edit({ ...pending, crush, features: ALL_FEATURES }, "created the initial OSD map");
}

// Paces the map changes that PGs request while they peer and recover (compare Ceph's
// paxos_propose_interval).
//
// Every OSD reads and processes every epoch, and a recovery makes several requests per PG. The
// requests are therefore queued and applied in batches, at an interval that grows with the number of
// OSDs. To the sender, time in the queue is indistinguishable from network delay.

/** Maximum routine epochs per second, multiplied by the number of OSDs that receive them. */
const MAX_MAP_DELIVERIES_PER_SECOND = 20_000;

/** The minimum time between two batches: 0 below 20 OSDs, and 500 ms with 10,000. */
function routineIntervalMs({ osds }: OsdMap): number {
  return Math.floor((1_000 * osds.size) / MAX_MAP_DELIVERIES_PER_SECOND);
}

/** Adds the queued requests to the pending epoch as one edit, if the interval has passed. */
function applyRoutineRequests(state: ControllerState, leader: LeaderState, nowMs: number): void {
  const { pipeline, routineRequests } = leader;
  if (routineRequests.length === 0 || nowMs < leader.nextRoutineBatchAtMs) return;
  if (!hasCapacity(pipeline)) return;
  const view = pendingViewOf(leader);
  const batch = new RoutineBatch(view);
  const accepted = routineRequests.splice(0).filter(({ message, callId }) => {
    const rejection = batch.add(message);
    if (rejection !== undefined) sendRejection(state, callId, rejection);
    return rejection === undefined;
  });
  const edit = batch.toEdit();
  if (edit.map !== view.pending) leader.nextRoutineBatchAtMs = nowMs + routineIntervalMs(edit.map);
  const [first] = accepted;
  const author = first !== undefined && accepted.length === 1 ? first.from : state.name;
  propose(pipeline, edit, { author }, nowMs);
  for (const { callId } of accepted) {
    const waiter = { callId, respond: acknowledgment };
    for (const { response } of attachToLatestEpoch(pipeline, waiter))
      sendResponse(state, callId, response);
  }
}
