/** Formats plans and results as lines of text. */
import type { Step } from "./plan.ts";
import { type Result, selectResults } from "./results.ts";
import type { FinishedStep } from "./runner.ts";

const MAX_MESSAGES = 5;
const MAX_MESSAGE_LENGTH = 1_000;

export function formatStep(step: Step, seconds = step.seconds): string {
  const [first, ...others] = step.suites;
  const content = others.length > 0 ? `${step.suites.length} suites` : first?.name;
  const heading = `${step.stage.name.padEnd(13)}${seconds.toFixed(0).padStart(5)} s`;
  return content === undefined || content === step.stage.name ? heading : `${heading}  ${content}`;
}

export function formatFinishedStep({ step, seconds, results }: FinishedStep): string[] {
  const failures = selectResults(results, "failed");
  if (failures.length === 0) return [`ok      ${formatStep(step, seconds)}`];
  // The step's own output is far above the summary.
  const details = failures.flatMap(({ name, message }, index) =>
    message && index < MAX_MESSAGES
      ? [`    ${name}`, message.slice(0, MAX_MESSAGE_LENGTH).replace(/^/gm, "    | ")]
      : [`    ${name}`],
  );
  return [`FAILED  ${formatStep(step, seconds)}`, ...details];
}

export function formatTotals(results: readonly Result[]): string {
  const outcomes = ["passed", "failed", "skipped"] as const;
  return outcomes.map((each) => `${selectResults(results, each).length} ${each}`).join(", ");
}
