import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { readLogRecords } from "../../../cluster/kv/level-log.ts";
import { verifyTable, verifyTableIndex } from "../../../cluster/kv/level-table.ts";
import { readVarint, snappyUncompress } from "../../../cluster/kv/snappy.ts";
import { LevelFiles, logFragment } from "./level-files.ts";

describe.each([true, false])("a LevelDB table (compressed: %s)", (compression) => {
  let files: LevelFiles;
  let table: Uint8Array;
  beforeAll(async () => {
    // Enough for three data blocks. The time of the bit flip tests is quadratic in this number.
    files = await LevelFiles.create(170, { compression });
    table = await files.largestTable();
  });
  afterAll(() => files.remove());

  test("passes verification when intact", async () => {
    for (const name of await files.tables()) {
      expect(verifyTable(await files.read(name)), name).toBeUndefined();
    }
  });

  test("fails verification after a bit flip in any byte", () => {
    const undetectedOffsets: number[] = [];
    for (let at = 0; at < table.byteLength; at++) {
      table[at] = (table[at] ?? 0) ^ (1 << (at % 8));
      if (verifyTable(table) === undefined) undetectedOffsets.push(at);
      table[at] = (table[at] ?? 0) ^ (1 << (at % 8));
    }
    expect(undetectedOffsets).toEqual([]);
  });

  test("fails verification when truncated or extended", () => {
    for (let size = 0; size < table.byteLength; size += 13) {
      expect(verifyTable(table.subarray(0, size))).toBeDefined();
    }
    expect(verifyTable(Buffer.concat([table, Buffer.of(0)]))).toBeDefined();
  });

  test("fails index verification after a bit flip anywhere past the data blocks", async () => {
    const verifyIndex = () =>
      verifyTableIndex(table.byteLength, async (at, size) => table.subarray(at, at + size));
    expect(await verifyIndex()).toBeUndefined();
    const detectedOffsets: number[] = [];
    for (let at = 0; at < table.byteLength; at++) {
      table[at] = (table[at] ?? 0) ^ (1 << (at % 8));
      if ((await verifyIndex()) !== undefined) detectedOffsets.push(at);
      table[at] = (table[at] ?? 0) ^ (1 << (at % 8));
    }
    const first = detectedOffsets[0] ?? 0;
    expect(detectedOffsets).toEqual(Array.from(detectedOffsets, (_, index) => first + index));
    expect(first + detectedOffsets.length).toBe(table.byteLength);
    expect(detectedOffsets.length).toBeGreaterThan(200);
  });
});

describe("a LevelDB log", () => {
  const BLOCK_SIZE = 32 << 10;

  /** Parses a log into strings, with "!" for each bad part. */
  function read(...parts: readonly Uint8Array[]): string[] {
    return [...readLogRecords(Buffer.concat(parts))].map((record) =>
      record === undefined ? "!" : Buffer.from(record).toString("latin1"),
    );
  }

  function flipped(part: Uint8Array, at: number): Uint8Array {
    const copy = Uint8Array.from(part);
    copy[at] = (copy[at] ?? 0) ^ 0x10;
    return copy;
  }

  const full = (text: string): Uint8Array => logFragment("full", utf8(text));

  test("reads consecutive records", () => {
    expect(read(full("one"), full(""), full("three"))).toEqual(["one", "", "three"]);
    expect(read()).toEqual([]);
  });

  test("joins the fragments of a record", () => {
    const parts = [
      logFragment("first", utf8("a")),
      logFragment("middle", utf8("b")),
      logFragment("last", utf8("c")),
    ];
    expect(read(full("before"), ...parts, full("after"))).toEqual(["before", "abc", "after"]);
  });

  test("skips the padding at the end of a block", () => {
    const first = full("x".repeat(BLOCK_SIZE - 7 - 3));
    expect(first.byteLength).toBe(BLOCK_SIZE - 3);
    expect(read(first, new Uint8Array(3), full("next"))[1]).toBe("next");
  });

  test.each([0, 1, 4, 5, 6, 7, 9])(
    "a bit flip in byte %i of a record does not affect its neighbours",
    (at) => {
      expect(read(full("one"), flipped(full("two"), at), full("three"))).toEqual([
        "one",
        "!",
        "three",
      ]);
    },
  );

  test("drops a record whose first or last fragment is missing", () => {
    const first = logFragment("first", utf8("a"));
    const last = logFragment("last", utf8("b"));
    expect(read(flipped(first, 7), last, full("after"))).toEqual(["!", "after"]);
    expect(read(first)).toEqual(["!"]);
  });

  test.each([1, 5, 9])("handles a last record truncated to %i bytes", (size) => {
    expect(read(full("one"), full("two").subarray(0, size))).toEqual(
      size < 7 ? ["one"] : ["one", "!"],
    );
  });

  test("never throws on random input", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
        for (const record of readLogRecords(bytes))
          expect(record?.byteLength ?? 0).toBeLessThan(300);
      }),
    );
  });
});

