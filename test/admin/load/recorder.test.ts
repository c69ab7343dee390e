import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { FrameStore, LOAD_OBJECT, storedFrame } from "../../../admin/load/frame-store.ts";
import {
  addFrame,
  alignToStep,
  chartTrack,
  EMPTY_FRAME,
  TOP_TRACK,
  TRACKS,
  type Track,
  toTrackFrame,
} from "../../../admin/load/frames.ts";
import { LoadRecorder, type RecorderOptions } from "../../../admin/load/recorder.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { HOUR_MS, MINUTE_MS } from "../../../cluster/base/units.ts";
import { LoadMeter } from "../../../cluster/coordination/load-meter.ts";
import { JobRunner } from "../../../cluster/jobs/job-runner.ts";
import {
  CONSUMER_KINDS,
  LOAD_INTERVAL_MS,
  LOAD_MESSAGES,
  MAX_AMOUNT,
  MAX_CONSUMERS_PER_KIND,
  MAX_DISKS,
  MAX_HOSTS,
  MAX_MARKS,
  MAX_NAME_BYTES,
  MAX_SENTENCE_BYTES,
  MAX_UNSAVED_FRAMES,
  PROTOCOLS,
} from "../../../cluster/message/load.ts";
import { MESSAGE_LIMITS } from "../../../cluster/net/transport.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { createOsdStats } from "../../../controller/stats/osd-stats.ts";
import {
  FakeClient,
  FakeClock,
  FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";

const HOUR = chartTrack("cluster", "hour");
const MAP = {
  osds: new Map(),
  erasureProfiles: new Map(),
  reweights: new Map(),
  poolSettings: new Map([[INDEX_POOL, { name: "gateway.index" }]]),
};

function createCluster() {
  const clock = new FakeClock();
  const objects = new FakeCluster(clock);
  const osds = new FakeClient(objects);
  const health = { checks: [] as object[] };
  const leader = { pipeline: { published: MAP }, osds: createOsdStats(), health };
  const elect = () => {
    const jobs = new JobRunner({ clock, log: SILENT_LOG, label: "controller" });
    onTestFinished(() => jobs.stop());
    const fakes = { client: { clock }, controller: { state: { leader } }, map: () => MAP };
    const recorder = new LoadRecorder({
      ...(fakes as unknown as RecorderOptions),
      jobs,
      log: SILENT_LOG,
      openOsds: async () => osds,
      readIncidents: async () => [],
    });
    /** The user transfers 10 MB in each interval. */
    const run = async (durationMs: number, user = "alice") => {
      const meter = new LoadMeter("s3");
      for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += LOAD_INTERVAL_MS) {
        meter.recordRequest({ protocol: "s3", user }, 1e7, 3, false);
        recorder.record(peerName("gateway.a"), meter.take());
        clock.advance(LOAD_INTERVAL_MS);
        await nextTurn();
      }
    };
    return { recorder, jobs, run };
  };
  const startMs = clock.wallMs();
  const read = (track: Track, count: number, fromMs = startMs) =>
    new FrameStore(osds, INDEX_POOL).read(
      Array.from({ length: count }, (_, step) => ({
        track,
        startMs: alignToStep(track, fromMs) + step * track.stepMs,
      })),
    );
  return { clock, objects, osds, health, elect, read, startMs };
}

test("a new controller continues the open steps, and its absence is a gap", async () => {
  const { clock, elect, read, startMs } = createCluster();
  const first = elect();
  await first.run(MINUTE_MS);
  first.jobs.stop();
  clock.advance(MINUTE_MS);
  await elect().run(MINUTE_MS, "bob");
  const steps = (await read(HOUR, 18)).map((frame) => (frame.startMs - startMs) / HOUR.stepMs);
  expect(steps.sort((a, b) => a - b)).toEqual([0, 1, 2, 3, 4, 5, 12, 13, 14, 15, 16, 17]);
  const [{ seconds, consumers, marks } = EMPTY_FRAME] = await read(TOP_TRACK, 1);
  expect(consumers.map(({ name }) => name).sort()).toEqual(["alice", "bob"]);
  expect(marks.map(({ id }) => id).sort()).toEqual(["user:alice", "user:bob"]);
  expect(consumers.reduce((sum, { bytes }) => sum + bytes, 0) / seconds).toBe(2e6);
});

