import { mkdtemp, open, readdir, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compareBytes, equalBytes, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import {
  BATCH_ROWS_END,
  buildBatchRows,
  buildInitialRows,
  checkBatchRows,
  KEPT_BATCHES,
} from "../../../cluster/kv/batch-rows.ts";
import { openChecksummedStore, verifyBatchRows } from "../../../cluster/kv/checksummed-store.ts";
import { type LevelStore, openLevelStore } from "../../../cluster/kv/level-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import {
  appendChecksum,
  CHECKSUM_SIZE,
  stripChecksum,
  verifyChecksum,
} from "../../../cluster/kv/row-checksum.ts";
import type { KeyValue, KvStore, Write } from "../../../cluster/kv/store.ts";
import { xxh64OfChunks } from "../../../cluster/wire/checksum.ts";
import { kvStoreSuite, put } from "../../conformance/kv-store-suite.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";

const OPTIONS = { name: "the store under test", remedy: "get another one" };
const DURABLE = { durable: true };
const NOT_DURABLE = { durable: false };

kvStoreSuite("ChecksummedStore in memory", async () => {
  const stores: KvStore[] = [];
  return {
    persistent: false,
    async open() {
      const store = await openChecksummedStore(new MemoryStore(), OPTIONS);
      stores.push(store);
      return store;
    },
    async dispose() {
      for (const store of stores) await store.close();
    },
  };
});

kvStoreSuite("ChecksummedStore on LevelDB", async () => {
  const root = await mkdtemp(join(tmpdir(), "kelp-checksummed-"));
  const stores: KvStore[] = [];
  return {
    persistent: true,
    async open() {
      const store = await openChecksummedStore(await openLevelStore({ directory: root }), OPTIONS);
      stores.push(store);
      return store;
    },
    async dispose() {
      for (const store of stores) await store.close();
      await rm(root, { recursive: true });
    },
  };
});

kvStoreSuite("ChecksummedStore on a simulated disk", async () => {
  const fixture = new DiskFixture(1);
  return {
    persistent: true,
    open: async () => openChecksummedStore(await fixture.disk.open(), OPTIONS),
    dispose: fixture.runInBackground(),
  };
});

describe("batch sequence records", () => {
  test("sort before the caller's keys, which keep their order", async () => {
    const inner = new MemoryStore();
    const store = await openChecksummedStore(inner, OPTIONS);
    const keys = ["", "00", "0000", "000000", "0001", "00ff", "01", "7a", "ff"];
    await store.batch(
      keys.map((key) => ({ type: "put", key: Buffer.from(key, "hex"), value: utf8(key) })),
      NOT_DURABLE,
    );
    const innerKeys = await keysOf(inner);
    expect(innerKeys.slice(-3)).toEqual(["01", "7a", "ff"]);
    expect(innerKeys).toHaveLength(1 + KEPT_BATCHES + keys.length);
    expect(await keysOf(store)).toEqual(keys);
  });

  test("stay constant in number", async () => {
    const inner = new MemoryStore();
    const store = await openChecksummedStore(inner, OPTIONS);
    for (let number = 0; number < 3 * KEPT_BATCHES; number++) {
      await store.batch([put("a", String(number))], DURABLE);
    }
    expect(await keysOf(inner)).toHaveLength(1 + KEPT_BATCHES + 1);
  });

  test("are not included in approximateSize", async () => {
    const inner = new MemoryStore();
    const store = await openChecksummedStore(inner, OPTIONS);
    expect(await inner.approximateSize(utf8(""), utf8("z"))).toBeGreaterThan(1000);
    expect(await store.approximateSize(utf8(""), utf8("z"))).toBe(0);
  });
});

describe("group commit", () => {
  test("concurrent durable batches share a sync and a batch sequence record", async () => {
    await withLevel(async (level) => {
      const store = await openChecksummedStore(level, OPTIONS);
      const writers = Array.from({ length: 64 }, async (_, writer) => {
        for (let number = 0; number < 5; number++) {
          await store.batch([put(`${writer} ${number}`, "x")], DURABLE);
        }
      });
      await Promise.all(writers);
      expect(store.statistics.batches).toBe(320);
      expect(store.statistics.groups).toBeLessThanOrEqual(32);
      // The first sync initialized the store.
      expect(level.statistics.syncs).toBe(1 + store.statistics.syncs);
    });
  });

  test("a failure of the inner store is permanent", async () => {
    const inner = new MemoryStore();
    const store = await openChecksummedStore(inner, OPTIONS);
    await inner.close();
    for (let round = 0; round < 2; round++) {
      await expect(store.batch([put("a", "1")], DURABLE)).rejects.toMatchObject({
        code: "STORE_CLOSED",
      });
    }
  });
});