describe("Snappy", () => {
  const text = (bytes: Uint8Array | undefined): string | undefined =>
    bytes && Buffer.from(bytes).toString("latin1");
  const bytesOf = (...parts: (number | string)[]): Uint8Array =>
    Buffer.concat(
      parts.map((part) => (typeof part === "string" ? Buffer.from(part) : Buffer.of(part))),
    );

  test.each([
    ["a literal", bytesOf(3, 2 << 2, "abc"), "abc"],
    ["a literal with a separate length byte", bytesOf(3, 60 << 2, 2, "abc"), "abc"],
    ["a copy with a 1-byte offset", bytesOf(7, 2 << 2, "abc", 1 | (0 << 2), 3), "abcabca"],
    ["a copy with a 2-byte offset", bytesOf(6, 2 << 2, "abc", 2 | (2 << 2), 3, 0), "abcabc"],
    ["a copy with a 4-byte offset", bytesOf(6, 2 << 2, "abc", 3 | (2 << 2), 3, 0, 0, 0), "abcabc"],
    ["an overlapping copy", bytesOf(8, 0, "x", 1 | (3 << 2), 1), "xxxxxxxx"],
    ["nothing", bytesOf(0), ""],
  ])("decompresses %s", (_, compressed, expected) => {
    expect(text(snappyUncompress(compressed, 100))).toBe(expected);
  });

  test.each([
    ["is shorter than its declared size", bytesOf(4, 2 << 2, "abc")],
    ["is longer than its declared size", bytesOf(2, 2 << 2, "abc")],
    ["copies from before the start", bytesOf(8, 0, "x", 1 | (3 << 2), 2)],
    ["copies with offset 0", bytesOf(8, 0, "x", 1 | (3 << 2), 0)],
    ["ends inside a literal", bytesOf(3, 2 << 2, "ab")],
    ["exceeds the size limit", bytesOf(101)],
    ["has no size", bytesOf(0xff)],
    ["is empty", bytesOf()],
  ])("rejects input that %s", (_, compressed) => {
    expect(snappyUncompress(compressed, 100)).toBeUndefined();
  });

  test("never throws or exceeds the size limit on random input", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        const out = snappyUncompress(bytes, 1_000);
        expect(out === undefined || out.byteLength <= 1_000).toBe(true);
      }),
    );
  });

  test("a varint is at most 2^53 - 1", () => {
    const read = (...bytes: number[]): number | undefined =>
      readVarint({ bytes: Uint8Array.from(bytes), at: 0 });
    expect(read(0x96, 0x01)).toBe(150);
    expect(read(0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f)).toBe(Number.MAX_SAFE_INTEGER);
    expect(read(0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x1f)).toBeUndefined();
    expect(read(0x80)).toBeUndefined();
  });
});
