/**
 * Health mutes, as in Ceph. A mute ends when it expires or, unless it is sticky, when its check
 * clears or gets worse.
 *
 * Mutes outlive the controller, so they are stored as JSON in a znode and expire by wall clock.
 */
import {
  HEALTH_STATUSES,
  type HealthCheck,
  type HealthReport,
  type HealthStatus,
} from "../../cluster/message/query.ts";

export const MAX_MUTES = 64;

export interface Mute {
  readonly code: string;
  /** Undefined if the mute does not expire. */
  readonly untilWallMs: number | undefined;
  readonly isSticky: boolean;
  /**
   * The lowest `count` that the check has had since it was muted. Undefined until the check is
   * raised.
   */
  readonly count: number | undefined;
  readonly severity: HealthStatus | undefined;
}

export interface MuteRequest {
  readonly code: string;
  readonly untilWallMs: number | undefined;
  readonly isSticky: boolean;
}

/** Adds or replaces a mute. Returns undefined if there are too many. */
export function withMute(
  mutes: readonly Mute[],
  request: MuteRequest,
  checks: readonly HealthCheck[],
): Mute[] | undefined {
  const others = withoutMute(mutes, request.code);
  if (others.length >= MAX_MUTES) return undefined;
  const check = checks.find(({ code }) => code === request.code);
  return [...others, { ...request, count: check?.count, severity: check?.severity }];
}

export function withoutMute(mutes: readonly Mute[], code: string): Mute[] {
  return mutes.filter((mute) => mute.code !== code);
}

/** Drops the mutes that have ended. Returns the same array if nothing changed. */
export function expireMutes(
  mutes: readonly Mute[],
  checks: readonly HealthCheck[],
  wallMs: number,
): readonly Mute[] {
  const activeMutes = mutes.flatMap((mute) => {
    if (mute.untilWallMs !== undefined && wallMs >= mute.untilWallMs) return [];
    if (mute.isSticky) return [mute];
    const check = checks.find(({ code }) => code === mute.code);
    // A mute that was set before its check was raised is kept until then.
    if (check === undefined) return mute.count === undefined ? [mute] : [];
    const { count = check.count, severity = check.severity } = mute;
    if (check.count > count || rank(check.severity) > rank(severity)) return [];
    const isSame = check.count === mute.count && check.severity === mute.severity;
    return [isSame ? mute : { ...mute, count: check.count, severity: check.severity }];
  });
  const isSame =
    activeMutes.length === mutes.length && activeMutes.every((mute, at) => mute === mutes[at]);
  return isSame ? mutes : activeMutes;
}

/** Muted checks are listed but do not affect the overall status. */
export function buildHealthReport(
  checks: readonly HealthCheck[],
  mutes: readonly Mute[],
): HealthReport {
  const muted = new Set(mutes.map(({ code }) => code));
  const marked = checks.map((check) => ({ ...check, isMuted: muted.has(check.code) }));
  let status: HealthStatus = "HEALTH_OK";
  for (const { isMuted, severity } of marked) {
    if (!isMuted && rank(severity) > rank(status)) status = severity;
  }
  return { status, checks: marked };
}

export function formatMutes(mutes: readonly Mute[]): string {
  return JSON.stringify(mutes);
}

/** Parses the output of `formatMutes`. Returns undefined if it is invalid. */
export function parseMutes(text: string): Mute[] | undefined {
  const value = parseJson(text);
  if (!Array.isArray(value) || value.length > MAX_MUTES) return undefined;
  const mutes = value.flatMap((entry: unknown) => parseMute(entry) ?? []);
  return mutes.length === value.length ? mutes : undefined;
}

function parseMute(entry: unknown): Mute | undefined {
  if (typeof entry !== "object" || entry === null) return undefined;
  const { code, untilWallMs, isSticky, count, severity } = entry as Record<keyof Mute, unknown>;
  if (typeof code !== "string" || typeof isSticky !== "boolean") return undefined;
  if (!isNumberOrMissing(untilWallMs) || !isNumberOrMissing(count)) return undefined;
  const known = HEALTH_STATUSES.find((status) => status === severity);
  if (severity !== undefined && known === undefined) return undefined;
  return { code, untilWallMs, isSticky, count, severity: known };
}

function isNumberOrMissing(value: unknown): value is number | undefined {
  return value === undefined || typeof value === "number";
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function rank(status: HealthStatus): number {
  return HEALTH_STATUSES.indexOf(status);
}
