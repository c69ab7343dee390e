/** The races and failures of snapshots. snapshot-model.test.ts covers sequences of calls. */
import { beforeEach, describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { MAX_NAMED_WITH_HISTORY } from "../../../fs/core/snapshots.ts";
import { type FileSystemOptions, MAX_XATTR_SIZE } from "../../../fs/core/types.ts";
import { ROOT_INO, type Snapshot } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";
import { listStoredKinds, openDirectly, readFile, waitUntilIdle } from "./snapshot-fixture.ts";

const A = 2;
const B = 3;
const DATA_OF_A = "test.data.0";
const SHARD = "test.shard.0";

type Send = () => ReturnType<FakeClient["operate"]>;

let storage: MemoryStorage;
let fs: FileSystem;
/** Each function replaces the next operation on an object. */
let intercepts: Map<string, (send: Send) => ReturnType<Send>>;

const operate: FakeClient["operate"] = (address, ...rest) => {
  const send = () => new FakeClient(storage.cluster).operate(address, ...rest);
  const intercept = intercepts.get(address.object);
  intercepts.delete(address.object);
  return intercept?.(send) ?? send();
};

const at = (name: string) => ({ directory: ROOT_INO, name });
const create = (name: string) => fs.create(ROOT, at(name), { type: "file", attributes: {} });
const write = (ino: number, text: string, offset = 0) =>
  fs.write(ROOT, ino, offset, Buffer.from(text));
const read = async (ino: number, snapshot?: Snapshot) =>
  String(await readFile(snapshot ? await fs.snapshots.open(snapshot.id) : fs, ino));

async function reopen(options: Partial<FileSystemOptions> = {}): Promise<void> {
  await fs.close();
  fs = await storage.open({ client: { operate }, ...options });
}

/** Delays the next operation on an object until the latch is released. */
function delay(object: string): Latch {
  const latch = new Latch();
  intercepts.set(object, (send) => latch.released.then(send));
  return latch;
}

/** Lets all calls run that are not delayed. */
async function runTurns(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate);
}

beforeEach(async () => {
  storage = new MemoryStorage();
  intercepts = new Map();
  fs = await storage.open();
  for (const name of ["a", "b"]) await write((await create(name)).value, name.repeat(4));
  await reopen();
});

describe("a snapshot is one instant (invariant F18)", () => {
  test("it waits for a running overwrite, while other writes continue", async () => {
    const overwrite = delay(DATA_OF_A);
    const written = write(A, "1");
    await runTurns();
    const taken = fs.snapshots.create("s");
    await runTurns();
    await write(B, "2");
    expect(await fs.snapshots.list()).toEqual([]);
    overwrite.release();
    await written;
    expect([await read(A, await taken), await read(B, await taken)]).toEqual(["1aaa", "2bbb"]);
  });

  test("a write that starts meanwhile neither enters it late nor loses the overwrite", async () => {
    const overwrite = delay(DATA_OF_A);
    const writes = [write(A, "1")];
    await runTurns();
    const taken = fs.snapshots.create("s");
    await runTurns();
    const late = delay("test.data.1");
    writes.push(write(A, "2", 1), write(B, "3"));
    await runTurns();
    overwrite.release();
    const snapshot = await taken;
    late.release();
    await Promise.all(writes);
    expect([await read(A), await read(B), await read(B, snapshot)]).toEqual([
      "12aa",
      "3bbb",
      "bbbb",
    ]);
  });

  test("a write that has timed out cannot enter it", async () => {
    const late: Send[] = [];
    intercepts.set(DATA_OF_A, (send) => {
      late.push(send);
      return Promise.reject(new ClusterError("TIMEOUT", "down"));
    });
    await expect(write(A, "1")).rejects.toMatchObject({ code: "TIMEOUT" });
    const snapshot = await fs.snapshots.create("s");
    for (const send of late) await send();
    expect(await read(A, snapshot)).toBe("aaaa");
  });

  test("its object survives a truncation and a later write", async () => {
    const snapshot = await fs.snapshots.create("s");
    await fs.setAttributes(ROOT, A, { size: 2 });
    await write(A, "1");
    expect([await read(A), await read(A, snapshot)]).toEqual(["1a", "aaaa"]);
  });
});

