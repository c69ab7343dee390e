/** .ci/run in a tiny checkout, with stand-ins for the stages. */
import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { dirname, join, resolve } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";

const root = useTemporaryDirectory(beforeEach);
const [A, B] = ["test/a.process.test.ts", "test/b.process.test.ts"];

function write(path: string, text = ""): void {
  fs.mkdirSync(dirname(join(root, path)), { recursive: true });
  fs.writeFileSync(join(root, path), text);
}

const read = (path: string) => fs.readFileSync(join(root, path), "utf8");

beforeEach(() => {
  for (const path of [
    A,
    B,
    "deploy/build/main.mjs",
    "package-lock.json",
    "test/slow-files.txt",
    "node_modules/.installed-lock.json",
  ])
    write(path);
  write(".ci/durations.tsv", "fuzz\t9999\tguess\nlint\t9\tguess\nremoved\t5\n");
  write(".ci/long-files.txt", B);
  fs.cpSync(".ci/run", join(root, ".ci/run"));
  fs.symlinkSync(resolve("build"), join(root, "build"));
});

/** Stages that `stages` does not define succeed. The run starts at the age `startMinutes`. */
function runCi(args: readonly string[], stages = "", startMinutes = 0) {
  write(".ci/stages.sh", `command_not_found_handle() { true; }; ${stages}`);
  const env = { ...process.env, SECONDS: `${startMinutes * 60}` };
  const { stdout, status } = spawnSync("bash", [join(root, ".ci/run"), ...args], {
    encoding: "utf8",
    env,
  });
  const steps = [...stdout.matchAll(/^(ok|FAILED) +(\w+) +\d+ s/gm)].map(
    ([, result, stage]) => `${stage} ${result}`,
  );
  return { stdout, status, steps, summary: stdout.trimEnd().split("\n").at(-1) };
}

// The runner needs GNU timeout.
describe.runIf(process.platform === "linux")(".ci/run", () => {
  test("ends a stage at its first failed command, continues, and adds up the reports", () => {
    const assertionResults = [{ status: "passed" }, { status: "skipped" }];
    const report = {
      success: true,
      testResults: [{ name: A, status: "passed", assertionResults }],
    };
    const stages = `stage_lint() { false; true; }
      stage_process() { [[ $* == ${A} ]]; echo '${JSON.stringify(report)}' >$REPORT; }`;
    expect(runCi(["lint", "test/a"], stages)).toMatchObject({
      steps: ["build ok", "lint FAILED", "process ok"],
      summary: "2 passed, 1 failed, 1 skipped",
      status: 1,
    });
  });

  test("runs the same stages however late it is, and omits the long files", () => {
    const stages = ["build", "lint", "unit", "simulations", "process"].map((name) => `${name} ok`);
    expect(runCi([])).toMatchObject({ status: 0, steps: stages });
    expect(runCi([], "", 70)).toMatchObject({ status: 0, steps: stages });
    expect(runCi(["release"]).steps).toContain("long ok");
  });

  test("sets KELP_LONG only in a full run", () => {
    const stages = "stage_long() { printenv KELP_LONG; }";
    expect(runCi(["full", "long"], stages).steps).toEqual(["build ok", "long ok"]);
    expect(runCi(["long"], stages).steps).toEqual(["build ok", "long FAILED"]);
  });

  test.each(["lint secnod", "--unknown"])("refuses %j", (line) => {
    expect(runCi(line.split(" "))).toMatchObject({
      status: 2,
      summary: "0 passed, 1 failed, 0 skipped",
    });
  });

  test("fails if the runner does not build", () => {
    write("deploy/build/main.mjs", "process.exit(1)");
    expect(runCi([])).toMatchObject({ status: 1, summary: "0 passed, 1 failed, 0 skipped" });
  });

  test("ends a build that hangs, and runs nothing after it", () => {
    expect(runCi([], "stage_build() { exec sleep 60; }", 86.95)).toMatchObject({
      steps: ["build FAILED"],
      stdout: expect.stringContaining("out of time"),
      status: 1,
    });
  });

  test("fails if it is interrupted", () => {
    const stages = `stage_lint() { kill $(cut -d' ' -f4 /proc/$PPID/stat); exec sleep 60; }`;
    expect(runCi([], stages)).toMatchObject({
      steps: ["build ok", "lint FAILED"],
      status: 1,
    });
  });

  test("records the durations of the suites that passed in earlier runs", () => {
    runCi(["fuzz"]);
    runCi(["lint"], "stage_lint() { false; }");
    runCi(["record"]);
    expect(read(".ci/durations.tsv")).toMatch(/^fuzz\t\d{1,2}\nlint\t9\tguess\n$/);
  });
});
