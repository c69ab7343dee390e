import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { reverseBits, stableMod } from "../../../cluster/map/pool.ts";
import {
  createRangeFilter,
  decodePosition,
  isWithin,
  positionOf,
  positionsOfPg,
} from "../../../osd/store/position.ts";

const anyHash = fc.nat({ max: 2 ** 32 - 1 });
const anyPgNum = fc.oneof(fc.integer({ min: 1, max: 70 }), fc.integer({ min: 1, max: 2 ** 16 }));

test("reverseBits reverses 32 bits", () => {
  expect([0, 1, 2, 0x8000_0000, 0xffff_ffff, 0x1234_5678].map(reverseBits)).toEqual([
    0, 0x8000_0000, 0x4000_0000, 1, 0xffff_ffff, 0x1e6a_2c48,
  ]);
});

test("a PG's range contains exactly the hashes that map to it", async () => {
  await fc.assert(
    fc.property(anyPgNum, anyHash, fc.string(), (pgNum, hash, name) => {
      const position = positionOf({ hash, name });
      const own = stableMod(hash, pgNum);
      expect(isWithin(position, positionsOfPg({ seed: own }, pgNum))).toBe(true);
      const other = (own + 1 + (hash % 7)) % pgNum;
      if (other !== own) {
        expect(isWithin(position, positionsOfPg({ seed: other }, pgNum))).toBe(false);
      }
    }),
    { numRuns: 2000 },
  );
});

test.each([1, 2, 3, 4, 5, 7, 8, 12, 33, 64, 100])(
  "the ranges of %i PGs partition all positions",
  (pgNum) => {
    const ranges = Array.from({ length: pgNum }, (_, seed) => positionsOfPg({ seed }, pgNum));
    ranges.sort((left, right) => compareBytes(left.from, right.from));
    expect(ranges[0]?.from).toEqual(Buffer.alloc(4));
    expect(ranges.map(({ until }) => until)).toEqual([
      ...ranges.slice(1).map(({ from }) => from),
      undefined,
    ]);
  },
);

test("positions round-trip and sort by reversed hash, then name", async () => {
  const anyName = fc.string({
    unit: fc.constantFrom("a", "b", "\u0000", "é", "\uffee", "\u{1f600}"),
  });
  await fc.assert(
    fc.property(anyHash, anyName, anyHash, anyName, (hash, name, otherHash, otherName) => {
      const position = positionOf({ hash, name });
      expect(decodePosition(position)).toEqual({ hash, name });
      const order = compareBytes(position, positionOf({ hash: otherHash, name: otherName }));
      const byName = compareBytes(utf8(name), utf8(otherName));
      const byHash = reverseBits(hash) - reverseBits(otherHash);
      expect(Math.sign(order)).toBe(Math.sign(byHash || byName));
    }),
  );
});

test("a range filter agrees with isWithin, even for truncated bounds", async () => {
  const anyKey = fc.record({
    hash: fc.constantFrom(0, 1, 2 ** 31, 2 ** 32 - 1),
    name: fc.string(),
  });
  const anyBound = fc
    .tuple(anyKey, fc.nat(8))
    .map(([key, size]) => positionOf(key).subarray(0, size));
  await fc.assert(
    fc.property(anyKey, anyBound, fc.option(anyBound, { nil: undefined }), (key, from, until) => {
      const range = { from, until };
      expect(createRangeFilter(range)(key.hash, key.name)).toBe(isWithin(positionOf(key), range));
    }),
  );
});
