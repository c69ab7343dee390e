import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  GroupCommit,
  MAX_GROUP_BYTES,
  MAX_PENDING_BATCHES,
  MAX_PENDING_BYTES,
} from "../../../cluster/kv/group-commit.ts";
import type { Write } from "../../../cluster/kv/store.ts";

describe("GroupCommit", () => {
  test("batches submitted during a write form the next group, in order", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const first = commit.submit(named("a"), true);
    await disk.began(1);
    const rest = [commit.submit(named("b", "c"), false), commit.submit(named("d"), true)];
    disk.finish();
    await first;
    await disk.began(2);
    disk.finish();
    await Promise.all(rest);
    expect(disk.groups).toEqual([
      { keys: ["a"], sync: true },
      { keys: ["b", "c", "d"], sync: true },
    ]);
    expect(commit.statistics).toEqual({ batches: 3, groups: 2, syncs: 2 });
  });

  test("batches submitted in the same tick share the first group", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const all = Promise.all(["a", "b", "c"].map((key) => commit.submit(named(key), true)));
    await disk.began(1);
    disk.finish();
    await all;
    expect(commit.statistics).toEqual({ batches: 3, groups: 1, syncs: 1 });
  });

  test.each([
    ["none of its batches is durable", [false, false], false],
    ["the first is durable", [true, false], true],
    ["the last is durable", [false, true], true],
  ])("if %s, a group syncs accordingly", async (_, durable, sync) => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const all = Promise.all(durable.map((each) => commit.submit(named("a"), each)));
    await disk.began(1);
    disk.finish();
    await all;
    expect(disk.groups.map((group) => group.sync)).toEqual([sync]);
    expect(commit.statistics.syncs).toBe(sync ? 1 : 0);
  });

  test("no batch settles before its group is written", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    let settled = false;
    const batch = commit.submit(named("a"), true).then(() => {
      settled = true;
    });
    await disk.began(1);
    await turn();
    expect(settled).toBe(false);
    disk.finish();
    await batch;
  });

  test("a group stays within its size, except for a single batch that is larger", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const half = sized("half", MAX_GROUP_BYTES / 2);
    const large = sized("large", MAX_GROUP_BYTES * 2);
    const all = Promise.all([half, half, half, large, half].map((it) => commit.submit(it, true)));
    for (let group = 1; group <= 4; group++) {
      await disk.began(group);
      disk.finish();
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
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const error = new Error("the disk is gone");
    const failing = outcome(commit.submit(named("a"), false));
    await disk.began(1);
    const queued = outcome(commit.submit(named("b"), true));
    disk.finish(error);
    expect(await failing).toBe(error);
    expect(await queued).toBe(error);
    expect(await outcome(commit.submit(named("c"), true))).toBe(error);
    expect(await outcome(commit.submit([], false))).toBe(error);
    await commit.idle();
    expect(disk.groups).toHaveLength(1);
    expect(commit.statistics).toEqual({ batches: 0, groups: 0, syncs: 0 });
  });

  test("rejects batches beyond the pending byte limit until earlier batches are written", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const most = commit.submit(sized("most", MAX_PENDING_BYTES - 100), true);
    await disk.began(1);
    const refused = commit.submit(sized("refused", 200), true);
    await expect(refused).rejects.toMatchObject({ code: "OVERLOADED" });
    const small = commit.submit(sized("small", 100), true);
    await expect(commit.submit(named("x"), true)).rejects.toMatchObject({ code: "OVERLOADED" });
    disk.finish();
    await most;
    await disk.began(2);
    disk.finish();
    await small;
    const later = commit.submit(sized("later", 200), true);
    await disk.began(3);
    disk.finish();
    await later;
    expect(disk.groups.flatMap(({ keys }) => keys)).toEqual(["most", "small", "later"]);
  });

  test("an oversized batch is an assertion failure and does not affect others", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const tooLarge = [...sized("most", MAX_PENDING_BYTES), ...named("x")];
    expect(() => commit.submit(tooLarge, true)).toThrow(
      new AssertionError(
        `batch of ${MAX_PENDING_BYTES + 17} bytes exceeds the limit of ${MAX_PENDING_BYTES}; split it`,
      ),
    );
    const largest = commit.submit(sized("most", MAX_PENDING_BYTES), true);
    await disk.began(1);
    disk.finish();
    await largest;
    expect(disk.groups.map(({ keys }) => keys)).toEqual([["most"]]);
  });

  test("rejects batches beyond the pending count limit, even empty ones", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    const waiting = Array.from({ length: MAX_PENDING_BATCHES }, () => commit.submit([], false));
    await expect(commit.submit([], false)).rejects.toMatchObject({ code: "OVERLOADED" });
    await disk.began(1);
    disk.finish();
    await Promise.all(waiting);
    expect(commit.statistics.batches).toBe(MAX_PENDING_BATCHES);
  });

  test("idle waits for all submitted batches", async () => {
    const disk = new SlowDisk();
    const commit = new GroupCommit(disk.write);
    await commit.idle();
    let done = 0;
    for (const key of ["a", "b"]) void commit.submit(named(key), true).then(() => (done += 1));
    const idle = commit.idle();
    await disk.began(1);
    disk.finish();
    await idle;
    expect(done).toBe(2);
  });

  test("groups consist of whole batches in submission order", async () => {
    const anyBatch = fc.record({
      writes: fc.array(fc.integer({ min: 0, max: MAX_GROUP_BYTES / 2 }), { maxLength: 4 }),
      durable: fc.boolean(),
      turns: fc.integer({ min: 0, max: 2 }),
    });
    const property = fc.asyncProperty(fc.array(anyBatch, { maxLength: 20 }), async (batches) => {
      const written: Write[] = [];
      const sizes: number[] = [];
      const commit = new GroupCommit(async (writes) => {
        await turn();
        written.push(...writes);
        sizes.push(writes.length);
      });
      const submitted: Write[] = [];
      const settled: Promise<void>[] = [];
      const ends = new Set([0]);
      for (const { writes, durable, turns } of batches) {
        const batch = writes.flatMap((bytes) => sized("key", bytes));
        submitted.push(...batch);
        ends.add(submitted.length);
        settled.push(commit.submit(batch, durable));
        for (let count = 0; count < turns; count++) await turn();
      }
      await Promise.all(settled);
      expect(written.length).toBe(submitted.length);
      expect(written.every((write, index) => write === submitted[index])).toBe(true);
      let end = 0;
      for (const size of sizes) {
        end += size;
        expect(ends.has(end)).toBe(true);
      }
    });
    await fc.assert(property, { numRuns: 50 });
  });
});

