import { beforeEach, expect, test, vi } from "vitest";
import type { OsdSettings } from "../../../../osd/config/osd-config.ts";
import type { PgHost } from "../../../../osd/pg/backend/pg-host.ts";
import type { PgWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import type { ActiveContext } from "../../../../osd/pg/recovery/recovery.ts";
import { Scrub } from "../../../../osd/pg/scrub/scrub.ts";
import { ScrubScheduler } from "../../../../osd/pg/scrub/scrub-scheduler.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import { POOL } from "../stored-objects.ts";

const HOUR_MS = 3_600_000;

const run = vi.spyOn(Scrub.prototype, "run");
beforeEach(() => void run.mockReset().mockResolvedValue(undefined));

function createScheduler(
  nowMs: number,
  lastScrub: { shallowMs: number; deepMs: number },
  flags: readonly string[] = [],
) {
  const local = new LocalPg({ pool: POOL, seed: 0 });
  local.updateInfo({ lastScrub });
  const settings = {
    scrubInterval: 24 * HOUR_MS,
    deepScrubInterval: 7 * 24 * HOUR_MS,
  } as OsdSettings;
  const host: Partial<PgHost> = {
    clock: { wallMs: () => nowMs } as PgHost["clock"],
    settings,
    map: { flags: new Set(flags) } as Partial<PgHost["map"]> as PgHost["map"],
    reserve: async () => () => {},
  };
  const writer = {
    write: async () => {},
    updateInfo: async (changes: object) => void local.updateInfo(changes),
  } as Partial<PgWriter>;
  // An erasure-coded PG does not wait for disk verifications.
  const interval = { mapping: { erasure: { k: 2, m: 1 } }, throwIfEnded: () => {} };
  const context: object = { host, local, writer, peers: [], interval };
  return { scheduler: new ScrubScheduler(context as ActiveContext), local, host };
}

/**
 * Runs the scheduler at `nowMs`. Returns the options of the scrub that it started, if any, and the
 * PG's last-scrub timestamps.
 */
async function runSchedulerAt(...args: Parameters<typeof createScheduler>) {
  const { scheduler, local } = createScheduler(...args);
  await scheduler.runDue();
  return { options: run.mock.lastCall?.[0], lastScrub: local.info.lastScrub };
}

test.each([
  ["does not scrub a recently scrubbed PG", 10, 10, [], undefined],
  ["scrubs after more than a day", 40, 40, [], false],
  ["deep-scrubs after more than a week", 10, 24 * 9, [], true],
  ["honours noscrub", 40, 24 * 9, ["noscrub"], undefined],
  ["honours nodeep-scrub", 10, 24 * 9, ["nodeep-scrub"], undefined],
  ["scrubs if the last scrub time is in the future", -24 * 365, 10, [], false],
])("%s", async (_, shallowHours, deepHours, flags, isDeep) => {
  const nowMs = 24 * 365 * HOUR_MS;
  const lastScrub = {
    shallowMs: nowMs - shallowHours * HOUR_MS,
    deepMs: nowMs - deepHours * HOUR_MS,
  };
  expect((await runSchedulerAt(nowMs, lastScrub, flags)).options?.isDeep).toBe(isDeep);
});

test("a new PG is not due for a scrub", async () => {
  const { options, lastScrub } = await runSchedulerAt(5 * HOUR_MS, { shallowMs: 0, deepMs: 0 });
  expect([options, lastScrub]).toEqual([
    undefined,
    { shallowMs: 5 * HOUR_MS, deepMs: 5 * HOUR_MS },
  ]);
});

test("a scrub that is requested during another one runs afterwards", async () => {
  const { scheduler } = createScheduler(HOUR_MS, { shallowMs: HOUR_MS, deepMs: HOUR_MS });
  const deep = { isDeep: true, breaksTies: false };
  run.mockImplementation(async (options) => {
    if (options !== deep) scheduler.request(deep);
    return { objects: 0, repaired: 0, inconsistent: [], inconsistentCount: 0 };
  });
  scheduler.request({ isDeep: false, breaksTies: false });
  for (let round = 0; round < 3; round++) await scheduler.runDue();
  expect(run.mock.calls.map(([{ isDeep }]) => isDeep)).toEqual([false, true]);
});

test("a periodic scrub yields its reservation after each slice, and a requested one has priority", async () => {
  const { scheduler, host } = createScheduler(40 * HOUR_MS, { shallowMs: 1, deepMs: 1 });
  const reserve = vi.spyOn(host as PgHost, "reserve");
  run.mockImplementation(async (_, start) => {
    const slice = (start?.[0] ?? 0) + 1;
    const next = slice < 3 ? Uint8Array.of(slice) : undefined;
    return { inconsistent: [], inconsistentCount: 0, next };
  });
  for (let round = 0; round < 2; round++) await scheduler.runDue();
  const priority = reserve.mock.lastCall?.[2].priority;
  expect(priority?.()).toBe(0);
  scheduler.request({ isDeep: false, breaksTies: false });
  expect(priority?.()).toBe(1);
  await scheduler.runDue();
  expect(run.mock.calls.map(([, start]) => start?.[0] ?? 0)).toEqual([0, 1, 0, 1, 2]);
  expect(reserve).toHaveBeenCalledTimes(3);
});

test.each([
  ["is overdue within a working day of being late", {}, true],
  ["is not overdue within two intervals", { days: 13 }, false],
  ["is not overdue in a new PG", { deepMs: 0 }, false],
  ["is not overdue if deep scrubs are disabled", { settings: { deepScrubInterval: 0 } }, false],
  ["is not overdue soon after a start", { ticks: 60 }, false],
  ["is not overdue after a suspension", { ticks: 3, tickMs: 500 * HOUR_MS }, false],
])("a deep scrub %s", async (_, changes, isOverdue) => {
  const given = { days: 15, deepMs: 1, ticks: 8 * 60, tickMs: 60_000, settings: {}, ...changes };
  const { days, deepMs, ticks, tickMs, settings } = given;
  const { scheduler, host } = createScheduler(days * 24 * HOUR_MS, { shallowMs: deepMs, deepMs });
  Object.assign(host.settings as OsdSettings, settings);
  for (let tick = 0; tick < ticks; tick++) scheduler.tick(tick * tickMs);
  expect(scheduler.isOverdue).toBe(isOverdue);
  run.mockResolvedValue({ inconsistent: [], inconsistentCount: 0 });
  await scheduler.runDue();
  scheduler.tick(ticks * tickMs);
  expect(scheduler.isOverdue).toBe(false);
});
