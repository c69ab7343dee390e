/** Formats plans and results as lines of text. */
import type { Step } from "./plan.ts";
import { type Result, selectResults } from "./results.ts";
import type { FinishedStep } from "./runner.ts";
import type { Suite } from "./suites.ts";

const MAX_MESSAGES = 5;
const MAX_MESSAGE_LENGTH = 1_000;

function formatHeading({ stage, reason }: Step, seconds: number): string {
  return `${stage.name.padEnd(13)}${reason.padEnd(10)}${seconds.toFixed(0).padStart(5)} s`;
}

/** Abbreviates names with braces, as in "test/osd/{crashes,erasure}.cluster", for use in a shell. */
function formatNames(suites: readonly Suite[]): string[] {
  const groups = new Map<string, string[]>();
  for (const name of suites.map((suite) => suite.name.replace(/\.test\.ts$/, "")).sort()) {
    const [, folder = "", stem = "", suffix = ""] =
      /^([^/]*\/[^/]*\/)?([^.]*)(.*)/.exec(name) ?? [];
    const pattern = `${folder}*${suffix}`;
    groups.set(pattern, [...(groups.get(pattern) ?? []), stem]);
  }
  return [...groups].map(([pattern, stems]) =>
    pattern.replace("*", stems.length > 1 ? `{${stems}}` : `${stems}`),
  );
}

export function formatStep(step: Step): string {
  const names = step.reason === "gate" ? [] : formatNames(step.suites);
  return [formatHeading(step, step.seconds), ...names].join(" ");
}

/** Returns one line for each stage that has suites in `leftOut`. */
export function formatLeftOut(all: readonly Suite[], leftOut: readonly Suite[]): string[] {
  return [...new Set(leftOut.map(({ stage }) => stage.name))].sort().map((name) => {
    const total = all.filter(({ stage }) => stage.name === name).length;
    const suites = leftOut.filter(({ stage }) => stage.name === name);
    const names =
      suites.length < total ? formatNames(suites.filter(({ testFile }) => testFile)) : [];
    return [`${name.padEnd(13)}${suites.length} of ${total}`, ...names].join(" ");
  });
}

export function formatFinishedStep({ step, seconds, results }: FinishedStep): string[] {
  const failures = selectResults(results, "failed");
  if (failures.length === 0) return [`${formatHeading(step, seconds)}  ok`];
  // The step's own output is far above the summary.
  const details = failures.flatMap(({ name, message }, index) =>
    message && index < MAX_MESSAGES
      ? [`    ${name}`, message.slice(0, MAX_MESSAGE_LENGTH).replace(/^/gm, "    | ")]
      : [`    ${name}`],
  );
  return [
    [`${formatHeading(step, seconds)}  FAILED`, ...formatNames(step.suites)].join(" "),
    ...details,
  ];
}

export function formatTotals(results: readonly Result[]): string {
  const outcomes = ["passed", "failed", "skipped"] as const;
  return outcomes.map((each) => `${selectResults(results, each).length} ${each}`).join(", ");
}
