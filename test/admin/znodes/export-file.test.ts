import { expect, test } from "vitest";
import {
  type ExportedZnode,
  encodeExport,
  verifyExport,
} from "../../../admin/znodes/export-file.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";

const znode = (path: string, data?: Uint8Array): ExportedZnode => ({
  path,
  data,
  acl: OPEN_ACL,
  counter: 2,
  minCounter: 1,
});

async function encodeFile(znodes: readonly ExportedZnode[]): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of encodeExport({ root: "/a", password: "p" }, [znodes])) {
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

const verify = (...chunks: Uint8Array[]) => verifyExport({ name: "f", read: () => chunks });
const REJECTED = { name: "OperationError", code: "FAILED" };

test("a file is read back in batches of bounded count and size", async () => {
  const small = Array.from({ length: 130 }, (_, index) => znode(`/a/${index}`));
  const large = ["/a/x", "/a/y", "/a/z"].map((path) => znode(path, new Uint8Array(3 << 20)));
  const bytes = await encodeFile([znode("/a"), ...small, ...large]);
  const file = await verify(bytes.subarray(0, 33), bytes.subarray(33));
  expect(file).toMatchObject({ root: "/a", password: "p", znodeCount: 134 });
  const sizes: number[] = [];
  for await (const batch of file.batches()) sizes.push(batch.length);
  expect(sizes).toEqual([128, 5, 1]);
});

test("every truncation and every changed byte is detected", async () => {
  const bytes = await encodeFile([znode("/a"), znode("/a/b", Uint8Array.of(1, 2))]);
  for (let at = 0; at < bytes.length; at++) {
    await expect(verify(bytes.subarray(0, at))).rejects.toMatchObject(REJECTED);
    for (const mask of [0x01, 0x80]) {
      const changed = bytes.map((byte, index) => (index === at ? byte ^ mask : byte));
      await expect(verify(changed)).rejects.toMatchObject(REJECTED);
    }
  }
});

test("data after the end is rejected", async () => {
  const bytes = await encodeFile([znode("/a")]);
  await expect(verify(bytes, Uint8Array.of(0))).rejects.toThrow("data follows the checksum");
  await expect(verify(bytes, bytes)).rejects.toThrow("data follows the checksum");
});

test("other files are reported as such", async () => {
  await expect(verify()).rejects.toThrow("f is empty");
  await expect(verify(Buffer.from("dataDir=/data\n"))).rejects.toThrow("f is not a znode export");
});

test.each([
  [[], "it has no znodes"],
  [["/a/b"], "unexpected znode /a/b"],
  [["/a", "/a"], "unexpected znode /a"],
  [["/a", "/ab"], "unexpected znode /ab"],
  [["/a", "/a/../b"], "relative node name"],
])("the paths %j are rejected despite a valid checksum", async (paths, problem) => {
  await expect(verify(await encodeFile(paths.map((path) => znode(path))))).rejects.toThrow(problem);
});
