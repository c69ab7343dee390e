/** Health checks for PGs and their objects. */
import { formatQuantity } from "../../cluster/base/format.ts";
import { formatPgId } from "../../cluster/map/pg-id.ts";
import {
  formatPgState,
  isInState,
  type PgState,
  type PgStateName,
  pgState,
} from "../../cluster/map/pg-state.ts";
import { type HealthCheck, MAX_HEALTH_DETAILS, type PgRow } from "../../cluster/message/query.ts";
import { NONE } from "../../crush/map/types.ts";
import { findPgs, type PgSearch } from "../stats/pg-query.ts";
import { countPgsInState } from "../stats/pg-stats.ts";
import { type HealthCode, healthCheck } from "./health-codes.ts";
import type { HealthInput } from "./health-input.ts";
import { countPgsByFullTarget, formatOsdWithHost, readUtilization } from "./health-space.ts";

/** How long a PG must be in a transient state, such as peering, before it raises a check. */
export const STUCK_MS = 15_000;

export function* pgChecks(input: HealthInput): Generator<HealthCheck> {
  yield* availabilityChecks(input);
  yield* stateChecks(input, "PG_READ_ONLY", "Writes unavailable", ["read_only"]);
  yield* degradedChecks(input);
  const { pgs } = input;
  yield* stateChecks(input, "PG_UNDERSIZED", "Degraded data redundancy", ["undersized"]);
  yield* damageChecks(input);
  yield* stateChecks(input, "PG_UNVERIFIED", "Checking replicas after disk errors", ["unverified"]);
  yield* stateChecks(input, "PG_NOT_DEEP_SCRUBBED", "Deep scrubs are late", ["scrub_overdue"]);
  yield* spaceChecks(input, "PG_RECOVERY_FULL", "recovery");
  yield* spaceChecks(input, "PG_BACKFILL_FULL", "backfill");
  const { objects, unfound, misplaced, scrubErrors } = pgs.sums;
  if (unfound > 0) {
    const summary = formatObjects(unfound, objects, "unfound");
    const { details, detailCount, first } = findDetails(
      input,
      pgState("recovery_unfound", "backfill_unfound"),
    );
    const command = first && `kelp pg info ${formatPgId(first.pg)}`;
    yield healthCheck("OBJECT_UNFOUND", { summary, count: unfound, details, detailCount, command });
  }
  if (misplaced > 0) {
    const summary = formatObjects(misplaced, pgs.copies, "misplaced");
    yield healthCheck("OBJECT_MISPLACED", { summary, count: misplaced, details: [] });
  }
  if (scrubErrors > 0) {
    const summary = formatQuantity(scrubErrors, "scrub error");
    yield healthCheck("OSD_SCRUB_ERRORS", { summary, count: scrubErrors, details: [] });
  }
}

/**
 * A new controller cannot tell how long a PG was inactive before the election. It only warns,
 * because after an ordinary failover the PG is merely unreported.
 */
function* startupChecks({ pgStats, map, nowMs, electedAtMs }: HealthInput): Generator<HealthCheck> {
  const searches = { any: { stuckState: "inactive", minDurationMs: nowMs - electedAtMs } } as const;
  const { count, examples } = findPgs(pgStats, map, searches, MAX_HEALTH_DETAILS, nowMs);
  if (count === 0) return;
  const summary = `${formatQuantity(count, "pg")} not yet reported active`;
  const finding = { summary, count, details: examples.map(stateDetail), detailCount: count };
  yield { ...healthCheck("PG_AVAILABILITY", finding), severity: "HEALTH_WARN" };
}

function* availabilityChecks(input: HealthInput): Generator<HealthCheck> {
  const { pgStats, map, nowMs } = input;
  const stuck = { minDurationMs: STUCK_MS } as const;
  const searches = {
    inactive: { stuckState: "inactive", ...stuck },
    // These three states do not resolve by themselves, so they count immediately.
    "below min_size": { anyOf: pgState("peered") },
    down: { anyOf: pgState("down") },
    incomplete: { anyOf: pgState("incomplete") },
    peering: { stuckState: "inactive", anyOf: pgState("peering"), ...stuck },
    stale: { stuckState: "stale", ...stuck },
    unknown: { stuckState: "inactive", isUnknown: true, ...stuck },
  } satisfies Record<string, PgSearch>;
  const { count, counts, examples } = findPgs(pgStats, map, searches, MAX_HEALTH_DETAILS, nowMs);
  if (count === 0) return yield* startupChecks(input);
  const parts = Object.entries(counts).flatMap(([name, found]) =>
    found === 0 ? [] : [`${formatQuantity(found, "pg")} ${name}`],
  );
  yield healthCheck("PG_AVAILABILITY", {
    summary: `Data unavailable: ${parts.join(", ")}`,
    count,
    details: examples.map(stuckDetail),
    detailCount: count,
    // A stale PG keeps its last reported state, so it may not count as inactive.
    command: counts.stale === count ? "kelp pg ls --stuck stale" : undefined,
  });
}

