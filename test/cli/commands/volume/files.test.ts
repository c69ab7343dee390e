import { readdirSync, readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { fillHoles, withInput, writeImageFile } from "../../../../cli/commands/volume/files.ts";
import { dataAt, digest, noise } from "../../../block/transfer/fixture.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";

const MIB = 1 << 20;
const EXTENTS = [dataAt(512, noise(1_024)), dataAt(2 * MIB, noise(4_096, 2))];
const CONTENT = Buffer.alloc(4 * MIB);
for (const { offset, data = [] } of EXTENTS) CONTENT.set(data, offset);
const { signal } = new AbortController();

/** `between` runs after the first extent. */
function imageOf(contentId: string | undefined, between: (from: number) => void = () => {}) {
  return {
    size: CONTENT.length,
    contentId,
    async *readImage(from = 0) {
      yield* EXTENTS.slice(0, 1).filter(({ offset }) => offset >= from);
      between(from);
      yield* EXTENTS.slice(1);
    },
  };
}

function fail(): never {
  throw new Error("stop");
}

test("an export to a pipe has zeros in place of holes", async () => {
  expect(digest(await buffer(fillHoles(imageOf("id"), signal)))).toBe(digest(CONTENT));
});

test("the export of a snapshot resumes, and only then gets its name", async () => {
  const directory = temporaryDirectory();
  const path = join(directory, "out");
  await expect(writeImageFile(path, imageOf(undefined, fail), false)).rejects.toThrow("stop");
  expect(readdirSync(directory)).toEqual([]);
  await expect(writeImageFile(path, imageOf("id", fail), false)).rejects.toThrow("stop");
  expect(readdirSync(directory)).toEqual(["out.id.partial-1536"]);

  const starts: number[] = [];
  const record = (from: number) => starts.push(from);
  await writeImageFile(path, imageOf("other", record), false);
  await writeImageFile(path, imageOf("id", record), true);
  expect(starts).toEqual([0, 1_536]);
  expect(readdirSync(directory)).toEqual(["out"]);
  expect(digest(readFileSync(path))).toBe(digest(CONTENT));
  expect(statSync(path).blocks * 512).toBeLessThan(MIB);
});

test("an export does not replace a file that appeared meanwhile", async () => {
  const path = join(temporaryDirectory(), "out");
  const image = imageOf(undefined, () => writeFileSync(path, "mine"));
  await expect(writeImageFile(path, image, false)).rejects.toThrow("add --force");
  expect(readFileSync(path, "utf8")).toBe("mine");
});

test("a modified file has a new fingerprint, and an unreadable one a clear error", async () => {
  const directory = temporaryDirectory();
  const path = join(directory, "in");
  const fingerprint = (name = path) => withInput(name, signal, (input) => input.fingerprint());
  await expect(fingerprint()).rejects.toThrow(/^cannot read .*ENOENT/);
  const read = withInput(directory, signal, (input) => input.read(0, 1));
  await expect(read).rejects.toThrow(/^cannot read .*EISDIR/);
  writeFileSync(path, "one");
  utimesSync(path, 1, 1);
  const before = await fingerprint();
  expect(await fingerprint()).toBe(before);
  writeFileSync(path, "two");
  expect(await fingerprint()).not.toBe(before);
});
