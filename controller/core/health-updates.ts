/**
 * Recomputes health at election, every second and soon after a change. Logs the changes and expires
 * mutes.
 */
import type { HealthCheck, HealthReport } from "../../cluster/message/query.ts";
import { healthChecks, sortChecks } from "../health/health.ts";
import { HEALTH_CHECK_PREFIX } from "../health/health-codes.ts";
import type { HealthInput } from "../health/health-input.ts";
import { buildHealthReport, expireMutes } from "../health/mutes.ts";
import { membershipHealth } from "../membership/membership.ts";
import { recommendPgNum } from "../stats/pg-num-recommendation.ts";
import { countPgsInState, findMinRequiredEpoch, type PgSummary } from "../stats/pg-stats.ts";
import type { ControllerState, LeaderState } from "./controller-state.ts";
import { baseMapOf } from "./pending-map.ts";
import { findOverdueVersions } from "./upgrades.ts";

/** Checks based on replica counts, which PGs do not report while peering. */
const REPLICA_CHECKS: readonly string[] = ["PG_DEGRADED", "PG_UNDERSIZED", "OBJECT_MISPLACED"];

export const NO_HEALTH: HealthReport = { status: "HEALTH_OK", checks: [] };

/** Delay from a change of the map or of a PG's state to the health update. It batches changes. */
const EXPEDITED_HEALTH_MS = 200;

export function expediteHealth(leader: LeaderState, nowMs: number): void {
  leader.nextPeriodicAtMs = Math.min(leader.nextPeriodicAtMs, nowMs + EXPEDITED_HEALTH_MS);
}

export function updateHealth(
  state: ControllerState,
  leader: LeaderState,
  summary: PgSummary,
  nowMs: number,
): void {
  // Wait for the first monitor poll: an empty monitor list would look healthy and wrongly expire a
  // MON_DOWN mute.
  if (state.isAwaitingMonitors) return;
  const current = healthChecks(buildHealthInput(state, leader, summary, nowMs));
  const checks =
    countPgsInState(summary, "peering") > 0 ? keepReplicaChecks(current, leader.health) : current;
  const wallMs = Math.max(0, Math.floor(nowMs + state.wallOffsetMs));
  const mutes = expireMutes(leader.mutes, checks, wallMs);
  if (mutes !== leader.mutes) {
    leader.mutes = mutes;
    state.out.push({ type: "storeMutes", mutes });
  }
  const before = leader.health;
  leader.health = buildHealthReport(checks, mutes);
  const lines =
    before === NO_HEALTH
      ? [formatElectionLine(state, leader.health)]
      : describeChanges(before, leader.health);
  for (const line of lines) state.out.push({ type: "event", ...line, wallMs });
}

/**
 * Keeps the previous REPLICA_CHECKS raised, so that peering does not look like a finished recovery.
 */
function keepReplicaChecks(
  current: readonly HealthCheck[],
  before: HealthReport,
): readonly HealthCheck[] {
  const codes = new Set(current.map(({ code }) => code));
  const retainedChecks = before.checks.filter(
    ({ code }) => REPLICA_CHECKS.includes(code) && !codes.has(code),
  );
  return sortChecks([...current, ...retainedChecks]);
}

/**
 * Logs one health summary after an election. The previous leader already logged the individual
 * checks.
 */
function formatElectionLine({ name }: ControllerState, { status, checks }: HealthReport): LogLine {
  const codes = checks.length === 0 ? "" : ` (${checks.map(({ code }) => code).join(", ")})`;
  return { level: "info", text: `${name} elected; health is ${status}${codes}` };
}

function buildHealthInput(
  { settings, wallOffsetMs, monitors, damage, losses }: ControllerState,
  leader: LeaderState,
  pgs: PgSummary,
  nowMs: number,
): HealthInput {
  const map = leader.pipeline.published;
  return {
    map,
    nowMs,
    electedAtMs: leader.electedAtMs,
    wallOffsetMs,
    pgStats: leader.pgs,
    pgs,
    osdStats: leader.osds,
    // Pass the in-flight map if there is one. Failure detection has already processed it, and would
    // mistake the OSD states of the older, published map for reboots.
    membership: membershipHealth(leader.membership, baseMapOf(leader.pipeline), nowMs),
    monitors,
    pgNumRecommendations: recommendPgNum(map, pgs, settings),
    servers: leader.membership.servers,
    damage,
    losses,
    jobAlerts: leader.jobAlerts,
    mixedVersions: findOverdueVersions(leader.upgrade, settings.mixedVersionsDelay, nowMs),
    epochsKept: map.epoch - leader.oldestEpoch,
    minRequiredEpoch: findMinRequiredEpoch(leader.pgs, map),
    poolSizeDefault: settings.poolDefaultSize ?? 1,
    blockedPools: leader.blockedPools,
    pgsPerOsdMax: settings.pgsPerOsdMax,
  };
}

interface LogLine {
  readonly level: "info" | "warn" | "error";
  readonly text: string;
}

function* describeChanges(before: HealthReport, after: HealthReport): Generator<LogLine> {
  const previousChecks = new Map(before.checks.map((check) => [check.code, check]));
  for (const check of after.checks) {
    const previous = previousChecks.get(check.code);
    previousChecks.delete(check.code);
    if (previous === undefined)
      yield {
        level: levelOf(check),
        text: `${HEALTH_CHECK_PREFIX}failed: ${check.summary} (${check.code})`,
      };
    else if (previous.severity !== check.severity) {
      yield {
        level: levelOf(check),
        text: `health is now ${check.severity}: ${check.summary} (${check.code})`,
      };
    }
  }
  for (const { code, summary } of previousChecks.values()) {
    yield { level: "info", text: `${HEALTH_CHECK_PREFIX}cleared: ${code} (was: ${summary})` };
  }
  if (before.status !== after.status && after.status === "HEALTH_OK") {
    yield { level: "info", text: "cluster is now healthy" };
  }
}

function levelOf({ severity }: HealthCheck): LogLine["level"] {
  return severity === "HEALTH_ERR" ? "error" : "warn";
}
