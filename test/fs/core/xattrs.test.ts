import { expect, test } from "vitest";
import {
  MAX_XATTR_BYTES,
  MAX_XATTR_SIZE,
  MAX_XATTRS,
  type NewFile,
} from "../../../fs/core/types.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { codeOf } from "../nfs4/fixture.ts";
import { MemoryStorage, ROOT } from "./fixture.ts";

const USER = { uid: 5, gid: 5, groups: [] };
const LOCATION = { directory: ROOT_INO, name: "file" };

async function setUp(type: NewFile["type"] = "file", mode = 0o644) {
  const limits = { maxBytes: 0, maxFiles: 0, isFull: false };
  const fs = await new MemoryStorage().open({ quota: () => limits, isFull: () => limits.isFull });
  const { value: ino } = await fs.create(ROOT, LOCATION, { type, attributes: { mode } });
  const set = (name: string, size: number, caller = ROOT) =>
    codeOf(fs.changeXattr(caller, ino, { name, value: "v".repeat(size) }));
  return { fs, ino, limits, set };
}

test("limits the name, the value and their total", async () => {
  const { fs, set } = await setUp();
  expect([await set("", 0), await set("a\0", 0)]).toEqual(["INVAL", "INVAL"]);
  expect(await set("n".repeat(256), 0)).toBe("NAMETOOLONG");
  expect(await set("a", MAX_XATTR_SIZE + 1)).toBe("XATTR2BIG");
  expect(await set("a", MAX_XATTR_SIZE)).toBe("OK");
  const rest = MAX_XATTR_BYTES - MAX_XATTR_SIZE - 2;
  expect([await set("b", rest), await set("b", rest + 1)]).toEqual(["OK", "XATTR2BIG"]);
  expect(fs.usage.usedBytes).toBe(MAX_XATTR_BYTES);
});

test("limits the number of attributes, but still replaces one", async () => {
  const { fs, ino, set } = await setUp();
  for (let count = 0; count < MAX_XATTRS; count++) await set(`${count}`, 0);
  expect([await set("more", 0), await set("0", 1)]).toEqual(["XATTR2BIG", "OK"]);
  expect(await fs.readXattrs(ROOT, ino)).toHaveLength(MAX_XATTRS);
});

test.each([
  { type: "file", mode: 0o604, read: "OK", write: "ACCES" },
  { type: "file", mode: 0o602, read: "ACCES", write: "OK" },
  { type: "directory", mode: 0o777, read: "OK", write: "OK" },
  { type: "directory", mode: 0o1777, read: "OK", write: "PERM" },
  { type: "fifo", mode: 0o666, read: "OK", write: "PERM" },
] as const)("applies Linux's permissions: %o", async ({ type, mode, read, write }) => {
  const { fs, ino, set } = await setUp(type, mode);
  expect([await codeOf(fs.readXattrs(USER, ino)), await set("a", 1, USER)]).toEqual([read, write]);
});

test("counts against the quota until the file is removed, and can always shrink", async () => {
  const { fs, limits, set } = await setUp();
  limits.maxBytes = 100;
  expect([await set("a", 99), await set("b", 0)]).toEqual(["OK", "DQUOT"]);
  limits.isFull = true;
  expect([await set("a", 50), await set("b", 0)]).toEqual(["OK", "NOSPC"]);
  limits.maxBytes = 1;
  expect([await set("a", 9), fs.usage.usedBytes]).toEqual(["OK", 10]);
  await fs.remove(ROOT, LOCATION);
  expect(fs.usage.usedBytes).toBe(0);
});
