import { expect, test, vi } from "vitest";
import { readBucketTimeline } from "../../../admin/history/bucket-timeline.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";

const [SINCE_MS, NOW_MS] = [1_000, 100_000_000];

function replace(key: string, atMs: number, fields: object = {}) {
  return { key, change: { atMs, version: { isDeleteMarker: false }, wasCurrent: true, ...fields } };
}

/** Reads the timeline of an index that responds with `items`, once or for ever. */
async function read(path: string, items: object[], isEndless = false, signal?: AbortSignal) {
  const end = isEndless ? Uint8Array.of(1) : undefined;
  const callAt = vi.fn(async () => ({ items, sinceMs: SINCE_MS, nowMs: NOW_MS, end }));
  const bucket = { id: "id", index: { callAt } } as unknown as Bucket;
  const visible = { require: async () => [bucket], has: () => true };
  const timeline = await readBucketTimeline(visible, { name: "photos", path }, signal);
  return { ...timeline, requestCount: callAt.mock.calls.length };
}

test("offers the time before each burst of a folder's changes, newest first", async () => {
  const changes = [replace("a", 20_000), replace("a", 90_000), replace("b", 12_000)];
  expect(await read("", [...changes, replace("b", 28_000)])).toMatchObject({
    isComplete: true,
    points: [
      { atMs: 89_999, undoes: { firstKey: "a", keyCount: 1, lastMs: 90_000 } },
      { atMs: 11_999, undoes: { firstKey: "b", keyCount: 2, lastMs: 28_000 } },
    ],
  });
});

test("offers each state of one object", async () => {
  const { points } = await read("a", [
    replace("a", 5_000),
    replace("a", 5_000),
    replace("a", 5_001),
  ]);
  expect(points.map(({ atMs }) => atMs)).toEqual([5_000, 4_999]);
});

test("omits changes that replaced no object, and times that a restore would refuse", async () => {
  const { points } = await read("", [
    replace("created", 5_000, { version: undefined }),
    replace("created again", 5_000, { version: { isDeleteMarker: true } }),
    replace("noncurrent", 5_000, { wasCurrent: false }),
    replace("early", SINCE_MS),
    replace("postdated", NOW_MS + 1),
  ]);
  expect(points).toEqual([]);
});

test("bounds its requests, and then reports an incomplete list", async () => {
  const page = Array.from({ length: 1_000 }, (_, index) => replace("a", 2_000 + index));
  expect(await read("", [], true)).toMatchObject({ isComplete: false, requestCount: 101 });
  expect(await read("", page, true)).toMatchObject({ isComplete: false, requestCount: 11 });
});

test("stops when it is cancelled", async () => {
  await expect(read("", [], true, AbortSignal.abort("stop"))).rejects.toBe("stop");
});
