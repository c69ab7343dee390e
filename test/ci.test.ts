/** The summary line of .ci/run. */

import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { temporaryDirectory } from "./support/temporary-directory.ts";

const file = (status: string, ...tests: string[]) => ({
  status,
  assertionResults: tests.map((each) => ({ status: each })),
});
const report = (...testResults: unknown[]) => JSON.stringify({ success: true, testResults });
const PASSED = file("passed", "passed");

/** Runs .ci/count.mjs. An undefined report is a missing file. */
function summarize(status: number, reports: readonly (string | undefined)[]) {
  const directory = temporaryDirectory();
  const paths = reports.map((text, index) => {
    const path = join(directory, `${index}.json`);
    if (text !== undefined) writeFileSync(path, text);
    return path;
  });
  const run = spawnSync(process.execPath, [".ci/count.mjs", `${status}`, ...paths]);
  return { line: run.stdout.toString(), status: run.status };
}

test("adds up the reports of all tiers", () => {
  const reports = [report(PASSED), report(PASSED, file("passed", "skipped", "todo"))];
  expect(summarize(0, reports)).toEqual({ line: "2 passed, 0 failed, 2 skipped\n", status: 0 });
});

test.each([
  ["a failed test", 0, report(file("failed", "failed"))],
  ["a test that never finished", 0, report(file("passed", "pending"))],
  ["a file that did not load", 0, report(file("failed"))],
  ["an unsuccessful run without a failed test", 0, '{"success":false,"testResults":[]}'],
  ["a missing report", 0, undefined],
  ["a truncated report", 0, report(PASSED).slice(0, -9)],
  ["a failed step", 1, report()],
])("counts %s as a failure", (_, status, second) => {
  expect(summarize(status, [report(PASSED), second])).toEqual({
    line: "1 passed, 1 failed, 0 skipped\n",
    status: 1,
  });
});

test("counts a run without tests as a failure", () => {
  expect(summarize(0, [report()])).toEqual({ line: "0 passed, 1 failed, 0 skipped\n", status: 1 });
});
