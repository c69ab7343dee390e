/** The text that `kelp test` prints about faults and what they broke. */
import { stripVTControlCharacters } from "node:util";
import type { Exit } from "../../../agent/testing/child.ts";
import {
  type Exploration,
  type Finding,
  findFaulted,
  type Run,
} from "../../../agent/testing/explore/explore.ts";
import type { Trial } from "../../../agent/testing/explore/trials.ts";
import type { FaultType, LoggedRequest } from "../../../agent/testing/fault-types.ts";
import { formatQuantity, sanitize, shellQuote, truncate } from "../../../cluster/base/format.ts";
import { formatInvocation, readInvocation } from "../../output/invocation.ts";
import { wrapText } from "../../output/text.ts";
import type { Flags } from "./flags.ts";

const WIDTH = 80;
const REQUESTS_BEFORE = 3;
const REQUESTS_AFTER = 5;
const OUTPUT_LINES = 6;
const MAX_OUTPUT_WIDTH = 150;
const MAX_LISTED_TRIALS = 50;

const CLIENT_SAW: Readonly<Record<FaultType, string>> = {
  "slow-down": "got a 503",
  "internal-error": "got a 500",
  "embedded-error": "got a 200 with an error in its body",
  conflict: "got a 409",
  delay: "had to wait",
  "truncate-body": "saw the connection close in the middle of the response",
  "drop-response": "saw the connection close without a response",
  "error-after-write": "got a 500",
  "late-write": "saw the connection close without a response",
};

interface Invocation {
  readonly flags: Flags;
  readonly command: readonly string[];
}

/** The syntax of --fault. */
export function formatTrial({ type, operation, ordinal }: Trial): string {
  return `${type}:${operation}:${ordinal}`;
}

/** Giving up is acceptable only if a check has shown that the data is still right. */
export function hasProblems(exploration: Exploration, hasCheck: boolean): boolean {
  const { findings, unconfirmed, missed, failedCleanRun, triedCount } = exploration;
  if (failedCleanRun !== undefined || unconfirmed.length > 0) return true;
  if (missed.length === triedCount) return true;
  return findings.some(({ verdict }) => verdict !== "gave up" || !hasCheck);
}

export function formatFinding({ verdict, trial, run }: Finding, invocation: Invocation): string {
  const title = nameVerdict(verdict, run.check !== undefined);
  return [
    `\n${title} after ${formatTrial(trial)}\n`,
    formatFault(run, trial),
    "\n",
    formatExits(run),
    `\n  Replay it:\n    ${formatReplay(trial, invocation)}\n`,
  ].join("");
}

function nameVerdict(verdict: Finding["verdict"], hasCheck: boolean): string {
  return verdict === "gave up" && !hasCheck ? "FAILED" : verdict.toUpperCase();
}

/** Describes the request that a fault affected, with the requests around it. */
export function formatFault(run: Run, trial: Trial): string {
  const { requests } = run;
  const faulted = findFaulted(run, trial);
  if (faulted === undefined) return `kelp: the fault ${formatTrial(trial)} affected no request\n`;
  const index = requests.indexOf(faulted);
  const shown = requests.slice(Math.max(index - REQUESTS_BEFORE, 0), index + 1 + REQUESTS_AFTER);
  const nameWidth = Math.max(...shown.map((request) => nameRequest(request).length));
  const lines = shown.map((request) => formatRequest(request, nameWidth));
  const sentence = explainFault(trial.type, faulted, requests.slice(index + 1));
  return `\n${lines.join("")}\n${formatParagraph(sentence, "  ")}`;
}

function nameRequest({ operation, ordinal }: LoggedRequest): string {
  return `${operation} ${ordinal}`;
}

function formatRequest(request: LoggedRequest, nameWidth: number): string {
  const { bucket = "", key, isConditional, status = "---", fault } = request;
  const start = `${fault ? ">" : " "} ${status}  ${nameRequest(request).padEnd(nameWidth)}  `;
  const notes = [isConditional && "conditional", fault === "late-write" && "late"].filter(Boolean);
  const end = notes.length > 0 ? ` (${notes.join(", ")})` : "";
  const target = sanitize(key === undefined ? bucket : `${bucket}/${key}`);
  return `  ${start}${cutMiddle(target, WIDTH - 2 - start.length - end.length)}${end}\n`;
}

/** Keys often differ only at their end. */
function cutMiddle(text: string, width: number): string {
  if (text.length <= width) return text;
  const endLength = Math.floor(width / 2);
  return `${text.slice(0, Math.max(width - endLength - 3, 0))}...${text.slice(-endLength)}`;
}

