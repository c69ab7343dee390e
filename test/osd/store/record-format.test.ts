import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes, EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { decodeHead, encodeHead, type StoredHead } from "../../../osd/store/head-record.ts";
import {
  ALLOCATOR_KEY,
  callerKey,
  callerRange,
  type KeyKind,
  kindRange,
  numberedKey,
  numberOfKey,
  objectKey,
  omapKey,
  poolOfKey,
  positionOfKey,
  stripCallerPrefix,
  stripOmapPrefix,
} from "../../../osd/store/meta-keys.ts";
import { type Chunk, EXTENT_BYTES } from "../../../osd/store/object-data.ts";

const anyNumber = fc.maxSafeNat();
const anyBytes = fc.uint8Array({ maxLength: 10 });

function isWithin(kind: KeyKind, key: Uint8Array): boolean {
  const { gte, lt } = kindRange(kind);
  return compareBytes(key, gte) >= 0 && compareBytes(key, lt) < 0;
}

test("keys sort by number, then by suffix", async () => {
  await fc.assert(
    fc.property(anyNumber, anyBytes, anyNumber, anyBytes, (left, leftKey, right, rightKey) => {
      const byNumber = Math.sign(left - right);

      const omapOrder = compareBytes(omapKey(left, leftKey), omapKey(right, rightKey));
      const expected = byNumber || Math.sign(compareBytes(leftKey, rightKey));
      expect(Math.sign(omapOrder)).toBe(expected);
      const [leftObject, rightObject] = [
        objectKey(poolId(left), leftKey),
        objectKey(poolId(right), rightKey),
      ];
      expect(Math.sign(compareBytes(leftObject, rightObject))).toBe(expected);
    }),
  );
});

test("keys round-trip and stay within the range of their kind", async () => {
  await fc.assert(
    fc.property(anyNumber, anyBytes, (number, bytes) => {
      for (const kind of ["l", "n", "r", "t"] as const) {
        expect(numberOfKey(numberedKey(kind, number))).toBe(number);
        expect(isWithin(kind, numberedKey(kind, number))).toBe(true);
      }
      const record = omapKey(number, bytes);
      expect([numberOfKey(record), [...stripOmapPrefix(record)]]).toEqual([number, [...bytes]]);
      const object = objectKey(poolId(number), bytes);
      expect([poolOfKey(object), [...positionOfKey(object)]]).toEqual([number, [...bytes]]);
      expect([isWithin("r", record), isWithin("o", object)]).toEqual([true, true]);
      const own = callerKey(bytes);
      expect([[...stripCallerPrefix(own)], isWithin("c", own)]).toEqual([[...bytes], true]);
    }),
  );
});

test("the allocator key is outside every scanned range", () => {
  const kinds = ["c", "l", "n", "o", "r", "t"] as const;
  expect(kinds.filter((kind) => isWithin(kind, ALLOCATOR_KEY))).toEqual([]);
});

test("a scan of non-object keys, such as the PG log, never includes the store's own keys", () => {
  const [a, b] = [utf8("a"), utf8("b")];
  expect(callerRange({})).toEqual(kindRange("c"));
  expect(callerRange({ gte: EMPTY_BYTES, lt: EMPTY_BYTES })).toEqual({
    gte: callerKey(EMPTY_BYTES),
    lt: callerKey(EMPTY_BYTES),
  });
  expect(callerRange({ gt: a, lte: b })).toEqual({ gt: callerKey(a), lte: callerKey(b) });
  expect(callerRange({ gte: a, lt: b })).toEqual({ gte: callerKey(a), lt: callerKey(b) });
});

/** The offsets are relative to the chunk. */
const anyChunk: fc.Arbitrary<Chunk> = fc.array(
  fc.record({
    extent: fc.record({
      number: fc.maxSafeNat(),
      checksum: fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
      partCrcs: fc.option(fc.array(fc.nat({ max: 2 ** 32 - 1 }), { maxLength: 8 }), {
        nil: undefined,
      }),
      bytes: fc.constant(undefined),
      pendingRead: fc.constant(undefined),
    }),
    offset: fc.nat({ max: EXTENT_BYTES - 1 }),
    length: fc.nat({ max: EXTENT_BYTES }),
  }),
  { maxLength: 3 },
);

const anyExtentMap = fc
  .array(anyChunk, { maxLength: 20 })
  .map((chunks) =>
    chunks.map((chunk, index) =>
      chunk.map((slice) => ({ ...slice, offset: index * EXTENT_BYTES + slice.offset })),
    ),
  );

const anyHead: fc.Arbitrary<StoredHead> = fc
  .record({
    version: fc.record({ epoch: fc.nat().map(epoch), number: fc.maxSafeNat() }),
    omap: fc.maxSafeNat(),
    omapBytes: fc.maxSafeNat(),
    attributes: fc
      .array(fc.tuple(fc.string(), fc.uint8Array()), { maxLength: 3 })
      .map((entries) => new Map(entries)),
    data: fc.oneof(fc.record({ inline: fc.uint8Array() }), fc.record({ extentMap: anyExtentMap })),
  })
  .map(({ data, ...rest }) => {
    const size = "inline" in data ? data.inline.byteLength : data.extentMap.length * EXTENT_BYTES;
    return { ...rest, data, size };
  });

test("object metadata (a head) round-trips through its encoding", async () => {
  await fc.assert(
    fc.property(anyHead, (head) => {
      expect(decodeHead(encodeHead(head))).toEqual(head);
    }),
  );
});

test("random bytes fail to decode", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => {
      expect(() => decodeHead(bytes)).toThrow(CodecError);
    }),
  );
});
