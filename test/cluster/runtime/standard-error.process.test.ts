import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const FOREGROUND = join(process.cwd(), "build/cli/connect/foreground.js");

/** Starts a daemon that shares its standard error with a child, logs 4 MB and runs `ending`. */
function start(stderr: number | "pipe", ending: string) {
  const program = `
    import { spawnSync } from "node:child_process";
    import { runInForeground } from ${JSON.stringify(FOREGROUND)};
    process.stderr.on("error", () => {});
    await runInForeground({ name: "a", label: "a", level: "debug" }, async ({ log, fail }) => {
      spawnSync("true", { stdio: "inherit" });
      for (let count = 0; count < 1000; count++) log.info("x".repeat(4000), { count });
      console.log("serving");
      ${ending};
    }).catch(() => {
      process.stderr.write("x".repeat(5000));
      process.exitCode = 1;
    });`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program], {
    stdio: ["ignore", "pipe", stderr],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
}

function openBlockedPipe(): number {
  const path = join(temporaryDirectory(), "pipe");
  execFileSync("mkfifo", [path]);
  return openSync(path, "r+");
}

test.each([
  ["a full disk", "fail(new Error())", () => openSync("/dev/full", "w")],
  ["a blocked pipe", "fail(new Error())", openBlockedPipe],
  ["a blocked pipe", "throw new Error()", openBlockedPipe],
  ["a closed pipe", "fail(new Error())", () => "pipe" as const],
])("a daemon that logs to %s keeps running, and exits after %s", async (_, ending, open) => {
  const stderr = open();
  const child = start(stderr, ending);
  if (stderr === "pipe") child.stderr?.destroy();
  else closeSync(stderr);
  const [output, [code]] = await Promise.all([child.stdout?.toArray(), once(child, "exit")]);
  expect(output?.join("")).toBe("serving\n");
  expect(code).toBeGreaterThan(0);
});

test("a reader that resumes gets whole lines from a bounded buffer", async () => {
  const child = start("pipe", 'setInterval(() => log.info("y".repeat(4090)), 20)');
  await once(child.stdout ?? child, "data");
  let text = "";
  for await (const chunk of child.stderr ?? []) {
    text += chunk;
    if (text.includes("yyyy")) break;
  }
  const lines = text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line));
  expect(lines.length).toBeGreaterThan(250);
  expect(lines.length).toBeLessThan(1_000);
});
