/** Runs the scheduler against a model disk, which serves one request at a time. */
import { describe, expect, test } from "vitest";
import { loadConfig } from "../../../cluster/config/config.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import {
  BACKGROUND_KINDS,
  type BackgroundKind,
  MAX_TURN_MS,
  MAX_TURNS,
  Scheduler,
} from "../../../osd/scheduler/scheduler.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler as VirtualTime } from "../../sim/engine/scheduler.ts";

const MIB = 2 ** 20;
const SETTINGS = loadConfig(osdConfig, {}).values;
/** A turn keeps the disk as busy as this many client requests. */
const TURN_REQUESTS = 8;

class Fixture {
  readonly time = new VirtualTime();
  readonly clock = virtualClock(this.time);
  readonly scheduler = new Scheduler({ clock: this.clock, settings: SETTINGS });
  readonly #requestMs: number;
  readonly #diskMs = new Map<string, number>();
  #diskFreeMs = 0;

  constructor(requestMs = 2) {
    this.#requestMs = requestMs;
  }

  pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.clock.after(durationMs, resolve));
  }

  advance(durationMs: number): Promise<unknown> {
    this.clock.after(durationMs, () => {});
    return this.time.run(() => false, this.time.nowMs + durationMs);
  }

  #useDisk(user: string, durationMs: number): Promise<void> {
    this.#diskMs.set(user, (this.#diskMs.get(user) ?? 0) + durationMs);
    this.#diskFreeMs = Math.max(this.#diskFreeMs, this.time.nowMs) + durationMs;
    return this.pause(this.#diskFreeMs - this.time.nowMs);
  }

  async client(pauseMs = 0): Promise<never> {
    for (;;) {
      const startMs = this.time.nowMs;
      await this.#useDisk("client", this.#requestMs);
      this.scheduler.recordClientOperation(this.time.nowMs - startMs);
      if (pauseMs > 0) await this.pause(pauseMs);
    }
  }

  async work(kind: BackgroundKind, scrubbedBytes = 0): Promise<never> {
    for (;;) {
      const turn = await this.scheduler.admit(kind);
      await this.#useDisk(kind, TURN_REQUESTS * this.#requestMs);
      this.scheduler.recordScrub(scrubbedBytes);
      turn.end();
    }
  }

  /** Returns the share of the disk's time that each user gets, after a warm-up. */
  async measure(): Promise<(user: BackgroundKind | "client") => number> {
    await this.advance(2_000);
    this.#diskMs.clear();
    const durationMs = 1_000 * this.#requestMs;
    await this.advance(durationMs);
    return (user) => (this.#diskMs.get(user) ?? 0) / durationMs;
  }
}

describe.each([1, 10])("on a disk that takes %i ms per request", (requestMs) => {
  function measure(kinds: readonly BackgroundKind[], clientCount: number) {
    const fixture = new Fixture(requestMs);
    for (let index = 0; index < clientCount; index++) void fixture.client();
    for (const kind of kinds) void fixture.work(kind);
    return fixture.measure();
  }

  test("background work gets the entire disk when there are no clients", async () => {
    expect((await measure(["trim"], 0))("trim")).toBeGreaterThan(0.98);
  });

  test("beside a busy client, work gets more time the fewer copies are left", async () => {
    const shares: number[] = [];
    for (const kind of ["scrub", "backfill", "recovery", "critical"] as const)
      shares.push((await measure([kind], 1))(kind));
    expect(shares[0]).toBeCloseTo(SETTINGS.backgroundShare, 1);
    expect(shares[1]).toBeGreaterThan(1 / 3);
    expect([...new Set(shares)].sort()).toEqual(shares);
  });

  test("many PGs get no more time than one", async () => {
    expect((await measure(Array(20).fill("trim"), 4))("client")).toBeGreaterThan(0.8);
  });

  test("every kind of work makes progress under heavy client load", async () => {
    const shareOf = await measure(BACKGROUND_KINDS, 64);
    for (const kind of BACKGROUND_KINDS) expect(shareOf(kind)).toBeGreaterThan(0);
  });
});

test("background work uses the time that a light client leaves idle", async () => {
  const fixture = new Fixture();
  void fixture.client(50);
  void fixture.work("trim");
  expect((await fixture.measure())("trim")).toBeGreaterThan(0.5);
});

test("scrub keeps to its bandwidth on an idle OSD", async () => {
  const fixture = new Fixture();
  void fixture.work("scrub", MIB);
  // 32 MiB/s allow 30 turns per second, each of 16 ms.
  expect((await fixture.measure())("scrub")).toBeCloseTo(0.48, 1);
});

test("disk verification and scrubs share their bandwidth", async () => {
  const [alone, shared] = [new Fixture(), new Fixture()];
  for (const fixture of [alone, shared]) void fixture.work("verify", MIB);
  void shared.work("scrub", MIB);
  expect((await alone.measure())("verify")).toBeCloseTo(0.5, 1);
  const shareOf = await shared.measure();
  expect(shareOf("scrub") + shareOf("verify")).toBeCloseTo(0.49, 1);
  expect(Math.min(shareOf("scrub"), shareOf("verify"))).toBeGreaterThan(0.1);
});

test("turns are limited in number, and expire if they never end", async () => {
  const fixture = new Fixture();
  for (let count = 0; count <= MAX_TURNS; count++) void fixture.scheduler.admit("recovery");
  await fixture.advance(MAX_TURN_MS - 1);
  expect(fixture.scheduler.waitingCount("recovery")).toBe(1);
  await fixture.advance(2);
  expect(fixture.scheduler.waitingCount("recovery")).toBe(0);
});

describe("work that waits for a long rest", () => {
  async function start(signal?: AbortSignal) {
    const fixture = new Fixture();
    const { scheduler } = fixture;
    const turn = await scheduler.admit("trim");
    await fixture.advance(2_000);
    scheduler.recordClientOperation(2_000);
    turn.end();
    const admitted = scheduler.admit("trim", signal);
    expect(scheduler.waitingCount("trim")).toBe(1);
    return { fixture, scheduler, admitted };
  }

  test("starts when the clients leave", async () => {
    const { fixture, scheduler } = await start();
    await fixture.advance(2_000);
    expect(scheduler.waitingCount("trim")).toBe(0);
  });

  test("starts when the settings change", async () => {
    const { scheduler } = await start();
    scheduler.setSettings({ ...SETTINGS, backgroundShare: 0.5 });
    expect(scheduler.waitingCount("trim")).toBe(0);
  });

  test("leaves the queue when it is aborted", async () => {
    const abort = new AbortController();
    const { scheduler, admitted } = await start(abort.signal);
    abort.abort();
    await expect(admitted).rejects.toBe(abort.signal.reason);
    expect(scheduler.waitingCount("trim")).toBe(0);
  });
});
