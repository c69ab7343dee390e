/**
 * Turns a step's exit status and Vitest report into test results. Without a report, the step counts
 * as one test. A broken run must never look like a good one, so these are failures too: a file that
 * did not load or run, an empty or unreadable report, and a step that failed although no test did.
 */
import { relative } from "node:path";
import type { JsonTestResult, JsonTestResults } from "vitest/node";
import type { Step } from "./plan.ts";

export interface Result {
  readonly outcome: "passed" | "failed" | "skipped";
  readonly name: string;
  readonly message?: string | undefined;
}

/** Any other status, including "pending", is a failure. */
const OUTCOMES: Record<string, Result["outcome"]> = {
  passed: "passed",
  skipped: "skipped",
  todo: "skipped",
};
/** The exit status of timeout(1). */
export const TIMED_OUT = 124;
/** The exit status of a campaign that this machine cannot run, as in Automake. */
export const SKIPPED = 77;

export function selectResults(results: readonly Result[], outcome: Result["outcome"]): Result[] {
  return results.filter((result) => result.outcome === outcome);
}

export function listResults(step: Step, status: number, report: string | undefined): Result[] {
  const results = report === undefined ? [] : listReportResults(step, report);
  if (status === TIMED_OUT) return [...results, { outcome: "failed", name: "out of time" }];
  if (status === SKIPPED && report === undefined && step.stage.run !== "ci")
    return [{ outcome: "skipped", name: step.stage.name }];
  if (status !== 0) return withFailure(results, `exit status ${status}`);
  return report === undefined ? [{ outcome: "passed", name: step.stage.name }] : results;
}

function listReportResults({ stage, suites }: Step, text: string): Result[] {
  const { success, testResults = [] } = parseReport(text);
  const results = testResults.flatMap(listFileResults);
  // A small step may consist of tests that are skipped because they need root.
  const proof = stage.run === "ci" ? selectResults(results, "passed") : results;
  if (!success || proof.length === 0) return withFailure(results, "no successful test report");
  const reported = testResults.map(({ name }) => relative(".", name));
  const missing = suites.find(({ testFile }) => testFile && !reported.includes(testFile));
  return missing === undefined ? results : withFailure(results, `${missing.name} did not run`);
}

function parseReport(text: string): Partial<JsonTestResults> {
  try {
    return JSON.parse(text);
  } catch {
    return {};
  }
}

function listFileResults(file: JsonTestResult): Result[] {
  const path = relative(".", file.name);
  const results = file.assertionResults.map(({ status, fullName, failureMessages }) => ({
    outcome: OUTCOMES[status] ?? "failed",
    name: `${path} > ${fullName}`,
    message: failureMessages?.[0],
  }));
  // A file that failed without a failed test did not load, or failed in a hook.
  return file.status === "passed" ? results : withFailure(results, path, file.message);
}

function withFailure(results: Result[], name: string, message?: string): Result[] {
  if (selectResults(results, "failed").length > 0) return results;
  return [...results, { outcome: "failed", name, message }];
}