describe("corruption", () => {
  test("every kind of read rejects a corrupt value and names its key", async () => {
    const inner = new MemoryStore();
    const store = await openChecksummedStore(inner, OPTIONS);
    await store.batch([put("good", "1"), put('a "b"\n\x80', "2")], DURABLE);
    const [[key, stored] = []] = await entriesOf(inner, { gte: utf8("a"), limit: 1 });
    if (key === undefined || stored === undefined) throw new Error("the row is missing");
    stored[0] = (stored[0] as number) ^ 0x10;
    await inner.batch([{ type: "put", key, value: stored }]);

    const expectedError = {
      code: "STORE_CORRUPT",
      message:
        'the store under test: checksum mismatch for key "a \\x22b\\x22\\x0a\\xc2\\x80"; get another one',
    };
    await expect(store.get(key)).rejects.toMatchObject(expectedError);
    await expect(store.getMany([utf8("good"), key])).rejects.toMatchObject(expectedError);
    await expect(entriesOf(store, {})).rejects.toMatchObject(expectedError);
    await expect(entriesOf(store, { reverse: true })).rejects.toMatchObject(expectedError);
    expect(await store.get(utf8("good"))).toEqual(utf8("1"));
  });

  test("a long key is truncated in the message", async () => {
    const inner = new MemoryStore();
    const store = await openChecksummedStore(inner, OPTIONS);
    const key = utf8("k".repeat(100));
    await inner.batch([{ type: "put", key, value: utf8("has no checksum") }]);
    await expect(store.get(key)).rejects.toMatchObject({
      message: expect.stringContaining(`"${"k".repeat(64)}"... (100 bytes)`),
    });
  });

  test("a store without batch sequence records fails to open", async () => {
    const inner = new MemoryStore();
    await inner.batch([put("a", "1")]);
    await expect(openChecksummedStore(inner, OPTIONS)).rejects.toMatchObject({
      code: "STORE_CORRUPT",
      message: expect.stringContaining("the initial batch is missing"),
    });
  });

  test("a store with a corrupt batch sequence record fails to open", async () => {
    const inner = new MemoryStore();
    await openChecksummedStore(inner, OPTIONS);
    const [[key] = []] = await entriesOf(inner, { reverse: true, limit: 1 });
    if (key === undefined) throw new Error("the newest batch row is missing");
    await inner.batch([{ type: "put", key, value: new Uint8Array(8) }]);
    await expect(openChecksummedStore(inner, OPTIONS)).rejects.toMatchObject({
      code: "STORE_CORRUPT",
    });
  });
});

