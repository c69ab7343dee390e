/** Conformance tests for the ObjectStore contract in osd/store/object-store.ts. */
import { describe, expect, test } from "vitest";
import { compareBytes, decodeUtf8, EMPTY_BYTES, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import {
  createPrng,
  forkPrng,
  type Prng,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { encodeMark, MARK_XATTRS, type Mark } from "../../../cluster/message/object-mark.ts";
import type { ObjectKey, ObjectStore, OpenObject } from "../../../osd/store/object-store.ts";
import { positionOf } from "../../../osd/store/position.ts";
import type { ObjectChange } from "../../../osd/types/object-change.ts";
import { RANDOM_SEED } from "../../sim/engine/seeds.ts";
import { findDifference, RandomWorkload } from "./object-store-model.ts";

export interface ObjectStoreHarness {
  /** Whether data survives `close` and reopening. */
  readonly persistent: boolean;
  /** Opens the same location each time. The previous store must have been closed. */
  open(): Promise<ObjectStore>;
  /** Closes any open store and deletes its data. */
  dispose(): Promise<void>;
}

const RANDOM_STEPS = 120;
export const SEQUENCER = "1.0";
/** Sizes around the thresholds for inline, cached and multi-extent data. */
const SIZES = [0, 1, 100, 16_384, 16_385, 262_144, 262_145, 700_000];

export function keyOf(name: string, hash = 7): ObjectKey {
  return { pool: poolId(1), hash, name };
}

/** Builds a change that creates or updates an object, with defaults for the omitted fields. */
export function changeOf(
  number: number,
  change: Partial<ObjectChange> & Pick<ObjectChange, "size">,
): ObjectChange {
  return {
    version: { epoch: epoch(1), number },
    exists: true,
    resetsObject: false,
    keepBytes: 0,
    omapBytes: 0,
    writes: [],
    attributes: [],
    removedRanges: [],
    omapEntries: [],
    ...change,
  };
}

export function patternOf(size: number, seed: number): Uint8Array {
  const bytes = new Uint8Array(size);
  for (let index = 0; index < size; index++) bytes[index] = index * 31 + (index >> 8) + seed;
  return bytes;
}

type TestBody = (store: ObjectStore, harness: ObjectStoreHarness) => Promise<void>;
type DefineTest = (behaviour: string, body: TestBody) => void;

export function objectStoreSuite(name: string, factory: () => Promise<ObjectStoreHarness>): void {
  const check: DefineTest = (behaviour, body) => {
    test(behaviour, async () => {
      const harness = await factory();
      try {
        await body(await harness.open(), harness);
      } finally {
        await harness.dispose();
      }
    });
  };
  describe(name, () => {
    describe("data", () => data(check));
    describe("xattrs and omap", () => attributesAndEntries(check));
    describe("temporary objects", () => temporaryObjects(check));
    describe("listings and non-object keys", () => listings(check));
    describe("marks", () => marks(check));
    describe("closing", () => closing(check));
    describe("against a reference model", () => againstModel(check));
  });
}

function marks(check: DefineTest): void {
  check("the index of marks follows every kind of change", async (store) => {
    const apply = (object: OpenObject, change: Partial<ObjectChange>) =>
      store.commit({
        sequencer: SEQUENCER,
        changes: [{ object, change: changeOf(1, { size: 0, ...change }), payload: EMPTY_BYTES }],
      });
    const mark = (value: Uint8Array | undefined) => ({
      attributes: [{ name: MARK_XATTRS.deletes, value }],
    });
    const list = (name: Mark) => store.listMarked({ pool: poolId(1), limit: 10 }, name);
    const object = await store.open(keyOf("a"));
    for (const change of [mark(undefined), { exists: false }, { resetsObject: true }]) {
      await apply(object, mark(encodeMark(5)));
      expect([await list("deletes"), await list("events")]).toMatchObject([
        [{ name: "a", markMs: 5 }],
        [],
      ]);
      await apply(object, change);
      expect(await list("deletes")).toEqual([]);
    }
    const pushed = store.openTemporary(keyOf("a"));
    await apply(pushed, mark(utf8("malformed")));
    expect(await list("deletes")).toEqual([]);
    await store.commit({ sequencer: SEQUENCER, moves: [{ from: pushed, to: object }] });
    expect(await list("deletes")).toMatchObject([{ name: "a", markMs: 0 }]);
    await apply(store.openForReplace(keyOf("a")), {});
    expect(await list("deletes")).toEqual([]);
  });
}

function data(check: DefineTest): void {
  check("a missing object reads as empty", async (store) => {
    const object = await store.open(keyOf("a"));
    expect(object.head).toBeUndefined();
    expect(await store.read(object, 0, 100)).toEqual(EMPTY_BYTES);
    expect(await store.getOmapValues(object, [utf8("row")])).toEqual([undefined]);
    expect(await store.getRange(object, { from: EMPTY_BYTES, limit: 10 })).toEqual([]);
  });

  check("a write is visible both before and after it is durable", async (store) => {
    for (const size of SIZES) {
      const object = await store.open(keyOf(`size ${size}`));
      const bytes = patternOf(size, 1);
      const durable = writeFull(store, object, bytes);
      expect(object.head).toMatchObject({ size, version: { epoch: 1, number: 1 } });
      expectBytes(await store.read(object, 0, size + 10), bytes);
      await durable;
      expectBytes(await store.read(object, 0, size + 10), bytes);
      expectBytes(
        await store.read(object, size >> 1, 1000),
        bytes.subarray(size >> 1, (size >> 1) + 1000),
      );
      object.close();
    }
  });

  check("a partial overwrite preserves the rest", async (store) => {
    for (const size of SIZES.slice(1)) {
      const object = await store.open(keyOf(`size ${size}`));
      const expected = patternOf(size, 1);
      await writeFull(store, object, expected);
      const part = patternOf(Math.ceil(size / 3), 9);
      const offset = Math.floor(size / 3);
      expected.set(part, offset);
      const durable = write(store, object, part, { offset, keepBytes: size, size });
      expectBytes(await store.read(object, 0, size), expected);
      await durable;
      expectBytes(await store.read(object, 0, size), expected);
      object.close();
    }
  });

  check(
    "many small overwrites read back in any range, also after reopening",
    async (store, harness) => {
      const size = 300_000;
      const prng = createPrng(1);
      const object = await store.open(keyOf("a"));
      const expected = patternOf(size, 1);
      await writeFull(store, object, expected.slice());
      for (let count = 0; count < 60; count++) {
        // The writes overlap each other, and some cross the boundary between two chunks.
        const offset = 230_000 + randomInt(prng, 50_000);
        const part = patternOf(4096, count);
        expected.set(part, offset);
        const durable = write(store, object, part, { offset, keepBytes: size, size });
        const from = offset - randomInt(prng, 10_000);
        expectBytes(await store.read(object, from, 10_000), expected.subarray(from, from + 10_000));
        await durable;
      }
      if (harness.persistent) await store.close();
      const reopened = harness.persistent ? await harness.open() : store;
      expectBytes(await reopened.readStored(await reopened.open(keyOf("a")), 0, size), expected);
    },
  );

  check("truncated data reads as zeros when the object grows again", async (store) => {
    for (const size of SIZES) {
      const object = await store.open(keyOf(`size ${size}`));
      const expected = patternOf(size, 1);
      await writeFull(store, object, expected);
      const keepSize = size >> 1;
      await write(store, object, EMPTY_BYTES, { offset: 0, keepBytes: keepSize, size: keepSize });
      expectBytes(await store.read(object, 0, size), expected.subarray(0, keepSize));
      await write(store, object, EMPTY_BYTES, {
        offset: 0,
        keepBytes: keepSize,
        size: size + 300_000,
      });
      const grown = new Uint8Array(size + 300_000);
      grown.set(expected.subarray(0, keepSize));
      expectBytes(await store.read(object, 0, grown.byteLength), grown);
      object.close();
    }
  });

  check("a removal is visible through every handle", async (store) => {
    const [object, otherHandle] = [await store.open(keyOf("a")), await store.open(keyOf("a"))];
    await writeFull(store, object, patternOf(300_000, 1));
    expect(otherHandle.head?.size).toBe(300_000);
    const removed = commitChange(store, object, changeOf(4, { size: 0, exists: false }));
    expect(otherHandle.head).toBeUndefined();
    await removed;
    expect(await store.read(otherHandle, 0, 10)).toEqual(EMPTY_BYTES);
  });

  check("a read in flight returns the old data while the object is overwritten", async (store) => {
    const object = await store.open(keyOf("a"));
    const old = patternOf(600_000, 1);
    await writeFull(store, object, old);
    const read = store.read(object, 0, old.byteLength);
    await writeFull(store, object, patternOf(600_000, 2));
    expectBytes(await read, old);
  });

  check("openForReplace discards the old contents", async (store) => {
    const object = await store.open(keyOf("a"));
    await writeFull(store, object, patternOf(100, 1), { omapEntries: [entryOf("x", "1")] });
    const replacement = store.openForReplace(keyOf("a"));
    expect(replacement.head).toBeUndefined();
    await commitChange(store, replacement, changeOf(2, { size: 5 }));
    expectBytes(await store.read(replacement, 0, 10), new Uint8Array(5));
    expect(await entryTexts(store, replacement)).toEqual([]);
  });
}

function attributesAndEntries(check: DefineTest): void {
  check("xattrs can be set and removed", async (store) => {
    const object = await store.open(keyOf("a"));
    const setXattrs = async (version: number, values: Record<string, Uint8Array | undefined>) => {
      const attributes = Object.entries(values).map(([name, value]) => ({ name, value }));
      await commitChange(store, object, changeOf(version, { size: 0, attributes }));
      return Array.from(
        object.head?.attributes ?? [],
        ([name, value]) => `${name}=${decodeUtf8(value)}`,
      );
    };
    expect(await setXattrs(1, { a: utf8("1"), b: utf8("2") })).toEqual(["a=1", "b=2"]);
    expect(await setXattrs(2, { a: undefined })).toEqual(["b=2"]);
  });

  check("omap sets, removals and range removals are visible immediately", async (store) => {
    const object = await store.open(keyOf("a"));
    const omapEntries = ["a", "b", "c", "d", "e"].map((key) => entryOf(key, "1"));
    const first = changeEntries(store, object, { omapEntries });
    expect(await entryTexts(store, object)).toEqual(["a=1", "b=1", "c=1", "d=1", "e=1"]);
    await first;
    const second = changeEntries(store, object, {
      removedRanges: [{ from: utf8("b"), until: utf8("d") }],
      omapEntries: [entryOf("c", "2"), { key: utf8("e"), value: undefined }],
    });
    expect(await entryTexts(store, object)).toEqual(["a=1", "c=2", "d=1"]);
    expect(await store.getOmapValues(object, ["c", "b", "a"].map(utf8))).toEqual([
      utf8("2"),
      undefined,
      utf8("1"),
    ]);
    await second;
    expect(await entryTexts(store, object)).toEqual(["a=1", "c=2", "d=1"]);
    expect(await entryTexts(store, object, { from: "b", until: "d", limit: 5 })).toEqual(["c=2"]);
    expect(await entryTexts(store, object, { from: "b", limit: 1 })).toEqual(["c=2"]);
    await changeEntries(store, object, { removedRanges: [{ from: EMPTY_BYTES }] });
    expect(await entryTexts(store, object)).toEqual([]);
  });

  check("getOmapValue returns the current value, synchronously if it is pending", async (store) => {
    const object = await store.open(keyOf("a"));
    const key = utf8("row");
    expect(store.getOmapValue(object, key)).toBeUndefined();
    for (const value of [utf8("1"), patternOf(5_000, 1), EMPTY_BYTES, undefined]) {
      const expected = value && toHex(value);
      const hexOf = (found: unknown) => (found instanceof Uint8Array ? toHex(found) : found);
      const durable = changeEntries(store, object, { omapEntries: [{ key, value }] });
      expect(hexOf(store.getOmapValue(object, key))).toBe(expected);
      await durable;
      // Listing applies the journal, and the first read fills the value cache.
      await store.list({ pool: poolId(1), limit: 1 });
      for (const _ of ["uncached", "cached"]) {
        expect(hexOf(await store.getOmapValue(object, key))).toBe(expected);
      }
    }
    await changeEntries(store, object, { omapEntries: [entryOf("row", "2")] });
    await store.list({ pool: poolId(1), limit: 1 });
    const removed = changeEntries(store, object, { removedRanges: [{ from: key }] });
    expect(store.getOmapValue(object, key)).toBeUndefined();
    await removed;
  });

  check("the omaps of different objects are separate", async (store) => {
    const objects = await Promise.all(["a", "b", "c"].map((name) => store.open(keyOf(name))));
    for (const object of objects) {
      await changeEntries(store, object, {
        omapEntries: [entryOf(object.key.name, "1"), entryOf("", "0")],
      });
    }
    for (const object of objects) {
      expect(await entryTexts(store, object)).toEqual(["=0", `${object.key.name}=1`]);
    }
  });
}

function temporaryObjects(check: DefineTest): void {
  check("a move replaces an object with a temporary one", async (store) => {
    const to = await store.open(keyOf("a"));
    await writeFull(store, to, patternOf(300_000, 1), { omapEntries: [entryOf("old", "1")] });
    const from = store.openTemporary(keyOf("a"));
    expect(from.head).toBeUndefined();
    const expected = patternOf(600_000, 2);
    const [half, rest] = [expected.subarray(0, 250_000), expected.subarray(250_000)];
    const partialWrites = [
      write(store, from, half, { offset: 0, keepBytes: 0, size: 250_000 }),
      write(store, from, rest, { offset: 250_000, keepBytes: 250_000, size: 600_000 }),
      changeEntries(store, from, {
        omapEntries: [entryOf("new", "2")],
        keepBytes: 600_000,
        size: 600_000,
      }),
    ];
    expect(to.head?.size).toBe(300_000);
    const moved = store.commit({ sequencer: SEQUENCER, moves: [{ from, to }] });
    expect(from.head).toBeUndefined();
    for (const durable of [undefined, moved]) {
      await durable;
      expectBytes(await store.read(to, 0, 600_000), expected);
      expect(await entryTexts(store, to)).toEqual(["new=2"]);
    }
    await Promise.all(partialWrites);
    from.close();
  });

  check("temporary objects are not listed and do not survive a restart", async (store, harness) => {
    const temporary = store.openTemporary(keyOf("a"));
    await writeFull(store, temporary, patternOf(300_000, 1));
    expect(await store.list({ pool: poolId(1), limit: 10 })).toEqual([]);
    if (!harness.persistent) return;
    await store.close();
    const reopened = await harness.open();
    expect(await reopened.list({ pool: poolId(1), limit: 10 })).toEqual([]);
    expect((await reopened.open(keyOf("a"))).head).toBeUndefined();
  });
}

function listings(check: DefineTest): void {
  check("objects are listed in position order within bounds", async (store) => {
    const keys = [0, 1, 2, 3, 0x8000_0000, 0xffff_ffff].flatMap((hash) =>
      ["b", "a", "é"].map((name) => keyOf(name, hash)),
    );
    for (const key of keys) {
      const object = await store.open(key);
      await writeFull(store, object, patternOf(10, 1));
      object.close();
    }
    const other = await store.open({ ...keyOf("other"), pool: poolId(2) });
    await writeFull(store, other, patternOf(10, 1));
    const sorted = keys
      .map((key) => ({ key, position: positionOf(key) }))
      .sort((left, right) => compareBytes(left.position, right.position));
    const all = await store.list({ pool: poolId(1), limit: 100 });
    expect(all.map(({ key }) => key)).toEqual(sorted.map(({ key }) => key));
    expect(all[0]).toMatchObject({ size: 10, version: { epoch: 1, number: 1 } });
    const [from, until] = [sorted[3]?.position, sorted[9]?.position];
    const some = await store.list({ pool: poolId(1), from, until, limit: 4 });
    expect(some.map(({ key }) => key)).toEqual(sorted.slice(3, 7).map(({ key }) => key));
    const rest = await store.list({ pool: poolId(1), from: sorted[7]?.position, until, limit: 4 });
    expect(rest.map(({ key }) => key)).toEqual(sorted.slice(7, 9).map(({ key }) => key));
  });

  check("non-object keys are scanned in order within bounds", async (store) => {
    const put = (key: string): Write => ({ type: "put", key: utf8(key), value: utf8(`of ${key}`) });
    await store.commit({ sequencer: SEQUENCER, records: ["b", "", "a", "c", "\u0000"].map(put) });
    await store.commit({ sequencer: SEQUENCER, records: [{ type: "delete", key: utf8("b") }] });
    const scan = async (range: Parameters<ObjectStore["scanRecords"]>[0]): Promise<string[]> => {
      const found: string[] = [];
      for await (const [key, value] of store.scanRecords(range)) {
        expect(value && decodeUtf8(value)).toBe(`of ${decodeUtf8(key)}`);
        found.push(decodeUtf8(key));
      }
      return found;
    };
    expect(await scan({})).toEqual(["", "\u0000", "a", "c"]);
    expect(await scan({ gt: utf8(""), lt: utf8("c") })).toEqual(["\u0000", "a"]);
    expect(await scan({ gte: utf8("a"), lte: utf8("c") })).toEqual(["a", "c"]);
  });
}

function closing(check: DefineTest): void {
  check("submitted transactions survive close and reopening", async (store, harness) => {
    if (!harness.persistent) return;
    const omapEntries = [entryOf("x", "1")];
    for (const size of SIZES) {
      const object = await store.open(keyOf(`size ${size}`));
      void writeFull(store, object, patternOf(size, size), { omapEntries });
      object.close();
    }
    await store.close();
    const reopened = await harness.open();
    for (const size of SIZES) {
      const object = await reopened.open(keyOf(`size ${size}`));
      expect(object.head).toMatchObject({ size, version: { epoch: 1, number: 1 } });
      expectBytes(await reopened.read(object, 0, size), patternOf(size, size));
      expect(await entryTexts(reopened, object)).toEqual(["x=1"]);
    }
  });

  check("every call fails after close", async (store) => {
    const object = await store.open(keyOf("a"));
    await store.close();
    const closed = { code: "STORE_CLOSED" };
    await expect(store.open(keyOf("a"))).rejects.toMatchObject(closed);
    await expect(store.read(object, 0, 1)).rejects.toMatchObject(closed);
    await expect(store.getOmapValues(object, [])).rejects.toMatchObject(closed);
    await expect(store.getOmapValue(object, EMPTY_BYTES)).rejects.toMatchObject(closed);
    await expect(store.commit({ sequencer: SEQUENCER })).rejects.toMatchObject(closed);
    await expect(store.list({ pool: poolId(1), limit: 1 })).rejects.toMatchObject(closed);
    await store.close();
  });
}

function againstModel(check: DefineTest): void {
  const seeds = [1, 2, 3, RANDOM_SEED];
  for (const seed of seeds) {
    check(
      `random transactions match the model before and after reopening: seed ${seed}`,
      (store, harness) => runRandomWorkloads(store, harness, createPrng(seed)),
    );
  }
}

async function runRandomWorkloads(store: ObjectStore, harness: ObjectStoreHarness, prng: Prng) {
  const workloads = ["left", "right"].map((name) => new RandomWorkload(name, forkPrng(prng)));
  const durable: Promise<void>[] = [];
  for (let step = 0; step < RANDOM_STEPS; step++) {
    const workload = randomPick(prng, workloads);
    durable.push((await workload.step(store)).durable);
    if (step % 4 === 0)
      expect(await findDifference(store, workload, workload.model)).toBeUndefined();
  }
  await Promise.all(durable);
  if (harness.persistent) await store.close();
  const reopened = harness.persistent ? await harness.open() : store;
  for (const workload of workloads)
    expect(await findDifference(reopened, workload, workload.model)).toBeUndefined();
}

export function writeFull(
  store: ObjectStore,
  object: OpenObject,
  bytes: Uint8Array,
  more: Partial<ObjectChange> = {},
): Promise<void> {
  const writes = [{ offset: 0, length: bytes.byteLength }];
  return commitChange(
    store,
    object,
    changeOf(1, { size: bytes.byteLength, writes, ...more }),
    bytes,
  );
}

export function commitChange(
  store: ObjectStore,
  object: OpenObject,
  change: ObjectChange,
  payload = EMPTY_BYTES,
): Promise<void> {
  return store.commit({ sequencer: SEQUENCER, changes: [{ object, change, payload }] });
}

export function write(
  store: ObjectStore,
  object: OpenObject,
  payload: Uint8Array,
  { offset, keepBytes, size }: { offset: number; keepBytes: number; size: number },
): Promise<void> {
  const writes = payload.byteLength === 0 ? [] : [{ offset, length: payload.byteLength }];
  return commitChange(store, object, changeOf(2, { keepBytes, size, writes }), payload);
}

function changeEntries(
  store: ObjectStore,
  object: OpenObject,
  change: Partial<ObjectChange>,
): Promise<void> {
  return commitChange(store, object, changeOf(3, { size: 0, ...change }));
}

function entryOf(key: string, value: string): { key: Uint8Array; value: Uint8Array } {
  return { key: utf8(key), value: utf8(value) };
}

async function entryTexts(
  store: ObjectStore,
  object: OpenObject,
  { from = "", until, limit = 100 }: { from?: string; until?: string; limit?: number } = {},
): Promise<string[]> {
  const range = { from: utf8(from), until: until === undefined ? undefined : utf8(until), limit };
  const entries = await store.getRange(object, range);
  return entries.map(({ key, value }) => `${decodeUtf8(key)}=${decodeUtf8(value)}`);
}

/** Much faster than toEqual, which compares byte by byte. */
export function expectBytes(found: Uint8Array | "corrupt", expected: Uint8Array): void {
  if (found === "corrupt") throw new Error("corrupt");
  expect(found.byteLength).toBe(expected.byteLength);
  expect(Buffer.compare(found, expected)).toBe(0);
}
