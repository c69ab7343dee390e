/**
 * Runs the scheduler against a model disk: one FIFO queue with a fixed cost per operation and per
 * byte.
 */
import { expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { BACKGROUND_KINDS, type BackgroundKind } from "../../../osd/scheduler/background.ts";
import { MAX_QUEUED_ITEMS, Scheduler } from "../../../osd/scheduler/scheduler.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler as VirtualTime } from "../../sim/engine/scheduler.ts";

const MIB = 2 ** 20;
const SETTINGS = loadConfig(osdConfig, {}).values;
const ITEM_BYTES = MIB / 4;
const OPERATION_MS = 0.25;
const DISK_BYTES_PER_MS = (256 * MIB) / 1_000;

class Fixture {
  readonly time = new VirtualTime();
  readonly clock = virtualClock(this.time);
  readonly scheduler: Scheduler;
  readonly latencies: number[] = [];
  readonly movedBytes = { recovery: 0, backfill: 0, scrub: 0, trim: 0 };
  #diskFreeMs = 0;

  constructor(settings: Partial<typeof SETTINGS> = {}) {
    this.scheduler = new Scheduler({ clock: this.clock, settings: { ...SETTINGS, ...settings } });
  }

  #disk(bytes: number): Promise<void> {
    const startMs = Math.max(this.#diskFreeMs, this.time.nowMs);
    this.#diskFreeMs = startMs + OPERATION_MS + bytes / DISK_BYTES_PER_MS;
    return this.#pause(this.#diskFreeMs - this.time.nowMs);
  }

  #pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.clock.after(durationMs, resolve);
    });
  }

  /** A client that issues one operation at a time. */
  async client({ bytes, pauseMs = 0 }: { bytes: number; pauseMs?: number }): Promise<never> {
    for (;;) {
      const startMs = this.time.nowMs;
      await this.#disk(bytes);
      const latencyMs = this.time.nowMs - startMs;
      this.latencies.push(latencyMs);
      this.scheduler.recordClientOperation(bytes, latencyMs);
      if (pauseMs > 0) await this.#pause(pauseMs);
    }
  }

  /** A background worker that processes one item at a time. */
  async work(kind: BackgroundKind): Promise<never> {
    for (;;) {
      await this.scheduler.admit(kind, ITEM_BYTES);
      await this.#disk(ITEM_BYTES);
      this.movedBytes[kind] += ITEM_BYTES;
    }
  }

  /**
   * After a warm-up, measures client operations per second, their p99 latency, and background
   * MiB/s.
   */
  async measure(): Promise<{ operations: number; p99Ms: number; movedMib: number }> {
    await this.time.run(() => false, 2_000);
    this.latencies.length = 0;
    const before = Object.values(this.movedBytes).reduce((sum, bytes) => sum + bytes);
    await this.time.run(() => false, 4_000);
    const sorted = this.latencies.toSorted((left, right) => left - right);
    const after = Object.values(this.movedBytes).reduce((sum, bytes) => sum + bytes);
    return {
      operations: sorted.length / 2,
      p99Ms: sorted[Math.floor(sorted.length * 0.99)] ?? 0,
      movedMib: (after - before) / MIB / 2,
    };
  }
}

function measureLoad(load: { clients: number; workers: number; bytes?: number; pauseMs?: number }) {
  const fixture = new Fixture();
  for (let index = 0; index < load.clients; index++) {
    void fixture.client({ bytes: load.bytes ?? 4_096, pauseMs: load.pauseMs ?? 0 });
  }
  for (let index = 0; index < load.workers; index++) void fixture.work("recovery");
  return fixture.measure();
}

test("background work gets the entire disk when there are no clients", async () => {
  const { movedMib } = await measureLoad({ clients: 0, workers: 4 });
  expect(movedMib).toBeGreaterThan(195);
});

test.each([
  ["small", 4_096],
  ["large", MIB],
])(
  "busy clients with %s operations keep about 90 percent of their throughput",
  async (_, bytes) => {
    const baseline = await measureLoad({ clients: 16, workers: 0, bytes });
    const shared = await measureLoad({ clients: 16, workers: 16, bytes });
    expect(shared.operations / baseline.operations).toBeGreaterThan(0.88);
    expect(shared.p99Ms / baseline.p99Ms).toBeLessThan(2);
    // Background work gets a tenth of the disk bandwidth.
    expect(shared.movedMib).toBeGreaterThan(17);
  },
);

test("background work uses idle capacity with little effect on clients", async () => {
  const load = { clients: 4, pauseMs: 50 };
  const baseline = await measureLoad({ ...load, workers: 0 });
  const shared = await measureLoad({ ...load, workers: 4 });
  expect(shared.operations / baseline.operations).toBeGreaterThan(0.95);
  expect(shared.movedMib).toBeGreaterThan(50);
});

test("every kind of work makes progress under heavy client load", async () => {
  const fixture = new Fixture({ backgroundShare: 0.01, recoveryBandwidthMin: 4 * MIB });
  for (let index = 0; index < 64; index++) void fixture.client({ bytes: 4_096 });
  for (const kind of BACKGROUND_KINDS) void fixture.work(kind);
  const { movedMib } = await fixture.measure();
  // A fifth of each item's cost is fixed overhead.
  expect(movedMib).toBeGreaterThan(4 * 0.75);
  for (const kind of BACKGROUND_KINDS) expect(fixture.movedBytes[kind]).toBeGreaterThan(0);
});

test("raising the background share applies immediately to queued work", async () => {
  const fixture = new Fixture({ recoveryBandwidthMin: 64 << 10 });
  for (let index = 0; index < 16; index++) void fixture.client({ bytes: 4_096 });
  for (let index = 0; index < 8; index++) void fixture.work("recovery");
  await fixture.time.run(() => false, 1_000);
  fixture.scheduler.setSettings({ ...SETTINGS, backgroundShare: 0.5 });
  const { operations } = await fixture.measure();
  expect(operations).toBeLessThan(2_600);
});

/** Returns a fixture in which clients are busy and the background budget is used up. */
async function startBusyFixture(): Promise<Fixture> {
  const fixture = new Fixture({ recoveryBandwidthMin: 64 << 10 });
  fixture.scheduler.recordClientOperation(0, 10_000);
  await fixture.scheduler.admit("trim", 4 * MIB);
  return fixture;
}

test("an aborted request leaves the queue", async () => {
  const { scheduler } = await startBusyFixture();
  const abort = new AbortController();
  const waiting = scheduler.admit("scrub", 1, abort.signal);
  expect(scheduler.waitingCount("scrub")).toBe(1);
  abort.abort(new Error("enough"));
  await expect(waiting).rejects.toThrow("enough");
  expect(scheduler.waitingCount("scrub")).toBe(0);
  await expect(scheduler.admit("scrub", 1, abort.signal)).rejects.toThrow("enough");
});

test("rejects requests when the queue is full", async () => {
  const { scheduler } = await startBusyFixture();
  for (let count = 0; count < MAX_QUEUED_ITEMS; count++) void scheduler.admit("trim", 1);
  await expect(scheduler.admit("trim", 1)).rejects.toMatchObject({ code: "OVERLOADED" });
  scheduler.close();
  expect(scheduler.waitingCount("trim")).toBe(0);
});
