/**
 * node .ci/count.mjs DIRECTORY: prints each stage's result and time, every failure, and then
 * "N passed, N failed, N skipped". Exits with 1 if anything failed.
 *
 * DIRECTORY/stages has a line "STAGE EXIT_STATUS SECONDS" for each stage. A stage that runs Vitest
 * also has the report STAGE.vitest.json, and any other stage counts as one test. A broken run must
 * never look like a good one, so these also count as a failure: a test file that did not load, an
 * empty or unreadable report, and a stage that failed although none of its tests did.
 */
import { existsSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";

/** Any other status, including "pending", is a failure. */
const OUTCOMES = { passed: "passed", skipped: "skipped", todo: "skipped" };
/** The exit status of timeout(1). */
const TIMED_OUT = "124";
const MAX_MESSAGES = 5;
const MAX_MESSAGE_LENGTH = 1_000;

function readReport(path) {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch {
    return undefined;
  }
}

/** A file that failed without a failed test did not load, or failed in a hook. */
function listFileResults(file) {
  const path = relative(".", file.name);
  const results = file.assertionResults.map(({ status, fullName, failureMessages }) => ({
    outcome: OUTCOMES[status] ?? "failed",
    name: `${path} > ${fullName}`,
    message: failureMessages?.[0],
  }));
  return file.status === "passed" ? results : withFailure(results, path, file.message);
}

function listStageResults(reportPath, status) {
  let results = status === "0" ? [{ outcome: "passed" }] : [];
  let problem;
  if (existsSync(reportPath)) {
    const report = readReport(reportPath);
    results = report?.testResults.flatMap(listFileResults) ?? [];
    if (!report?.success || select(results, "passed").length === 0)
      problem = "no successful test report";
  }
  if (status !== "0") problem = status === TIMED_OUT ? "out of time" : `exit status ${status}`;
  return problem === undefined ? results : withFailure(results, problem);
}

function withFailure(results, name, message) {
  if (select(results, "failed").length > 0) return results;
  return [...results, { outcome: "failed", name, message }];
}

function select(results, outcome) {
  return results.filter((result) => result.outcome === outcome);
}

const print = (line) => process.stdout.write(`${line}\n`);
const directory = process.argv[2];
const all = [];
for (const line of readFileSync(join(directory, "stages"), "utf8").trim().split("\n")) {
  const [stage, status, seconds] = line.split(" ");
  const results = listStageResults(join(directory, `${stage}.vitest.json`), status);
  const failures = select(results, "failed");
  print(`${stage.padEnd(14)}${seconds.padStart(5)} s  ${failures.length > 0 ? "FAILED" : "ok"}`);
  for (const [index, { name, message }] of failures.entries()) {
    print(`    ${name}`);
    // The stage's own output is far above the summary.
    if (message && index < MAX_MESSAGES)
      print(message.slice(0, MAX_MESSAGE_LENGTH).replace(/^/gm, "    | "));
  }
  all.push(...results);
}
print(
  ["passed", "failed", "skipped"].map((each) => `${select(all, each).length} ${each}`).join(", "),
);
process.exitCode = select(all, "failed").length === 0 ? 0 : 1;