test("a step of the previous turn of the ring is neither shown nor added to", async () => {
  const { clock, elect, read, startMs } = createCluster();
  const first = elect();
  await first.run(MINUTE_MS);
  first.jobs.stop();
  clock.advance(HOUR_MS - MINUTE_MS);
  expect(await read(HOUR, 6, startMs + HOUR_MS)).toEqual([]);
  await elect().run(MINUTE_MS, "bob");
  expect(await read(HOUR, 1, startMs + HOUR_MS)).toMatchObject([{ seconds: 10 }]);
  expect(await read(HOUR, 1)).toEqual([]);
  expect(await read(TOP_TRACK, 1)).toMatchObject([{ marks: [{ id: "user:alice" }] }]);
});

test("intervals without requests are saved rarely but completely, and a request ends that", async () => {
  const { clock, elect, read } = createCluster();
  const { run } = elect();
  const savedSeconds = async () => (await read(TOP_TRACK, 1))[0]?.seconds ?? 0;
  const wait = async (durationMs: number) => {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += LOAD_INTERVAL_MS) {
      clock.advance(LOAD_INTERVAL_MS);
      await nextTurn();
    }
  };
  await wait(4 * MINUTE_MS);
  expect(await savedSeconds()).toBeLessThanOrEqual(30);
  await wait(MINUTE_MS);
  expect(await savedSeconds()).toBeGreaterThanOrEqual(260);
  await run(MINUTE_MS);
  expect(await savedSeconds()).toBeGreaterThanOrEqual(330);
  expect((await read(HOUR, 33)).length).toBe(33);
});

test("a full pool raises no alert, and the recent load is saved once it has space", async () => {
  const { objects, elect, read } = createCluster();
  const { recorder, jobs, run } = elect();
  objects.isFull = true;
  await run(20 * MINUTE_MS);
  expect(jobs.alerts).toEqual([]);
  expect(recorder.query(HOUR.name)).toMatchObject({ frames: { length: MAX_UNSAVED_FRAMES } });
  objects.isFull = false;
  await run(MINUTE_MS);
  const [{ seconds } = EMPTY_FRAME] = await read(TOP_TRACK, 1);
  expect(seconds).toBeGreaterThan(20 * 60);
  expect(seconds).toBeLessThanOrEqual(21 * 60);
});

test("intervals that end during a slow write are saved exactly once", async () => {
  const { osds, elect, read } = createCluster();
  const { recorder, run } = elect();
  void osds.pauseAfter(0);
  await run(2 * MINUTE_MS);
  osds.resume();
  await run(MINUTE_MS);
  const unsaved = recorder.query(TOP_TRACK.name);
  const frames = [
    ...(await read(TOP_TRACK, 1)),
    ...(unsaved.type === "load" ? unsaved.frames : []),
  ];
  expect(frames.reduce((sum, { seconds }) => sum + seconds, 0)).toBe(180);
});

test("unavailable data is named, instead of an idle cluster", async () => {
  const { health, elect } = createCluster();
  const { recorder, run } = elect();
  health.checks = [{ code: "PG_AVAILABILITY", severity: "HEALTH_ERR" }];
  await run(LOAD_INTERVAL_MS);
  expect(recorder.query("now")).toMatchObject({ frames: [{ marks: [{ id: "unavailable" }] }] });
});

test("the bottleneck is unknown once an OSD has missed three reports", async () => {
  const { recorder, run } = createCluster().elect();
  MAP.osds.set(3, { up: true, host: "a" });
  onTestFinished(() => MAP.osds.clear());
  await run(2 * LOAD_INTERVAL_MS);
  expect(recorder.query("now")).toMatchObject({ frames: [{ marks: [{ id: "user:alice" }] }] });
  await run(LOAD_INTERVAL_MS);
  const id = "unknown user:alice";
  expect(recorder.query("now")).toMatchObject({ frames: [{ marks: [{ id }] }] });
});

