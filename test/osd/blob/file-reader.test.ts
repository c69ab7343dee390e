import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { FileReader } from "../../../osd/blob/file-reader.ts";

test("concurrent reads get their own ranges, and only one beyond the end fails", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-reader-"));
  const reader = new FileReader();
  onTestFinished(() => reader.close().then(() => rm(directory, { recursive: true })));
  const path = join(directory, "file");
  await writeFile(path, "abcdefg");
  const reads = [2, 4, 6, 0, 2].map((offset) =>
    reader.read(path, offset, 2).then(String, ({ code }) => code),
  );
  expect(await Promise.all(reads)).toEqual(["cd", "ef", "STORE_CORRUPT", "ab", "cd"]);
  const withGaps = [0, 2, 5].map((offset) => reader.read(path, offset, 1).then(String));
  expect(await Promise.all(withGaps)).toEqual(["a", "c", "f"]);
  expect(String(await reader.read(path, 4, 3))).toBe("efg");
});
