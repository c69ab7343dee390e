import { beforeEach, describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { openSealedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { type FsckProgress, fsck } from "../../../osd/store/fsck.ts";
import type { JournalFile } from "../../../osd/store/journal-file.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { extentKey, kindRange, objectKey, omapKey } from "../../../osd/store/meta-keys.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { expectBytes, keyOf, patternOf, writeWhole } from "../../conformance/object-store-suite.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

const DURABLE = { durable: true };
const LARGE_KEY = objectKey(poolId(1), positionOf(keyOf("large")));

let meta: MemoryStore;
let extents: MemoryStore;
let journal: JournalFile;
let store: KvObjectStore;
beforeEach(async () => {
  meta = new MemoryStore();
  extents = new MemoryStore();
  journal = storedJournalFile(new MemoryStore());
  const space = async () => ({ totalBytes: 1, usedBytes: 0 });
  store = await openObjectStore({ meta, extents, journal, space });
  const rows = [{ key: utf8("row"), value: utf8("1") }];
  for (const [name, size] of [
    ["small", 100],
    ["large", 600_000],
    ["gone", 600_000],
  ] as const) {
    const object = await store.open(keyOf(name));
    await writeWhole(store, object, patternOf(size, 1), { rows });
    object.close();
  }
  await store.commit({ lane: "1", rows: [{ type: "put", key: utf8("log"), value: utf8("1") }] });
  const gone = await store.open(keyOf("gone"));
  await store.commit({
    lane: "1",
    changes: [{ object: gone, change: { ...NOTHING, exists: false }, payload: EMPTY_BYTES }],
  });
  await allStored();
});

/** Before that, rows may be in the journal alone. */
async function allStored(): Promise<void> {
  await store.list({ pool: poolId(1), limit: 1 });
}

const NOTHING = {
  version: { epoch: 1 as never, number: 2 },
  exists: true,
  isFresh: false,
  keeps: 0,
  size: 0,
  writes: [],
  attributes: [],
  removedRanges: [],
  rows: [],
};

async function findings(
  onProgress: (progress: FsckProgress) => void = () => {},
  repairs = false,
): Promise<string[]> {
  const found: string[] = [];
  const options = { meta, extents, journal, repairs, onProgress };
  for await (const { kind, text } of fsck(options)) found.push(`${kind}: ${text}`);
  return found;
}

async function flip(inner: KvStore, key: Uint8Array | undefined): Promise<void> {
  const value = key && (await inner.get(key));
  if (key === undefined || value === undefined) throw new Error("there is nothing to damage");
  value[0] = (value[0] ?? 0) ^ 1;
  await inner.batch([{ type: "put", key, value }], DURABLE);
}

async function firstKey(kind: "c" | "l" | "r"): Promise<Uint8Array | undefined> {
  for await (const [key] of meta.iterate({ ...kindRange(kind), limit: 1 })) return key;
  return undefined;
}

test("a store in which all is well gives no findings, before a sweep and after it", async () => {
  const seen: FsckProgress[] = [];
  expect(await findings((progress) => seen.push(progress))).toEqual([]);
  expect(seen.at(-1)).toMatchObject({ objects: 2 });
  expect(seen.at(-1)?.bytes).toBeGreaterThan(600_000);
  await store.sweep();
  expect(await findings()).toEqual([]);
});

test("temporary objects that a start had begun to remove when it was stopped are no finding", async () => {
  const temporary = store.openTemporary(keyOf("large"));
  const rows = [{ key: utf8("row"), value: patternOf(2000, 1) }];
  await writeWhole(store, temporary, patternOf(600_000, 1), { rows });
  await allStored();
  expect(await findings()).toEqual([]);
  await extents.batch([{ type: "delete", key: extentKey(7) }]);
  expect(await findings()).toEqual([]);
});

describe("it finds", () => {
  test("an object whose head is damaged, and what belongs to nobody then", async () => {
    await flip(meta, LARGE_KEY);
    expect(await findings()).toEqual([
      'object: object "large" of pool 1: its head is damaged',
      "unnamed: 3 extents belong to no object",
      "unnamed: 1 omap rows belong to no object",
    ]);
  });

  test("extents that are damaged or missing", async () => {
    await flip(extents, extentKey(1));
    await extents.batch([{ type: "delete", key: extentKey(3) }]);
    expect(await findings()).toEqual([
      'object: object "large" of pool 1: 262144 bytes from 0 on are missing or damaged; ' +
        "75712 bytes from 524288 on are missing or damaged",
    ]);
  });

  test("extents that belong to no object", async () => {
    await extents.batch([{ type: "put", key: extentKey(0), value: utf8("1") }]);
    expect(await findings()).toEqual(["unnamed: 1 extents belong to no object"]);
  });

  test("rows that are damaged", async () => {
    for (const kind of ["r", "c", "l"] as const) await flip(meta, await firstKey(kind));
    expect((await findings()).map((text) => text.replace(/"[cl].*"/, "X"))).toEqual([
      "row: a list of what removed objects left is damaged: X",
      'object: object "small" of pool 1: its row "row" is damaged',
      "row: a row of a PG is damaged: X",
      "unnamed: 3 extents belong to no object",
      "unnamed: 1 omap rows belong to no object",
    ]);
  });

  test("omap rows that belong to no object", async () => {
    const writes = [0, 10, 10_000].map(
      (number) => ({ type: "put", key: omapKey(number, utf8("x")), value: utf8("x") }) as const,
    );
    await meta.batch(writes);
    expect(await findings()).toEqual(["unnamed: 3 omap rows belong to no object"]);
  });

  test("an extent that belongs to two objects", async () => {
    const copy = objectKey(poolId(1), positionOf(keyOf("copy")));
    const sealed = await openSealedStore(meta, { name: "x", remedy: "y" });
    const value = await sealed.get(LARGE_KEY);
    if (value === undefined) throw new Error("there is nothing to copy");
    await sealed.batch([{ type: "put", key: copy, value }], DURABLE);
    expect(await findings()).toContain("store: extent 1 belongs to two objects");
  });

  test("a synced batch that is gone", async () => {
    for (const value of [1, 2]) {
      const row = { type: "put", key: utf8("log"), value: Buffer.of(value) } as const;
      await store.commit({ lane: "1", rows: [row] });
      await allStored();
    }
    await meta.batch([{ type: "delete", key: Buffer.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 66) }]);
    expect((await findings())[0]).toMatch(/^store: between batches 65 and 67/);
  });
});

describe("what an object had whose damaged head was replaced", () => {
  const space = async () => ({ totalBytes: 1, usedBytes: 0 });
  const repaired = () => findings(undefined, true);
  const LEFT = [
    "unnamed: 3 extents belong to no object",
    "unnamed: 1 omap rows belong to no object",
  ];

  beforeEach(async () => {
    await flip(meta, LARGE_KEY);
    // As after a restart: the head is known no more.
    store = await openObjectStore({ meta, extents, journal, space });
  });

  test("is removed by a repair, and nothing else is", async () => {
    const anew = store.openAnew(keyOf("large"));
    const bytes = patternOf(600_000, 2);
    await writeWhole(store, anew, bytes);
    await store.sweep();
    expect(await findings()).toEqual(LEFT);
    expect(await repaired()).toEqual(LEFT.map((text) => `${text}, and are removed`));
    expect(await findings()).toEqual([]);
    const after = await openObjectStore({ meta, extents, journal, space });
    expectBytes(await after.read(await after.open(keyOf("large")), 0, 600_000), bytes);
  });

  test("stays as long as there is a damaged row, which may name an extent of it", async () => {
    await writeWhole(store, store.openAnew(keyOf("large")), patternOf(600_000, 2));
    await store.sweep();
    await flip(meta, await firstKey("r"));
    expect(await repaired()).toEqual([
      'object: object "small" of pool 1: its row "row" is damaged',
      ...LEFT,
    ]);
  });

  test("stays where the journal is missing, which may name it", async () => {
    await writeWhole(store, store.openAnew(keyOf("large")), patternOf(600_000, 2));
    await store.sweep();
    journal = { ...storedJournalFile(new MemoryStore()), id: 2n };
    expect((await repaired()).slice(1)).toEqual(LEFT);
  });

  test("stays as long as there is a damaged head, which may be that of its object", async () => {
    expect(await repaired()).toEqual([
      'object: object "large" of pool 1: its head is damaged',
      ...LEFT,
    ]);
    expect(await findings()).toContain(LEFT[0]);
  });
});
