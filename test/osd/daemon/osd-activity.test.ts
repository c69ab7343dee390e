import { expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { MIN_OSD_MEMORY, memoryBudget } from "../../../osd/config/osd-memory.ts";
import {
  MAX_LISTED_OPERATIONS,
  MAX_SLOWEST_OPERATIONS,
  MAX_TRACKED_STEPS,
} from "../../../osd/daemon/op-tracker.ts";
import { OsdActivity } from "../../../osd/daemon/osd-activity.ts";
import { addOsdMetrics } from "../../../osd/daemon/osd-metrics.ts";

const SETTINGS = loadConfig(osdConfig, {}).values;

const WALL_MS = 1_000_000;

function createActivity(settings = SETTINGS) {
  let nowMs = 0;
  const clock = {
    nowMs: () => nowMs,
    wallMs: () => WALL_MS + nowMs,
    after: () => ({ cancel: () => {} }),
    soon: () => {},
  };
  const advance = (durationMs: number): void => {
    nowMs += durationMs;
  };
  return { activity: new OsdActivity({ clock, settings }), advance };
}

test("a report has the activity since the previous one and the current slow operations", () => {
  const { activity, advance } = createActivity();
  const write = activity.begin("write", () => "write");
  const read = activity.begin("read", () => "read");
  activity.begin("read", () => "stuck").step("waiting for peering");
  advance(10);
  write.end(100);
  read.end(7);
  activity.recordCommit(4);
  activity.recordCommit(8);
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
    readMs: 10,
    writeMs: 10,
    commitMs: 6,
  };
  expect(activity.report()).toEqual(all);
  advance(6_000);
  const zeros = Object.fromEntries(Object.keys(all).map((key) => [key, 0]));
  expect(activity.report()).toEqual({ ...zeros, slowOps: 1, oldestSlowMs: 6_010 });
});

test("client reads and writes throttle background work", async () => {
  for (const serve of [
    (activity: OsdActivity) => activity.recordCommit(500),
    (activity: OsdActivity, advance: (ms: number) => void) => {
      const operation = activity.begin("read", () => "");
      advance(500);
      operation.end(1);
    },
  ]) {
    const { activity, advance } = createActivity();
    serve(activity, advance);
    await activity.scheduler.admit("trim");
    void activity.scheduler.admit("trim");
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
  const activity = new OsdActivity({ clock: realClock, settings: SETTINGS });
  const collect = addOsdMetrics(metrics, {
    activity,
    disk: { serviceMs: 200 },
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
    "kelp_osd_disk_service_seconds 0.2",
    "kelp_osd_total_bytes 1000",
  ]) {
    expect(text.split("\n")).toContain(line);
  }
});

const MIB = 2 ** 20;

test("the memory budget scales with the target, down to a minimum", () => {
  const defaultBudget = memoryBudget();
  expect(defaultBudget).toMatchObject({ heapBytes: 112 * MIB, cacheBytes: 24 * MIB });
  expect(memoryBudget(720 * MIB).cacheBytes).toBe(2 * defaultBudget.cacheBytes);
  expect(memoryBudget(0)).toEqual(memoryBudget(MIN_OSD_MEMORY));
  // LevelDB's minimum is 64 KiB, but a useful write buffer is much larger.
  expect(memoryBudget(0).metaBufferBytes).toBeGreaterThan(2 * MIB);
});

function createTracker() {
  const { activity, advance } = createActivity({ ...SETTINGS, slowOperation: 1_000 });
  const tracker = activity.operations;
  const runFor = (what: string, durationMs: number): void => {
    const operation = tracker.begin(() => what);
    advance(durationMs);
    operation.end();
  };
  return { tracker, advance, runFor };
}

test("OpTracker lists slow in-flight operations with their steps, oldest first", () => {
  const { tracker, advance } = createTracker();
  const first = tracker.begin(() => "write of a");
  first.step("waiting for peering");
  advance(500);
  first.step("waiting for osd.3");
  tracker.begin(() => "read of b");
  advance(600);
  expect(tracker.slow).toEqual({ slowOps: 1, oldestSlowMs: 1_100 });
  expect(tracker.lists()).toEqual({
    inFlight: [
      {
        what: "write of a",
        startedMs: WALL_MS,
        durationMs: 1_100,
        steps: [
          { afterMs: 0, what: "waiting for peering" },
          { afterMs: 500, what: "waiting for osd.3" },
        ],
      },
    ],
    slowest: [],
  });
  advance(500);
  expect(tracker.slow).toEqual({ slowOps: 2, oldestSlowMs: 1_600 });
});

test("OpTracker does not retain a fast operation or compute its description", () => {
  const { tracker, advance } = createTracker();
  const operation = tracker.begin(() => {
    throw new Error("describe must not be called");
  });
  advance(1_000);
  operation.end();
  expect(tracker.inFlightCount).toBe(0);
  expect(tracker.slow).toEqual({ slowOps: 0, oldestSlowMs: 0 });
  expect(tracker.lists()).toEqual({ inFlight: [], slowest: [] });
});

test("OpTracker keeps the slowest operations for an hour", () => {
  const { tracker, advance, runFor } = createTracker();
  for (let count = 0; count < 2 * MAX_SLOWEST_OPERATIONS; count++) {
    runFor(`${count}`, 1_001 + ((count * 7) % (2 * MAX_SLOWEST_OPERATIONS)));
  }
  const durations = tracker.lists().slowest.map(({ durationMs }) => durationMs);
  const slowest = Array.from(
    { length: MAX_SLOWEST_OPERATIONS },
    (_, index) => 1_000 + 2 * MAX_SLOWEST_OPERATIONS - index,
  );
  expect(durations).toEqual(slowest);
  advance(3_600_000);
  runFor("now", 1_001);
  expect(tracker.lists().slowest.map(({ what }) => what)).toEqual(["now"]);
});

test("OpTracker counts an operation once if it is ended twice", () => {
  const { tracker, advance } = createTracker();
  const operation = tracker.begin(() => "a");
  advance(2_000);
  operation.end();
  operation.end();
  expect(tracker.lists().slowest).toHaveLength(1);
});

test("OpTracker limits the number of listed operations and steps", () => {
  const { tracker, advance } = createTracker();
  const operation = tracker.begin(() => "a");
  for (let count = 0; count < 2 * MAX_TRACKED_STEPS; count++) operation.step(`try ${count}`);
  for (let count = 0; count < MAX_LISTED_OPERATIONS; count++) tracker.begin(() => "b");
  advance(2_000);
  const { inFlight } = tracker.lists();
  expect(inFlight).toHaveLength(MAX_LISTED_OPERATIONS);
  expect(inFlight[0]?.steps).toHaveLength(MAX_TRACKED_STEPS);
  expect(inFlight[0]?.steps.at(-1)?.what).toBe(`try ${2 * MAX_TRACKED_STEPS - 1}`);
  expect(tracker.slow.slowOps).toBe(MAX_LISTED_OPERATIONS + 1);
});
