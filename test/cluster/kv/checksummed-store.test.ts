import * as fc from "fast-check";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { compareBytes, equalBytes, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import {
  buildInitialWrites,
  buildMarkerWrites,
  checkBatchMarkers,
  MARKER_COUNT,
  MARKERS_END,
} from "../../../cluster/kv/batch-markers.ts";
import {
  type ChecksummedStore,
  openChecksummedStore,
  verifyBatchMarkers,
} from "../../../cluster/kv/checksummed-store.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import {
  appendChecksum,
  CHECKSUM_SIZE,
  stripChecksum,
  verifyChecksum,
} from "../../../cluster/kv/record-checksum.ts";
import type { KeyValue, KvStore, Write } from "../../../cluster/kv/store.ts";
import { xxh64OfChunks } from "../../../cluster/wire/checksum.ts";
import { collect, kvStoreSuite, put } from "../../harness/conformance/kv-store-suite.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const OPTIONS = { name: "the store under test", remedy: "restore it" };
const DURABLE = { durable: true };
const NOT_DURABLE = { durable: false };

let inner: MemoryStore;
let store: ChecksummedStore;

beforeEach(async () => {
  inner = new MemoryStore();
  store = await openChecksummedStore(inner, OPTIONS);
});

kvStoreSuite("ChecksummedStore in memory", () => ({ persistent: false, open: async () => store }));

describe("batch markers", () => {
  test("sort before the caller's keys, which keep their order", async () => {
    const keys = ["", "00", "0000", "000000", "0001", "00ff", "01", "7a", "ff"];
    await store.batch(
      keys.map((key) => ({ type: "put", key: Buffer.from(key, "hex"), value: utf8(key) })),
      NOT_DURABLE,
    );
    const innerKeys = await keysOf(inner);
    expect(innerKeys.slice(-3)).toEqual(["01", "7a", "ff"]);
    expect(innerKeys).toHaveLength(1 + MARKER_COUNT + keys.length);
    expect(await keysOf(store)).toEqual(keys);
  });

  test("stay constant in number", async () => {
    for (let number = 0; number < 3 * MARKER_COUNT; number++) {
      await store.batch([put("a", String(number))], DURABLE);
    }
    expect(await keysOf(inner)).toHaveLength(1 + MARKER_COUNT + 1);
  });
});

describe("group commit", () => {
  test("concurrent durable batches share a sync and a batch marker", async () => {
    const level = await openLevelStore({ create: true, directory: temporaryDirectory() });
    store = await openChecksummedStore(level, OPTIONS);
    const batch = vi.spyOn(level, "batch");
    const writers = Array.from({ length: 64 }, async (_, writer) => {
      for (let number = 0; number < 5; number++) {
        await store.batch([put(`${writer} ${number}`, "x")], DURABLE);
      }
    });
    await Promise.all(writers);
    expect(await store.getRange({})).toHaveLength(320);
    expect(batch.mock.calls.length).toBeLessThanOrEqual(32);
    expect(new Set(batch.mock.calls.map(([, { durable }]) => durable))).toEqual(new Set([true]));
    await store.close();
  });

  test("a failure of the inner store is permanent", async () => {
    await inner.close();
    for (let round = 0; round < 2; round++) {
      await expectRejection(store.batch([put("a", "1")], DURABLE), "STORE_CLOSED");
    }
  });
});

describe("corruption", () => {
  test("every kind of read rejects a corrupt value and names its key", async () => {
    await store.batch([put("good", "1"), put('a "b"\n\x80', "2")], DURABLE);
    const [[key, stored] = []] = await collect(inner.iterate({ gte: utf8("a"), limit: 1 }));
    if (key === undefined || stored === undefined) throw new Error("the record is missing");
    stored[0] = (stored[0] as number) ^ 0x10;
    await inner.batch([{ type: "put", key, value: stored }]);

    const expectedError = {
      code: "STORE_CORRUPT",
      message: expect.stringMatching(
        /^the store under test: .*"a \\x22b\\x22\\x0a\\xc2\\x80".*restore it$/,
      ),
    };
    await expect(store.get(key)).rejects.toMatchObject(expectedError);
    await expect(store.getMany([utf8("good"), key])).rejects.toMatchObject(expectedError);
    await expect(collect(store.iterate({}))).rejects.toMatchObject(expectedError);
    await expect(collect(store.iterate({ reverse: true }))).rejects.toMatchObject(expectedError);
    expect(await store.get(utf8("good"))).toEqual(utf8("1"));
  });

  test("a long key is truncated in the message", async () => {
    const key = utf8("k".repeat(100));
    await inner.batch([{ type: "put", key, value: utf8("has no checksum") }]);
    await expect(store.get(key)).rejects.toMatchObject({
      message: expect.stringContaining(`"${"k".repeat(64)}"... (100 bytes)`),
    });
  });

  test("a store without batch markers fails to open", async () => {
    const plain = new MemoryStore();
    await plain.batch([put("a", "1")]);
    const result = openChecksummedStore(plain, OPTIONS);
    await expectRejection(result, "STORE_CORRUPT", "the initial batch is missing");
  });

  test("a store with a corrupt batch marker fails to open", async () => {
    const [[key] = []] = await collect(inner.iterate({ reverse: true, limit: 1 }));
    if (key === undefined) throw new Error("the newest batch marker is missing");
    await inner.batch([{ type: "put", key, value: new Uint8Array(8) }]);
    await expectRejection(openChecksummedStore(inner, OPTIONS), "STORE_CORRUPT");
  });
});

