import { existsSync } from "node:fs";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { LAYER } from "../../../agent/layout/daemons.ts";
import { Supervisor } from "../../../agent/supervisor/supervisor.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

/** A stub daemon that prints its PID and exits on SIGTERM or disconnect. */
const PROGRAM = `
  process.on("disconnect", () => process.exit());
  process.on("SIGTERM", () => { console.error("closing"); process.exit(); });
  console.log(process.argv[1] + " " + process.pid);`;

const directory = useTemporaryDirectory(beforeEach);
let output: string[];
let supervisor: Supervisor;
beforeEach(() => {
  output = [];
  supervisor = new Supervisor({
    program: [process.execPath, "-e", PROGRAM],
    logDirectory: join(directory, "log"),
    clock: realClock,
    notify: (text) => output.push(text),
  });
});
afterEach(() => supervisor.close());

const DAEMON = { name: "osd.0", layer: 1, args: ["hello"] };

async function pidOf(name: string): Promise<number> {
  return Number((await supervisor.waitUntilReady(name)).split(" ")[1]);
}

const logText = (): Promise<string> => readFile(join(directory, "log", "osd.0.log"), "utf8");

/** Returns the exit records in the daemon's log. */
async function exitRecords(): Promise<unknown[]> {
  const lines = (await logText()).split("\n").filter((line) => line.startsWith("{"));
  return lines.map((line) => JSON.parse(line));
}

test("restarts a crashed daemon but not one killed through the supervisor", async () => {
  supervisor.run(DAEMON);
  const first = await pidOf("osd.0");
  expect(supervisor.pidOf("osd.0")).toBe(first);
  process.kill(first, "SIGKILL");
  await expect.poll(() => output).toEqual(["osd.0 exited with SIGKILL; restarting"]);
  const second = await pidOf("osd.0");
  expect(second).not.toBe(first);
  await supervisor.kill("osd.0");
  expect(() => process.kill(second, 0)).toThrow(/ESRCH/);
  expect(supervisor.isRunning("osd.0")).toBe(false);
  expect(supervisor.pidOf("osd.0")).toBeUndefined();
  supervisor.run(DAEMON);
  expect(await supervisor.waitUntilReady("osd.0")).toMatch(/^hello \d+$/);
  expect(output).toHaveLength(1);
  const exit = { name: "osd.0", time: expect.any(String), msg: "exited with SIGKILL" };
  expect(await exitRecords()).toMatchObject([
    { ...exit, pid: first },
    { ...exit, pid: second },
  ]);
});

test("restarts a daemon after the log directory was deleted", async () => {
  supervisor.run(DAEMON);
  const first = await pidOf("osd.0");
  await rm(join(directory, "log"), { recursive: true });
  process.kill(first, "SIGKILL");
  await expect.poll(() => output).toHaveLength(1);
  process.kill(await pidOf("osd.0"), "SIGTERM");
  await expect.poll(logText).toMatch(/^closing\n/);
});

test("stop shuts a daemon down gracefully and does not restart it", async () => {
  supervisor.run(DAEMON);
  await pidOf("osd.0");
  await supervisor.stop("osd.0");
  expect(supervisor.isRunning("osd.0")).toBe(false);
  expect(await logText()).toMatch(/^closing\n.*"exited with exit code 0"/);
  expect(output).toEqual([]);
});

test("close stops all daemons and captures their final log output", async () => {
  supervisor.run(DAEMON);
  const pid = await pidOf("osd.0");
  await supervisor.close();
  expect(() => process.kill(pid, 0)).toThrow(/ESRCH/);
  expect(await logText()).toMatch(/^closing\n/);
  expect(existsSync(join(directory, "log", "osd.0.log.1"))).toBe(false);
});

test("reports the exit reason of a daemon that fails before it is ready", async () => {
  supervisor.run(DAEMON);
  expect(await supervisor.waitForStartup("osd.0")).toBeUndefined();
  const broken = new Supervisor({
    program: [process.execPath, "-e", "process.exit(7)"],
    logDirectory: join(directory, "log"),
    clock: realClock,
    notify: () => {},
  });
  broken.run(DAEMON);
  expect(await broken.waitForStartup("osd.0")).toMatch(/^exit code 7 \(.*osd\.0\.log\)$/);
  await broken.close();
});

test("limits the young generation of monitors only", async () => {
  const script = `${PROGRAM}\nconsole.error(process.env.NODE_OPTIONS);`;
  await supervisor.close();
  supervisor = new Supervisor({
    program: [process.execPath, "-e", script],
    logDirectory: join(directory, "log"),
    clock: realClock,
    notify: () => {},
  });
  supervisor.run({ ...DAEMON, name: "mon.1", layer: LAYER.monitor });
  supervisor.run(DAEMON);
  await Promise.all([pidOf("mon.1"), pidOf("osd.0")]);
  await supervisor.close();
  expect(await readFile(join(directory, "log", "mon.1.log"), "utf8")).toContain(
    "--max-semi-space-size=16",
  );
  expect(await logText()).toContain("--v8-pool-size");
  expect(await logText()).not.toContain("--max-semi-space-size=16");
});

test("waitForStartup gives up after the given number of attempts", async () => {
  supervisor.run({ ...DAEMON, args: ["--no-such-option"] });
  expect(await supervisor.waitForStartup("osd.0", 2)).toContain("exit code 9");
  expect(await exitRecords()).toHaveLength(2);
});
