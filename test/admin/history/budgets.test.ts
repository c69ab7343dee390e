import { expect, test } from "vitest";
import type { OperationContext } from "../../../admin/core/context.ts";
import { HistoryBudgets } from "../../../admin/history/budgets.ts";
import type { ScheduledSubject } from "../../../admin/history/scheduler.ts";
import { readSavedUsage, readTotalUsage } from "../../../admin/history/usage.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { DAY_MS, HOUR_MS, MINUTE_MS } from "../../../cluster/base/units.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { createMemoryCoordinator } from "./memory-coordinator.ts";

const POOL = poolId(1);
const SUBJECT: ScheduledSubject = {
  name: "a",
  id: "a",
  periodMs: 7 * DAY_MS,
  pools: [POOL],
  maxBytes: 1_000,
  isRemoved: false,
  isIdle: false,
  fingerprint: "",
};
const { signal } = new AbortController();

class Controller {
  readonly clock = new FakeClock();
  readonly coordinator = createMemoryCoordinator(this.clock);
  budgets = this.createBudgets();
  subjects = [SUBJECT];
  poolSize: { bytes?: number } = { bytes: 50_000 };

  createBudgets() {
    return new HistoryBudgets("fs", this.coordinator.client, SILENT_LOG);
  }

  async review() {
    const alerts = new JobAlerts();
    await this.budgets.review(
      this.subjects,
      () => ({ ...this.poolSize, isNearlyFull: false }),
      alerts,
    );
    return { ...(await this.read()), isRaised: alerts.all.length > 0 };
  }

  read() {
    return readSavedUsage(this.coordinator.client, "fs", "a");
  }

  async measure(bytes: number, liveBytes = 0) {
    await this.review();
    this.clock.advance(HOUR_MS);
    await this.budgets.measureNext(async () => ({ bytes, liveBytes }), signal);
    return await this.review();
  }

  /** Returns the subjects that are due, in order. Each measurement takes `durationMs`. */
  async measureDue(durationMs = 0) {
    const names: string[] = [];
    const measure = async ({ name }: ScheduledSubject) => {
      names.push(name);
      this.clock.advance(durationMs);
      if (name === "damaged") throw new Error("injected");
      return { bytes: 100, liveBytes: 0 };
    };
    await this.review();
    for (const _ of this.subjects) await this.budgets.measureNext(measure, signal);
    return names;
  }

  async readTotal(storedBytes = 50_000) {
    const context = {
      session: this.coordinator,
      request: async () => ({ rows: [{ pool: POOL, storedBytes }] }),
      map: async () => ({ poolSettings: new Map([[POOL, { application: "fs" }]]) }),
    };
    return await readTotalUsage(context as unknown as OperationContext);
  }
}

test.each([
  ["the size or quota", {}, 9_000, 1_000],
  ["a tenth of the pool", { maxBytes: 0 }, 10, 5_000],
  ["the live data", { maxBytes: 0 }, 9_000, 9_000],
  ["the owner's setting", { budgetBytes: 7 }, 0, 7],
])("the budget can be %s", async (_, settings, liveBytes, budgetBytes) => {
  const controller = new Controller();
  controller.subjects = [{ ...SUBJECT, ...settings }];
  expect(await controller.measure(0, liveBytes)).toMatchObject({ budgetBytes });
});

test("the interval follows the excess, and the alert clears without flapping", async () => {
  const controller = new Controller();
  const steps = [
    [1_000, 0],
    [1_001, 1],
    [1_250, 3],
    [99_000, 7],
    [950, 1],
    [850, 0],
    [950, 0],
  ] as const;
  for (const [bytes, doublings] of steps)
    expect(await controller.measure(bytes)).toMatchObject({ doublings, isRaised: doublings > 0 });
});

test.each([{ budgetBytes: 2_001 }, { isRemoved: true }, { periodMs: 0 }])(
  "%o clears the alert without a new measurement",
  async (change) => {
    const controller = new Controller();
    await controller.measure(2_000);
    controller.subjects = [{ ...SUBJECT, ...change }];
    expect(await controller.review()).toMatchObject({ doublings: 0, isRaised: false });
    expect(await controller.readTotal()).toEqual({ bytes: 2_000, isComplete: true });
  },
);