function explainFault(
  type: FaultType,
  faulted: LoggedRequest,
  later: readonly LoggedRequest[],
): string {
  const { operation, bucket, key, status } = faulted;
  const when = type === "late-write" ? " later, after the client had moved on" : "";
  const server =
    status === undefined
      ? "did not execute the request"
      : `executed the request${when} (${status})`;
  const next = later.find(
    (request) =>
      request.operation === operation && request.bucket === bucket && request.key === key,
  );
  const retry =
    next === undefined
      ? "The client did not repeat it."
      : `The next ${operation} for the same ${key === undefined ? "bucket" : "key"} got ${next.status ?? "no response"}.`;
  return `The client ${CLIENT_SAW[type]}, and the server ${server}. ${retry}`;
}

export function formatExits({ command, check }: Run): string {
  const parts = [
    command.status === 0
      ? "  The command reported success.\n"
      : formatFailure("The command", command),
  ];
  if (check !== undefined)
    parts.push(check.status === 0 ? "  The check passed.\n" : formatFailure("The check", check));
  return parts.join("");
}

export function formatFailure(subject: string, { status, isTimedOut, output }: Exit): string {
  const result = isTimedOut ? "hung, and was killed" : `failed with status ${status}`;
  const lines = stripVTControlCharacters(output)
    .split("\n")
    .filter((line) => line.trim() !== "");
  const tail = lines
    .slice(-OUTPUT_LINES)
    .map((line) => `    | ${truncate(sanitize(line), MAX_OUTPUT_WIDTH)}\n`);
  return `  ${subject} ${result}${tail.length > 0 ? ":" : "."}\n${tail.join("")}`;
}

function formatReplay(trial: Trial, { flags, command }: Invocation): string {
  const repeated = [
    "bucket",
    "fixtures",
    "region",
    "behavior",
    "listen",
    "port",
    "reset",
    "check",
  ] as const;
  const options = repeated.flatMap((name) =>
    [flags[name] ?? []].flat().flatMap((value) => [`--${name}`, `${value}`]),
  );
  const words = ["test", "--fault", formatTrial(trial), ...options, "--", ...command];
  return `${formatInvocation(readInvocation())} ${words.map(shellQuote).join(" ")}`;
}

export function formatSummary(exploration: Exploration, hasCheck: boolean): string {
  const { findings, unconfirmed, missed, triedCount, plannedCount } = exploration;
  const groups: [string, readonly Trial[]][] = [];
  const titles = {
    "wrong data": "Wrong data",
    hung: "Hung",
    "gave up": hasCheck ? "Gave up, and the check passed" : "Failed",
  };
  for (const [verdict, title] of Object.entries(titles)) {
    const found = findings.filter((finding) => finding.verdict === verdict);
    groups.push([title, found.map(({ trial }) => trial)]);
    groups.push([`${title} (similar, and not repeated)`, found.flatMap(({ similar }) => similar)]);
  }
  groups.push(["Flaky, because the failure did not repeat", unconfirmed]);
  groups.push(["Not tested, because the fault had no effect", missed]);

  const parts = [`\nTried ${triedCount} of ${formatQuantity(plannedCount, "fault")}.\n`];
  for (const [title, trials] of groups)
    if (trials.length > 0) parts.push(`${title}: ${trials.length}\n`, formatTrials(trials));
  return [...parts, ...formatConclusion(exploration, hasCheck)].join("");
}

function formatConclusion(exploration: Exploration, hasCheck: boolean): string[] {
  const { findings, unconfirmed, missed, failedCleanRun, triedCount, plannedCount } = exploration;
  if (failedCleanRun !== undefined) {
    const text =
      "The command is flaky: a run without a fault failed, so distrust any finding above. " +
      "If it keeps local state, restore that with --reset.";
    return [formatParagraph(text), formatExits(failedCleanRun)];
  }
  const lines: string[] = [];
  if (missed.length === triedCount) lines.push("No fault had any effect, so nothing was tested.");
  else if (findings.length + unconfirmed.length === 0)
    lines.push("None of them broke the command.");
  if (missed.length > 0) lines.push("If the command keeps local state, restore that with --reset.");
  if (triedCount < plannedCount) lines.push("Raise --budget to try the other faults.");
  if (!hasCheck)
    lines.push("Only the exit status was checked. Add --check to verify the data too.");
  return lines.map((line) => `${line}\n`);
}

function formatTrials(trials: readonly Trial[]): string {
  const names = trials.slice(0, MAX_LISTED_TRIALS).map(formatTrial);
  const rest = trials.length - names.length;
  return formatParagraph(`${names.join(" ")}${rest > 0 ? ` and ${rest} more` : ""}`, "  ");
}

function formatParagraph(text: string, indent = ""): string {
  const lines = wrapText(text, WIDTH - indent.length);
  return lines.map((line) => `${indent}${line}\n`).join("");
}