/** Records each group and completes it when the test calls `finish`. */
class SlowDisk {
  readonly groups: { keys: string[]; sync: boolean }[] = [];
  #finish: ((error?: Error) => void) | undefined;

  readonly write = (writes: readonly Write[], sync: boolean): Promise<void> => {
    this.groups.push({ keys: writes.map(({ key }) => Buffer.from(key).toString()), sync });
    return new Promise((resolve, reject) => {
      this.#finish = (error) => (error === undefined ? resolve() : reject(error));
    });
  };

  async began(count: number): Promise<void> {
    for (let tries = 0; tries < 100 && this.groups.length < count; tries++) await turn();
    expect(this.groups).toHaveLength(count);
  }

  finish(error?: Error): void {
    expect(this.#finish).toBeDefined();
    this.#finish?.(error);
    this.#finish = undefined;
  }
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

function outcome(batch: Promise<void>): Promise<unknown> {
  return batch.then(
    () => "done",
    (error: unknown) => error,
  );
}

function named(...keys: string[]): Write[] {
  return keys.map((key) => ({ type: "delete", key: utf8(key) }));
}

const ZEROS = new Uint8Array(MAX_PENDING_BYTES);

/** Builds a batch whose `writeSize` is `bytes`, or the minimum if that is larger. */
function sized(key: string, bytes: number): Write[] {
  const overhead = key.length + 16;
  const value = ZEROS.subarray(0, Math.max(0, bytes - overhead));
  return [{ type: "put", key: utf8(key), value }];
}