/** LevelDB's log consists of 32 KiB blocks. After a bad record it skips to the next block. */
describe("a bit flipped in LevelDB's log", () => {
  const BLOCK_BYTES = 32 << 10;
  const BATCHES = 300;

  async function writeBatches(directory: string): Promise<void> {
    const store = await openChecksummedStore(await openLevelStore({ directory }), OPTIONS);
    for (let number = 0; number < BATCHES; number++) {
      await store.batch([put(`key ${number}`, "x".repeat(1000))], DURABLE);
    }
    await store.close();
  }

  async function flipInLog(directory: string, where: (size: number) => number): Promise<void> {
    const logs = (await readdir(directory)).filter((name) => name.endsWith(".log"));
    expect(logs).toHaveLength(1);
    const file = join(directory, logs[0] ?? "");
    const position = where((await stat(file)).size);
    const handle = await open(file, "r+");
    try {
      const byte = Buffer.alloc(1);
      await handle.read(byte, 0, 1, position);
      byte[0] = (byte[0] as number) ^ 0x40;
      await handle.write(byte, 0, 1, position);
    } finally {
      await handle.close();
    }
  }

  test.each<[where: string, (size: number) => number]>([
    ["in the initial batch", () => 100],
    ["later in the first block", () => 20_000],
    ["in a middle block", () => 4 * BLOCK_BYTES + 5000],
    [
      "in the second-to-last block",
      (size) => (Math.floor(size / BLOCK_BYTES) - 1) * BLOCK_BYTES + 50,
    ],
  ])("%s: detects the batches that LevelDB skipped", async (_, where) => {
    await withDirectory(async (directory) => {
      await writeBatches(directory);
      await flipInLog(directory, where);
      const level = await openLevelStore({ directory });
      await expect(openChecksummedStore(level, OPTIONS)).rejects.toMatchObject({
        code: "STORE_CORRUPT",
        message: expect.stringMatching(/missing.*; get another one$/),
      });
      const left = (await keysOf(level)).filter((key) => key.startsWith(toHex(utf8("key "))));
      expect(left).toContain(toHex(utf8(`key ${BATCHES - 1}`)));
      expect(left.length).toBeLessThan(BATCHES);
      await level.close();
    });
  });

  test("a truncated log loses only its last batch", async () => {
    await withDirectory(async (directory) => {
      await writeBatches(directory);
      const [log = ""] = (await readdir(directory)).filter((name) => name.endsWith(".log"));
      const handle = await open(join(directory, log), "r+");
      await handle.truncate((await handle.stat()).size - 700);
      await handle.close();
      const store = await openChecksummedStore(await openLevelStore({ directory }), OPTIONS);
      expect(await keysOf(store)).toHaveLength(BATCHES - 1);
      await store.batch([put("more", "x")], DURABLE);
      await store.close();
      const again = await openChecksummedStore(await openLevelStore({ directory }), OPTIONS);
      expect(await again.get(utf8("more"))).toEqual(utf8("x"));
      await again.close();
    });
  });
});

