import { expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { LOG_LEVELS, type LogLevel } from "../../../cluster/base/log.ts";
import { createLog } from "../../../cluster/runtime/pino-log.ts";

interface Line {
  readonly level: unknown;
  readonly error?: unknown;
}

function capture(level: LogLevel = "debug") {
  const rawLines: string[] = [];
  let flushCount = 0;
  const destination = {
    write: (line: string) => {
      rawLines.push(line);
    },
    flushSync: () => {
      flushCount += 1;
    },
  };
  const time = { ms: 0 };
  const log = createLog({ name: "osd.3", level, destination, clock: { nowMs: () => time.ms } });
  const lines = (): Line[] => rawLines.map((line) => JSON.parse(line));
  return { log, time, rawLines, lines, flushes: () => flushCount };
}

test("a line is one JSON object with time, level, process, message and fields", () => {
  const { log, rawLines, lines } = capture();
  log.warn("slow disk", { latencyMs: 812, pg: "1.2" });
  expect(rawLines).toEqual([expect.stringMatching(/^\{.*\}\n$/)]);
  expect(lines()[0]).toMatchObject({
    level: "warn",
    name: "osd.3",
    pid: process.pid,
    msg: "slow disk",
    latencyMs: 812,
    pg: "1.2",
    time: expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/),
  });
});

test.each(LOG_LEVELS)("level %s passes messages that are at least as severe", (level) => {
  const { log, lines } = capture(level);
  for (const each of LOG_LEVELS) log[each](each);
  expect(lines().map((line) => line.level)).toEqual(
    LOG_LEVELS.slice(0, LOG_LEVELS.indexOf(level) + 1),
  );
});

test("a child's fields appear once per line, and the innermost value wins", () => {
  const { log, rawLines, lines } = capture();
  log.child({ pg: "1.2", peer: "osd.4" }).info("pushed", { peer: "osd.5" });
  expect(lines()[0]).toMatchObject({ pg: "1.2", peer: "osd.5" });
  expect(rawLines[0]?.split('"peer"')).toHaveLength(2);
});

test("fields cannot override the logger's own keys", () => {
  const { log, rawLines, lines } = capture();
  log.info("real", { level: "error", time: "never", name: "osd.9", msg: "forged", pid: 1 });
  expect(lines()[0]).toMatchObject({ level: "info", name: "osd.3", msg: "real", msg_: "forged" });
  for (const name of ["level", "time", "name", "msg", "pid"]) {
    expect(rawLines[0]?.split(`"${name}":`)).toHaveLength(2);
  }
});

test("redacts secrets in fields, child fields and error causes", () => {
  const { log, rawLines } = capture();
  const cause = Object.assign(new Error("refused"), { headers: { Authorization: "hunter2" } });
  const error = new ClusterError("UNREACHABLE", "no route to osd.4", { cause });
  const child = log.child({ session: { token: "hunter2" } });
  child.error("failed", { error, user: { name: "ada", secretKey: "hunter2" } });
  expect(rawLines.join()).not.toContain("hunter2");
  expect(rawLines.join()).toContain("ada");
});

test("an error is written with its code and causes", () => {
  const { log, lines } = capture();
  const error = new ClusterError("TIMEOUT", "no response", { cause: new Error("silence") });
  log.error("cannot peer", { error });
  expect(lines()[0]?.error).toMatchObject({
    type: "ClusterError",
    code: "TIMEOUT",
    cause: { message: "silence" },
  });
});

test("a message is always one line of bounded length", () => {
  const { log, rawLines } = capture();
  log.info(`first\nsecond %s ${"x".repeat(1_000_000)}`, { value: 1 });
  expect(rawLines[0]?.indexOf("\n")).toBe((rawLines[0]?.length ?? 0) - 1);
  expect(rawLines[0]?.length).toBeLessThan(5_000);
});

test("flush reaches the destination and never throws", () => {
  const { log, flushes } = capture();
  log.flush();
  expect(flushes()).toBe(1);
  const broken = {
    write: () => {},
    flushSync: () => {
      throw new Error("EPIPE");
    },
  };
  createLog({ name: "osd.3", level: "info", destination: broken }).flush();
  createLog({ name: "osd.3", level: "info", destination: { write: () => {} } }).flush();
});

test("a flood with varying text is limited in bytes, counted, and hides no other line", () => {
  const { log, time, rawLines, lines } = capture("info");
  const relay = (text: string, fields = {}) => log.child({ text }).info(text, fields);
  for (let count = 0; count < 1_000; count++) relay(`${count} ${"\x01".repeat(223)}`);
  expect(rawLines.join("").length).toBeLessThan(300_000);
  const suppressed = 1_000 - rawLines.splice(0).length;
  log.info("another call site");
  relay("other fields", { round: 1 });
  time.ms += 60_000;
  relay("later");
  expect(lines()).toMatchObject([{ msg: "another call site" }, { round: 1 }, { suppressed }]);
});

test("a user's audit records have their own budget, whatever the address", () => {
  const { log, rawLines, lines } = capture("info");
  const audit = (author: string) => log.info("x".repeat(4_000), { author });
  for (let count = 0; count < 200; count++) audit(`user ann@::${count}`);
  expect(rawLines.splice(0).join("").length).toBeLessThan(300_000);
  audit("user bob@::1");
  expect(lines()).toMatchObject([{ author: "user bob@::1" }]);
});

test("an administrator's audit records are never suppressed", () => {
  const { log, rawLines } = capture("info");
  for (let count = 0; count < 200; count++) log.info("x".repeat(4_000), { author: "alice" });
  expect(rawLines).toHaveLength(200);
});
