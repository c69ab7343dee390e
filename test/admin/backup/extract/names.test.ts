import { posix } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { escapeName, mapKey, mapName } from "../../../../admin/backup/extract/names.ts";

const PARTS = ["", ".", "..", "a", "A", "\0", "é", "\\", "x".repeat(256), "/".repeat(300)];
const ESCAPED = [escapeName("a", "shadowed"), mapName(""), mapName("..")];
const keys = fc
  .array(fc.constantFrom(...PARTS, ...ESCAPED), { minLength: 1, maxLength: 4 })
  .map((parts) => parts.join("/"));

test("keeps ordinary names", () => {
  expect(mapKey("2026/a b%~.jpg", "file")).toEqual(["2026", "a b%~.jpg"]);
  expect(mapKey("2026/", "directory")).toEqual(["2026"]);
  expect(mapName("\xff\n")).toBe("\xff\n");
});

test("gives each key and version a path of its own inside the directory", async () => {
  const check = (all: string[]) => {
    const paths = all.flatMap((key) => {
      const role = all.some((other) => other.startsWith(`${key}/`)) ? "shadowed" : "file";
      return [mapKey(key, role), mapKey(key, 1), mapKey(key, 2)];
    });
    for (const name of paths.flat()) expect(name).toMatch(/^[^/\0]{1,255}$/);
    const files = paths.map((names) => `/root/${names.join("/")}`);
    expect(files.map((file) => posix.resolve(file))).toEqual(files);
    expect(files.filter((file) => file.length > 2_100)).toEqual([]);
    expect(new Set(files).size).toBe(files.length);
    const isDirectoryToo = (file: string) => files.some((other) => other.startsWith(`${file}/`));
    expect(files.filter(isDirectoryToo)).toEqual([]);
  };
  await fc.assert(fc.property(fc.uniqueArray(keys, { maxLength: 20 }), check), { numRuns: 200 });
});
