import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { openGuardedStore } from "../../../cluster/kv/guarded-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import type { BlobStore } from "../../../osd/blob/blob-store.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { corruptObject } from "../../../osd/store/corrupt-object.ts";
import { type FsckProgress, fsck, NumberRuns } from "../../../osd/store/fsck.ts";
import type { JournalFile } from "../../../osd/store/journal-file.ts";
import type { KvObjectStore } from "../../../osd/store/kv-object-store.ts";
import { kindRange, objectKey, omapKey } from "../../../osd/store/meta-keys.ts";
import { positionOf } from "../../../osd/store/position.ts";
import {
  changeOf,
  expectBytes,
  keyOf,
  patternOf,
  writeFull,
} from "../../harness/conformance/object-store-suite.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

const DURABLE = { durable: true };
const LARGE_KEY = objectKey(poolId(1), positionOf(keyOf("large")));

describe("fsck", () => {
  let meta: MemoryStore;
  let guards: MemoryStore;
  let blobs: BlobStore;
  let journal: JournalFile;
  let store: KvObjectStore;
  beforeEach(async () => {
    meta = new MemoryStore();
    guards = new MemoryStore();
    const extents = new MemoryStore();
    blobs = new KvBlobStore(extents);
    journal = storedJournalFile(new MemoryStore());

    store = await openStore();
    const omapEntries = [{ key: utf8("record"), value: utf8("1") }];
    for (const [name, size] of Object.entries({ small: 100, large: 600_000, gone: 600_000 })) {
      const object = await store.open(keyOf(name));
      await writeFull(store, object, patternOf(size, 1), { omapEntries });
      object.close();
    }
    await store.commit({
      sequencer: "1",
      records: [{ type: "put", key: utf8("log"), value: utf8("1") }],
    });
    const removedObject = await store.open(keyOf("gone"));
    const removal = {
      object: removedObject,
      change: changeOf(2, { size: 0, exists: false }),
      payload: EMPTY_BYTES,
    };
    await store.commit({ sequencer: "1", changes: [removal] });
    await flushJournal();
  });

  const openMeta = () => openGuardedStore(meta, guards, { name: "x", remedy: "y" });
  const openStore = () => createMemoryObjectStore({ meta, guards, blobs, journal });

  /** Flushes the journal to the databases. Listing objects forces that flush. */
  async function flushJournal(): Promise<void> {
    await store.list({ pool: poolId(1), limit: 1 });
  }

  async function runFsck(
    onProgress: (progress: FsckProgress) => void = () => {},
    shouldRepair = false,
  ): Promise<string[]> {
    const found: string[] = [];
    const options = { meta, guards, blobs, journal, shouldRepair, onProgress };
    for await (const { kind, text } of fsck(options)) found.push(`${kind}: ${text}`);
    return found;
  }

  async function flipBit(inner: KvStore, key: Uint8Array | undefined): Promise<void> {
    const value = key && (await inner.get(key));
    if (key === undefined || value === undefined)
      throw new Error("the key to corrupt does not exist");
    value[0] = (value[0] ?? 0) ^ 1;
    await inner.batch([{ type: "put", key, value }], DURABLE);
  }

  async function firstKey(kind: "c" | "l" | "r"): Promise<Uint8Array | undefined> {
    for await (const [key] of meta.iterate({ ...kindRange(kind), limit: 1 })) return key;
    return undefined;
  }

  test("a healthy store has no findings before or after deferred deletes run", async () => {
    const seen: FsckProgress[] = [];
    expect(await runFsck((progress) => seen.push(progress))).toEqual([]);
    expect(seen.at(-1)).toMatchObject({ objects: 2 });
    expect(seen.at(-1)?.bytes).toBeGreaterThan(600_000);
    await store.sweep();
    expect(await runFsck()).toEqual([]);
  });

  test("a partly deleted temporary object is not reported", async () => {
    const temporary = store.openTemporary(keyOf("large"));
    const omapEntries = [{ key: utf8("record"), value: patternOf(2000, 1) }];
    await writeFull(store, temporary, patternOf(600_000, 1), { omapEntries });
    await flushJournal();
    expect(await runFsck()).toEqual([]);
    await blobs.delete([7]);
    expect(await runFsck()).toEqual([]);
  });

  describe("fsck reports", () => {
    test("corrupt object metadata and the data that it orphans", async () => {
      await flipBit(meta, LARGE_KEY);
      expect(await runFsck()).toEqual([
        'object: object "large" in pool 1: head is corrupt',
        "unnamed: 3 orphaned extents",
        "unnamed: 1 orphaned omap entries",
      ]);
    });

    test("the one extent that corruptObject has changed", async () => {
      const corrupt = (name: string) =>
        corruptObject({ meta, guards, blobs, journal }, keyOf(name));
      expect([await corrupt("small"), await corrupt("gone")]).toEqual([false, false]);
      expect(await runFsck()).toEqual([]);
      expect(await corrupt("large")).toBe(true);
      expect(await runFsck()).toEqual([
        expect.stringMatching(
          /^object: object "large" in pool 1: 75712 bytes at offset 524288\b[^;]*$/,
        ),
      ]);
    });

    test("corrupt and missing extents", async () => {
      await blobs.write([{ number: 1, bytes: patternOf(262_144, 2) }]);
      await blobs.delete([3]);
      expect(await runFsck()).toEqual([
        expect.stringMatching(
          /^object: object "large" in pool 1: 262144 bytes at offset 0\b[^;]*; 75712 bytes at offset 524288\b[^;]*$/,
        ),
      ]);
    });

    test("orphaned extents", async () => {
      await blobs.write([{ number: 0, bytes: patternOf(100_000, 1) }]);
      expect(await runFsck()).toEqual(["unnamed: 1 orphaned extents"]);
    });

    test("corrupt database records of each kind", async () => {
      for (const kind of ["r", "c", "l"] as const) await flipBit(meta, await firstKey(kind));
      expect((await runFsck()).map((text) => text.replace(/"[cl].*"/, "X"))).toEqual([
        "record: deferred-delete list X is corrupt",
        'object: object "small" in pool 1: omap entry "record" is corrupt',
        "record: PG metadata record X is corrupt",
        "unnamed: 3 orphaned extents",
        "unnamed: 1 orphaned omap entries",
      ]);
    });

    test("orphaned omap entries", async () => {
      const writes = [0, 10, 10_000].map(
        (number) => ({ type: "put", key: omapKey(number, utf8("x")), value: utf8("x") }) as const,
      );
      await (await openMeta()).batch(writes, DURABLE);
      expect(await runFsck()).toEqual(["unnamed: 3 orphaned omap entries"]);
    });

    test("an extent that two objects reference", async () => {
      const copy = objectKey(poolId(1), positionOf(keyOf("copy")));
      const checksummed = await openMeta();
      const value = await checksummed.get(LARGE_KEY);
      if (value === undefined) throw new Error("the head to copy does not exist");
      await checksummed.batch([{ type: "put", key: copy, value }], DURABLE);
      expect(await runFsck()).toContain("store: extent 1 is referenced by two objects");
    });

    test("a missing synced batch", async () => {
      for (const value of [1, 2]) {
        const record = { type: "put", key: utf8("log"), value: Buffer.of(value) } as const;
        await store.commit({ sequencer: "1", records: [record] });
        await flushJournal();
      }
      for (const database of [meta, guards])
        await database.batch([{ type: "delete", key: Buffer.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 66) }]);
      expect((await runFsck())[0]).toMatch(
        /^store: a synced batch is missing between batches 65 and 67/,
      );
    });
  });

  describe("data orphaned by corrupt object metadata", () => {
    const repair = () => runFsck(undefined, true);
    const ORPHANS = ["unnamed: 3 orphaned extents", "unnamed: 1 orphaned omap entries"];

    beforeEach(async () => {
      await flipBit(meta, LARGE_KEY);
      // Reopen the store, so that the object's metadata is no longer cached.
      store = await openStore();
    });

    test("is deleted by a repair, which leaves live data intact", async () => {
      const replacement = store.openForReplace(keyOf("large"));
      const bytes = patternOf(600_000, 2);
      await writeFull(store, replacement, bytes);
      await store.sweep();
      expect(await runFsck()).toEqual(ORPHANS);
      expect(await repair()).toEqual(ORPHANS.map((text) => `${text} (deleted)`));
      expect(await runFsck()).toEqual([]);
      const after = await openStore();
      expectBytes(await after.read(await after.open(keyOf("large")), 0, 600_000), bytes);
    });

    test("is kept while a corrupt omap entry might reference it", async () => {
      await writeFull(store, store.openForReplace(keyOf("large")), patternOf(600_000, 2));
      await store.sweep();
      await flipBit(meta, await firstKey("r"));
      expect(await repair()).toEqual([
        'object: object "small" in pool 1: omap entry "record" is corrupt',
        ...ORPHANS,
      ]);
    });

    test("is kept if the journal is missing", async () => {
      await writeFull(store, store.openForReplace(keyOf("large")), patternOf(600_000, 2));
      await store.sweep();
      journal = { ...storedJournalFile(new MemoryStore()), id: 2n };
      expect((await repair()).slice(1)).toEqual(ORPHANS);
    });

    test("is kept until the corrupt object is replaced", async () => {
      expect(await repair()).toEqual([
        'object: object "large" in pool 1: head is corrupt',
        ...ORPHANS,
      ]);
      expect(await runFsck()).toContain(ORPHANS[0]);
    });
  });
});

