/**
 * Groups health checks into incidents (invariant C29).
 *
 * - A cause is one underlying problem, such as a failed disk. It explains a check if the check's
 *   code is among its `codes` or its `consequences`.
 * - The findings are the causes that the active controller has identified (see admin/incidents).
 *   For each check that they do not explain, this module infers a cause.
 * - A topic is a fixed group of related check codes (see controller/health/health-codes.ts).
 * - An incident is a cause as the operator sees it, with its severity and its next step.
 */
import { formatBytes } from "../../cluster/base/format.ts";
import type { ClusterStatus, HealthCheck } from "../../cluster/message/query.ts";
import {
  bool,
  f64,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { HEALTH_CODES, TOPICS } from "../../controller/health/health-codes.ts";
import { ADVICE, type Advice } from "./advice.ts";
import { formatEstimate } from "./recovery.ts";

export const textList = list(str, { max: 128 });
const CAUSE_FIELDS = {
  /** Stable for as long as the cause lasts, such as "osd:3", "host:host2" or "capacity". */
  id: str,
  headline: str,
  details: textList,
  /** What Kelp is doing about the cause, such as rebuilding. */
  activity: optional(str),
  nextStep: str,
  command: optional(str),
  codes: textList,
  /** Maintenance, a rolling restart or rebalancing, while all data is available. */
  isExpected: bool,
};

const severity = oneOf("HEALTH_WARN", "HEALTH_ERR");
/** `safety` is a sentence that says whether any data is lost or at risk. */
export const incidentCodec = record({ ...CAUSE_FIELDS, severity, safety: str, isMuted: bool });
export type Incident = TypeOf<typeof incidentCodec>;

const cause = record({
  ...CAUSE_FIELDS,
  /** Codes that follow from the cause, whereas `codes` report the cause itself. */
  consequences: textList,
  /** The cause has ended. Its incident is shown only while it still explains a check. */
  isRepaired: bool,
  /**
   * When the cause began or was repaired. It is cleared once an OSD is known to have failed without
   * its host (see admin/incidents/outages.ts).
   */
  sinceMs: optional(f64),
});
export type Cause = TypeOf<typeof cause>;

const findings = record({
  /** The election znode of the controller that wrote the record. */
  term: str,
  causes: list(cause, { max: 64 }),
  /** The OSDs that are up although their disk has failed. Their PGs still count their copies. */
  disklessCount: f64,
  /** What uses the space, if it is running out. */
  usage: textList,
});
export const findingsRecord = versioned(1, findings);
export type Findings = TypeOf<typeof findings>;

type Status = Pick<ClusterStatus, "health"> & Partial<ClusterStatus>;

const KNOWN_CODES = new Map(Object.entries(HEALTH_CODES));
/** Returns the health check codes of the given topics. */
export const codesOf = (...topics: (keyof typeof TOPICS)[]): string[] =>
  [...KNOWN_CODES].flatMap(([code, { topic }]) => (topic && topics.includes(topic) ? code : []));

export const RECOVERY_CODES = codesOf("recovery");
export const OUTAGE_CODES = codesOf("osds", "recovery");
export const DISKLESS_CODES = ["DISK_FAILED", "DISK_UNMOUNTED"];
const OFFLINE_CODES = [...DISKLESS_CODES, "OSD_DOWN", "OSD_HOST_DOWN", "OSD_UNREACHABLE"];
/** Muting the cause of an offline OSD covers these consequences, and no others. */
const ROUTINE_CODES = [...OFFLINE_CODES, "PG_DEGRADED", "PG_UNDERSIZED", "OBJECT_MISPLACED"];
const POSSIBLE_LOSS_CODES = [...codesOf("corruption"), "OBJECT_UNFOUND", "PG_UNVERIFIED"];
/** For the check of a full disk, the other checks that the disk can cause. */
export const FULL_CONSEQUENCES = new Map<string, readonly string[]>([
  ["OSD_FULL", ["POOL_FULL", "OBJECT_MISPLACED", ...codesOf("jobs")]],
  ["OSD_BACKFILLFULL", ["OBJECT_MISPLACED"]],
]);
const CONSEQUENCES = new Map<string, readonly string[]>([
  ...DISKLESS_CODES.map((code) => [code, OUTAGE_CODES] as const),
  ...FULL_CONSEQUENCES,
]);
const NO_SPACE_CODES = ["PG_RECOVERY_FULL", "PG_BACKFILL_FULL"];
/** An incident names this many disks at each stage of fullness. */
export const MAX_FULL_DISKS = 3;
/** The next step of an incident that resolves itself. Code compares `nextStep` with this text. */
export const NO_ACTION = "No action is needed.";

/**
 * Returns the incidents, most urgent first. Without `findings`, as just after the election of a
 * controller, all causes are inferred from the checks.
 */
export function groupIncidents(status: Status, findings?: Findings): Incident[] {
  const { checks } = status.health;
  const causes = completeCauses(findings?.causes ?? [], checks);
  const diskless = checks.filter(({ code }) => DISKLESS_CODES.includes(code));
  const disklessCount = findings?.disklessCount ?? diskless.reduce((n, { count }) => n + count, 0);
  const safety = describeSafety(status, disklessCount);
  const incidents = causes.flatMap((cause) => {
    const explained = checks.filter((check) => explains(cause, check));
    if (cause.isRepaired && explained.length === 0) return [];
    const usage = cause.id === "capacity" ? (findings?.usage ?? []) : [];
    const details = [...cause.details, ...usage];
    return { ...buildIncident(cause, explained, status, causes), details, safety };
  });
  return incidents.sort((left, right) => rankIncident(left) - rankIncident(right));
}

/** Returns the known causes, and an inferred one for each check that they do not explain. */
function completeCauses(known: readonly Cause[], checks: readonly HealthCheck[]): Cause[] {
  const causes = [...known];
  const sorted = checks.toSorted((left, right) => rankCheck(left) - rankCheck(right));
  for (const check of sorted) {
    const unexplained = sorted.filter((each) => !causes.some((cause) => explains(cause, each)));
    if (unexplained.includes(check)) causes.push(inferCause(check, unexplained));
  }
  return causes;
}

/** Unmuted checks become causes first. Recovery checks come last, because they are usually effects. */
function rankCheck({ code, isMuted }: HealthCheck): number {
  if (RECOVERY_CODES.includes(code)) return 2;
  return isMuted ? 1 : 0;
}

/** The most urgent incidents have the lowest rank. */
function rankIncident({ isMuted, isExpected, severity }: Incident): number {
  if (isMuted) return 3;
  if (isExpected) return 2;
  return severity === "HEALTH_WARN" ? 1 : 0;
}

function explains({ codes, consequences }: Cause, { code }: HealthCheck): boolean {
  return codes.includes(code) || consequences.includes(code);
}

/**
 * Makes `check` the cause of all unexplained checks of its topic, or only of itself if it has none.
 */
function inferCause(check: HealthCheck, unexplained: readonly HealthCheck[]): Cause {
  const { code, summary } = check;
  const { headline = summary, topic } = KNOWN_CODES.get(code) ?? {};
  const own = topic ? unexplained.filter((each) => codesOf(topic).includes(each.code)) : [check];
  // PG_AVAILABILITY is only a warning while a new controller waits for the first PG reports.
  const isStarting = code === "PG_AVAILABILITY" && check.severity === "HEALTH_WARN";
  const isExpected = isStarting || code === "OBJECT_MISPLACED" || code === "POOL_SPREAD_PENDING";
  const advice = isExpected ? { nextStep: NO_ACTION } : adviseOnCheck(check, topic);
  return {
    id: topic ?? code.toLowerCase(),
    headline: isStarting ? "The disks have not all reported yet" : headline,
    details: topic === "recovery" ? [] : own.flatMap(selectDetails),
    ...advice,
    codes: own.map((each) => each.code),
    consequences: topic === "osds" ? OUTAGE_CODES : (CONSEQUENCES.get(code) ?? []),
    isExpected,
    isRepaired: false,
  };
}

function adviseOnCheck(check: HealthCheck, topic: keyof typeof TOPICS | undefined): Advice {
  if (topic === "capacity") return ADVICE.capacity;
  const { explanation, command } = check;
  const { remedy } = parseObstacle(check);
  if (remedy) return { nextStep: `To rebuild, ${remedy}.`, command };
  const topicAdvice = topic && TOPICS[topic];
  return { nextStep: topicAdvice ?? explanation, command };
}

/** Parses "REASON; REMEDY", the first detail of RECOVERY_BLOCKED. Other checks have neither part. */
function parseObstacle({ code, details }: HealthCheck) {
  const detail = code === "RECOVERY_BLOCKED" ? details[0] : undefined;
  const [reason, remedy] = detail?.split("; ") ?? [];
  return { reason, remedy };
}

/** Returns the first details of a check, or its summary if it has none. */
function selectDetails({ code, summary, details }: HealthCheck): string[] {
  const shown = details.slice(0, codesOf("capacity").includes(code) ? MAX_FULL_DISKS : 1);
  if (shown.length < details.length) shown.push('"kelp health --detail" lists more.');
  return shown.length > 0 ? shown : [summary];
}

const findCheck = (checks: readonly HealthCheck[], ...codes: readonly string[]) =>
  checks.find(({ code }) => codes.includes(code));

/** Something that keeps an incident's data from being rebuilt or moved. */
interface Obstacle extends Advice {
  readonly activity: string;
  /** Whether another incident reports the obstacle, and so sends the alert. */
  readonly isElsewhere: boolean;
}

/**
 * Returns what keeps the incident's data from being copied, if it has a recovery check. If another
 * incident covers a pausing flag or a full disk, the operator is referred to that incident.
 */
function findObstacle(
  cause: Cause,
  explained: readonly HealthCheck[],
  { health }: Status,
  causes: readonly Cause[],
): Obstacle | undefined {
  if (!findCheck(explained, ...RECOVERY_CODES)) return undefined;
  const own = findOwnObstacle(cause, explained);
  const blocker = findPausingFlag(explained, health.checks) ?? findFullDisk(health.checks);
  if (blocker === undefined) return own;
  const other = causes.find((each) => explains(each, blocker.check));
  if (other === undefined) return own;
  const delay = `Some data cannot be copied, because ${blocker.reason}.`;
  return {
    activity: own?.activity ?? joinSentences(cause.activity, delay),
    nextStep: `Follow the advice for "${other.headline}".`,
    isElsewhere: true,
  };
}

/** Returns the obstacle that the incident's own RECOVERY_BLOCKED check reports. */
function findOwnObstacle(cause: Cause, explained: readonly HealthCheck[]): Obstacle | undefined {
  // Copies are deliberately not rebuilt during a planned outage, so that is no obstacle.
  const isPlanned = cause.isExpected && !cause.isRepaired && cause.consequences.length > 0;
  if (isPlanned) return undefined;
  const blocked = findCheck(explained, "RECOVERY_BLOCKED");
  if (blocked === undefined) return undefined;
  const { reason = blocked.summary, remedy } = parseObstacle(blocked);
  return {
    activity: `Kelp cannot rebuild: ${reason}.`,
    nextStep: remedy ? `To rebuild, ${remedy}.` : TOPICS.recovery,
    command: blocked.command,
    isElsewhere: false,
  };
}

/** A check that stops data from being copied, and that belongs to an incident of its own. */
interface Blocker {
  readonly check: HealthCheck;
  readonly reason: string;
}

/** Finds a map flag that pauses the copying for the `explained` checks. `all` has every check. */
function findPausingFlag(
  explained: readonly HealthCheck[],
  all: readonly HealthCheck[],
): Blocker | undefined {
  const check = findCheck(all, "OSDMAP_FLAGS");
  if (check === undefined) return undefined;
  const pausing = ["norecover", "nobackfill"];
  if (findCheck(explained, "OBJECT_MISPLACED")) pausing.push("norebalance");
  // As in Ceph, only the check's summary names the flags.
  const flag = pausing.find((name) => check.summary.includes(name));
  return flag === undefined ? undefined : { check, reason: `${flag} is set` };
}

function findFullDisk(all: readonly HealthCheck[]): Blocker | undefined {
  const check = findCheck(all, ...NO_SPACE_CODES);
  return check && { check, reason: "a disk is too full" };
}

function describeWork(explained: readonly HealthCheck[], { progress }: Status) {
  const { etaMs } = progress?.find(({ finishedAgoMs }) => finishedAgoMs === undefined) ?? {};
  const timeLeft = etaMs === undefined ? "" : `, about ${formatEstimate(etaMs)} left`;
  if (findCheck(explained, "PG_DEGRADED")) return `Rebuilding${timeLeft}.`;
  if (findCheck(explained, "OBJECT_MISPLACED")) return `Moving data${timeLeft}.`;
  return undefined;
}

/**
 * Says how much can still be written, if the incident is about space or waits for it. The figure
 * ignores OSDs that have not reported, so it is given only if `tolerance` is set, which shows that
 * the reports are complete.
 */
function describeRoom(explained: readonly HealthCheck[], { health, usable, tolerance }: Status) {
  const waitsForSpace =
    findCheck(explained, ...RECOVERY_CODES) && findCheck(health.checks, ...NO_SPACE_CODES);
  const isAboutSpace = waitsForSpace || findCheck(explained, ...codesOf("capacity"));
  if (!isAboutSpace) return undefined;
  if (usable === undefined || tolerance === undefined) return undefined;
  if (usable.bytes === 0 || findCheck(health.checks, "OSD_FULL")) return undefined;
  return `About ${formatBytes(usable.bytes)} can still be written.`;
}

const joinSentences = (...texts: (string | undefined)[]) => texts.filter(Boolean).join(" ");

/** `explained` are the checks that `cause` explains. `causes` are the causes of all incidents. */
function buildIncident(
  cause: Cause,
  explained: readonly HealthCheck[],
  status: Status,
  causes: readonly Cause[],
): Omit<Incident, "details" | "safety"> {
  const error = explained.find(({ severity }) => severity === "HEALTH_ERR");
  // An unfound object is only a warning, but is never a normal part of planned work.
  const urgent = error ?? findCheck(explained, "OBJECT_UNFOUND");
  const isExpected = cause.isExpected && !urgent;
  const obstacle = findObstacle({ ...cause, isExpected }, explained, status, causes);
  const hasOwnObstacle = obstacle !== undefined && !obstacle.isElsewhere;

  const work = obstacle?.activity ?? cause.activity ?? describeWork(explained, status);
  const activity = joinSentences(work, describeRoom(explained, status));
  const advice = chooseAdvice(cause, urgent, obstacle);
  return {
    id: cause.id,
    severity: error === undefined ? "HEALTH_WARN" : "HEALTH_ERR",
    headline: cause.headline,
    activity: activity === "" ? undefined : activity,
    nextStep: advice.nextStep,
    command: advice.command ?? urgent?.command,
    codes: explained.map(({ code }) => code),
    isMuted: isIncidentMuted(cause, explained),
    isExpected: isExpected && !hasOwnObstacle,
  };
}

/** No incident says NO_ACTION while it has an urgent check or an obstacle (invariant C29). */
function chooseAdvice(
  cause: Cause,
  urgent: HealthCheck | undefined,
  obstacle: Obstacle | undefined,
): Advice {
  if (cause.nextStep !== NO_ACTION) return cause;
  if (urgent !== undefined) return { nextStep: TOPICS.recovery };
  return obstacle ?? cause;
}

/**
 * Whether all of the incident's checks are muted. If the cause is an offline OSD, its routine
 * consequences need no mute of their own.
 */
function isIncidentMuted(cause: Cause, checks: readonly HealthCheck[]): boolean {
  const own = checks.filter(({ code }) => cause.codes.includes(code));
  const isOffline = own.some(({ code }) => OFFLINE_CODES.includes(code));
  const routine = isOffline ? ROUTINE_CODES : [];
  const mustBeMuted = [...own, ...checks.filter(({ code }) => !routine.includes(code))];
  return mustBeMuted.length > 0 && mustBeMuted.every(({ isMuted }) => isMuted);
}

/**
 * Says whether data is lost or at risk. `tolerance` is the number of further failures that the data
 * survives. It is known only while every PG has reported its copies (invariant C23).
 */
function describeSafety({ health, tolerance }: Status, disklessCount: number): string {
  const find = (...codes: string[]) => findCheck(health.checks, ...codes);
  if (find(...codesOf("loss"))) return "Some data is damaged or lost.";
  if (find("PG_AVAILABILITY")?.severity === "HEALTH_ERR")
    return "Some data is unavailable, and may exist only on disks that are down. Erase none of them.";
  const unknown = "It is not known whether all data is intact.";
  if (tolerance === undefined || find(...POSSIBLE_LOSS_CODES)) return unknown;
  // The tolerance still counts the copies of OSDs that are up although their disk has failed.
  const spareDisks = tolerance.data.disks - disklessCount;
  if (spareDisks < 0) return unknown;
  const risk = spareDisks === 0 ? ", but the next disk failure could lose some" : "";
  const readOnly = find("PG_READ_ONLY") ? " Some writes are rejected." : "";
  return `No data is lost${risk}.${readOnly}`;
}

/** The incident for a lost monitor quorum, during which there are no health checks. */
export function quorumIncident(details: readonly string[]): Incident {
  return {
    id: "quorum",
    severity: "HEALTH_ERR",
    headline: "Too few of the servers that manage the cluster are reachable",
    details,
    safety: "The state of the data is unknown. S3 requests fail after five minutes.",
    ...ADVICE.quorum,
    codes: [],
    isMuted: false,
    isExpected: false,
  };
}

/** Returns the paragraphs between an incident's headline and its command. */
export function describeIncident({ details, safety, activity, nextStep }: Incident): string[] {
  const step = nextStep === NO_ACTION ? nextStep : `Next: ${nextStep}`;
  return [...details, activity ? `${safety} ${activity}` : safety, step];
}
