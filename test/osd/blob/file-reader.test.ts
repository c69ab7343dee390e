import { createHook } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { nodeVfs } from "../../../cluster/kv/vfs.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { FileReader, REOPEN_MS } from "../../../osd/blob/file-reader.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

test("concurrent reads get their own ranges, and only one beyond the end fails", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-reader-"));
  const reader = new FileReader(nodeVfs, realClock);
  onTestFinished(() => reader.close().then(() => rm(directory, { recursive: true })));
  const path = join(directory, "file");
  await writeFile(path, "abcdefg");
  const reads = [2, 4, 6, 0, 2].map((offset) =>
    reader.read(path, offset, 2).then(decodeUtf8, ({ code }) => code),
  );
  expect(await Promise.all(reads)).toEqual(["cd", "ef", "STORE_CORRUPT", "ab", "cd"]);
  const withGaps = [0, 2, 5].map((offset) => reader.read(path, offset, 1).then(decodeUtf8));
  expect(await Promise.all(withGaps)).toEqual(["a", "c", "f"]);
  expect(decodeUtf8(await reader.read(path, 4, 3))).toBe("efg");
});

/** Reads 256 KiB at each offset, and counts the requests to the thread pool. */
async function countReads(offsets: readonly number[]) {
  const [path, bytes] = [join(temporaryDirectory(), "file"), randomBytes(5 << 20)];
  await writeFile(path, bytes);
  const reader = new FileReader(nodeVfs, realClock, 3);
  onTestFinished(() => reader.close());
  await reader.read(path, 0, 1);
  const counts = { total: 0, peak: 0 };
  const running = new Set<number>();
  const hook = createHook({
    init(id, type) {
      if (type !== "FSREQCALLBACK") return;
      counts.total += 1;
      counts.peak = Math.max(counts.peak, running.add(id).size);
    },
    before: (id) => void running.delete(id),
  }).enable();
  const reads = offsets.map(async (at) =>
    bytes.subarray(at, at + (256 << 10)).equals(await reader.read(path, at, 256 << 10)),
  );
  expect(await Promise.all(reads).finally(() => hook.disable())).not.toContain(false);
  return counts;
}

test.each([
  [8, 1],
  [17, 2],
])("%i padded extents take %i system calls, although reads are limited", async (length, total) => {
  const offsets = Array.from({ length }, (_, index) => index * (260 << 10));
  expect(await countReads(offsets)).toEqual({ total, peak: 1 });
});

test("limits concurrent reads", async () => {
  expect(await countReads([5, 4, 3, 2, 1])).toEqual({ total: 5, peak: 3 });
});

test("a failed read frees its slot", async () => {
  const [reader, directory] = [new FileReader(nodeVfs, realClock, 1), temporaryDirectory()];
  for (const path of [join(directory, "missing"), directory, directory])
    await expect(reader.read(path, 0, 1)).rejects.toMatchObject({ code: "STORE_FAILED" });
});

test("notices the removal of a file that it keeps open", async () => {
  const [path, clock] = [join(temporaryDirectory(), "file"), new FakeClock()];
  const reader = new FileReader(nodeVfs, clock);
  onTestFinished(() => reader.close());
  await writeFile(path, "a");
  await reader.read(path, 0, 1);
  await rm(path);
  clock.advance(REOPEN_MS - 1);
  const inFlight = reader.read(path, 0, 1);
  clock.advance(1);
  await expect(reader.read(path, 0, 1)).rejects.toMatchObject({ code: "STORE_FAILED" });
  expect(decodeUtf8(await inFlight)).toBe("a");
});
