import { describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { extentKey, objectKey } from "../../../osd/store/meta-keys.ts";
import { positionOf } from "../../../osd/store/position.ts";
import {
  changeOf,
  expectBytes,
  keyOf,
  objectStoreSuite,
  patternOf,
  writeWhole,
} from "../../conformance/object-store-suite.ts";
import { NO_DISK_FAULTS } from "../../sim/disk-faults.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";
import { diskKeyOf, StoreMachine } from "./sim-object-store.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

objectStoreSuite("a store in memory", async () => {
  const store = await createMemoryObjectStore();
  return { persistent: false, open: async () => store, dispose: () => store.close() };
});

objectStoreSuite("a store on a simulated disk", async () => {
  const machine = new StoreMachine(1);
  const { scheduler } = machine;
  let isDisposed = false;
  const turn = async (): Promise<void> => {
    while (!isDisposed) {
      await scheduler.run(() => isDisposed, Number.POSITIVE_INFINITY);
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  const turning = turn();
  return {
    persistent: true,
    open: () => machine.begin(),
    dispose: () => {
      isDisposed = true;
      return turning;
    },
  };
});

const HEAD_KEY = diskKeyOf("meta", objectKey(poolId(1), positionOf(keyOf("a"))));
const LARGE = patternOf(600_000, 1);

/** With an object that nobody has in memory any more. */
async function restarted(bytes: Uint8Array) {
  const machine = new StoreMachine(1);
  const before = await machine.open();
  const object = await machine.settle(before.open(keyOf("a")));
  const rows = [{ key: utf8("x"), value: utf8("1") }];
  await machine.settle(writeWhole(before, object, bytes, { rows }));
  machine.disk.crash();
  return { machine, store: await machine.open() };
}

describe("R4: what is read is not trusted", () => {
  test("a damaged head is refused and listed as older than all, and makes room", async () => {
    const { machine, store } = await restarted(LARGE);
    expect(machine.disk.rotValue(HEAD_KEY)).toBe(true);
    const opening = machine.settle(store.open(keyOf("a")));
    await expect(opening).rejects.toMatchObject({ code: "STORE_CORRUPT" });
    const listed = await machine.settle(store.list({ pool: poolId(1), limit: 10 }));
    expect(listed).toMatchObject([{ key: keyOf("a"), version: { epoch: 0, number: 0 }, size: 0 }]);
    const anew = store.openAnew(keyOf("a"));
    expect(anew.head).toBeUndefined();
    await machine.settle(writeWhole(store, anew, patternOf(10, 2)));
    machine.disk.crash();
    const after = await machine.open();
    const object = await machine.settle(after.open(keyOf("a")));
    expectBytes(await machine.settle(after.read(object, 0, 20)), patternOf(10, 2));
  });

  test("reports an extent that changed on disk as damaged", async () => {
    const { machine, store } = await restarted(LARGE);
    expect(machine.disk.rotValue(diskKeyOf("extents", extentKey(2)))).toBe(true);
    const object = await machine.settle(store.open(keyOf("a")));
    const found = await machine.settle(store.read(object, 0, LARGE.byteLength));
    expect(found === "damaged").toBe(true);
    expectBytes(await machine.settle(store.read(object, 0, 1000)), LARGE.subarray(0, 1000));
  });

  test("a scrub reads the disk, also of a small object that is in memory", async () => {
    const small = patternOf(5_000, 1);
    const { machine, store } = await restarted(small);
    const object = await machine.settle(store.open(keyOf("a")));
    expectBytes(await machine.settle(store.readStored(object, 0, 5_000)), small);
    expect(machine.disk.rotValue(diskKeyOf("extents", extentKey(1)))).toBe(true);
    expectBytes(await machine.settle(store.read(object, 0, 5_000)), small);
    expect(await machine.settle(store.readStored(object, 0, 5_000))).toBe("damaged");
    // What the disk does not have yet is in memory alone.
    const writing = writeWhole(store, object, patternOf(4_000, 2));
    expectBytes(await machine.settle(store.readStored(object, 0, 5_000)), patternOf(4_000, 2));
    await machine.settle(writing);
  });

  test("rows that cannot be read are damaged, as if they had changed on the disk", async () => {
    const { machine, store } = await restarted(LARGE);
    const corrupt = { code: "STORE_CORRUPT" };
    const object = await machine.settle(store.open(keyOf("a")));
    machine.disk.setFaults({ ...NO_DISK_FAULTS, readErrorChance: 1 });
    await expect(machine.settle(store.open(keyOf("b")))).rejects.toMatchObject(corrupt);
    const rows = store.getRows(object, [utf8("x")]);
    await expect(machine.settle(rows)).rejects.toMatchObject(corrupt);
    const range = store.getRange(object, { from: EMPTY_BYTES, limit: 1 });
    await expect(machine.settle(range)).rejects.toMatchObject(corrupt);
    machine.disk.setFaults(NO_DISK_FAULTS);
    expect(await machine.settle(store.getRows(object, [utf8("x")]))).toEqual([utf8("1")]);
  });

  test("a bit that flips on its way is no damage", async () => {
    const { machine, store } = await restarted(LARGE);
    let refusals = 0;
    machine.disk.setFaults({ ...NO_DISK_FAULTS, bitFlipChance: 0.02 });
    for (let round = 0; round < 200; round++) {
      const object = await machine.settle(store.open(keyOf("a")));
      const read = await machine.settle(store.read(object, 0, 10));
      const rows = machine.settle(store.getRows(object, [utf8("x")]));
      if (read === "damaged" || (await rows.catch(() => undefined)) === undefined) refusals += 1;
      object.close();
    }
    // About 8 of 400 reads were wrong once; that one is twice has a chance of one in thousands.
    expect(refusals).toBeLessThanOrEqual(2);
  });
});

test("R5: after a write that failed, the store refuses everything", async () => {
  const { machine, store } = await restarted(LARGE);
  const object = await machine.settle(store.open(keyOf("a")));
  machine.disk.setFull(true);
  const full = { code: "STORE_FULL" };
  await expect(machine.settle(writeWhole(store, object, LARGE))).rejects.toMatchObject(full);
  machine.disk.setFull(false);
  await expect(store.commit({ lane: "other" })).rejects.toMatchObject(full);
  await expect(store.open(keyOf("b"))).rejects.toMatchObject(full);
  await expect(store.read(object, 0, 1)).rejects.toMatchObject(full);
});

test("whoever waits for room when a write fails hears of it, and the store can be closed", async () => {
  const { machine, store } = await restarted(LARGE);
  machine.disk.setFull(true);
  const bytes = Buffer.alloc(40 << 20);
  const writing = ["a", "b", "c"].map(async (name) => {
    const object = await store.open(keyOf(name));
    await writeWhole(store, object, bytes);
  });
  const ended = await machine.settle(Promise.allSettled(writing));
  expect(ended.map(({ status }) => status)).toEqual(["rejected", "rejected", "rejected"]);
  await machine.settle(store.close().catch(() => {}));
});

describe("lanes", () => {
  test("a small transaction waits for a large one before it in its lane only", async () => {
    const machine = new StoreMachine(1, { writeMsMean: 0, syncMsMean: 1 });
    const store = await machine.open();
    const object = await machine.settle(store.open(keyOf("a")));
    const row: Write = { type: "put", key: utf8("row"), value: EMPTY_BYTES };
    const ended: string[] = [];
    const note = (what: string, durable: Promise<void>) => durable.then(() => ended.push(what));
    const payload = patternOf(3 << 20, 1);
    const writes = [{ offset: 0, length: payload.byteLength }];
    const change = changeOf(1, { size: payload.byteLength, writes });
    await machine.settle(
      Promise.all([
        note("large", store.commit({ lane: "1", changes: [{ object, change, payload }] })),
        note("behind it", store.commit({ lane: "1", rows: [row] })),
        note("beside it", store.commit({ lane: "2", rows: [row] })),
      ]),
    );
    expect(ended).toEqual(["beside it", "large", "behind it"]);
  });
});

describe("memory", () => {
  class CountingStore extends MemoryStore {
    gets = 0;

    override get(key: Uint8Array): Promise<Uint8Array | undefined> {
      this.gets += 1;
      return super.get(key);
    }
  }

  test("objects that were used last are opened without a read, as many as fit", async () => {
    const meta = new CountingStore();
    const space = async () => ({ totalBytes: 1, usedBytes: 0 });
    const cacheBytes = 100_000;
    const [extents, journal] = [new MemoryStore(), storedJournalFile(new MemoryStore())];
    const store = await openObjectStore({ meta, extents, journal, space, cacheBytes });
    const readsOf = async (names: readonly number[]): Promise<number> => {
      const before = meta.gets;
      for (const name of names) (await store.open(keyOf(`${name}`))).close();
      return meta.gets - before;
    };
    const names = Array.from({ length: 1000 }, (_, index) => index);
    expect(await readsOf(names)).toBe(1000);
    expect(await readsOf(names.slice(-50))).toBe(0);
    expect(await readsOf(names.slice(0, 50))).toBe(50);
  });
});
