import { expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { MIN_OSD_MEMORY, memoryBudget } from "../../../osd/config/osd-memory.ts";
import { addOsdMetrics, OsdActivity } from "../../../osd/daemon/osd-activity.ts";

const SETTINGS = loadConfig(osdConfig, {}).values;

function createActivity() {
  let nowMs = 0;
  const clock = {
    nowMs: () => nowMs,
    wallMs: () => nowMs,
    after: () => ({ cancel: () => {} }),
    soon: () => {},
  };
  const advance = (durationMs: number): void => {
    nowMs += durationMs;
  };
  return { activity: new OsdActivity({ clock, settings: SETTINGS }), advance };
}

test("a report has the activity since the previous one and the current slow operations", () => {
  const { activity, advance } = createActivity();
  const write = activity.begin("write", () => "write");
  const read = activity.begin("read", () => "read");
  activity.begin("read", () => "stuck").step("waiting for peering");
  advance(10);
  write.end(100);
  read.end(7);
  activity.recordCommit(100, 4);
  activity.recordCommit(100, 8);
  activity.recordRecovery(1, 50);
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
  expect(activity.report()).toEqual(all);
  advance(6_000);
  const nothing = Object.fromEntries(Object.keys(all).map((key) => [key, 0]));
  expect(activity.report()).toEqual({ ...nothing, slowOps: 1, oldestSlowMs: 6_010 });
});

test("client reads and writes throttle background work", async () => {
  for (const serve of [
    (activity: OsdActivity) => activity.recordCommit(1, 500),
    (activity: OsdActivity, advance: (ms: number) => void) => {
      const operation = activity.begin("read", () => "");
      advance(500);
      operation.end(1);
    },
  ]) {
    const { activity, advance } = createActivity();
    serve(activity, advance);
    await activity.scheduler.admit("trim", 8 << 20);
    void activity.scheduler.admit("trim", 1);
    expect(activity.scheduler.waitingCount("trim")).toBe(1);
  }
});

test("new settings take effect immediately", () => {
  const { activity, advance } = createActivity();
  activity.begin("read", () => "read");
  advance(1_000);
  activity.setSettings({ ...SETTINGS, slowOperation: 100 });
  expect(activity.report().slowOps).toBe(1);
});

test("a metrics scrape reflects all activity so far", async () => {
  const metrics = new Metrics();
  const activity = new OsdActivity({
    clock: realClock,
    settings: loadConfig(osdConfig, {}).values,
  });
  const collect = addOsdMetrics(metrics, {
    activity,
    isServing: () => true,
    space: () => ({ totalBytes: 1_000, usedBytes: 10 }),
  });
  const scrape = async (): Promise<string> => {
    collect();
    return (await metrics.expose()).text;
  };
  activity.begin("write", () => "").end(100);
  activity.begin("read", () => "");
  await scrape();
  activity.begin("write", () => "").end(20);
  activity.recordRecovery(2, 5);
  const text = await scrape();
  for (const line of [
    "kelp_osd_serving 1",
    'kelp_osd_operations_total{kind="write"} 2',
    'kelp_osd_operation_bytes_total{kind="write"} 120',
    "kelp_osd_operations_in_flight 1",
    "kelp_osd_recovered_objects_total 2",
    'kelp_osd_background_waiting{kind="scrub"} 0',
    "kelp_osd_total_bytes 1000",
  ]) {
    expect(text.split("\n")).toContain(line);
  }
});

const MIB = 2 ** 20;

test("the memory budget scales with the target, down to a minimum", () => {
  const defaultBudget = memoryBudget();
  expect(defaultBudget).toMatchObject({ heapBytes: 160 * MIB, cacheBytes: 32 * MIB });
  expect(memoryBudget(720 * MIB).cacheBytes).toBe(2 * defaultBudget.cacheBytes);
  expect(memoryBudget(0)).toEqual(memoryBudget(MIN_OSD_MEMORY));
  // LevelDB's minimum is 64 KiB, but a useful write buffer is much larger.
  expect(memoryBudget(0).metaBufferBytes).toBeGreaterThan(2 * MIB);
});
