/** The runner in .ci, with stand-ins for the stages. */

import { spawnSync } from "node:child_process";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { temporaryDirectory } from "./harness/temporary-directory.ts";

const file = (status: string, ...tests: string[]) => ({
  name: "a.test.ts",
  status,
  assertionResults: tests.map((each) => ({ status: each, fullName: "works" })),
});
const report = (...testResults: unknown[]) => JSON.stringify({ success: true, testResults });
const PASSED = file("passed", "passed");

/** Runs .ci/run with `gate` and `other` as the bodies of its two stages, "first" and "second". */
function runCi(args: readonly string[], gate: string, other: string, overrides = "") {
  const directory = join(temporaryDirectory(), ".ci");
  for (const name of ["run", "count.mjs"]) cpSync(join(".ci", name), join(directory, name));
  const stages = `GATE=(first); STAGES=(first second); MAX_STAGE_SECONDS=60; MAX_RUN_SECONDS=60
    stage_build() { true; }; stage_first() { ${gate}; }; stage_second() { ${other}; }; ${overrides}`;
  writeFileSync(join(directory, "stages.sh"), stages);
  const { stdout, status } = spawnSync(join(directory, "run"), args, { encoding: "utf8" });
  const results = [...stdout.matchAll(/^(\w+) +\d+ s +(\w+)$/gm)].map(
    ([, stage, result]) => `${stage} ${result}`,
  );
  return { stdout, status, results, summary: stdout.trimEnd().split("\n").at(-1) };
}

const writeReport = (text: string): string => `echo '${text}' >.ci/out/$STAGE.vitest.json`;

// The runner needs GNU timeout.
describe.runIf(process.platform === "linux")(".ci/run", () => {
  test("adds up the reports of all stages", () => {
    const second = report(PASSED, PASSED, file("passed", "skipped", "todo"));
    expect(runCi([], writeReport(report(PASSED)), writeReport(second))).toMatchObject({
      summary: "4 passed, 0 failed, 2 skipped",
      status: 0,
    });
  });

  test.each([
    ["a failed test", writeReport(report(file("failed", "failed")))],
    ["a test that never finished", writeReport(report(file("passed", "pending")))],
    ["a file that did not load", writeReport(report(file("failed")))],
    ["a report without tests", writeReport(report())],
    ["a truncated report", writeReport(report(PASSED).slice(0, -9))],
    ["a failed command that is not the last", "false; true"],
  ])("counts %s as a failure, and continues", (_, gate) => {
    expect(runCi([], gate, "true")).toMatchObject({
      results: ["build ok", "first FAILED", "second ok"],
      summary: "2 passed, 1 failed, 0 skipped",
      status: 1,
    });
  });

  test.each([
    [["gate"], ["build ok", "first ok"], 0],
    [["second"], ["build ok", "second FAILED"], 1],
    [["full"], ["build ok", "first ok", "second ok"], 0],
    [["first", "secnod"], [], 2],
  ])("selects the stages for %j", (args, results, status) => {
    expect(runCi(args, "true", "$IS_FULL && printenv KELP_LONG")).toMatchObject({
      results,
      status,
    });
  });

  test.each([
    [[], 0],
    [["second"], 1],
    [["full"], 1],
  ])("tells the stages whether %j is the default run", (args, status) => {
    expect(runCi(args, "true", "$IS_DEFAULT_RUN")).toMatchObject({ status });
  });

  test("stops after a failed build", () => {
    expect(runCi([], "true", "true", "stage_build() { false; }")).toMatchObject({
      results: ["build FAILED"],
      status: 1,
    });
  });

  test("ends a run that hangs", () => {
    const { stdout, status } = runCi([], "sleep 60", "true", "MAX_RUN_SECONDS=1");
    expect([status, stdout]).toEqual([1, expect.stringContaining("out of time")]);
  });
});
