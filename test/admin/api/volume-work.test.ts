import { setImmediate as settle } from "node:timers/promises";
import { expect, test } from "vitest";
import { MAX_JOBS, MAX_RUNNING_JOBS, VolumeWorkQueue } from "../../../admin/api/volume-work.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";

const refOf = (index: number) => ({ name: `disk${index}`, id: `id${index}` });

/** Each call of `finishPendingWork` lasts until the test ends it. */
function createQueue() {
  const calls: {
    signal: AbortSignal | undefined;
    resolve(): void;
    reject(error: unknown): void;
  }[] = [];
  const queue = new VolumeWorkQueue(
    {
      finishPendingWork: (_ref, options) =>
        new Promise((resolve, reject) => calls.push({ signal: options?.signal, resolve, reject })),
    },
    SILENT_LOG,
  );
  return { queue, calls };
}

test("bounds the running and the waiting jobs", async () => {
  const { queue, calls } = createQueue();
  for (let index = 0; index < MAX_JOBS; index++) expect(queue.add(refOf(index))).toBe(true);
  expect([queue.add(refOf(MAX_JOBS)), queue.has(refOf(MAX_JOBS))]).toEqual([false, false]);
  await settle();
  expect(calls).toHaveLength(MAX_RUNNING_JOBS);
  calls[0]?.resolve();
  await settle();
  expect(calls).toHaveLength(MAX_RUNNING_JOBS + 1);
  expect(queue.add(refOf(MAX_JOBS))).toBe(true);
});

test("repeats a job once if its volume changed while it was running", async () => {
  const { queue, calls } = createQueue();
  queue.add(refOf(0));
  await settle();
  queue.add(refOf(0));
  queue.add(refOf(0));
  for (const index of [0, 1]) {
    await settle();
    expect(calls).toHaveLength(index + 1);
    calls[index]?.resolve();
  }
  await settle();
  expect([calls.length, queue.has(refOf(0))]).toEqual([2, false]);
});

test("keeps the reason for a failure until the next attempt", async () => {
  const { queue, calls } = createQueue();
  queue.add(refOf(0));
  await settle();
  calls[0]?.reject(new OperationError("FULL", "the pool is full"));
  await settle();
  expect([queue.has(refOf(0)), queue.findFailure(refOf(0))]).toEqual([false, "the pool is full"]);
  queue.add(refOf(0));
  expect(queue.findFailure(refOf(0))).toBeUndefined();
});

test("stopping waits for the running jobs, and starts no others", async () => {
  const { queue, calls } = createQueue();
  for (let index = 0; index <= MAX_RUNNING_JOBS; index++) queue.add(refOf(index));
  await settle();
  const stopped = queue.stop().then(() => "stopped");
  expect(await Promise.race([stopped, settle("running")])).toBe("running");
  expect(calls.every(({ signal }) => signal?.aborted)).toBe(true);
  for (const { signal, reject } of calls) reject(signal?.reason);
  await stopped;
  expect([calls.length, queue.findFailure(refOf(0))]).toEqual([MAX_RUNNING_JOBS, undefined]);
});
