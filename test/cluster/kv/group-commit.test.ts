import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  GroupCommit,
  MAX_GROUP_BYTES,
  MAX_PENDING_BATCHES,
  MAX_PENDING_BYTES,
} from "../../../cluster/kv/group-commit.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";

describe("GroupCommit", () => {
  let disk: ManualDisk;
  let commit: GroupCommit;

  beforeEach(() => {
    disk = new ManualDisk();
    commit = new GroupCommit(disk.write);
  });

  test("batches submitted during a write form the next group, in order", async () => {
    const first = commit.submit(batchOfKeys("a"), true);
    await disk.waitForGroup(1);
    const rest = [
      commit.submit(batchOfKeys("b", "c"), false),
      commit.submit(batchOfKeys("d"), true),
    ];
    disk.finish();
    await first;
    await disk.complete(2);
    await Promise.all(rest);
    expect(disk.groups).toEqual([
      { keys: ["a"], sync: true },
      { keys: ["b", "c", "d"], sync: true },
    ]);
  });

  test("batches submitted in the same tick share the first group", async () => {
    const all = Promise.all(["a", "b", "c"].map((key) => commit.submit(batchOfKeys(key), true)));
    await disk.complete(1);
    await all;
    expect(disk.groups).toEqual([{ keys: ["a", "b", "c"], sync: true }]);
  });

  test.each([
    ["none of its batches is durable", [false, false], false],
    ["the first is durable", [true, false], true],
    ["the last is durable", [false, true], true],
  ])("syncs a group only if it has a durable batch: %s", async (_, durable, sync) => {
    const all = Promise.all(durable.map((each) => commit.submit(batchOfKeys("a"), each)));
    await disk.complete(1);
    await all;
    expect(disk.groups.map((group) => group.sync)).toEqual([sync]);
  });

  test("no batch settles before its group is written", async () => {
    let settled = false;
    const batch = commit.submit(batchOfKeys("a"), true).then(() => {
      settled = true;
    });
    await disk.waitForGroup(1);
    await setImmediate();
    expect(settled).toBe(false);
    disk.finish();
    await batch;
  });

  test("a group stays within its size, except for a single batch that is larger", async () => {
    const half = batchOfSize("half", MAX_GROUP_BYTES / 2);
    const large = batchOfSize("large", MAX_GROUP_BYTES * 2);
    const all = Promise.all([half, half, half, large, half].map((it) => commit.submit(it, true)));
    for (let group = 1; group <= 4; group++) {
      await disk.complete(group);
    }
    await all;
    expect(disk.groups.map((group) => group.keys)).toEqual([
      ["half", "half"],
      ["half"],
      ["large"],
      ["half"],
    ]);
  });

  test("after a failed write, all batches fail with its error and are not written", async () => {
    const error = new Error("the disk is gone");
    const failing = outcome(commit.submit(batchOfKeys("a"), false));
    await disk.waitForGroup(1);
    const queued = outcome(commit.submit(batchOfKeys("b"), true));
    disk.finish(error);
    expect(await failing).toBe(error);
    expect(await queued).toBe(error);
    expect(await outcome(commit.submit(batchOfKeys("c"), true))).toBe(error);
    expect(await outcome(commit.submit([], false))).toBe(error);
    await commit.idle();
    expect(disk.groups).toHaveLength(1);
  });

  test("rejects batches beyond the pending byte limit until earlier batches are written", async () => {
    const nearLimit = commit.submit(batchOfSize("most", MAX_PENDING_BYTES - 100), true);
    await disk.waitForGroup(1);
    const rejected = commit.submit(batchOfSize("refused", 200), true);
    await expectRejection(rejected, "OVERLOADED");
    const small = commit.submit(batchOfSize("small", 100), true);
    await expectRejection(commit.submit(batchOfKeys("x"), true), "OVERLOADED");
    disk.finish();
    await nearLimit;
    await disk.complete(2);
    await small;
    const later = commit.submit(batchOfSize("later", 200), true);
    await disk.complete(3);
    await later;
    expect(disk.groups.flatMap(({ keys }) => keys)).toEqual(["most", "small", "later"]);
  });

  test("an oversized batch is an assertion failure and does not affect others", async () => {
    const tooLarge = [...batchOfSize("most", MAX_PENDING_BYTES), ...batchOfKeys("x")];
    expect(() => commit.submit(tooLarge, true)).toThrow(
      expect.objectContaining({
        name: AssertionError.name,
        message: expect.stringContaining(`${MAX_PENDING_BYTES + 17} bytes`),
      }),
    );
    const largest = commit.submit(batchOfSize("most", MAX_PENDING_BYTES), true);
    await disk.complete(1);
    await largest;
    expect(disk.groups.map(({ keys }) => keys)).toEqual([["most"]]);
  });

  test("rejects batches beyond the pending count limit, even empty ones", async () => {
    const waiting = Array.from({ length: MAX_PENDING_BATCHES }, () => commit.submit([], false));
    await expectRejection(commit.submit([], false), "OVERLOADED");
    await disk.complete(1);
    await Promise.all(waiting);
  });

  test("idle waits for all submitted batches", async () => {
    await commit.idle();
    let done = 0;
    for (const key of ["a", "b"])
      void commit.submit(batchOfKeys(key), true).then(() => (done += 1));
    const idle = commit.idle();
    await disk.complete(1);
    await idle;
    expect(done).toBe(2);
  });

  test("groups consist of whole batches in submission order", async () => {
    const anyBatch = fc.record({
      writes: fc.array(fc.integer({ min: 0, max: MAX_GROUP_BYTES / 2 }), { maxLength: 4 }),
      durable: fc.boolean(),
      delayTicks: fc.integer({ min: 0, max: 2 }),
    });
    const property = fc.property(fc.array(anyBatch, { maxLength: 20 }), async (batches) => {
      const written: Write[] = [];
      const sizes: number[] = [];
      commit = new GroupCommit(async (writes) => {
        await setImmediate();
        written.push(...writes);
        sizes.push(writes.length);
      });
      const submitted: Write[] = [];
      const settled: Promise<void>[] = [];
      const batchEnds = new Set([0]);
      for (const { writes, durable, delayTicks } of batches) {
        const batch = writes.flatMap((bytes) => batchOfSize("key", bytes));
        submitted.push(...batch);
        batchEnds.add(submitted.length);
        settled.push(commit.submit(batch, durable));
        for (let count = 0; count < delayTicks; count++) await setImmediate();
      }
      await Promise.all(settled);
      expect(written.length).toBe(submitted.length);
      expect(written.every((write, index) => write === submitted[index])).toBe(true);
      let end = 0;
      for (const size of sizes) {
        end += size;
        expect(batchEnds.has(end)).toBe(true);
      }
    });
    await fc.assert(property, { numRuns: 50 });
  });
});

