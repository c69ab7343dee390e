/** The scheduler at work on a toy disk: one queue, first come first served, that takes so long for an operation and its bytes. */
import { expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";
import { BACKGROUND_KINDS, type BackgroundKind } from "../../../osd/scheduler/background.ts";
import { Scheduler, WAITING_MAX } from "../../../osd/scheduler/scheduler.ts";
import { Scheduler as VirtualTime } from "../../sim/scheduler.ts";
import { virtualClock } from "../../support/virtual-clock.ts";

const MIB = 2 ** 20;
const SETTINGS = loadConfig(osdConfig, {}).values;
const PIECE_BYTES = MIB / 4;
const OPERATION_MS = 0.25;
const DISK_BYTES_PER_MS = (256 * MIB) / 1_000;

class World {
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

  /** One operation after the other. */
  async client({ bytes, pauseMs = 0 }: { bytes: number; pauseMs?: number }): Promise<never> {
    for (;;) {
      const startMs = this.time.nowMs;
      await this.#disk(bytes);
      const latencyMs = this.time.nowMs - startMs;
      this.latencies.push(latencyMs);
      this.scheduler.served(bytes, latencyMs);
      if (pauseMs > 0) await this.#pause(pauseMs);
    }
  }

  /** One piece after the other. */
  async work(kind: BackgroundKind): Promise<never> {
    for (;;) {
      await this.scheduler.admit(kind, PIECE_BYTES);
      await this.#disk(PIECE_BYTES);
      this.movedBytes[kind] += PIECE_BYTES;
    }
  }

  /** What clients got a second, their p99, and the MiB a second that were moved, once things have settled. */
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

function started(load: { clients: number; workers: number; bytes?: number; pauseMs?: number }) {
  const world = new World();
  for (let index = 0; index < load.clients; index++) {
    void world.client({ bytes: load.bytes ?? 4_096, pauseMs: load.pauseMs ?? 0 });
  }
  for (let index = 0; index < load.workers; index++) void world.work("recovery");
  return world.measure();
}

test("background work alone has the whole disk", async () => {
  const { movedMib } = await started({ clients: 0, workers: 4 });
  expect(movedMib).toBeGreaterThan(195);
});

test.each([
  ["small", 4_096],
  ["large", MIB],
])("busy clients with %s operations keep nine tenths of what they had", async (_, bytes) => {
  const healthy = await started({ clients: 16, workers: 0, bytes });
  const shared = await started({ clients: 16, workers: 16, bytes });
  expect(shared.operations / healthy.operations).toBeGreaterThan(0.88);
  expect(shared.p99Ms / healthy.p99Ms).toBeLessThan(2);
  // A tenth of the disk.
  expect(shared.movedMib).toBeGreaterThan(17);
});

test("what clients leave free is used, and they hardly notice", async () => {
  const load = { clients: 4, pauseMs: 50 };
  const healthy = await started({ ...load, workers: 0 });
  const shared = await started({ ...load, workers: 4 });
  expect(shared.operations / healthy.operations).toBeGreaterThan(0.95);
  expect(shared.movedMib).toBeGreaterThan(50);
});

test("every kind of work goes on however busy clients are", async () => {
  const world = new World({ backgroundShare: 0.01, recoveryBandwidthMin: 4 * MIB });
  for (let index = 0; index < 64; index++) void world.client({ bytes: 4_096 });
  for (const kind of BACKGROUND_KINDS) void world.work(kind);
  const { movedMib } = await world.measure();
  // Of each piece a fifth is the work that it makes beside its bytes.
  expect(movedMib).toBeGreaterThan(4 * 0.75);
  for (const kind of BACKGROUND_KINDS) expect(world.movedBytes[kind]).toBeGreaterThan(0);
});

test("a larger share counts at once for who waits", async () => {
  const world = new World({ recoveryBandwidthMin: 64 << 10 });
  for (let index = 0; index < 16; index++) void world.client({ bytes: 4_096 });
  for (let index = 0; index < 8; index++) void world.work("recovery");
  await world.time.run(() => false, 1_000);
  world.scheduler.setSettings({ ...SETTINGS, backgroundShare: 0.5 });
  const { operations } = await world.measure();
  expect(operations).toBeLessThan(2_600);
});

/** Clients keep the OSD busy, and background work has had what there was for it. */
async function busy(): Promise<World> {
  const world = new World({ recoveryBandwidthMin: 64 << 10 });
  world.scheduler.served(0, 10_000);
  await world.scheduler.admit("trim", 4 * MIB);
  return world;
}

test("who gives up waits no longer, and takes nobody's turn", async () => {
  const { scheduler } = await busy();
  const giveUp = new AbortController();
  const waiting = scheduler.admit("scrub", 1, giveUp.signal);
  expect(scheduler.waitingCount("scrub")).toBe(1);
  giveUp.abort(new Error("enough"));
  await expect(waiting).rejects.toThrow("enough");
  expect(scheduler.waitingCount("scrub")).toBe(0);
  await expect(scheduler.admit("scrub", 1, giveUp.signal)).rejects.toThrow("enough");
});

test("who asks when too many wait is refused", async () => {
  const { scheduler } = await busy();
  for (let count = 0; count < WAITING_MAX; count++) void scheduler.admit("trim", 1);
  await expect(scheduler.admit("trim", 1)).rejects.toMatchObject({ code: "OVERLOADED" });
  scheduler.close();
  expect(scheduler.waitingCount("trim")).toBe(0);
});
