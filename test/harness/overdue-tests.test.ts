import { expect, test } from "vitest";
import type { TestModule } from "vitest/node";
import { OverdueTests } from "./overdue-tests.ts";

test("reports only slow files, with their last finished test", () => {
  const printed: string[] = [];
  let nowMs = 0;
  const overdue = new OverdueTests(
    (line) => printed.push(line),
    () => nowMs,
  );
  const [ended, stuck, silent] = ["ended", "stuck", "silent"].map(
    (relativeModuleId) => ({ relativeModuleId }) as TestModule,
  ) as [TestModule, TestModule, TestModule];
  for (const module of [ended, stuck, silent]) overdue.onTestModuleQueued(module);
  overdue.onTestCaseResult({ module: stuck, fullName: "a > b" });
  nowMs = 299_999;
  overdue.report();
  overdue.onTestModuleEnd(ended);
  nowMs = 360_000;
  expect(printed).toEqual([]);
  overdue.report();
  expect(printed).toEqual([
    'stuck has been running for 6 min; after "a > b"',
    "silent has been running for 6 min; no test has ended",
  ]);
});
