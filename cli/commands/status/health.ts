/** Formats incidents and health checks for `kelp health`, `status` and `watch`. */

import { describeIncident, type Incident } from "../../../admin/view/incidents.ts";
import { sanitize, truncate } from "../../../cluster/base/format.ts";
import type { HealthCheck, HealthReport, HealthStatus } from "../../../cluster/message/query.ts";
import { type Paint, plain, type Style, wrapText } from "../../output/text.ts";

const PROSE_WIDTH = 74;
/** Longer lists of PGs would scroll the cause off the screen. The check's command lists them all. */
const MAX_PG_LINES = 3;

export const HEALTH_STYLE: Readonly<Record<HealthStatus, Style>> = {
  HEALTH_OK: "good",
  HEALTH_WARN: "warning",
  HEALTH_ERR: "bad",
};

export type Health = HealthReport & { readonly incidents: readonly Incident[] };

/** `detail` adds the checks. They come first, so that the incidents stay on the screen. */
export function formatHealth(
  { status, checks, incidents }: Health,
  { detail, paint = plain }: { readonly detail: boolean; readonly paint?: Paint },
): string[] {
  return [
    paint(HEALTH_STYLE[status], status),
    ...(detail ? checks.flatMap((check) => formatCheck(check, paint)) : []),
    ...incidents.flatMap((incident) => ["", ...formatIncident(incident, PROSE_WIDTH + 4, paint)]),
  ].map((line) => `${line}\n`);
}

/** Returns at most `maxLines` lines, with only the headlines if the incidents do not fit. */
export function summarizeIncidents(
  all: readonly Incident[],
  maxLines: number,
  width: number,
  paint: Paint,
): string[] {
  const blocks = all.map((incident) => formatIncident({ ...incident, details: [] }, width, paint));
  if (blocks.flat().length <= maxLines) return blocks.flat();
  const headlines = blocks.slice(0, Math.max(1, maxLines - 1)).map(([headline = ""]) => headline);
  const more = all.length > headlines.length ? `${all.length - headlines.length} more; ` : "";
  return [...headlines, `  ${more}see kelp health`].slice(0, maxLines);
}

function formatIncident(incident: Incident, width: number, paint: Paint): string[] {
  const { severity, command, isMuted, isExpected } = incident;
  const headline = truncate(sanitize(`${isMuted ? "(muted) " : ""}${incident.headline}`), width);
  if (isMuted) return [paint("faint", headline)];
  const body = describeIncident(incident).flatMap((text) => wrapText(text, width - 2));
  return [
    paint(isExpected ? "moving" : HEALTH_STYLE[severity], headline),
    ...[...body, ...(command ? [`> ${command}`] : [])].map((line) => `  ${sanitize(line)}`),
  ];
}

function formatCheck(check: HealthCheck, paint: Paint): string[] {
  const { code, summary, severity, isMuted, details, explanation, command } = check;
  const isLong = /^(?:PG|OBJECT)_/.test(code) && details.length > MAX_PG_LINES;
  const lines = [
    ...wrapText(explanation, PROSE_WIDTH),
    ...(isLong ? [...details.slice(0, MAX_PG_LINES), "..."] : details).flatMap((detail) =>
      wrapText(detail, PROSE_WIDTH).map((line, at) => `${at === 0 ? "-" : " "} ${line}`),
    ),
    // Do not suggest the command that is printing this.
    ...(command === "kelp health --detail" ? [] : [`> ${command}`]),
  ].map((line) => `    ${sanitize(line)}`);
  const name = paint(isMuted ? "faint" : HEALTH_STYLE[severity], sanitize(code));
  return [`${isMuted ? "(muted) " : ""}${name}: ${sanitize(summary)}`, ...lines];
}
