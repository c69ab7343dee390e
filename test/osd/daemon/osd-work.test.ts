import { expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";
import { OsdWork } from "../../../osd/daemon/osd-work.ts";

const SETTINGS = loadConfig(osdConfig, {}).values;

function started() {
  let nowMs = 0;
  const clock = {
    nowMs: () => nowMs,
    wallMs: () => nowMs,
    after: () => ({ cancel: () => {} }),
    soon: () => {},
  };
  const pass = (durationMs: number): void => {
    nowMs += durationMs;
  };
  return { work: new OsdWork({ clock, settings: SETTINGS }), pass };
}

test("a report has what was done since the one before, and what is slow now", () => {
  const { work, pass } = started();
  const write = work.begin("write", () => "write");
  const read = work.begin("read", () => "read");
  work.begin("read", () => "stuck").step("waits for peering");
  pass(10);
  write.end(100);
  read.end(7);
  work.committed(100, 4);
  work.committed(100, 8);
  work.recovered(1, 50);
  const all = {
    slowOps: 0,
    oldestSlowMs: 0,
    readOps: 1,
    writeOps: 1,
    readBytes: 7,
    writtenBytes: 100,
    recoveredObjects: 1,
    recoveredBytes: 50,
    commitMs: 6,
  };
  expect(work.report()).toEqual(all);
  pass(6_000);
  const nothing = Object.fromEntries(Object.keys(all).map((key) => [key, 0]));
  expect(work.report()).toEqual({ ...nothing, slowOps: 1, oldestSlowMs: 6_010 });
});

test("what clients read and write here makes background work wait", async () => {
  for (const serve of [
    (work: OsdWork) => work.committed(1, 500),
    (work: OsdWork, pass: (ms: number) => void) => {
      const operation = work.begin("read", () => "");
      pass(500);
      operation.end(1);
    },
  ]) {
    const { work, pass } = started();
    serve(work, pass);
    await work.scheduler.admit("trim", 8 << 20);
    void work.scheduler.admit("trim", 1);
    expect(work.scheduler.waitingCount("trim")).toBe(1);
  }
});

test("settings take effect at once", () => {
  const { work, pass } = started();
  work.begin("read", () => "read");
  pass(1_000);
  work.setSettings({ ...SETTINGS, slowOperation: 100 });
  expect(work.report().slowOps).toBe(1);
});
