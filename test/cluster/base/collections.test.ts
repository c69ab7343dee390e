import { execFile } from "node:child_process";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { BoundedQueue } from "../../../cluster/base/bounded-queue.ts";
import { Heap } from "../../../cluster/base/heap.ts";
import { TransientMap } from "../../../cluster/base/transient-map.ts";
import { Waiters } from "../../../cluster/base/waiters.ts";
import { compiledPath } from "../../harness/kelp-script.ts";

describe("BoundedQueue", () => {
  test("rejects a push when full and keeps its items", () => {
    const queue = new BoundedQueue<string>(1);
    expect(queue.push("a")).toBe(true);
    expect(queue.isFull).toBe(true);
    expect(queue.push("b")).toBe(false);
    expect(queue.size).toBe(1);
    expect(queue.shift()).toBe("a");
    expect(queue.push("b")).toBe(true);
  });

  test("keeps its order when it grows after wrapping around", () => {
    const queue = new BoundedQueue<number>(100);
    for (let item = 0; item < 16; item++) queue.push(item);
    for (let item = 0; item < 10; item++) queue.shift();
    for (let item = 16; item < 60; item++) queue.push(item);
    const rest = Array.from({ length: 51 }, () => queue.shift());
    expect(rest).toEqual([...Array.from({ length: 50 }, (_, index) => 10 + index), undefined]);
  });

  test.each([0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY])(
    "rejects a capacity of %d",
    (capacity) => {
      expect(() => new BoundedQueue(capacity)).toThrow(AssertionError);
    },
  );

  test("behaves like a bounded array under random operations", async () => {
    const operation = fc.oneof(
      { weight: 60, arbitrary: fc.constant("push") },
      { weight: 40, arbitrary: fc.constant("shift") },
      { weight: 10, arbitrary: fc.constant("peek") },
      { weight: 1, arbitrary: fc.constant("clear") },
    );
    const operations = fc.array(operation, { maxLength: 300, size: "max" });
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 70 }), operations, (capacity, steps) => {
        const queue = new BoundedQueue<number>(capacity);
        const model: number[] = [];
        for (const [item, step] of steps.entries()) {
          if (step === "push") {
            const fits = model.length < capacity;
            if (fits) model.push(item);
            expect(queue.push(item)).toBe(fits);
          } else if (step === "shift") {
            expect(queue.shift()).toBe(model.shift());
          } else if (step === "peek") {
            expect(queue.peek()).toBe(model[0]);
          } else {
            queue.clear();
            model.length = 0;
          }
          expect(queue.size).toBe(model.length);
          expect(queue.isFull).toBe(model.length === capacity);
        }
      }),
    );
  });
});

describe("Heap", () => {
  const numbers = () => new Heap<number>((left, right) => left < right);

  test("uses the given comparator", () => {
    const heap = new Heap<string>((left, right) => left.length > right.length);
    for (const item of ["a", "ccc", "bb"]) heap.push(item);
    expect([heap.pop(), heap.pop(), heap.pop()]).toEqual(["ccc", "bb", "a"]);
  });

  test("behaves like a sorted list under random operations", async () => {
    // A number means push, and undefined means pop.
    const operations = fc.array(fc.option(fc.nat(20), { nil: undefined, freq: 2 }), {
      maxLength: 200,
    });
    await fc.assert(
      fc.property(operations, (steps) => {
        const heap = numbers();
        const model: number[] = [];
        for (const step of steps) {
          if (step === undefined) {
            expect(heap.pop()).toBe(model.shift());
          } else {
            heap.push(step);
            model.push(step);
            model.sort((left, right) => left - right);
          }
          expect(heap.size).toBe(model.length);
          expect(heap.peek()).toBe(model[0]);
        }
      }),
    );
  });
});

describe("Waiters", () => {
  test("wakeAll resolves current waiters but not later ones", async () => {
    const waiters = new Waiters();
    const woken: string[] = [];
    const first = waiters.wait().then(() => woken.push("first"));
    const second = waiters.wait().then(() => woken.push("second"));
    waiters.wakeAll();
    void waiters.wait().then(() => woken.push("late"));
    await Promise.all([first, second]);
    expect(woken).toEqual(["first", "second"]);
    expect(waiters.count).toBe(1);
  });

  test("an aborted wait is removed", async () => {
    const waiters = new Waiters();
    const abort = new AbortController();
    const waiting = waiters.wait(abort.signal);
    expect(waiters.count).toBe(1);
    abort.abort();
    await waiting;
    await waiters.wait(abort.signal);
    expect(waiters.count).toBe(0);
  });
});

test("TransientMap behaves like a Map, including iteration order", async () => {
  const change = fc.tuple(fc.constantFrom("set", "set", "delete", "clear"), fc.nat(7));
  await fc.assert(
    fc.property(fc.array(change, { size: "medium" }), (changes) => {
      const [map, model] = [new TransientMap<number, object>(), new Map<number, object>()];
      for (const [index, [type, key]] of changes.entries()) {
        if (type === "delete") expect(map.delete(key)).toBe(model.delete(key));
        else for (const each of [map, model]) each[type](key, { index });
        const [actual, expected] = [map, model].map((each) => {
          return [each.size, each.has(key), each.get(key), [...each.keys()], [...each.values()]];
        });
        expect(actual).toEqual(expected);
      }
    }),
  );
});

test("a minor GC frees the values deleted from a TransientMap", async () => {
  const module = pathToFileURL(compiledPath("cluster/base/transient-map.js"));
  const script = `
    import { TransientMap } from "${module}";
    const map = new TransientMap();
    gc();
    gc();
    for (let key = 0; key < 100; key++) {
      map.set(key, new Uint8Array(100_000));
      map.delete(key - 4);
    }
    gc({ type: "minor" });
    console.log(String(process.memoryUsage().arrayBuffers));`;
  const flags = ["--expose-gc", "--single-threaded-gc", "--input-type=module"];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, "--eval", script]);
  // Only four of the 100 values are still in the map.
  expect(Number.parseInt(stdout, 10)).toBeLessThan(1_000_000);
});