/** Records each group and completes it when the test calls `finish`. */
class ManualDisk {
  readonly groups: { keys: string[]; sync: boolean }[] = [];
  #finish: ((error?: Error) => void) | undefined;

  readonly write = (writes: readonly Write[], sync: boolean): Promise<void> => {
    this.groups.push({ keys: writes.map(({ key }) => Buffer.from(key).toString()), sync });
    return new Promise((resolve, reject) => {
      this.#finish = (error) => (error === undefined ? resolve() : reject(error));
    });
  };

  async waitForGroup(count: number): Promise<void> {
    for (let tries = 0; tries < 100 && this.groups.length < count; tries++) await setImmediate();
    expect(this.groups).toHaveLength(count);
  }

  /** Waits for group number `count` to start, then completes it. */
  async complete(count: number): Promise<void> {
    await this.waitForGroup(count);
    this.finish();
  }

  finish(error?: Error): void {
    expect(this.#finish).toBeDefined();
    this.#finish?.(error);
    this.#finish = undefined;
  }
}

function outcome(batch: Promise<void>): Promise<unknown> {
  return batch.then(
    () => "done",
    (error: unknown) => error,
  );
}

function batchOfKeys(...keys: string[]): Write[] {
  return keys.map((key) => ({ type: "delete", key: utf8(key) }));
}

const ZEROS = new Uint8Array(MAX_PENDING_BYTES);

/** Builds a batch whose `writeSize` is `bytes`, or the minimum if that is larger. */
function batchOfSize(key: string, bytes: number): Write[] {
  const overhead = key.length + 16;
  const value = ZEROS.subarray(0, Math.max(0, bytes - overhead));
  return [{ type: "put", key: utf8(key), value }];
}