function* degradedChecks(input: HealthInput): Generator<HealthCheck> {
  const { pgs } = input;
  const { degraded } = pgs.sums;
  const count = countPgsInState(pgs, "degraded");
  if (degraded === 0 && count === 0) return;
  const parts: string[] = [];
  if (degraded > 0) parts.push(formatObjects(degraded, pgs.copies, "degraded"));
  if (count > 0) parts.push(`${formatQuantity(count, "pg")} degraded`);
  const { details, detailCount } = findDetails(input, pgState("degraded"));
  yield healthCheck("PG_DEGRADED", {
    summary: `Degraded data redundancy: ${parts.join(", ")}`,
    count: Math.max(degraded, count),
    details,
    detailCount,
  });
}

const DAMAGED_STATES = [
  "inconsistent",
  "failed_repair",
  "recovery_unfound",
  "backfill_unfound",
] as const;

/** `pg ls --state` requires all listed states, so the hint names just one that some PG is in. */
function* damageChecks(input: HealthInput): Generator<HealthCheck> {
  const state = DAMAGED_STATES.find((name) => countPgsInState(input.pgs, name) > 0);
  for (const check of stateChecks(input, "PG_DAMAGED", "Possible data damage", DAMAGED_STATES)) {
    yield { ...check, command: `kelp pg ls --state ${state}` };
  }
}

/** The details name the OSDs that lack the space, or else the PGs. */
function* spaceChecks(
  input: HealthInput,
  code: HealthCode,
  activity: "recovery" | "backfill",
): Generator<HealthCheck> {
  const name = `${activity}_toofull` as const;
  const prefix = `Low space hindering ${activity} (add storage if this doesn't resolve itself)`;
  for (const check of stateChecks(input, code, prefix, [name])) {
    const targets = countPgsByFullTarget(input, (state) => isInState(state, name));
    const details = [...targets].map(([osd, count]) => {
      const used = readUtilization(input.osdStats, osd);
      const usage = used === undefined ? "" : ` at ${Math.floor(100 * used)}%`;
      return `${formatOsdWithHost(input.map, osd)} is too full${usage} to receive ${formatQuantity(count, "PG")}`;
    });
    yield details.length > 0 ? healthCheck(code, { ...check, details }) : check;
  }
}

/** One check that covers several PG states. A PG in more than one of them counts once. */
function* stateChecks(
  input: HealthInput,
  code: HealthCode,
  prefix: string,
  names: readonly PgStateName[],
): Generator<HealthCheck> {
  const parts = names.flatMap((name) => {
    const count = countPgsInState(input.pgs, name);
    return count === 0 ? [] : [`${formatQuantity(count, "pg")} ${name}`];
  });
  if (parts.length === 0) return;
  const { details, detailCount } = findDetails(input, pgState(...names));
  const summary = `${prefix}: ${parts.join(", ")}`;
  yield healthCheck(code, { summary, count: detailCount, details, detailCount });
}

function findDetails(
  { pgStats, map, nowMs }: HealthInput,
  anyOf: PgState,
): { details: string[]; detailCount: number; first: PgRow | undefined } {
  const searches = { any: { anyOf } };
  const { count, examples } = findPgs(pgStats, map, searches, MAX_HEALTH_DETAILS, nowMs);
  return { details: examples.map(stateDetail), detailCount: count, first: examples[0] };
}

function stateDetail({ pg, state, acting, unfound }: PgRow): string {
  const missing = unfound > 0 ? `, ${unfound} unfound` : "";
  return `pg ${formatPgId(pg)} is ${formatPgState(state)}, acting ${formatOsds(acting)}${missing}`;
}

function stuckDetail(row: PgRow): string {
  const { pg, state, acting, troubleMs } = row;
  const isDownOrIncomplete = isInState(state, "down") || isInState(state, "incomplete");
  const stuckState = troubleMs.inactive === undefined ? "stale" : "inactive";
  if (isInState(state, "down") && isInState(state, "incomplete"))
    return `${stateDetail(row)}: its last copy is from an older disk image or has a corrupt log; to accept the loss, run "kelp pg give-up-unfound ${formatPgId(pg)}"`;
  if (isDownOrIncomplete) return stateDetail(row);
  const duration = formatDuration(troubleMs[stuckState] ?? 0);
  return `pg ${formatPgId(pg)} is stuck ${stuckState} for ${duration}, current state ${formatPgState(state)}, last acting ${formatOsds(acting)}`;
}

function formatOsds(osds: readonly number[]): string {
  return `[${osds.map((osd) => (osd === NONE ? "NONE" : osd)).join(",")}]`;
}

function formatDuration(ms: number): string {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 120) return `${seconds}s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 120 ? `${minutes}m` : `${Math.floor(minutes / 60)}h`;
}

/** For example "7/21 objects degraded (33.333%)". */
function formatObjects(count: number, total: number, state: string): string {
  return `${count}/${total} objects ${state} (${((100 * count) / Math.max(total, 1)).toFixed(3)}%)`;
}
