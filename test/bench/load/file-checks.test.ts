import { describe, expect, test } from "vitest";
import { FILE_PARTS, verifyFile } from "../../../bench/cluster/file-workloads.ts";
import { type MountedDirectory, WriteChecker } from "../../../bench/load/nfs-mounts.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";

describe("WriteChecker", () => {
  const result = { count: 10, stability: "UNSTABLE", verifier: 1n };

  test("rejects a commit with another verifier than a write", () => {
    const checker = new WriteChecker();
    checker.checkWrite(result, 10, "UNSTABLE");
    checker.checkVerifier({ verifier: 1n });
    expect(() => checker.checkVerifier({ verifier: 2n })).toThrow();
  });

  test("rejects a short write, and one that is less stable than requested", () => {
    expect(() => new WriteChecker().checkWrite(result, 11, "UNSTABLE")).toThrow();
    expect(() => new WriteChecker().checkWrite(result, 10, "FILE_SYNC")).toThrow();
  });
});

/** Writes one file of 1 MiB to memory. Returns its bytes, and a function that verifies others. */
async function writeFile() {
  let stored: Buffer = Buffer.alloc(1 << 20);
  const calls: string[] = [];
  const file = {
    read: async (offset: number, count: number) => [stored.subarray(offset, offset + count)],
    write: async (offset: number, data: Uint8Array) => stored.set(data, offset),
    commit: async () => void calls.push("commit"),
    close: async () => void calls.push("close"),
  };
  const directory = { open: async () => file } as unknown as MountedDirectory;
  const workload = assertDefined(FILE_PARTS["unstable-64k-16"]?.[0], "the workload");
  const { written } = await workload.run(directory, { files: 0, mib: 0, writeFraction: 1 / 32 });
  const verify = (bytes: Buffer) => {
    stored = bytes;
    return verifyFile(directory, assertDefined(written?.[0], "the file"));
  };
  return { bytes: stored, calls, verify };
}

describe("an UNSTABLE write case", () => {
  test("commits before it returns", async () => {
    expect((await writeFile()).calls).toEqual(["commit", "close"]);
  });

  test("detects a misplaced page and a short file", async () => {
    const { bytes, verify } = await writeFile();
    await expect(verify(bytes)).resolves.toBe(1);
    await expect(verify(Buffer.from(bytes).copyWithin(8_192, 0, 4_096))).rejects.toThrow();
    await expect(verify(bytes.subarray(0, -1))).rejects.toThrow();
  });
});
