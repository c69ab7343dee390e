/** Invariant K1, with the real programs and a sparse file as the device. */
import {
  closeSync,
  openSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type Run, runProgram } from "../../block/initiator/programs.ts";
import { Disk } from "../../csi/node/disk.ts";
import { Host } from "../../csi/node/host.ts";
import { interopTool } from "../harness/interop.ts";
import { temporaryDirectory } from "../harness/temporary-directory.ts";
import { MIB } from "./client.ts";

const SIZE = 32 * MIB;
const exitWith =
  (status: number): Run =>
  async () => ({ status, stdout: "", stderr: "" });

function createDevice(size = SIZE) {
  const path = join(temporaryDirectory(), "device");
  writeFileSync(path, "");
  truncateSync(path, size);
  return {
    path,
    open(replaced: Record<string, Run> = {}) {
      const host = new Host((file, args) => (replaced[file] ?? runProgram)(file, args));
      return new Disk(host, path, size);
    },
    write(offset: number, data: Uint8Array) {
      const file = openSync(path, "r+");
      writeSync(file, data, 0, data.length, offset);
      closeSync(file);
    },
    readUuid: async () => (await runProgram("blkid", ["-p", "-s", "UUID", path])).stdout,
    async expectUntouched(prepare: () => Promise<unknown>, status = "FAILED_PRECONDITION") {
      utimesSync(path, 0, 0);
      await expect(prepare()).rejects.toMatchObject({ status });
      expect(statSync(path).mtimeMs).toBe(0);
    },
  };
}

/** Runs the program, and then fails as if the driver had been killed. */
const interrupted: Run = async (file, args) => ({ ...(await runProgram(file, args)), status: 137 });

interopTool({ command: "mkfs.ext4", debianPackage: "e2fsprogs" })("K1 with ext4", () => {
  test.each([SIZE, undefined])("formats an empty volume once (unwritten size %s)", async (hint) => {
    const device = createDevice();
    expect(await device.open().prepare("ext4", hint)).toBe("ext4");
    const uuid = await device.readUuid();
    expect(await device.open().prepare("xfs", hint)).toBe("ext4");
    expect(await device.readUuid()).toBe(uuid);
  });

  test.each([undefined, SIZE / 2])(
    "keeps one byte of raw data (unwritten size %s)",
    async (hint) => {
      const device = createDevice();
      device.write(20 * MIB, Uint8Array.of(1));
      await device.expectUntouched(() => device.open().prepare("ext4", hint));
    },
  );

  test("keeps a file system that lost its start during its first attachment", async () => {
    const device = createDevice();
    await device.open().prepare("ext4", SIZE);
    device.write(0, new Uint8Array(4 * MIB));
    await device.expectUntouched(() => device.open().prepare("ext4", SIZE));
  });

  test("keeps other kinds of content", async () => {
    const device = createDevice();
    await runProgram("mkswap", [device.path]);
    await device.expectUntouched(() => device.open().prepare("ext4", SIZE));
  });

  test.each([
    ["blkid finds nothing", { blkid: exitWith(2) }, "FAILED_PRECONDITION"],
    ["blkid is missing", { blkid: exitWith(127) }, "FAILED_PRECONDITION"],
    ["blkid finds several signatures", { blkid: exitWith(8) }, "INTERNAL"],
    ["all reads fail", { blkid: exitWith(2), dd: exitWith(1), cmp: exitWith(2) }, "INTERNAL"],
    ["some reads fail", { blkid: exitWith(2), cmp: exitWith(2) }, "INTERNAL"],
  ])("keeps a file system if %s", async (_, programs, status) => {
    const device = createDevice();
    await device.open().prepare("ext4", SIZE);
    await device.expectUntouched(() => device.open(programs).prepare("ext4", SIZE), status);
  });

  test("another node repeats a format that did not write its superblock", async () => {
    const device = createDevice();
    await expect(device.open({ "mkfs.ext4": interrupted }).prepare("ext4")).rejects.toThrow("mkfs");
    device.write(0, new Uint8Array(4_096));
    expect(await device.open().prepare("ext4")).toBe("ext4");
  });

  test("keeps a format that was complete when it was interrupted", async () => {
    const device = createDevice();
    await expect(device.open({ "mkfs.ext4": interrupted }).prepare("ext4")).rejects.toThrow("mkfs");
    const uuid = await device.readUuid();
    await device.open().prepare("ext4");
    expect(await device.readUuid()).toBe(uuid);
    device.write(0, new Uint8Array(4_096));
    await device.expectUntouched(() => device.open().prepare("ext4"));
  });
});

interopTool({ command: "mkfs.xfs", debianPackage: "xfsprogs" })("K1 with XFS", () => {
  test.each([0, 1])(
    "repeats an interrupted format only if sb_inprogress (%d) is set",
    async (flag) => {
      const device = createDevice(320 * MIB);
      await expect(device.open({ "mkfs.xfs": interrupted }).prepare("xfs")).rejects.toThrow("mkfs");
      const uuid = await device.readUuid();
      await runProgram("xfs_db", [
        "-x",
        "-c",
        "sb 0",
        "-c",
        `write -d inprogress ${flag}`,
        device.path,
      ]);
      expect(await device.open().prepare("xfs")).toBe("xfs");
      expect((await device.readUuid()) !== uuid).toBe(flag === 1);
    },
  );
});
