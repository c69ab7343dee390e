import { beforeEach, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import {
  MAX_IN_FLIGHT_BYTES_PER_OSD,
  MAX_IN_FLIGHT_PER_OSD,
  MAX_IN_FLIGHT_PER_PG,
  Operation,
  OsdWindow,
  PgQueue,
  PgQueues,
} from "../../../cluster/client/pg-queue.ts";
import { locate } from "../../../cluster/client/routing.ts";
import { flagged, MAP, POOL, withoutPool } from "./object-maps.ts";

let number: number;
let woken: number;
let window: OsdWindow;
beforeEach(() => {
  [number, woken] = [0, 0];
  window = new OsdWindow(osdId(1), () => {
    woken += 1;
  });
});

function queueOf(seed: number): PgQueue {
  return new PgQueue({ pg: { pool: POOL, seed }, mapping: undefined, window, stallReason: "" });
}

function push(queue: PgQueue, bytes = 1): Operation {
  number += 1;
  const operation = new Operation(number, {
    pool: POOL,
    object: "a",
    steps: [],
    payload: undefined,
    bytes,
    deadlineMs: 0,
    signal: undefined,
    resolve: () => {},
    reject: () => {},
  });
  queue.push(operation);
  return operation;
}

/** Takes every operation that can be sent now, and returns their numbers. */
function taken(): number[] {
  const numbers: number[] = [];
  for (let next = window.take(); next !== undefined; next = window.take())
    numbers.push(next.number);
  return numbers;
}

test("PGs are served round-robin", () => {
  const [first, second] = [queueOf(0), queueOf(1)];
  for (const queue of [first, first, first, second, second]) push(queue);
  expect(taken()).toEqual([1, 4, 2, 5, 3]);
});

test("operations in flight are limited per PG and per OSD", () => {
  const [slow, ...others] = Array.from({ length: 10 }, (_, seed) => queueOf(seed));
  if (slow === undefined) throw new Error("no queue");
  const operations = Array.from({ length: MAX_IN_FLIGHT_PER_PG + 1 }, () => push(slow));
  expect(taken()).toHaveLength(MAX_IN_FLIGHT_PER_PG);
  slow.remove(operations[5] as Operation);
  expect(taken()).toEqual([MAX_IN_FLIGHT_PER_PG + 1]);
  for (const queue of others)
    for (let count = 0; count < MAX_IN_FLIGHT_PER_PG; count++) push(queue);
  expect(taken()).toHaveLength(MAX_IN_FLIGHT_PER_OSD - MAX_IN_FLIGHT_PER_PG);
  woken = 0;
  slow.remove(operations[6] as Operation);
  expect(woken).toBe(1);
  expect(taken()).toHaveLength(1);
});

test("an operation larger than the in-flight byte limit is sent alone and is not overtaken", () => {
  const queue = queueOf(0);
  const small = push(queue);
  const large = push(queue, MAX_IN_FLIGHT_BYTES_PER_OSD + 1);
  push(queue);
  expect(taken()).toEqual([1]);
  queue.remove(small);
  expect(taken()).toEqual([2]);
  queue.remove(large);
  expect(taken()).toEqual([3]);
});

test("after a pause, the remaining operations are resent from the front", () => {
  const queue = queueOf(0);
  const [, second] = [push(queue), push(queue)];
  taken();
  const last = push(queue);
  queue.pause("tick", "lost");
  push(queue);
  expect(taken()).toEqual([]);
  expect(queue.stallReason).toBe("lost");
  queue.remove(second);
  queue.remove(last);
  queue.resume();
  expect(taken()).toEqual([1, 4]);
  queue.pause("map", "newer");
  queue.resume();
  expect(taken()).toEqual([]);
  expect(queue.drain().map((operation) => operation.number)).toEqual([1, 4]);
  expect(queue.isEmpty).toBe(true);
});

test("an object maps to its PG's queue and its primary's in-flight window", () => {
  const queues = new PgQueues(() => {});
  expect(queues.queueFor(POOL, "a")?.window).toBeUndefined();
  queues.onMap(MAP, false);
  const queue = queues.queueFor(POOL, "a");
  const { pg, acting } = locate(MAP, POOL, "a") ?? {};
  expect(queue?.pg).toEqual(pg);
  expect(queue?.window?.osd).toBe(acting?.primary);
  expect(queues.queueFor(POOL, "a")).toBe(queue);
});

test("a deleted pool has no queue, and an unknown pool waits for a map", () => {
  const queues = new PgQueues(() => {});
  queues.onMap(withoutPool(MAP), false);
  expect(queues.queueFor(POOL, "a")).toBeUndefined();
  expect(queues.queueFor(poolId(2), "a")?.stallReason).toBe("pool does not exist in map epoch 2");
});

test("an empty queue is replaced with each new map", () => {
  const queues = new PgQueues(() => {});
  queues.onMap(MAP, false);
  const queue = queues.queueFor(POOL, "a");
  expect(queues.onMap(flagged(MAP, "noout"), true)).toEqual([]);
  expect(queues.queueFor(POOL, "a")).not.toBe(queue);
});
