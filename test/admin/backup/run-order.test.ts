import { expect, test, vi } from "vitest";
import { Coroutine } from "../../../admin/backup/coroutine.ts";
import {
  chooseNext,
  MAX_OPEN_TASKS,
  type QueuedTask,
  type RunState,
} from "../../../admin/backup/run-order.ts";
import { ProgressEstimate } from "../../../admin/core/progress-estimate.ts";
import { kindOfSeries } from "../../../admin/repository/series.ts";
import { AssertionError } from "../../../cluster/base/assert.ts";

const [GIB, MINUTE_MS, INTERVAL_MS] = [2 ** 30, 60_000, 1_000];
const IDLE = { turnsMs: 0, leadMs: 0, hasOverdue: false, needsReport: false };

function createTask(name: string, fields?: Partial<QueuedTask>): QueuedTask & { name: string } {
  return {
    name,
    kind: kindOfSeries(name),
    bytes: 100 * GIB,
    isFirst: false,
    isOpen: false,
    ...fields,
  };
}
const choose = (queue: QueuedTask[], state?: Partial<RunState<QueuedTask>>) =>
  chooseNext({ queue, intervalMs: INTERVAL_MS, ...IDLE, ...state });
const turnOf = (task: QueuedTask) => ({ type: "turn", task });
const [first, incremental] = [createTask("first", { isFirst: true }), createTask("incremental")];

test("small trees run together before all others, but volumes never do", () => {
  const tasks = ["s3://a", "fs:b"].map((name) => createTask(name, { bytes: 1 }));
  const queue = [createTask("volume", { bytes: 1 }), ...tasks];
  expect(choose(queue, { turnsMs: INTERVAL_MS })).toEqual({ type: "small", tasks });
});

test("an incremental backup goes before a first backup that has waited longer", () => {
  expect(choose([first, incremental])).toEqual(turnOf(incremental));
  expect(choose([first])).toEqual(turnOf(first));
});

test("P30: first backups get a turn once incremental ones lead by half an interval", () => {
  const leadMs = INTERVAL_MS / 2;
  expect(choose([incremental, first], { leadMs })).toEqual(turnOf(first));
  expect(choose([incremental], { leadMs })).toEqual(turnOf(incremental));
});

test("P30: open backups are bounded, and the last slot is for a much smaller one", () => {
  const open = Array.from({ length: MAX_OPEN_TASKS - 1 }, (_, at) =>
    createTask(`open${at}`, { isFirst: true, isOpen: true }),
  );
  const next = turnOf(open[0] as QueuedTask);
  const smaller = { ...first, bytes: GIB };
  expect(choose([first, ...open.slice(1)])).toEqual(turnOf(first));
  expect(choose([first, ...open])).toEqual(next);
  expect(choose([first, smaller, ...open])).toEqual(turnOf(smaller));
  const full = [...open, { ...smaller, isOpen: true }];
  expect(choose([{ ...first, bytes: 1 }, ...full])).toEqual(next);
  expect(choose([...full, incremental])).toEqual(turnOf(incremental));
});

test.each([
  { turnsMs: 999, hasOverdue: false, type: "turn" },
  { turnsMs: 1_000, hasOverdue: false, type: "round" },
  { turnsMs: 99, hasOverdue: true, type: "turn" },
  { turnsMs: 100, hasOverdue: true, type: "round" },
])("after $turnsMs ms with hasOverdue $hasOverdue comes a $type", ({ type, ...state }) => {
  expect(choose([first], state).type).toBe(type);
});

test("a round is reported after its incremental backups, or before the next round", () => {
  const needsReport = true;
  expect(choose([first, incremental], { needsReport }).type).toBe("turn");
  expect(choose([first], { needsReport }).type).toBe("report");
  expect(choose([incremental], { needsReport, turnsMs: INTERVAL_MS }).type).toBe("report");
  expect(choose([], { needsReport, turnsMs: INTERVAL_MS }).type).toBe("end");
});

test("a coroutine runs only while it is resumed, and cleans up if it is cancelled", async () => {
  const events: unknown[] = [];
  const coroutine = new Coroutine(async (pause) => {
    try {
      for (let turn = 1; ; turn++) {
        events.push(turn);
        await pause();
      }
    } catch (error) {
      events.push(await Promise.resolve(error));
    }
  });
  expect([await coroutine.resume(), await coroutine.resume()]).toEqual(["paused", "paused"]);
  await coroutine.cancel("reason");
  expect(events).toEqual([1, 2, "reason"]);
});

test("a coroutine refuses calls that would let its body overlap other work", async () => {
  const body = vi.fn((pause: () => Promise<void>) => pause().catch(pause));
  const cancelled = new Coroutine(body);
  await cancelled.cancel("reason");
  expect(() => cancelled.resume()).toThrow(AssertionError);
  expect(body).not.toHaveBeenCalled();

  const running = new Coroutine(() => new Promise(() => {}));
  void running.resume();
  expect(() => running.resume()).toThrow(AssertionError);
  await expect(running.cancel("reason")).rejects.toThrow(AssertionError);

  // This body pauses again after the cancellation, which must not make `cancel` hang.
  const paused = new Coroutine(body);
  await paused.resume();
  await paused.cancel("reason");
});

test("the time remaining ignores the part that a resumed backup skips", () => {
  const estimate = new ProgressEstimate(0);
  estimate.update(0.5, 1_000);
  expect(estimate.label).toBe("");
  for (let minute = 1; minute <= 32; minute++)
    estimate.update(0.5 + minute / 128, minute * MINUTE_MS);
  estimate.update(0, 32 * MINUTE_MS);
  expect(estimate).toMatchObject({ fraction: 0.75, label: expect.stringMatching(/^about 32m/) });
});
