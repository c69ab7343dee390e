import { describe, expect, test } from "vitest";
import { syncDirectory } from "../../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../../cluster/kv/durable-file.ts";
import { nodeVfs, O_DSYNC, O_RDWR, type Vfs } from "../../../cluster/kv/vfs.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { NO_DISK_FAULTS, type SimDisk } from "./disk.ts";
import { DiskFixture } from "./disk-fixture.ts";
import { SECTOR_BYTES } from "./inodes.ts";

const MODE = { mode: 0o700 };
type Body = (vfs: Vfs, root: string) => Promise<void>;

function simulate<T>(body: (vfs: Vfs, disk: SimDisk) => Promise<T>, seed = 1): Promise<T> {
  const host = new DiskFixture(seed);
  return host.waitFor(body(host.disk.files.mount(), host.disk));
}

describe.each([
  ["Node's", (body: Body) => body(nodeVfs, temporaryDirectory())],
  ["the simulated", (body: Body) => simulate((vfs) => body(vfs, ""))],
])("%s file system", (_, run) => {
  test("writes, appends, truncates and leaves holes", () =>
    run(async (vfs, root) => {
      const path = `${root}/file`;
      const file = await vfs.open(path, "wx");
      await file.writeFile("ab");
      await file.writeFile("cd");
      await file.truncate(3);
      expect(await file.write(Buffer.from("xyz"), 1, 1, 4)).toMatchObject({ bytesWritten: 1 });
      await vfs.truncate(path, 6);
      await vfs.writeFile(path, "e", { flag: "a", flush: true });
      expect(String(await vfs.readFile(path))).toBe("abc\0y\0e");
      await vfs.writeFile(path, "f");
      expect(await file.stat()).toMatchObject({ size: 1 });
      await file.close();
    }));

  test("reads an open file up to its end, also after its removal", () =>
    run(async (vfs, root) => {
      await vfs.writeFile(`${root}/file`, "abcd");
      const descriptor = await vfs.openDescriptor(`${root}/file`, "r");
      await vfs.rm(`${root}/file`);
      const buffers = [Buffer.alloc(2, "."), Buffer.alloc(2, ".")];
      expect(await vfs.readv(descriptor, buffers, 1)).toMatchObject({ bytesRead: 3 });
      expect(await vfs.readv(descriptor, buffers, 9)).toMatchObject({ bytesRead: 0 });
      expect(buffers.join()).toBe("bc,d.");
      await vfs.closeDescriptor(descriptor);
    }));

  test("links, copies, renames and removes", () =>
    run(async (vfs, root) => {
      await vfs.mkdir(`${root}/a/b`, { recursive: true, ...MODE });
      await vfs.writeFile(`${root}/a/file`, "old");
      await vfs.link(`${root}/a/file`, `${root}/link`);
      await vfs.copyFile(`${root}/a/file`, `${root}/copy`);
      await vfs.rename(`${root}/a`, `${root}/c`);
      await vfs.writeFile(`${root}/c/file`, "new");
      expect((await vfs.lstat(`${root}/c/b`)).isDirectory()).toBe(true);
      await vfs.rm(`${root}/c`, { recursive: true });
      await vfs.rm(`${root}/c`, { force: true });
      const names = (await vfs.readdir(root)).sort();
      const contents = await Promise.all(names.map((name) => vfs.readFile(`${root}/${name}`)));
      expect(contents.join()).toBe("old,new");
    }));

  test("reports errors by their codes", () =>
    run(async (vfs, root) => {
      const [file, missing] = [`${root}/a/file`, `${root}/missing`];
      for (const name of ["a", "b"]) await vfs.mkdir(`${root}/${name}`, MODE);
      await vfs.writeFile(file, "");
      await expectRejection(vfs.open(missing, O_RDWR), "ENOENT");
      await expectRejection(vfs.rm(missing), "ENOENT");
      await expectRejection(vfs.mkdir(`${missing}/a`, MODE), "ENOENT");
      await expectRejection(vfs.open(file, "wx"), "EEXIST");
      await expectRejection(vfs.link(file, file), "EEXIST");
      await expectRejection(vfs.stat(`${file}/a`), "ENOTDIR");
      await expectRejection(vfs.readFile(`${root}/a`), "EISDIR");
      await expectRejection(vfs.rename(`${root}/b`, `${root}/a`), "ENOTEMPTY");
    }));
});