function numbersOf(runs: NumberRuns): number[] {
  return [...runs.entries()].flatMap(({ first, end }) =>
    Array.from({ length: end - first }, (_, index) => first + index),
  );
}

test("NumberRuns returns all numbers in order, including duplicates", async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat({ max: 100 }), { maxLength: 300 }), (numbers) => {
      const runs = new NumberRuns();
      for (const number of numbers) runs.add(number);
      const sorted = numbers.toSorted((left, right) => left - right);
      expect(numbersOf(runs).sort((left, right) => left - right)).toEqual(sorted);
      const firsts = Array.from(runs.entries(), ({ first }) => first);
      expect(firsts).toEqual(firsts.toSorted((left, right) => left - right));
    }),
  );
});

test("NumberRuns stores consecutive numbers as one run", () => {
  const runs = new NumberRuns();
  for (let run = 5000; run > 0; run--) {
    for (let index = 0; index < 10; index++) runs.add(run * 2 ** 30 + index);
  }
  const found = [...runs.entries()];
  expect(found).toHaveLength(5000);
  expect(found[0]).toEqual({ first: 2 ** 30, end: 2 ** 30 + 10 });
  expect(found.at(-1)).toEqual({ first: 5000 * 2 ** 30, end: 5000 * 2 ** 30 + 10 });
});

test("NumberRuns splits a run that exceeds the maximum length", () => {
  const runs = new NumberRuns();
  for (let number = 1; number <= 70_000; number++) runs.add(number);
  expect([...runs.entries()]).toEqual([
    { first: 1, end: 65_536 },
    { first: 65_536, end: 70_001 },
  ]);
});