describe("a read is exact or fails (invariant F19)", () => {
  test("when its snapshot is deleted and the object overwritten", async () => {
    const snapshot = await fs.snapshots.create("s");
    const fetch = delay(DATA_OF_A);
    const reading = read(A, snapshot);
    await runTurns();
    await fs.snapshots.delete(snapshot.id);
    await write(A, "1");
    fetch.release();
    await expect(reading).rejects.toMatchObject({ code: "STALE" });
  });

  test("when the file's object is copied and then deleted", async () => {
    const snapshot = await fs.snapshots.create("s");
    const fetch = delay(DATA_OF_A);
    const reading = read(A);
    await runTurns();
    await write(A, "1");
    await fs.snapshots.delete(snapshot.id);
    while (storage.cluster.sizeOf(LAYOUT.dataPool, DATA_OF_A) > 0) {
      storage.clock.advance(100);
      await runTurns();
    }
    fetch.release();
    expect([await reading, storage.damage]).toEqual(["1aaa", []]);
  });

  test("when a file is removed between the reads of its items and of their versions", async () => {
    const snapshot = await fs.snapshots.create("s");
    await reopen();
    const view = await openDirectly(storage, snapshot, { operate });
    intercepts.set(SHARD, async (send) => {
      const result = await send();
      await fs.remove(ROOT, at("a"));
      await fs.close();
      return result;
    });
    expect(String(await readFile(view, A))).toBe("aaaa");
  });

  test("when a checkpoint has written only a part of a shard", async () => {
    const names = Array.from({ length: 12 }, (_, index) => `f${index}`);
    const snapshot = await fs.snapshots.create("s");
    await reopen();
    const view = await openDirectly(storage, snapshot);
    // These changes put the inode table first in the checkpoint, and fill its first operation.
    for (const name of names)
      await fs.changeXattr(ROOT, (await create(`new-${name}`)).value, {
        name,
        value: "x".repeat(MAX_XATTR_SIZE),
      });
    await fs.remove(ROOT, at("a"));
    const rest = new Promise<Latch>((resolve) =>
      intercepts.set(SHARD, (send) => send().finally(() => resolve(delay(SHARD)))),
    );
    const closed = fs.close();
    await rest;
    await runTurns();
    expect(String(await readFile(view, A))).toBe("aaaa");
    (await rest).release();
    await closed;
  });
});

test("files cannot change while the list of snapshots is outdated (invariant F17)", async () => {
  await fs.snapshots.create("first");
  await reopen();
  const revert = storage.cluster.saveObject(LAYOUT.metadataPool, SHARD);
  const snapshot = await fs.snapshots.create("second");
  await reopen();
  revert();
  await expect(write(A, "1")).rejects.toMatchObject({ code: "IO" });
  await expect(openDirectly(storage, snapshot)).rejects.toMatchObject({ code: "IO" });
  expect(await read(A)).toBe("aaaa");
});

test("temporary files leave nothing behind", async () => {
  await fs.snapshots.create("s");
  const counts = [];
  for (const name of ["x", "y", "x"]) {
    await write((await create(name)).value, name);
    await fs.remove(ROOT, at(name));
    await waitUntilIdle(storage, fs);
    await reopen();
    counts.push((await listStoredKinds(storage)).length);
  }
  expect(new Set(counts).size).toBe(1);
});

test("the quota counts only live data", async () => {
  await reopen({ quota: () => ({ maxBytes: 8, maxFiles: 0 }) });
  await fs.snapshots.create("s");
  await write(A, "1");
  await fs.remove(ROOT, at("b"));
  await write(A, "2222", 4);
  expect(fs.usage).toMatchObject({ usedBytes: 8, snapshotBytes: 8 });
  await expect(write(A, "3", 8)).rejects.toMatchObject({ code: "DQUOT" });
});

test("a full cluster takes the snapshots that let history expire", async () => {
  storage.cluster.isFull = true;
  await fs.snapshots.create("_auto-1");
  expect(await fs.snapshots.list()).toHaveLength(1);
});

test("a full cluster refuses new snapshots, but deletes files and snapshots", async () => {
  const { id } = await fs.snapshots.create("s");
  storage.cluster.isFull = true;
  await expect(fs.snapshots.create("t")).rejects.toMatchObject({ code: "FULL" });
  await fs.remove(ROOT, at("a"));
  await fs.snapshots.delete(id);
  await waitUntilIdle(storage, fs);
  expect(storage.cluster.namesIn(LAYOUT.dataPool)).toEqual(["test.data.1"]);
});

test("a snapshot needs a new, valid name", async () => {
  await fs.snapshots.create("s");
  await expect(fs.snapshots.create("s")).rejects.toMatchObject({ code: "EXISTS" });
  await expect(fs.snapshots.create("a/b")).rejects.toMatchObject({ code: "INVALID" });
  expect(await fs.snapshots.list()).toHaveLength(1);
});

test("named snapshots leave room for history", async () => {
  await fs.snapshots.create("_first");
  for (let count = 0; count < MAX_NAMED_WITH_HISTORY; count++)
    await fs.snapshots.create(`s${count}`);
  await expect(fs.snapshots.create("more")).rejects.toMatchObject({ code: "REJECTED" });
  await fs.snapshots.create("_second");
});
