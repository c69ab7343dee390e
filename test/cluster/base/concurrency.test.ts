import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";

test("loops that share a semaphore stay within it, and each reads one item ahead", async () => {
  const slots = new Semaphore(3);
  const peak = { running: 0, held: 0 };
  let [read, started, finished] = [0, 0, 0];
  function* items() {
    for (let index = 0; index < 20; index++) {
      peak.held = Math.max(peak.held, ++read - finished);
      yield index;
    }
  }
  const task = async () => {
    peak.running = Math.max(peak.running, ++started - finished);
    await nextTurn();
    finished += 1;
  };
  await Promise.all([items(), items()].map((each) => forEachConcurrently(each, slots, task)));
  expect({ finished, ...peak }).toEqual({ finished: 40, running: 3, held: 5 });
});

test("after a failure, waits for running tasks, starts no more and frees the slots", async () => {
  const slots = new Semaphore(2);
  const finished: number[] = [];
  const run = forEachConcurrently([0, 1, 2, 3], slots, async (item) => {
    await nextTurn();
    if (item === 0) throw new Error("first");
    await nextTurn();
    finished.push(item);
  });
  await expect(run).rejects.toThrow("first");
  expect(finished).toEqual([1]);
  await Promise.all([slots.acquire(), slots.acquire()]);
});