/** Expands each letter to a sector. */
const sectors = (letters: string) =>
  Buffer.from(letters.replace(/./g, (each) => each.repeat(SECTOR_BYTES)));

/** Lists the files, with one letter for each sector. */
async function describeFiles(vfs: Vfs): Promise<string> {
  const files: string[] = [];
  for (const name of (await vfs.readdir("/")).sort()) {
    const letters = (await vfs.readFile(`/${name}`)).filter((_, at) => at % SECTOR_BYTES === 0);
    files.push(`${name}=${String.fromCharCode(...letters).replaceAll("\0", "0")}`);
  }
  return files.join(" ");
}

/** Returns the states that a power loss can leave after a change to the durable file f=aa. */
async function listOutcomes(change: (vfs: Vfs, disk: SimDisk) => Promise<unknown>) {
  const outcomes = new Set<string>();
  for (let seed = 0; seed < 40; seed++) {
    await simulate(async (vfs, disk) => {
      await writeDurableFile("/f", sectors("aa"), { vfs });
      await change(vfs, disk);
      disk.files.losePower(0.5);
      outcomes.add(await describeFiles(disk.files.mount()));
    }, seed);
  }
  return [...outcomes].sort();
}

async function overwrite(vfs: Vfs, letters: string, flags = 0): Promise<void> {
  await (await vfs.open("/f", O_RDWR | flags)).writeFile(sectors(letters));
}

describe("a power loss", () => {
  const TORN = ["f=aa", "f=ab", "f=ba", "f=bb"];

  test("keeps any sectors of an unsynced write, which a process crash leaves readable", async () => {
    const outcomes = await listOutcomes(async (vfs, disk) => {
      await overwrite(vfs, "bb");
      await syncDirectory("/", vfs);
      disk.crashProcess();
      void overwrite(vfs, "cc");
      expect(await describeFiles(disk.files.mount())).toBe("f=bb");
    });
    expect(outcomes).toEqual(TORN);
  });

  test("can keep the size of an append without its data", async () => {
    const outcomes = await listOutcomes((vfs) => vfs.writeFile("/f", sectors("b"), { flag: "a" }));
    expect(outcomes).toEqual(["f=aa", "f=aa0", "f=aab"]);
  });

  test("keeps an O_DSYNC write, but not the writes before it", async () => {
    const outcomes = await listOutcomes(async (vfs) => {
      await overwrite(vfs, "bb");
      await overwrite(vfs, "c", O_DSYNC);
    });
    expect(outcomes).toEqual(["f=ca", "f=cb"]);
  });

  test("keeps any of the changes to a directory, even if the files are synced", async () => {
    const outcomes = await listOutcomes(async (vfs) => {
      await vfs.writeFile("/g", sectors("b"), { flush: true });
      await vfs.rm("/f");
    });
    expect(outcomes).toEqual(["", "f=aa", "f=aa g=b", "g=b"]);
  });

  test("does not tear a rename", async () => {
    expect(await listOutcomes((vfs) => vfs.rename("/f", "/g"))).toEqual(["f=aa", "g=aa"]);
  });

  test("tears a write whose sync failed, although a second sync succeeded", async () => {
    const outcomes = await listOutcomes(async (vfs, disk) => {
      disk.setFaults({ ...NO_DISK_FAULTS, syncErrorChance: 1 });
      await expectRejection(overwrite(vfs, "bb", O_DSYNC), "EIO");
      disk.setFaults(NO_DISK_FAULTS);
      await (await vfs.open("/f", "r+")).sync();
      expect(await describeFiles(vfs)).toBe("f=bb");
    });
    expect(outcomes).toEqual(TORN);
  });
});

test("a full disk takes a part of a write, and allows removals", () =>
  simulate(async (vfs, disk) => {
    await vfs.writeFile("/f", "");
    disk.setFull(true);
    await expectRejection(overwrite(vfs, "ab"), "ENOSPC");
    await expectRejection(vfs.mkdir("/g", MODE), "ENOSPC");
    expect(await describeFiles(vfs)).toBe("f=a");
    await vfs.rm("/f");
  }));
