/** Worker threads load compiled files, so these tests use dist. */
import { afterEach, describe, expect, test } from "vitest";
import { isClusterError } from "../../../cluster/base/error.ts";
import { WorkerPool } from "../../../cluster/runtime/worker-pool.ts";
import { expectRejection } from "../../support/expect-rejection.ts";
import type { Task, TaskResult } from "./worker-task.ts";

const DIST = new URL("../../../dist/", import.meta.url);
const ENTRY = new URL("cluster/runtime/worker-thread.js", DIST);

const TASK_MODULE = "test/cluster/runtime/worker-task.js";

describe("a worker pool", () => {
  const pools: WorkerPool<Task, TaskResult>[] = [];
  afterEach(() => Promise.all(pools.splice(0).map((pool) => pool.close())));

  function start(threadCount: number, maxQueuedTasks = 10, path = TASK_MODULE) {
    const module = new URL(path, DIST);
    const pool = new WorkerPool<Task, TaskResult>({
      module,
      threadCount,
      maxQueuedTasks,
      entry: ENTRY,
    });
    pools.push(pool);
    return pool;
  }

  const double = (value: number): Task => ({ type: "double", value });
  const newSharedFlag = () => new Int32Array(new SharedArrayBuffer(4));
  const wait = (flag: Int32Array): Task => ({ type: "wait", flag });
  const setFlag = (flag: Int32Array) => {
    Atomics.store(flag, 0, 1);
    Atomics.notify(flag, 0);
  };

  test("returns each task's result", async () => {
    const pool = start(2);
    const values = [1, 2, 3, 4, 5, 6, 7];
    const results = await Promise.all(values.map((value) => pool.run(double(value))));
    expect(results.map(({ value }) => value)).toEqual([2, 4, 6, 8, 10, 12, 14]);
  });

  test("runs tasks in parallel and queues the rest", async () => {
    const pool = start(2);
    const [first, second] = [newSharedFlag(), newSharedFlag()];
    const blockedTasks = [pool.run(wait(first)), pool.run(wait(second))];
    const third = pool.run(double(4));
    setFlag(second);
    const secondResult = await blockedTasks[1];
    expect(await third).toEqual({ value: 8, threadId: secondResult?.threadId });
    setFlag(first);
    expect((await blockedTasks[0])?.threadId).not.toBe(secondResult?.threadId);
  });

  test("starts no more threads than tasks need", async () => {
    const pool = start(4);
    const results = [
      await pool.run(double(1)),
      await pool.run(double(2)),
      await pool.run(double(3)),
    ];
    expect(new Set(results.map(({ threadId }) => threadId)).size).toBe(1);
  });

  test("rejects a task when the queue is full", async () => {
    const pool = start(1, 2);
    const flag = newSharedFlag();
    const accepted = [pool.run(wait(flag)), pool.run(double(1)), pool.run(double(2))];
    await expect(pool.run(double(3))).rejects.toSatisfy((error) =>
      isClusterError(error, "OVERLOADED"),
    );
    setFlag(flag);
    expect((await Promise.all(accepted)).map(({ value }) => value)).toEqual([1, 2, 4]);
  });

  test("rejects a task that throws, and reuses the thread", async () => {
    const pool = start(1);
    const { threadId } = await pool.run(double(1));
    await expect(pool.run({ type: "throw" })).rejects.toMatchObject({
      code: "REMOTE_FAILED",
      message: "the task failed: this task always fails",
      cause: expect.any(RangeError),
    });
    expect(await pool.run(double(2))).toEqual({ value: 4, threadId });
  });

  test("rejects a task that kills its thread, and starts a new thread", async () => {
    const pool = start(1);
    const { threadId } = await pool.run(double(1));
    const fatal = pool.run({ type: "exit" });
    const next = pool.run(double(2));
    await expect(fatal).rejects.toMatchObject({
      code: "REMOTE_FAILED",
      message: "worker thread exited with code 3",
    });
    const result = await next;
    expect(result.value).toBe(4);
    expect(result.threadId).not.toBe(threadId);
  });

  test("rejects a task that cannot be cloned, and reuses the thread", async () => {
    const pool = start(1);
    const uncloneable = { type: "double", value: () => 1 } as unknown as Task;
    await expectRejection(pool.run(uncloneable), "REMOTE_FAILED");
    expect((await pool.run(double(2))).value).toBe(4);
  });

  test("rejects every task if the module does not exist", async () => {
    const pool = start(1, 2, "nowhere.js");
    for (const task of [double(1), double(2)]) {
      await expectRejection(pool.run(task), "REMOTE_FAILED", "nowhere.js");
    }
  });

  describe("closing", () => {
    test("finishes the running task and rejects queued and later ones", async () => {
      const pool = start(1);
      const flag = newSharedFlag();
      const running = pool.run(wait(flag));
      const waiting = expect(pool.run(double(1))).rejects.toMatchObject({ code: "INTERRUPTED" });
      const closing = pool.close();
      await waiting;
      await expectRejection(pool.run(double(1)), "INTERRUPTED");
      setFlag(flag);
      expect((await running).value).toBe(1);
      await closing;
    });

    test("is idempotent", async () => {
      const pool = start(1);
      await pool.run(double(1));
      expect(pool.close()).toBe(pool.close());
      await pool.close();
    });

    test("works on an unused pool", async () => {
      await start(3).close();
    });
  });
});
