/** Formats health reports for `kelp health` and `kelp status`. */

import { sanitize, truncate } from "../../../cluster/base/format.ts";
import type { HealthCheck, HealthReport, HealthStatus } from "../../../cluster/message/query.ts";
import { type Paint, plain, type Style, wrapText } from "../../output/text.ts";

const PROSE_WIDTH = 74;

export const HEALTH_STYLE: Readonly<Record<HealthStatus, Style>> = {
  HEALTH_OK: "good",
  HEALTH_WARN: "warning",
  HEALTH_ERR: "bad",
};

/** Formats the overall status and one line per check. `detail` adds explanations and remedies. */
export function formatHealth(
  { status, checks }: HealthReport,
  { detail, paint = plain }: { readonly detail: boolean; readonly paint?: Paint },
): string[] {
  const lines = [`${paint(HEALTH_STYLE[status], status)}${mutedSuffix(checks)}\n`];
  for (const check of sortChecks(checks)) {
    lines.push(`${formatCheck(check, paint)}\n`);
    if (detail) lines.push(...formatDetails(check));
  }
  return lines;
}

export interface SummaryOptions {
  readonly paint?: Paint;
  readonly width: number;
  readonly maxLines: number;
}

/** Formats at most `maxLines` checks for the status screen. Muted checks are only counted. */
export function formatHealthSummary(
  { checks }: HealthReport,
  { paint = plain, width, maxLines }: SummaryOptions,
): string[] {
  const relevant = sortChecks(checks).filter(({ isMuted }) => !isMuted);
  const shown = relevant.slice(0, relevant.length > maxLines ? maxLines - 1 : maxLines);
  const lines = shown.map(({ summary, code, severity }) =>
    paint(HEALTH_STYLE[severity], truncate(`${sanitize(code)}: ${sanitize(summary)}`, width)),
  );
  const more = relevant.length - shown.length;
  const muted = checks.length - relevant.length;
  const rest = [...(more > 0 ? [`${more} more`] : []), ...(muted > 0 ? [`${muted} muted`] : [])];
  return rest.length === 0 ? lines : [...lines, `${rest.join(", ")}; see kelp health`];
}

function formatCheck({ code, summary, severity, isMuted }: HealthCheck, paint: Paint): string {
  const prefix = isMuted ? "(muted) " : "";
  const style = isMuted ? "faint" : HEALTH_STYLE[severity];
  return `${prefix}${paint(style, sanitize(code))}: ${sanitize(summary)}`;
}

function formatDetails({ details, explanation, command }: HealthCheck): string[] {
  return [
    ...wrapText(explanation, PROSE_WIDTH),
    ...details.flatMap((detail) =>
      wrapText(detail, PROSE_WIDTH).map((line, at) => `${at === 0 ? "-" : " "} ${line}`),
    ),
    // Do not suggest the command that is printing this.
    ...(command === "kelp health --detail" ? [] : [`> ${command}`]),
  ].map((line) => `    ${sanitize(line)}\n`);
}

/** Sorts errors first, then warnings, then muted checks. */
export function sortChecks(checks: readonly HealthCheck[]): HealthCheck[] {
  const rank = ({ isMuted, severity }: HealthCheck): number =>
    isMuted ? 2 : severity === "HEALTH_ERR" ? 0 : 1;
  return checks.toSorted((left, right) => rank(left) - rank(right));
}

function mutedSuffix(checks: readonly HealthCheck[]): string {
  const muted = checks.filter(({ isMuted }) => isMuted).length;
  return muted === 0 ? "" : ` (${muted} muted)`;
}
