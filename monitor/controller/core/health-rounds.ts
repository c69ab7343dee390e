/** Health as it is kept: computed at the election and once a second, told to the cluster log when it changes, mutes ended when they are over. */
import type { HealthCheck, HealthReport } from "../../../cluster/message/query.ts";
import { healthChecks, inOrder } from "../health/health.ts";
import type { HealthInput } from "../health/health-input.ts";
import { currentMutes, reportOf } from "../health/mutes.ts";
import { membershipFacts } from "../membership/membership.ts";
import { pgAdvice } from "../stats/pg-advice.ts";
import { countIn, type PgSummary, pgFloor } from "../stats/pg-stats.ts";
import type { ControllerState, Term } from "./controller-state.ts";
import { baseOf } from "./drafting.ts";

/** How events begin that tell of a single check: who sees the checks anyway can leave them out. */
export const CHECK_EVENT = "health: ";

/** Of what PGs say of their copies, which they cannot while they peer. */
const COPY_CHECKS: readonly string[] = ["PG_DEGRADED", "PG_UNDERSIZED", "OBJECT_MISPLACED"];

export const NO_HEALTH: HealthReport = { status: "HEALTH_OK", checks: [] };

export function healthRound(
  state: ControllerState,
  term: Term,
  summary: PgSummary,
  nowMs: number,
): void {
  // To have seen no monitor would read as none being down, and end a mute of that.
  if (state.isAwaitingMonitors) return;
  const now = healthChecks(inputOf(state, term, summary, nowMs));
  const checks = countIn(summary, "peering") > 0 ? withCopiesOf(now, term.health) : now;
  const wallMs = Math.max(0, Math.floor(nowMs + state.wallOffsetMs));
  const mutes = currentMutes(term.mutes, checks, wallMs);
  if (mutes !== term.mutes) {
    term.mutes = mutes;
    state.out.push({ type: "storeMutes", mutes });
  }
  const before = term.health;
  term.health = reportOf(checks, mutes);
  const lines =
    before === NO_HEALTH ? [firstLine(state, term.health)] : changesOf(before, term.health);
  for (const line of lines) state.out.push({ type: "event", ...line, wallMs });
}

/** Copies that were missing do so until somebody says otherwise: else each new map would look like the end of a recovery. */
function withCopiesOf(now: readonly HealthCheck[], before: HealthReport): readonly HealthCheck[] {
  const codes = new Set(now.map(({ code }) => code));
  const kept = before.checks.filter(({ code }) => COPY_CHECKS.includes(code) && !codes.has(code));
  return inOrder([...now, ...kept]);
}

/** What the controller before this one knew is in the log already. */
function firstLine({ name }: ControllerState, { status, checks }: HealthReport): Line {
  const codes = checks.length === 0 ? "" : ` (${checks.map(({ code }) => code).join(", ")})`;
  return { level: "info", text: `${name} leads; health is ${status}${codes}` };
}

function inputOf(
  { settings, wallOffsetMs, monitors }: ControllerState,
  term: Term,
  pgs: PgSummary,
  nowMs: number,
): HealthInput {
  const map = term.drafting.published;
  return {
    map,
    nowMs,
    wallOffsetMs,
    pgBoard: term.pgs,
    pgs,
    osdBoard: term.osds,
    // It is told of epochs that are on their way, and takes an older map for OSDs that came back.
    membership: membershipFacts(term.membership, baseOf(term.drafting), nowMs),
    monitors,
    advice: pgAdvice(term.osds, map, pgs),
    jobAlerts: term.jobAlerts,
    epochsKept: map.epoch - term.oldest,
    floor: pgFloor(term.pgs, map),
    poolSizeDefault: settings.poolDefaultSize,
  };
}

interface Line {
  readonly level: "info" | "warn" | "error";
  readonly text: string;
}

function* changesOf(before: HealthReport, after: HealthReport): Generator<Line> {
  const known = new Map(before.checks.map((check) => [check.code, check]));
  for (const check of after.checks) {
    const previous = known.get(check.code);
    known.delete(check.code);
    if (previous === undefined)
      yield { level: levelOf(check), text: `${CHECK_EVENT}${check.summary} (${check.code})` };
    else if (previous.severity !== check.severity) {
      yield {
        level: levelOf(check),
        text: `health is ${check.severity} now: ${check.summary} (${check.code})`,
      };
    }
  }
  for (const { code, summary } of known.values()) {
    yield { level: "info", text: `${CHECK_EVENT}no longer ${code} (was: ${summary})` };
  }
  if (before.status !== after.status && after.status === "HEALTH_OK") {
    yield { level: "info", text: "the cluster is healthy" };
  }
}

function levelOf({ severity }: HealthCheck): Line["level"] {
  return severity === "HEALTH_ERR" ? "error" : "warn";
}