test("a new controller keeps the alert, before any OSD has reported", async () => {
  const controller = new Controller();
  controller.subjects = [{ ...SUBJECT, maxBytes: 0 }];
  await controller.measure(6_200);
  controller.budgets = controller.createBudgets();
  controller.poolSize = {};
  expect(await controller.review()).toMatchObject({ doublings: 3, isRaised: true });
});

test("a lower quota lowers the budget only after a period", async () => {
  const controller = new Controller();
  await controller.measure(500);
  controller.subjects = [{ ...SUBJECT, maxBytes: 1 }];
  await controller.review();
  controller.clock.advance(6 * DAY_MS);
  controller.budgets = controller.createBudgets();
  expect(await controller.measure(500)).toMatchObject({ budgetBytes: 1_000, isRaised: false });
  controller.clock.advance(DAY_MS);
  expect(await controller.measure(500)).toMatchObject({ budgetBytes: 1, isRaised: true });
});

test("an earlier, small decrease does not hasten a large one", async () => {
  const controller = new Controller();
  await controller.measure(500);
  for (const maxBytes of [999, 1]) {
    controller.subjects = [{ ...SUBJECT, maxBytes }];
    await controller.review();
    controller.clock.advance(4 * DAY_MS);
  }
  expect(await controller.measure(500)).toMatchObject({ budgetBytes: 999, isRaised: false });
});

test("a stale measurement is unknown, and slows nothing", async () => {
  const controller = new Controller();
  await controller.measure(2_000);
  controller.clock.advance(DAY_MS);
  expect(await controller.read()).toMatchObject({ measured: undefined, doublings: 0 });
  expect(await controller.review()).toMatchObject({ isRaised: false });
  expect(await controller.readTotal()).toMatchObject({ isComplete: false });
});

test("a pool of unknown size slows nothing", async () => {
  const controller = new Controller();
  controller.subjects = [{ ...SUBJECT, maxBytes: 0 }];
  controller.poolSize = {};
  expect(await controller.measure(2_000, 1)).toMatchObject({ doublings: 0 });
});

test("damaged records are unknown until the next measurement", async () => {
  const controller = new Controller();
  await controller.measure(2_000);
  const { nodes } = controller.coordinator;
  for (const path of nodes.keys()) nodes.set(path, Uint8Array.of(99));
  expect(await controller.read()).toBeUndefined();
  expect(await controller.readTotal()).toMatchObject({ isComplete: false });
  expect(await controller.measure(2_000)).toMatchObject({ doublings: 7 });
  expect(await controller.readTotal()).toEqual({ bytes: 2_000, isComplete: true });
});

test("a failed measurement leaves the total incomplete, and blocks no other", async () => {
  const controller = new Controller();
  controller.subjects = [{ ...SUBJECT, id: "b", name: "damaged" }, SUBJECT];
  await controller.measureDue();
  await controller.review();
  expect(await controller.readTotal()).toEqual({ bytes: 100, isComplete: false });
  expect(await controller.readTotal(60)).toMatchObject({ bytes: 60 });
});

test("an estimate that is too high does not turn live files into history", async () => {
  const controller = new Controller();
  await controller.measure(1_030, 1_000);
  expect(await controller.readTotal(1_030)).toMatchObject({ bytes: 30 });
  expect(await controller.readTotal(500)).toMatchObject({ bytes: 0 });
});

test("measurements are paced by their cost, and skip idle subjects", async () => {
  const controller = new Controller();
  const idle = { ...SUBJECT, id: "idle", name: "idle", isIdle: true };
  controller.subjects = [SUBJECT, idle];
  expect(await controller.measureDue(2_000)).toEqual(["a", "idle"]);
  expect(controller.budgets.pauseMs).toBe(20_000);
  controller.clock.advance(10 * MINUTE_MS);
  expect(await controller.measureDue()).toEqual([]);
  controller.clock.advance(10 * MINUTE_MS);
  expect(await controller.measureDue()).toEqual(["a"]);
  controller.subjects = [SUBJECT, { ...idle, fingerprint: "purged" }];
  controller.clock.advance(MINUTE_MS);
  expect(await controller.measureDue()).toEqual(["idle", "a"]);
});