async function keysOf(store: KvStore): Promise<string[]> {
  return (await collect(store.iterate({}))).map(([key]) => toHex(key));
}

test("iterateLenient continues past a corrupt record", async () => {
  const keys = ["", "a", "b", "c"].map(utf8);
  const writes = keys.map((key): Write => ({ type: "put", key, value: key }));
  await store.batch(writes, DURABLE);
  await inner.batch([{ type: "put", key: utf8("b"), value: utf8("has no checksum") }]);
  const found: string[] = [];
  for await (const [key, value] of store.iterateLenient({ gte: utf8("") })) {
    found.push(`${toHex(key)}=${value === undefined ? "corrupt" : toHex(value)}`);
  }
  expect(found).toEqual(["=", "61=61", "62=corrupt", "63=63"]);
});

test("verifyBatchMarkers reports the problems that would fail an open", async () => {
  for (let batch = 0; batch < 5; batch++) await store.batch([], DURABLE);
  expect(await verifyBatchMarkers(inner)).toBeUndefined();
  const records: Uint8Array[] = [];
  for await (const [key] of inner.iterate({ limit: 10 })) records.push(key);
  const [corrupted = utf8(""), missing = utf8("")] = records.slice(5, 7);
  await inner.batch([{ type: "delete", key: missing }]);
  expect(await verifyBatchMarkers(inner)).toContain("a synced batch is missing");
  await inner.batch([{ type: "put", key: corrupted, value: utf8("corrupt") }]);
  expect(await verifyBatchMarkers(inner)).toContain("damaged");
});

const anyBytes = fc.uint8Array({ maxLength: 40 });

test("a stored value ends in the little-endian xxh64 of its key and value", () => {
  expect(toHex(appendChecksum(utf8("key"), utf8("value")))).toBe(
    `${toHex(utf8("value"))}${checksumHex(utf8("key"), utf8("value"))}`,
  );
});

describe("a checksummed value", () => {
  test("verifies under its own key", async () => {
    await fc.assert(
      fc.property(anyBytes, anyBytes, (key, value) => {
        expect(verifyChecksum(key, appendChecksum(key, value))).toEqual(value);
      }),
    );
  });

  test.each([0, 1, 65_528, 65_536, 65_537, 1 << 20])("round-trips at %i bytes", (size) => {
    const value = new Uint8Array(size).fill(7);
    const key = utf8("a key");
    const stored = appendChecksum(key, value);
    expect(stored.byteLength).toBe(size + CHECKSUM_SIZE);
    expect(toHex(stored.subarray(size))).toBe(checksumHex(key, value));
    const found = verifyChecksum(key, stored);
    expect(found !== undefined && equalBytes(found, value)).toBe(true);
  });

  test("fails after any single bit flip", async () => {
    await fc.assert(
      fc.property(anyBytes, anyBytes, fc.nat(), (key, value, at) => {
        const stored = appendChecksum(key, value);
        const bit = at % (stored.byteLength * 8);
        stored[bit >> 3] = (stored[bit >> 3] as number) ^ (1 << (bit & 7));
        expect(verifyChecksum(key, stored)).toBeUndefined();
      }),
    );
  });

  test("fails under another key", () => {
    expect(verifyChecksum(utf8("b"), appendChecksum(utf8("a"), utf8("1")))).toBeUndefined();
  });

  test("fails when truncated", () => {
    const stored = appendChecksum(utf8("a"), utf8("1"));
    for (let size = 0; size < stored.byteLength; size++) {
      expect(verifyChecksum(utf8("a"), stored.subarray(0, size))).toBeUndefined();
    }
  });
});

test("stripChecksum returns the value without verifying it", () => {
  const stored = appendChecksum(utf8("a"), utf8("12"));
  stored[0] = 0x33;
  expect(stripChecksum(stored)).toEqual(utf8("32"));
  expect(stripChecksum(utf8("short"))).toEqual(new Uint8Array(0));
});

