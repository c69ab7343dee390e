import { expect, test } from "vitest";
import { formatTotals } from "./output.ts";
import { listResults, TIMED_OUT } from "./results.ts";
import type { Suite } from "./suites.ts";

const file = (status: string, ...tests: string[]) => ({
  name: "a.test.ts",
  status,
  assertionResults: tests.map((each) => ({ status: each, fullName: "works" })),
});
const report = (...testResults: unknown[]) => JSON.stringify({ success: true, testResults });
const PASSED = file("passed", "passed");
const SKIPPED = file("passed", "skipped", "todo");

function count(text: string | undefined, status = 0, overrides: Partial<Suite> = {}): string {
  const suite: Suite = {
    name: "a",
    stage: { name: "a", run: "release" },
    args: [],
    seconds: 1,
    ...overrides,
  };
  return formatTotals(listResults({ ...suite, suites: [suite] }, status, text));
}

test("counts the tests of a report, and a step without one as one test", () => {
  expect(count(report(PASSED, PASSED, SKIPPED))).toBe("2 passed, 0 failed, 2 skipped");
  expect(count(report(SKIPPED))).toBe("0 passed, 0 failed, 2 skipped");
  expect(count(undefined)).toBe("1 passed, 0 failed, 0 skipped");
  expect(count(undefined, 77)).toBe("0 passed, 0 failed, 1 skipped");
});

test.each<[string, ...Parameters<typeof count>]>([
  ["a failed test", report(file("failed", "failed")), 1],
  ["a test that never finished", report(file("passed", "pending"))],
  ["a file that did not load", report(PASSED, file("failed"))],
  ["a file that did not run", report(PASSED), 0, { testFile: "b.test.ts" }],
  ["a CI stage that skipped everything", report(SKIPPED), 0, { stage: { name: "a", run: "ci" } }],
  ["a report without tests", report()],
  ["a truncated report", report(PASSED).slice(0, -9)],
  ["a failure after the tests", report(PASSED), 1],
  ["a CI stage that exits as skipped", undefined, 77, { stage: { name: "a", run: "ci" } }],
  ["a timeout", undefined, TIMED_OUT],
])("counts %s as a failure", (_, ...args) => {
  expect(count(...args)).toContain(" 1 failed");
});
