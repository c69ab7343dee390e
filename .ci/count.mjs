/**
 * node .ci/count.mjs STATUS REPORT...: prints "N passed, N failed, N skipped" for vitest's JSON
 * reports and exits with 1 if anything failed. STATUS is the exit status of the CI steps.
 *
 * A broken run must never look like a good one, so these also count as a failure: a test file that
 * did not load, a missing or empty report, and a failed step other than a test.
 */
import { readFileSync } from "node:fs";

/** Any other status, including "pending", is a failure. */
const OUTCOMES = { passed: "passed", skipped: "skipped", todo: "skipped" };

function readReport(path) {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch (error) {
    process.stderr.write(`cannot read test report: ${error.message}\n`);
    return undefined;
  }
}

/** A file that failed without a failed test did not load, or failed in a hook. */
function listOutcomes(file) {
  const outcomes = file.assertionResults.map((test) => OUTCOMES[test.status] ?? "failed");
  const isBroken = file.status !== "passed" && !outcomes.includes("failed");
  return isBroken ? [...outcomes, "failed"] : outcomes;
}

const [status, ...paths] = process.argv.slice(2);
const reports = paths.map(readReport);
const outcomes = reports.flatMap((report) => report?.testResults ?? []).flatMap(listOutcomes);
const count = (outcome) => outcomes.filter((each) => each === outcome).length;
const succeeded =
  status === "0" && count("passed") > 0 && reports.every((report) => report?.success === true);
const failed = Math.max(count("failed"), succeeded ? 0 : 1);
process.stdout.write(`${count("passed")} passed, ${failed} failed, ${count("skipped")} skipped\n`);
process.exitCode = failed === 0 ? 0 : 1;
