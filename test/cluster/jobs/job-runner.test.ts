import { expect, test, vi } from "vitest";
import { sleep } from "../../../cluster/base/clock.ts";
import { Waiters } from "../../../cluster/base/waiters.ts";
import { DEFAULT_GRACE_MS, type Job } from "../../../cluster/jobs/job-runner.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { createJobRunner } from "./job-fixture.ts";

function start(overrides: Partial<Job> = {}) {
  const clock = new FakeClock();
  const maps = new Waiters();
  let isLost = false;
  let published: string[] = [];
  const runner = createJobRunner(clock, {
    metadata: { mayHaveReverted: () => isLost, nextMap: () => maps.wait() },
    publish: (alerts) => {
      published = alerts.map(({ code }) => code);
    },
  });
  const run = vi.fn<Job["run"]>(async () => {});
  const job = { name: "sweep", deletesData: true, intervalMs: 1_000, run, ...overrides };
  return {
    clock,
    runner,
    run,
    job,
    scheduled: runner.start(job),
    /** Returns the codes that are published afterwards. */
    async pass(durationMs: number) {
      for (let passedMs = 0; passedMs < durationMs; passedMs += 1_000) {
        clock.advance(1_000);
        await new Promise(setImmediate);
      }
      return published;
    },
    async setLost(value: boolean) {
      isLost = value;
      maps.wakeAll();
    },
  };
}

test("a failing job backs off despite wakeups, and is reported until it succeeds", async () => {
  const { runner, run, scheduled, pass } = start();
  run.mockRejectedValue(new Error("timeout"));
  expect(await pass(DEFAULT_GRACE_MS)).toEqual([]);
  run.mockClear().mockRejectedValue(new Error("corrupt"));
  for (let count = 0; count < 60; count++) await pass(1_000).then(() => scheduled.wake());
  expect(run).toHaveBeenCalledTimes(2);
  expect(runner.alerts).toEqual([
    { code: "JOB_FAILED", count: 1, details: ["sweep (daemon.a): corrupt"] },
  ]);
  run.mockResolvedValue(undefined);
  expect(await pass(30_000)).toEqual([]);
  run.mockRejectedValue(new Error("timeout"));
  expect(await pass(60_000)).toEqual([]);
});

test("neither a failed nor an aborted run clears an alert", async () => {
  const { run, pass, setLost } = start();
  run.mockImplementationOnce(async (_, alerts) => alerts.raise("GC_FAILED", "shard 1"));
  run.mockRejectedValueOnce(new Error("timeout"));
  run.mockImplementationOnce(() => setLost(true));
  expect(await pass(10_000)).toEqual(["GC_FAILED"]);
  expect(run).toHaveBeenCalledTimes(3);
  await setLost(false);
  expect(await pass(1_000)).toEqual([]);
});

test.each([true, false])(
  "L15: a loss pauses a run only if deletesData (%s)",
  async (deletesData) => {
    const { clock, run, pass, setLost } = start({ deletesData });
    run.mockImplementation(() => sleep(clock, 2_000));
    await pass(1_000);
    await setLost(true);
    expect(run.mock.lastCall?.[0].aborted).toBe(deletesData);
    await pass(10_000);
    expect(run.mock.calls.length === 1).toBe(deletesData);
    await setLost(false);
    await pass(1_000);
    expect(run.mock.lastCall?.[0].aborted).toBe(false);
  },
);

test("wakeups during a run cause one more run, and then no timer remains", async () => {
  const { clock, run, scheduled, pass } = start({ intervalMs: Infinity, isLongRunning: true });
  run.mockImplementationOnce(async () => {
    scheduled.wake();
    scheduled.wake();
    await sleep(clock, 3_000);
  });
  await pass(4_000);
  expect([run.mock.calls.length, scheduled.isIdle]).toEqual([1, false]);
  const setTimer = vi.spyOn(clock, "after");
  await pass(60_000);
  expect([run.mock.calls.length, scheduled.isIdle]).toEqual([2, true]);
  expect(setTimer).not.toHaveBeenCalled();
});

test("stop aborts the run, withdraws its alerts, and prevents further runs", async () => {
  const { clock, runner, run, job, scheduled, pass } = start({ graceMs: 0 });
  run.mockRejectedValueOnce(new Error("timeout")).mockImplementation(() => sleep(clock, 3_000));
  expect(await pass(2_000)).toEqual(["JOB_FAILED"]);
  runner.stop();
  runner.start(job);
  const onStopped = vi.fn();
  void scheduled.stop().then(onStopped);
  expect(await pass(1_000)).toEqual([]);
  expect(onStopped).not.toHaveBeenCalled();
  await pass(10_000);
  expect(onStopped).toHaveBeenCalled();
  expect(run.mock.calls.map(([signal]) => signal.aborted)).toEqual([true, true]);
});

test.each([false, true])("reports a hung run unless isLongRunning (%s)", async (isLongRunning) => {
  const { clock, run, pass, setLost } = start({ isLongRunning });
  run.mockImplementationOnce(() => sleep(clock, DEFAULT_GRACE_MS + 10_000));
  expect(await pass(DEFAULT_GRACE_MS)).toEqual([]);
  // A new map must not restart the grace period.
  await setLost(false);
  expect(await pass(5_000)).toEqual(isLongRunning ? [] : ["JOB_FAILED"]);
  expect(run).toHaveBeenCalledTimes(1);
  expect(await pass(10_000)).toEqual([]);
});

test("maxRetryMs limits the backoff after a long failure", async () => {
  const { run, pass } = start({ maxRetryMs: 2_000 });
  run.mockRejectedValue(new Error("timeout"));
  await pass(120_000);
  run.mockClear();
  await pass(10_000);
  expect(run).toHaveBeenCalledTimes(5);
});

test("a map without a loss does not touch the timers", async () => {
  const { clock, setLost } = start();
  const setTimer = vi.spyOn(clock, "after");
  await setLost(false);
  await new Promise(setImmediate);
  expect(setTimer).not.toHaveBeenCalled();
});
