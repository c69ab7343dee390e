import * as fc from "fast-check";
import { expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import { encodeHead, NO_OMAP } from "../../../osd/store/head-record.ts";
import { NO_DATA } from "../../../osd/store/object-data.ts";
import {
  type Cached,
  type HeadReader,
  ObjectCache,
  OpenObjects,
  StoredObject,
} from "../../../osd/store/open-objects.ts";

const KEY = { pool: poolId(1), hash: 7, name: "photo" };
const RECORD = encodeHead({
  version: VERSION_ZERO,
  size: 0,
  attributes: new Map(),
  omapBytes: 0,
  omap: NO_OMAP,
  data: NO_DATA,
});

function createObjects(
  readNow: HeadReader["readNow"],
  read: HeadReader["read"] = async () => RECORD,
) {
  return new OpenObjects({ read, readNow }, 1 << 20);
}

const throwCorrupt = (): never => {
  throw new ClusterError("STORE_CORRUPT", "a bit flipped");
};

test("every open returns the same object and reads its metadata once", async () => {
  let reads = 0;
  const objects = createObjects(() => {
    reads += 1;
    return RECORD;
  });
  const object = objects.openNow(KEY, false);
  expect(object?.head?.size).toBe(0);
  expect(await objects.open(KEY)).toBe(object);
  expect(objects.openNow(KEY, false)).toBe(object);
  expect(reads).toBe(1);
});

test("without synchronous reads, openNow succeeds only for loaded or new objects", async () => {
  const objects = createObjects(undefined);
  expect(objects.openNow(KEY, false)).toBeUndefined();
  expect(objects.openNow({ ...KEY, name: "new" }, true)?.head).toBeUndefined();
  const opening = objects.open(KEY);
  expect(objects.openNow(KEY, false)).toBeUndefined();
  const object = await opening;
  expect(objects.openNow(KEY, false)).toBe(object);
});

test("an object with corrupt metadata fails to open but can be replaced", async () => {
  const objects = createObjects(throwCorrupt, async () => throwCorrupt());
  expect(objects.openNow(KEY, false)).toBeUndefined();
  await expect(objects.open(KEY)).rejects.toMatchObject({ code: "STORE_CORRUPT" });
  const replacement = objects.openForReplace(KEY);
  expect(replacement.head).toBeUndefined();
  expect(await objects.open(KEY)).toBe(replacement);
});

class Item implements Cached<Item> {
  readonly id: string;
  readonly memoryBytes: number;
  older: Item | undefined;
  newer: Item | undefined;
  idleBytes = 0;

  constructor(id: string, memoryBytes: number) {
    this.id = id;
    this.memoryBytes = memoryBytes;
  }
}

test("the cache keeps items in use and evicts idle ones in LRU order", async () => {
  const ids = ["a", "b", "c", "d", "e"];
  const anyUse = fc.record({ id: fc.constantFrom(...ids), bytes: fc.integer({ min: 1, max: 60 }) });
  await fc.assert(
    fc.property(fc.array(anyUse, { maxLength: 60 }), (uses) => {
      const cache = new ObjectCache<Item>(100);
      const used = new Set<Item>();
      /** Least recently used first. */
      let idle: Item[] = [];
      for (const { id, bytes } of uses) {
        const known = cache.get(id);
        const item = known ?? new Item(id, bytes);
        if (known === undefined) {
          cache.add(item);
          used.add(item);
        } else if (used.delete(item)) {
          cache.release(item);
          idle.push(item);
          const total = () => idle.reduce((sum, each) => sum + each.memoryBytes, 0);
          while (total() > 100) idle.shift();
        } else {
          cache.use(item);
          used.add(item);
          idle = idle.filter((each) => each !== item);
        }
        const expected = [...used, ...idle].map((each) => each.id).toSorted();
        expect(ids.filter((each) => cache.get(each) !== undefined)).toEqual(expected);
      }
    }),
  );
});

function objectWith(inline: Uint8Array): { object: StoredObject; releases: () => number } {
  let count = 0;
  const object = new StoredObject({
    key: KEY,
    id: "a",
    recordKey: Buffer.of(1),
    onReleased: () => {
      count += 1;
    },
  });
  object.storedHead = {
    version: VERSION_ZERO,
    size: inline.byteLength,
    attributes: new Map([["x", new Uint8Array(1000)]]),
    omap: 0,
    omapBytes: 0,
    data: { inline },
  };
  return { object, releases: () => count };
}

test("an object is released once it is closed and its changes are applied", () => {
  const { object, releases } = objectWith(Buffer.of(1));
  object.open();
  object.open();
  object.onChangeSubmitted();
  object.close();
  object.close();
  expect([releases(), object.isInUse, object.hasUncommittedChanges]).toEqual([0, true, true]);
  object.onChangeDurable();
  expect([releases(), object.isInUse, object.hasUncommittedChanges]).toEqual([0, true, false]);
  object.onChangeApplied();
  expect([releases(), object.isInUse]).toEqual([1, false]);
  expect(() => object.close()).toThrow(AssertionError);
});

test("detach copies inline data out of the network buffer that carried it", () => {
  const message = new Uint8Array(1 << 20).fill(7);
  const { object } = objectWith(message.subarray(10, 110));
  object.detach();
  const data = object.storedHead?.data;
  if (data === undefined || !("inline" in data)) throw new Error("expected inline data");
  expect(data.inline).toEqual(new Uint8Array(100).fill(7));
  expect(data.inline.buffer.byteLength).toBe(100);
});

test("memoryBytes includes data and xattrs", () => {
  const [small, large] = [10, 10_000].map((size) => objectWith(new Uint8Array(size)).object);
  expect((large?.memoryBytes ?? 0) - (small?.memoryBytes ?? 0)).toBe(9990);
  expect(small?.memoryBytes).toBeGreaterThan(1000);
});