function checksumHex(key: Uint8Array, value: Uint8Array): string {
  const checksum = Buffer.alloc(CHECKSUM_SIZE);
  checksum.writeBigUInt64LE(xxh64OfChunks([key, value]));
  return toHex(checksum);
}

describe("checkBatchMarkers", () => {
  /** Returns the markers left by these batches. Batch number MARKER_COUNT is the initial batch. */
  function markersAfter(batches: Iterable<number>): KeyValue[] {
    const records = new Map<string, KeyValue>();
    const apply = (write: Write): void => {
      if (write.type === "put") records.set(toHex(write.key), [write.key, write.value]);
      else records.delete(toHex(write.key));
    };
    for (const number of batches) {
      const writes = number === MARKER_COUNT ? buildInitialWrites() : buildMarkerWrites(number);
      for (const write of writes) apply(write);
    }
    return [...records.values()].toSorted(([left], [right]) => compareBytes(left, right));
  }

  function upTo(newest: number): number[] {
    return Array.from({ length: newest - MARKER_COUNT + 1 }, (_, index) => MARKER_COUNT + index);
  }

  test("markers sort by batch number and before MARKERS_END", () => {
    const keys = markersAfter(upTo(1000)).map(([key]) => toHex(key));
    expect(keys).toHaveLength(MARKER_COUNT + 1);
    expect(keys[0]).toBe("0000");
    expect(keys[1]).toBe(`0000${(937).toString(16).padStart(16, "0")}`);
    for (const key of keys) expect(key < toHex(MARKERS_END)).toBe(true);
  });

  test.each([MARKER_COUNT, MARKER_COUNT + 1, 2 * MARKER_COUNT, 500, 70_000])(
    "an intact store with %i batches passes",
    (newest) => {
      expect(checkBatchMarkers(markersAfter(upTo(newest)))).toEqual({ newest, problem: undefined });
    },
  );

  describe("detects lost batches", () => {
    test.each([1, 2, MARKER_COUNT - 1, MARKER_COUNT, MARKER_COUNT + 1, 5 * MARKER_COUNT])(
      "%i batches before the newest",
      (age) => {
        const newest = 6 * MARKER_COUNT + 5;
        const survivors = upTo(newest).filter((number) => number !== newest - age);
        expect(checkBatchMarkers(markersAfter(survivors))).toEqual({
          newest,
          problem: expect.any(String),
        });
      },
    );

    test("in any combination, including the initial batch, unless only the newest are lost", async () => {
      const losses = fc.tuple(
        fc.integer({ min: MARKER_COUNT + 1, max: 400 }),
        fc.array(fc.tuple(fc.integer({ min: 0, max: 400 }), fc.integer({ min: 1, max: 150 })), {
          minLength: 1,
          maxLength: 3,
        }),
      );
      await fc.assert(
        fc.property(losses, ([newest, gaps]) => {
          const isLost = (number: number): boolean =>
            gaps.some(([from, count]) => number >= from && number < from + count);
          const survivors = upTo(newest).filter((number) => !isLost(number));
          const isOnlyTailLost =
            survivors.length === 0 || survivors.length === upTo(survivors.at(-1) ?? 0).length;
          const { problem } = checkBatchMarkers(markersAfter(survivors));
          if (survivors.length > 0) expect(problem === undefined).toBe(isOnlyTailLost);
        }),
        { numRuns: 500 },
      );
    });
  });

  test.each<[what: string, records: KeyValue[], problem: RegExp]>([
    ["no records", [], /initial batch is missing/],
    ["no origin", markersAfter(upTo(80)).slice(1), /initial batch is missing/],
    ["a missing oldest marker", withoutRecord(1), /63 batch markers/],
    ["an unknown format", withOrigin([Uint8Array.of(0, 0), Uint8Array.of(2)]), /format/],
    [
      "an invalid key",
      [...markersAfter(upTo(80)), [Uint8Array.of(0, 0, 9), new Uint8Array(0)]],
      /key/,
    ],
    [
      "an out-of-range number",
      [...markersAfter(upTo(80)), [Buffer.from(`0000${"ff".repeat(8)}`, "hex"), new Uint8Array(0)]],
      /key/,
    ],
  ])("rejects %s", (_, records, problem) => {
    expect(checkBatchMarkers(records).problem).toMatch(problem);
  });

  function withoutRecord(index: number): KeyValue[] {
    return markersAfter(upTo(80)).toSpliced(index, 1);
  }

  function withOrigin(record: KeyValue): KeyValue[] {
    return markersAfter(upTo(80)).toSpliced(0, 1, record);
  }
});
