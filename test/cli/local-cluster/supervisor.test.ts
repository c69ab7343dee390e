import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { Supervisor } from "../../../cli/local-cluster/supervisor.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";

/** Says its process id, and ends as daemons do. */
const PROGRAM = `
  process.on("disconnect", () => process.exit());
  process.on("SIGTERM", () => { console.error("closes"); process.exit(); });
  console.log(process.argv[1] + " " + process.pid);`;

let directory: string;
let told: string[];
let supervisor: Supervisor;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-supervisor-"));
  told = [];
  supervisor = new Supervisor({
    program: [process.execPath, "-e", PROGRAM],
    logDirectory: join(directory, "log"),
    clock: realClock,
    tell: (text) => told.push(text),
  });
});
afterEach(async () => {
  await supervisor.close();
  await rm(directory, { recursive: true });
});

const DAEMON = { name: "osd.0", layer: 1, words: ["hello"] };

async function pidOf(name: string): Promise<number> {
  return Number((await supervisor.serving(name)).split(" ")[1]);
}

const logText = (): Promise<string> => readFile(join(directory, "log", "osd.0.log"), "utf8");

/** What its log says of them. */
async function endings(): Promise<unknown[]> {
  const lines = (await logText()).split("\n").filter((line) => line.startsWith("{"));
  return lines.map((line) => JSON.parse(line));
}

test("a daemon that somebody ends starts again; one that was killed stays down", async () => {
  supervisor.run(DAEMON);
  const first = await pidOf("osd.0");
  expect(supervisor.pidOf("osd.0")).toBe(first);
  process.kill(first, "SIGKILL");
  await expect.poll(() => told).toEqual(["osd.0 ended by SIGKILL and starts again"]);
  const second = await pidOf("osd.0");
  expect(second).not.toBe(first);
  await supervisor.kill("osd.0");
  expect(() => process.kill(second, 0)).toThrow(/ESRCH/);
  expect(supervisor.isRunning("osd.0")).toBe(false);
  expect(supervisor.pidOf("osd.0")).toBeUndefined();
  supervisor.run(DAEMON);
  expect(await supervisor.serving("osd.0")).toMatch(/^hello \d+$/);
  expect(told).toHaveLength(1);
  const ending = { name: "osd.0", time: expect.any(String), msg: "ended by SIGKILL" };
  expect(await endings()).toMatchObject([
    { ...ending, pid: first },
    { ...ending, pid: second },
  ]);
});

test("it starts again also where somebody has deleted the logs", async () => {
  supervisor.run(DAEMON);
  const first = await pidOf("osd.0");
  await rm(join(directory, "log"), { recursive: true });
  process.kill(first, "SIGKILL");
  await expect.poll(() => told).toHaveLength(1);
  process.kill(await pidOf("osd.0"), "SIGTERM");
  await expect.poll(logText).toMatch(/^closes\n/);
});

test("one that is stopped may close, and stays down", async () => {
  supervisor.run(DAEMON);
  await pidOf("osd.0");
  await supervisor.stop("osd.0");
  expect(supervisor.isRunning("osd.0")).toBe(false);
  expect(await logText()).toMatch(/^closes\n.*"ended by exit code 0"/);
  expect(told).toEqual([]);
});

test("all close at the end, and what they say of it is in their logs", async () => {
  supervisor.run(DAEMON);
  const pid = await pidOf("osd.0");
  await supervisor.close();
  expect(() => process.kill(pid, 0)).toThrow(/ESRCH/);
  expect(await logText()).toMatch(/^closes\n/);
  expect(existsSync(join(directory, "log", "osd.0.log.1"))).toBe(false);
});

test("whoever waits for a daemon hears how it ended, if it did so before it served", async () => {
  supervisor.run(DAEMON);
  expect(await supervisor.failure("osd.0")).toBeUndefined();
  const broken = new Supervisor({
    program: [process.execPath, "-e", "process.exit(7)"],
    logDirectory: join(directory, "log"),
    clock: realClock,
    tell: () => {},
  });
  broken.run(DAEMON);
  expect(await broken.failure("osd.0")).toMatch(/^exit code 7 \(.*osd\.0\.log\)$/);
  await broken.close();
});
