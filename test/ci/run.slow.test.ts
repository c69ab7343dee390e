/** .ci/run in a tiny checkout, with stand-ins for the stages. */
import { execFileSync, spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { dirname, join, resolve } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";

const root = useTemporaryDirectory(beforeEach);
const [A, B] = ["test/a.cluster.test.ts", "test/b.long.test.ts"];
const hasGit = spawnSync("git", ["--version"]).status === 0;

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
    "node_modules/.installed-lock.json",
  ])
    write(path);
  write(".ci/durations.tsv", "fuzz\t9999\tguess\nlint\t9\tguess\nremoved\t5\n");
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
  const steps = [...stdout.matchAll(/^(\w+) +\w+ +\d+ s +(ok|FAILED)/gm)].map(
    ([, stage, result]) => `${stage} ${result}`,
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
      stage_cluster() { [[ $* == ${A} ]]; echo '${JSON.stringify(report)}' >$REPORT; }`;
    expect(runCi(["lint", "test/a"], stages)).toMatchObject({
      steps: ["build ok", "lint FAILED", "cluster ok"],
      summary: "2 passed, 1 failed, 1 skipped",
      status: 1,
    });
  });

  test("runs only the gate and one batch after the deadline", () => {
    const { status, steps } = runCi([], "", 31);
    expect([status, steps.slice(0, -1)]).toEqual([0, runCi(["gate"]).steps]);
  });

  test("runs only the gate if no batch can finish, and lists the rest for another run", () => {
    const gate = runCi(["gate"]).steps;
    const { stdout, status, steps } = runCi([], "", 70);
    expect([status, steps]).toEqual([0, gate]);
    expect(stdout).toMatch(/^cluster +1 of 1$/m);
    const rest = runCi(read(".ci/out/left-out").trim().split("\n"), "", 70).steps;
    expect([...new Set(rest)].join()).toBe(
      "build ok,cluster ok,long ok,workflows ok,fuzz ok,damage ok,chaos ok,power ok,mutants ok",
    );
  });

  test("leaves out only a suite that cannot finish", () => {
    expect(runCi([]).status).toBe(0);
    expect(read(".ci/out/left-out")).toBe("fuzz\n");
  });

  test("runs one shard of a full run with KELP_LONG", () => {
    const { steps } = runCi(
      ["full", "--shard", "2/2", "fuzz", "long"],
      "stage_long() { printenv KELP_LONG; }",
    );
    expect(steps).toEqual(["build ok", "long ok"]);
  });

  test.each(["lint secnod", "full --shard 3/2"])("refuses %j", (line) => {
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
    expect(runCi(["gate"], stages)).toMatchObject({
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

  test.runIf(hasGit)(
    "finds changes in the history, but not in the first commit of a shallow clone",
    () => {
      const git = (...args: string[]) =>
        execFileSync("git", ["-c", "user.name=a", "-c", "user.email=a@b", ...args], {
          cwd: root,
          encoding: "utf8",
          stdio: "pipe",
          env: { ...process.env, GIT_CONFIG_GLOBAL: "/dev/null" },
        });
      git("init");
      for (const text of ["first", "second"]) {
        for (const path of [A, B]) write(path, text);
        git("add", "test");
        git("commit", "-m", text);
      }
      const head = git("rev-parse", "HEAD");
      const { stdout, steps } = runCi(["plan"]);
      expect(steps).toEqual([]);
      expect(stdout).toContain(head.trim());
      // At most one of the two files can be in the rotation's first batch.
      expect(stdout).toMatch(/^(cluster|long) +changed/m);
      expect(runCi(["plan"]).stdout).toBe(stdout);
      const withoutChanges = runCi(["plan", "--since", "HEAD"]).stdout;
      expect(withoutChanges).not.toMatch(/^\w+ +changed/m);
      write(".git/shallow", head);
      expect(runCi(["plan"]).stdout).toBe(withoutChanges);
    },
  );
});
