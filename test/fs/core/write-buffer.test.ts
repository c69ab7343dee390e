/** Buffered writes are visible, bounded, and never lost unnoticed (invariant F26). */
import { randomBytes } from "node:crypto";
import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { ClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { changeOf } from "../../../fs/core/inodes.ts";
import type { Caller, FileSystemOptions } from "../../../fs/core/types.ts";
import {
  createWriteBudget,
  FLUSH_DELAY_MS,
  LOSS_PAUSE_MS,
  WRITE_MEMORY,
} from "../../../fs/core/write-buffer.ts";
import type { HostBudget } from "../../../fs/state/collections.ts";
import { type Inode, OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";

const KIB = 1 << 10;
const USER: Caller = { uid: 1_000, gid: 1_000, groups: [] };

let storage: MemoryStorage;
let client: FakeClient;
let budget: HostBudget;
let fs: FileSystem;
let ino: number;
let callCount: number;
/** The sizes of the writes that have reached data objects. */
let written: number[];
let dataFault: "full" | "unavailable" | "timeout" | undefined;
/** Operations in these pools wait for the promise. */
let gates: Map<number, Promise<void>>;

const at = (name: string) => ({ directory: ROOT_INO, name });
const call = (host = "one"): Caller => ({ ...ROOT, callId: `${host}${callCount++}` });
const buffer = (text: string, offset = 0, caller = call(), file = ino) =>
  fs.writeUnstable(caller, file, offset, Buffer.from(text));
const timesOf = (inode: Inode | undefined) =>
  inode && {
    size: inode.size,
    mtime: inode.mtimeNs,
    ctime: inode.ctimeNs,
    change: changeOf(inode),
  };

async function create(name: string, mode = 0o666): Promise<number> {
  return (await fs.create(ROOT, at(name), { type: "file", attributes: { mode } })).value;
}

async function read(file = ino, from: Pick<FileSystem, "read"> = fs): Promise<string> {
  const { parts } = await from.read(ROOT, file, { offset: 0, length: OBJECT_SIZE });
  return Buffer.concat(parts).toString();
}

/** Returns the function that lets the pool's operations continue. */
function hold(pool: number): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  gates.set(pool, promise);
  return resolve;
}

/** Runs everything that waits for neither a gate nor the clock. Each journal write takes a turn. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate);
}

async function hasEnded(promise: Promise<unknown>): Promise<boolean> {
  return await Promise.race([promise.then(() => true), settle().then(() => false)]);
}

const operate: FakeClient["operate"] = async (address, steps, options) => {
  await gates.get(address.pool);
  const write = steps.find((step) => step.type === "write");
  if (address.pool !== LAYOUT.dataPool || !write) return client.operate(address, steps, options);
  if (dataFault === "unavailable") throw new PgUnavailableError("down", async () => {});
  if (dataFault === "timeout") throw new ClusterError("TIMEOUT", "down");
  if (dataFault === "full")
    return { type: "failed", failure: { code: "FULL", step: 0, detail: "" } };
  written.push(write.length);
  return client.operate(address, steps, options);
};

async function open(options?: Partial<FileSystemOptions>): Promise<void> {
  fs = await storage.open({ client: { operate }, writeBudget: budget, ...options });
}

async function crash(options?: Partial<FileSystemOptions>): Promise<void> {
  fs.abort(undefined);
  await open(options);
}

beforeEach(async () => {
  storage = new MemoryStorage();
  client = new FakeClient(storage.cluster);
  budget = createWriteBudget();
  callCount = 0;
  written = [];
  dataFault = undefined;
  gates = new Map();
  await open();
  ino = await create("file");
});

describe("flushing", () => {
  test("unaligned writes in any order become whole objects", async () => {
    const data = randomBytes(2 * OBJECT_SIZE);
    const size = 100_000;
    const offsets = Array.from({ length: 21 }, (_, index) => index * size);
    for (const offset of offsets.toReversed())
      await fs.writeUnstable(call(), ino, offset, data.subarray(offset, offset + size));
    await settle();
    expect(written).toEqual([OBJECT_SIZE, OBJECT_SIZE]);
    await crash();
    const { parts } = await fs.read(ROOT, ino, { offset: 0, length: data.length });
    expect(Buffer.concat(parts).equals(data)).toBe(true);
  });

  test("overlapping writes apply in the order of their replies", async () => {
    await buffer("cccc", 2);
    await buffer("aaa");
    await buffer("b", 4);
    await buffer("d", 7);
    expect(await read()).toBe("aaacbc\0d");
    expect(written).toEqual([6, 1]);
  });

  test("a write during a flush follows that flush", async () => {
    await buffer("old");
    const release = hold(LAYOUT.dataPool);
    const first = fs.commit(ino);
    await buffer("new");
    const second = fs.commit(ino);
    release();
    await Promise.all([first, second]);
    await crash();
    expect(await read()).toBe("new");
  });

  test("a commit returns only when the data is durable", async () => {
    const { verifier } = await buffer("data");
    expect(written).toEqual([]);
    const release = hold(LAYOUT.metadataPool);
    const commit = fs.commit(ino);
    expect(await hasEnded(commit)).toBe(false);
    release();
    expect(await commit).toBe(verifier);
    await crash();
    expect(await read()).toBe("data");
  });

  test("a commit does not wait for later writes", async () => {
    await buffer("early");
    const commit = fs.commit(ino);
    await buffer("late", OBJECT_SIZE);
    await commit;
    expect(written).toEqual([5]);
  });

  test.each(["a delay", "a planned stop"])("%s flushes without a commit", async (cause) => {
    await buffer("data");
    expect(fs.isIdle).toBe(false);
    if (cause === "a planned stop") await fs.close();
    else storage.clock.advance(FLUSH_DELAY_MS);
    await settle();
    expect(budget.used).toBe(0);
    await crash();
    expect(await read()).toBe("data");
  });

  test("concurrent stable appends are joined, and are durable when they return", async () => {
    const append = (_: unknown, index: number) =>
      fs.writeStable(call(), ino, index, Buffer.from(index.toString(16)));
    for (const outcome of await Promise.all(Array.from({ length: 16 }, append))) {
      expect(outcome).toMatchObject({ value: 1, file: {} });
      expect(outcome.verifier).toBeUndefined();
    }
    expect(written.length).toBeLessThan(4);
    await crash();
    expect(await read()).toBe("0123456789abcdef");
  });

  test("a stable write waits for the flush if its original has been buffered", async () => {
    const [caller, data] = [call(), Buffer.alloc(OBJECT_SIZE, "b")];
    const original = fs.writeUnstable(caller, ino, 0, data);
    expect((await fs.writeStable(caller, ino, 0, data)).verifier).toBeUndefined();
    await original;
    await crash();
    expect(await read()).toHaveLength(OBJECT_SIZE);
  });

  test("a joined stable write reports the failure of its flush", async () => {
    await buffer("a");
    dataFault = "full";
    const write = fs.writeStable(call(), ino, 1, Buffer.from("b"));
    await expect(write).rejects.toMatchObject({ code: "NOSPC" });
  });
});

describe("visibility", () => {
  test("attributes show buffered writes without a flush, and the flush keeps them", async () => {
    const first = await buffer("data");
    const second = await buffer("more", 4);
    const shown = timesOf(second.file?.after);
    expect(timesOf(second.file?.before)).toEqual(timesOf(first.file?.after));
    expect(shown?.size).toBe(8);
    expect(shown?.change).toBeGreaterThan(changeOf(first.file?.after as Inode));
    const { entries } = await fs.list(ROOT, ROOT_INO, { cookie: 2, limit: 9, withInodes: true });
    const existing = { type: "file", attributes: {}, isUnchecked: true } as const;
    const views = [
      await fs.getAttributes(ino),
      (await fs.lookup(ROOT, at("file"))).inode,
      entries[0]?.inode,
      (await fs.create(ROOT, at("file"), existing)).file?.after,
    ];
    expect(views.map(timesOf)).toEqual(views.map(() => shown));
    expect(views[0]?.usedBytes).toBe(8);
    expect(written).toEqual([]);
    storage.clock.advance(1);
    await fs.commit(ino);
    await crash();
    expect(timesOf(await fs.getAttributes(ino))).toEqual(shown);
  });

  test("another change of the inode keeps the buffered times, but stores no buffered size", async () => {
    // The change attribute then counts, instead of following the clock.
    storage.clock.advance(-1_000);
    const after = (await buffer("data")).file?.after as Inode;
    const linked = (await fs.link(ROOT, ino, at("link"))).file?.after as Inode;
    expect(linked).toMatchObject({ size: 4, mtimeNs: after.mtimeNs });
    expect(changeOf(linked)).toBeGreaterThan(changeOf(after));
    await crash();
    expect(await fs.getAttributes(ino)).toMatchObject({ size: 0, nlink: 2 });
  });

  test("a reply waits for other changes of the inode, but not for a flush", async () => {
    await fs.write(ROOT, ino, 0, Buffer.from("stored"));
    await buffer("tail", OBJECT_SIZE);
    await buffer("head");
    const release = hold(LAYOUT.metadataPool);
    const flush = read();
    await settle();
    expect(await hasEnded(buffer("early", OBJECT_SIZE))).toBe(true);
    const link = fs.link(ROOT, ino, at("link"));
    const writes = [buffer("a", OBJECT_SIZE), buffer("b", OBJECT_SIZE)];
    expect(await hasEnded(Promise.race(writes))).toBe(false);
    release();
    await Promise.all([flush, link, ...writes]);
  });

  test("reads and seeks find data and holes that are only buffered", async () => {
    await buffer("far", 3 * OBJECT_SIZE);
    const range = { offset: 0, length: 4 };
    expect(await fs.read(ROOT, ino, range)).toMatchObject({ length: 4, isEnd: false });
    await buffer("near", OBJECT_SIZE);
    expect(await fs.seek(ROOT, ino, 0, "data")).toMatchObject({ offset: OBJECT_SIZE });
  });

  test.each<[string, () => Promise<unknown>, string]>([
    ["stable write", () => fs.write(ROOT, ino, 1, Buffer.from("XY")), "dXYa"],
    ["truncation", () => fs.setAttributes(ROOT, ino, { size: 2 }), "da"],
    ["deallocation", () => fs.deallocate(ROOT, ino, { offset: 1, length: 2 }), "d\0\0a"],
    [
      "truncating create",
      () =>
        fs.create(ROOT, at("file"), { type: "file", attributes: { size: 0 }, isUnchecked: true }),
      "",
    ],
  ])("a %s follows the buffered writes", async (_, change, expected) => {
    await buffer("data");
    await change();
    await fs.commit(ino);
    expect(await read()).toBe(expected);
  });

  test("times and modes that are set later survive, and do not fail the flush", async () => {
    await buffer("data", 0, USER);
    await fs.setAttributes(ROOT, ino, { mtimeNs: 5n, mode: 0o4400 });
    await fs.commit(ino);
    expect(await fs.getAttributes(ino)).toMatchObject({ mtimeNs: 5n, mode: 0o4400, size: 4 });
    await expect(buffer("more", 0, USER)).rejects.toMatchObject({ code: "ACCES" });
  });

  test("a write clears the setuid bit before its reply", async () => {
    const program = await create("program", 0o4777);
    await buffer("data", 0, USER, program);
    await crash();
    expect((await fs.getAttributes(program)).mode).toBe(0o777);
  });

  test("a snapshot has every answered write, and no times of a later one", async () => {
    await buffer("old");
    const release = hold(LAYOUT.dataPool);
    const creation = fs.snapshots.create("first");
    await settle();
    const later = buffer("new", OBJECT_SIZE);
    await settle();
    release();
    const view = await fs.snapshots.open((await creation).id);
    expect((await later).verifier).toBeUndefined();
    expect(await read(ino, view)).toMatch(/^old/);
    await buffer("NEW");
    expect([await read(), await read(ino, view)].map((text) => text.slice(0, 3))).toEqual([
      "NEW",
      "old",
    ]);
  });

  test("a snapshot fails if a write that it should contain is lost", async () => {
    await buffer("data");
    dataFault = "full";
    await expect(fs.snapshots.create("first")).rejects.toMatchObject({ code: "NOSPC" });
    expect(await fs.snapshots.list()).toEqual([]);
  });
});

describe("retransmissions", () => {
  test.each(["buffered", "flushed", "failed over"])(
    "a late copy of a write that is %s does not replace a newer one",
    async (state) => {
      const [original, offset] = [call(), OBJECT_SIZE - 1];
      await buffer("old", offset, original);
      await buffer("new", offset);
      if (state !== "buffered") await fs.commit(ino);
      if (state === "failed over") await crash();
      expect(await buffer("old", offset, original)).toEqual({ value: 3 });
      const { parts } = await fs.read(ROOT, ino, { offset, length: 3 });
      expect(Buffer.concat(parts).toString()).toBe("new");
    },
  );

  test("a write that is only partly durable executes again after a failover", async () => {
    const [original, offset] = [call(), OBJECT_SIZE - 1];
    await buffer("ab", offset, original);
    await fs.write(ROOT, ino, 0, Buffer.from("flushes the first object"));
    await crash();
    await buffer("ab", offset, original);
    expect((await fs.getAttributes(ino)).size).toBe(offset + 2);
  });

  test("a late copy of a lost write gets the error", async () => {
    const original = call();
    await buffer("old", 0, original);
    dataFault = "full";
    await fs.commit(ino);
    dataFault = undefined;
    await buffer("new");
    await expect(buffer("old", 0, original)).rejects.toMatchObject({ code: "NOSPC" });
    expect(await read()).toBe("new");
  });
});

describe("failures", () => {
  test("a crash changes the verifier", async () => {
    const { verifier } = await buffer("data");
    const crashed = fs;
    await crash();
    await expect(crashed.commit(ino)).rejects.toMatchObject({ code: "INTERRUPTED" });
    expect(await fs.commit(ino)).not.toBe(verifier);
    expect(budget.used).toBe(0);
  });

  test("a failed flush changes the verifier, and the resent write gets the error", async () => {
    const other = await create("other");
    const { verifier, file } = await buffer("data");
    dataFault = "full";
    const changed = await fs.commit(ino);
    expect(changed).not.toBe(verifier);
    expect(changeOf(await fs.getAttributes(ino))).toBeGreaterThan(changeOf(file?.after as Inode));
    await expect(buffer("data")).rejects.toMatchObject({ code: "NOSPC" });
    dataFault = undefined;
    expect((await buffer("data", 0, call(), other)).verifier).toBeUndefined();
    storage.clock.advance(LOSS_PAUSE_MS);
    expect((await buffer("data")).verifier).toBe(changed);
  });

  test("a flush reports a missing object as damage", async () => {
    await fs.write(ROOT, ino, 0, Buffer.from("stored"));
    for (const object of storage.cluster.namesIn(LAYOUT.dataPool))
      await client.operate({ pool: LAYOUT.dataPool, object }, [{ type: "remove" }]);
    const { verifier } = await buffer("x", 2);
    expect(await fs.commit(ino)).not.toBe(verifier);
    expect(storage.damage).toHaveLength(1);
  });

  test("removing a file drops its writes, and keeps the verifier", async () => {
    const { verifier } = await buffer("data");
    await fs.remove(ROOT, at("file"));
    await fs.flush();
    expect([written, budget.used, fs.writeVerifier]).toEqual([[], 0, verifier]);
  });

  test.each(["unavailable", "timeout"] as const)("a write outlasts a stall: %s", async (fault) => {
    const { verifier } = await buffer("data");
    dataFault = fault;
    await expect(fs.commit(ino)).rejects.toThrow();
    await expect(read()).rejects.toThrow();
    await expect(fs.snapshots.create("first")).rejects.toThrow();
    await expect(buffer("more", OBJECT_SIZE)).rejects.toThrow();
    expect((await fs.getAttributes(ino)).size).toBe(4);
    dataFault = undefined;
    storage.clock.advance(FLUSH_DELAY_MS);
    await settle();
    expect(written).toEqual([4]);
    expect(await fs.commit(ino)).toBe(verifier);
  });

  test("a planned stop does not wait for an unavailable PG", async () => {
    await buffer("data");
    dataFault = "unavailable";
    await fs.close();
    expect(budget.used).toBe(0);
  });

  test("nothing is buffered while the data pool is full", async () => {
    await crash({ isDataPoolFull: () => true });
    dataFault = "full";
    await expect(buffer("data")).rejects.toMatchObject({ code: "NOSPC" });
  });
});

describe("limits", () => {
  test("the quota counts buffered writes, and is exact", async () => {
    await crash({ quota: () => ({ maxBytes: 10, maxFiles: 0 }) });
    const other = await create("other");
    const { verifier } = await buffer("123456");
    await expect(buffer("12345", 0, call(), other)).rejects.toMatchObject({ code: "DQUOT" });
    await buffer("1234");
    await buffer("1234", 0, call(), other);
    await fs.flush();
    expect([fs.usage.usedBytes, fs.writeVerifier]).toEqual([10, verifier]);
  });

  test("stable writes that fit one by one cannot take the quota of a buffered one", async () => {
    await crash({ quota: () => ({ maxBytes: 10, maxFiles: 0 }) });
    const others = [await create("second"), await create("third")];
    await buffer("1234");
    await Promise.allSettled(others.map((file) => fs.write(ROOT, file, 0, Buffer.from("1234"))));
    await fs.flush();
    expect(fs.usage.usedBytes).toBe(8);
  });

  test.each(["write", "restore"])("a buffered overwrite takes no quota from a %s", async (kind) => {
    await crash({ quota: () => ({ maxBytes: 12, maxFiles: 0 }) });
    const other = await create("other");
    await fs.write(ROOT, ino, 0, Buffer.from("123456"));
    await fs.write(ROOT, other, 0, Buffer.from("data"));
    const extent = assertDefined(await fs.findExtent(other, 0), "the extent");
    const { id } = await fs.snapshots.create("first");
    await fs.setAttributes(ROOT, other, { size: 0 });
    const adding =
      kind === "write"
        ? fs.write(ROOT, other, 0, Buffer.from("data"))
        : fs.restoreExtent(other, { snapshotId: id, ino: other, index: 0, extent });
    expect((await buffer("x", 5)).verifier).toBeDefined();
    await adding;
    expect([await read(), await read(other)]).toEqual(["12345x", "data"]);
  });

  test("an overwrite at the quota does not wait for another file's stalled writes", async () => {
    await crash({ quota: () => ({ maxBytes: 10, maxFiles: 0 }) });
    const other = await create("other");
    await fs.write(ROOT, other, 0, Buffer.from("data"));
    await buffer("123456");
    const release = hold(LAYOUT.dataPool);
    void fs.flush();
    await settle();
    gates.clear();
    expect(await hasEnded(buffer("DATA", 0, call(), other))).toBe(true);
    release();
  });

  test("a lowered quota does not fail a buffered write", async () => {
    const quota = { maxBytes: 10, maxFiles: 0 };
    await crash({ quota: () => quota });
    const { verifier } = await buffer("data");
    quota.maxBytes = 1;
    expect(await fs.commit(ino)).toBe(verifier);
  });

  test("a host that has used its memory waits for its flushes, and others do not", async () => {
    const other = await create("other");
    const data = new Uint8Array(OBJECT_SIZE);
    const release = hold(LAYOUT.dataPool);
    const count = WRITE_MEMORY.maxPerHost / OBJECT_SIZE + 4;
    const write = (index: number) => fs.writeUnstable(call(), ino, index * OBJECT_SIZE, data);
    const writes = Promise.all(Array.from({ length: count }, (_, index) => write(index)));
    expect(await hasEnded(writes)).toBe(false);
    expect(budget.used).toBeGreaterThan(WRITE_MEMORY.maxPerHost - 2 * OBJECT_SIZE);
    expect(budget.used).toBeLessThanOrEqual(WRITE_MEMORY.maxPerHost);
    expect((await buffer("data", 0, call("two"), other)).verifier).toBeDefined();
    release();
    expect((await writes).filter(({ verifier }) => verifier === undefined)).toEqual([]);
    await fs.flush();
    expect(budget.used).toBe(0);
  });

  test("a small write does not retain a large request", async () => {
    await fs.writeUnstable(call(), ino, 0, new Uint8Array(OBJECT_SIZE).subarray(0, KIB));
    expect(budget.used).toBeLessThan(32 * KIB);
  });
});