async function withDirectory(act: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "kelp-checksummed-"));
  try {
    await act(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

async function withLevel(act: (level: LevelStore) => Promise<void>): Promise<void> {
  await withDirectory(async (directory) => {
    const level = await openLevelStore({ directory });
    try {
      await act(level);
    } finally {
      await level.close();
    }
  });
}

async function entriesOf(
  store: KvStore,
  options: Parameters<KvStore["iterate"]>[0],
): Promise<[Uint8Array, Uint8Array][]> {
  const entries: [Uint8Array, Uint8Array][] = [];
  for await (const [key, value] of store.iterate(options)) entries.push([key, value]);
  return entries;
}

async function keysOf(store: KvStore): Promise<string[]> {
  return (await entriesOf(store, {})).map(([key]) => toHex(key));
}

test("iterateLenient continues past a corrupt record", async () => {
  const inner = new MemoryStore();
  const store = await openChecksummedStore(inner, OPTIONS);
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

test("verifyBatchRows reports the problems that would fail an open", async () => {
  const inner = new MemoryStore();
  const store = await openChecksummedStore(inner, OPTIONS);
  for (let batch = 0; batch < 5; batch++) await store.batch([], DURABLE);
  expect(await verifyBatchRows(inner)).toBeUndefined();
  const rows: Uint8Array[] = [];
  for await (const [key] of inner.iterate({ limit: 10 })) rows.push(key);
  const [corrupted = utf8(""), missing = utf8("")] = rows.slice(5, 7);
  await inner.batch([{ type: "delete", key: missing }]);
  expect(await verifyBatchRows(inner)).toContain("a synced batch is missing");
  await inner.batch([{ type: "put", key: corrupted, value: utf8("corrupt") }]);
  expect(await verifyBatchRows(inner)).toContain("checksum mismatch");
});

const anyBytes = fc.uint8Array({ maxLength: 40 });

test("a stored value ends in the little-endian xxh64 of its key and value", () => {
  expect(toHex(appendChecksum(utf8("key"), utf8("value")))).toBe(
    `${toHex(utf8("value"))}${checksumHex(utf8("key"), utf8("value"))}`,
  );
});

describe("a checksummed value", () => {
  test("verifies under its own key", () => {
    fc.assert(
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

  test("fails after any single bit flip", () => {
    fc.assert(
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

describe("batch sequence records", () => {
  /**
   * Returns the sequence records left by these batches. Number KEPT_BATCHES is the initial batch.
   */
  function rowsAfter(batches: Iterable<number>): KeyValue[] {
    const rows = new Map<string, KeyValue>();
    const apply = (write: Write): void => {
      if (write.type === "put") rows.set(toHex(write.key), [write.key, write.value]);
      else rows.delete(toHex(write.key));
    };
    for (const number of batches) {
      const writes = number === KEPT_BATCHES ? buildInitialRows() : buildBatchRows(number);
      for (const write of writes) apply(write);
    }
    return [...rows.values()].toSorted(([left], [right]) => compareBytes(left, right));
  }

  function upTo(newest: number): number[] {
    return Array.from({ length: newest - KEPT_BATCHES + 1 }, (_, index) => KEPT_BATCHES + index);
  }

  test("sort by number and before BATCH_ROWS_END", () => {
    const keys = rowsAfter(upTo(1000)).map(([key]) => toHex(key));
    expect(keys).toHaveLength(KEPT_BATCHES + 1);
    expect(keys[0]).toBe("0000");
    expect(keys[1]).toBe("00000000000000000000".slice(0, 16) + (937).toString(16).padStart(4, "0"));
    for (const key of keys) expect(key < toHex(BATCH_ROWS_END)).toBe(true);
  });

  test.each([KEPT_BATCHES, KEPT_BATCHES + 1, 2 * KEPT_BATCHES, 500, 70_000])(
    "an intact store with %i batches passes",
    (newest) => {
      expect(checkBatchRows(rowsAfter(upTo(newest)))).toEqual({ newest, problem: undefined });
    },
  );

  describe("detects lost batches", () => {
    test.each([1, 2, KEPT_BATCHES - 1, KEPT_BATCHES, KEPT_BATCHES + 1, 5 * KEPT_BATCHES])(
      "%i batches before the newest",
      (age) => {
        const newest = 6 * KEPT_BATCHES + 5;
        const left = upTo(newest).filter((number) => number !== newest - age);
        expect(checkBatchRows(rowsAfter(left))).toEqual({ newest, problem: expect.any(String) });
      },
    );

    test("in any combination, including the initial batch, unless only the newest are lost", () => {
      const losses = fc.tuple(
        fc.integer({ min: KEPT_BATCHES + 1, max: 400 }),
        fc.array(fc.tuple(fc.integer({ min: 0, max: 400 }), fc.integer({ min: 1, max: 150 })), {
          minLength: 1,
          maxLength: 3,
        }),
      );
      fc.assert(
        fc.property(losses, ([newest, gaps]) => {
          const isLost = (number: number): boolean =>
            gaps.some(([from, count]) => number >= from && number < from + count);
          const left = upTo(newest).filter((number) => !isLost(number));
          const isHealed = left.length === 0 || left.length === upTo(left.at(-1) ?? 0).length;
          const { problem } = checkBatchRows(rowsAfter(left));
          if (left.length > 0) expect(problem === undefined).toBe(isHealed);
        }),
        { numRuns: 500 },
      );
    });
  });

  test("a lost newest batch is indistinguishable from a crash", () => {
    expect(checkBatchRows(rowsAfter(upTo(99)))).toEqual({ newest: 99, problem: undefined });
  });

  test.each<[what: string, rows: KeyValue[], problem: RegExp]>([
    ["no rows at all", [], /initial batch is missing/],
    ["no origin", rowsAfter(upTo(80)).slice(1), /initial batch is missing/],
    ["a missing oldest row", without(1), /63 batch rows/],
    ["an unknown format", withFirst([Uint8Array.of(0, 0), Uint8Array.of(2)]), /format/],
    [
      "an invalid key",
      [...rowsAfter(upTo(80)), [Uint8Array.of(0, 0, 9), new Uint8Array(0)]],
      /key/,
    ],
    [
      "an out-of-range number",
      [...rowsAfter(upTo(80)), [Buffer.from(`0000${"ff".repeat(8)}`, "hex"), new Uint8Array(0)]],
      /key/,
    ],
  ])("rejects %s", (_, rows, problem) => {
    expect(checkBatchRows(rows).problem).toMatch(problem);
  });

  function without(index: number): KeyValue[] {
    return rowsAfter(upTo(80)).toSpliced(index, 1);
  }

  function withFirst(row: KeyValue): KeyValue[] {
    return rowsAfter(upTo(80)).toSpliced(0, 1, row);
  }
});