test("a damaged frame is a gap, and is replaced", async () => {
  const { osds, elect, read, startMs } = createCluster();
  const key = utf8(`top/${(startMs / HOUR_MS) % TOP_TRACK.length}`);
  const entries = [{ key, value: Uint8Array.of(1, 255, 255) }];
  await osds.operate({ pool: INDEX_POOL, object: LOAD_OBJECT }, [
    { type: "setOmapValues", entries },
  ]);
  expect(await read(TOP_TRACK, 1)).toEqual([]);
  await elect().run(MINUTE_MS);
  expect(await read(TOP_TRACK, 1)).toHaveLength(1);
});

test("a server that forges the largest reports cannot grow or break the record", async () => {
  const { elect, read } = createCluster();
  const { recorder, run } = elect();
  const longName = (count: number) => `${count}`.padEnd(MAX_NAME_BYTES, "x");
  const huge = { requests: MAX_AMOUNT, bytes: MAX_AMOUNT };
  for (let count = 0; count < 1_200; count++) {
    const consumers = CONSUMER_KINDS.map((kind) => ({ kind, name: longName(count % 99), ...huge }));
    const machine = { cpu: MAX_AMOUNT, memory: 0, receivedBytes: 0, sentBytes: 0 };
    const disk = { requests: MAX_AMOUNT, durationMs: MAX_AMOUNT };
    const host = longName(count % 4 ? 0 : count);
    const daemon = { name: `${count}`, host, utilization: 0, machine, disk };
    const protocols = PROTOCOLS.map((name) => ({ name, ...huge, errors: 0, latencies: [] }));
    recorder.record(peerName(`osd.${count}`), { protocols, consumers, daemon });
  }
  await run(LOAD_INTERVAL_MS);
  const latest = recorder.query("now");
  expect(latest.type === "load" && encode(LOAD_MESSAGES.load.body, latest)).toBeTruthy();
  await run(MINUTE_MS);
  const [top] = await read(TOP_TRACK, 1);
  expect(top?.consumers).toHaveLength(CONSUMER_KINDS.length * MAX_CONSUMERS_PER_KIND);
  const [day] = await read(chartTrack("host", "day"), 1);
  expect(day?.hosts).toHaveLength(MAX_HOSTS);
  expect(day?.hosts.flatMap(({ disks }) => disks)).toHaveLength(MAX_DISKS);
  const markBytes = MAX_MARKS * (MAX_NAME_BYTES + 2 * MAX_SENTENCE_BYTES);
  const [topBytes = 0, dayBytes = 0] = [top, day].map(
    (each) => each && encode(storedFrame, each).length,
  );
  expect(MAX_UNSAVED_FRAMES * Math.max(topBytes + markBytes, dayBytes)).toBeLessThan(
    MESSAGE_LIMITS.maxControlSize,
  );
});

test("a year of 100 disks on 25 hosts takes less than 100 MiB, with three replicas", () => {
  const meter = new LoadMeter(...PROTOCOLS);
  const gauges = { samples: 1, cpu: 0, memory: 0, receivedBytes: 0, sentBytes: 0 };
  const hosts = Array.from({ length: 25 }, (_, host) => ({
    name: `storage-server-${host}`,
    ...gauges,
    disks: [0, 1, 2, 3].map((at) => ({ name: `osd.${4 * host + at}`, requests: 0, durationMs: 0 })),
  }));
  const marks = Array.from({ length: 100 }, (_, at) => {
    const text = "An incident with a long headline. ".repeat(3);
    return {
      kind: "incident",
      id: `${at}`,
      text,
      fromMs: 0,
      untilMs: 0,
      seconds: 1,
      weight: 0,
    } as const;
  });
  const frame = addFrame(EMPTY_FRAME, { ...meter.take(), hosts, marks });
  const sizeOf = (track: Track) =>
    track.length * encode(storedFrame, toTrackFrame(track, frame)).length;
  expect(3 * TRACKS.reduce((sum, track) => sum + sizeOf(track), 0)).toBeLessThan(100 << 20);
});
