import { expect, test, vi } from "vitest";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { VisibleBuckets } from "../../../admin/history/visible-buckets.ts";
import { listFiles, listRetained, type SizedItem } from "../../../admin/space/listings.ts";
import { scanSpace } from "../../../admin/space/scan.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import type { HistoryStore } from "../../../gateway/history/retention.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import type { User } from "../../../gateway/users/user.ts";

const CREATED_MS = 1_000;
const visible = new VisibleBuckets(
  {} as HistoryStore,
  { id: "ann", createdMs: CREATED_MS } as User,
);

async function listPaths(items: AsyncIterable<SizedItem>) {
  const paths: string[] = [];
  for await (const { path } of items) paths.push(path);
  return paths;
}

const change = (key: string, atMs: number) => ({ key, change: { atMs } });
const bucketOf = (callAt: () => Promise<object>) =>
  ({ id: "id", owner: "ann", index: { callAt } }) as unknown as Bucket;

test("H13: a later user with the same ID finds no earlier keys", async () => {
  const items = [change("earlier", CREATED_MS - 1), change("own", CREATED_MS)];
  const bucket = bucketOf(async () => ({ items }));
  expect(await listPaths(listRetained(visible, bucket, ""))).toEqual(["own"]);
});

test("a scan can be cancelled while it skips changes that the user may not see", async () => {
  const controller = new AbortController();
  const page = { items: [change("earlier", 0)], end: Uint8Array.of(1) };
  const callAt = vi.fn(async () => {
    if (callAt.mock.calls.length === 3) controller.abort("stop");
    return callAt.mock.calls.length < 10 ? page : { items: [] };
  });
  const items = listRetained(visible, bucketOf(callAt), "", controller.signal);
  await expect(listPaths(items)).rejects.toBe("stop");
  expect(callAt).toHaveBeenCalledTimes(3);
});

test.each([undefined, "fs:shared", "volume:vm"])("a user cannot scan %s", async (target) => {
  const context = new OperationContext({} as Session, { role: "apiUser", author: "ann" });
  await expect(scanSpace.run(context, { target })).rejects.toMatchObject({ code: "DENIED" });
});

test("a scan follows a deep tree without recursion, and refuses an endless one", async () => {
  const inode = { type: "directory", ino: 2, usedBytes: 0, nlink: 1 };
  const page = { entries: [{ name: "directory", cookie: 3, inode }], isEnd: true };
  const files = { list: async () => page } as unknown as FileReader;
  const items = listFiles(files, 1, "");
  let depth = 0;
  const descend = async () => {
    for await (const _ of items) if (++depth === 10_000) return;
  };
  await expect(descend()).rejects.toMatchObject({ code: "REJECTED" });
  expect(depth).toBeGreaterThan(5_000);
});
