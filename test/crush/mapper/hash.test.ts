import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  hash1,
  hash2,
  hash3,
  hash4,
  hash5,
  hashString,
  linuxString,
  rjenkinsString,
  STRING_HASH,
} from "../../../crush/mapper/hash.ts";
import { hash3Pair } from "../../../crush/mapper/hash-pair.ts";
import { floorLog2, LN, LN_RANK, LN_STEP } from "../../../crush/mapper/ln-table.ts";

interface Recorded {
  readonly crush_hash32: { readonly rows: readonly [words: number[], hash: number][] };
  readonly ceph_str_hash: {
    readonly rows: readonly [hex: string, rjenkins: number, linux: number][];
  };
}

const recorded: Recorded = JSON.parse(
  readFileSync(new URL("../../golden/crush/hash.json", import.meta.url), "utf8"),
);

const byArity = [hash1, hash2, hash3, hash4, hash5] as const;

function hashOf(words: readonly number[]): number {
  const hash = byArity[words.length - 1] as (...words: readonly number[]) => number;
  return hash(...words);
}

describe("rjenkins1", () => {
  test.each([1, 2, 3, 4, 5])("of %i words matches Ceph", (count) => {
    const rows = recorded.crush_hash32.rows.filter(([words]) => words.length === count);
    expect(rows.length).toBeGreaterThan(50);
    for (const [words, hash] of rows) expect(hashOf(words), words.join()).toBe(hash);
  });

  test("is unsigned, and treats signed and unsigned inputs alike", async () => {
    const words = fc.array(fc.integer(), { minLength: 1, maxLength: 5 });
    await fc.assert(
      fc.property(words, (signed) => {
        const hash = hashOf(signed);
        expect(hash).toBe(hash >>> 0);
        expect(hash).toBe(hashOf(signed.map((word) => word >>> 0)));
      }),
    );
  });
});

describe("string hashes", () => {
  const bytesOf = (hex: string) => Uint8Array.from(Buffer.from(hex, "hex"));

  test("match Ceph", () => {
    expect(recorded.ceph_str_hash.rows.length).toBeGreaterThan(50);
    for (const [hex, rjenkins, linux] of recorded.ceph_str_hash.rows) {
      expect(rjenkinsString(bytesOf(hex)), hex).toBe(rjenkins);
      expect(linuxString(bytesOf(hex)), hex).toBe(linux);
    }
  });

  test("are selected by the pool's object_hash", () => {
    const bytes = bytesOf("6b656c70");
    expect(hashString(STRING_HASH.linux, bytes)).toBe(linuxString(bytes));
    expect(hashString(STRING_HASH.rjenkins, bytes)).toBe(rjenkinsString(bytes));
    expect(hashString(3, bytes)).toBe(0xffffffff);
  });

  test("respect the bounds of a view", () => {
    const padded = bytesOf("ff0102030405060708090a0b0c0d0eff");
    expect(rjenkinsString(padded.subarray(1, 15))).toBe(rjenkinsString(padded.slice(1, 15)));
  });
});

test("hash3Pair returns the low halves of two hash3 results", async () => {
  const word = fc.integer();
  await fc.assert(
    fc.property(word, word, word, word, (x, id1, id2, r) => {
      const pair = hash3Pair(x, id1, id2, r);
      expect(pair & 0xffff).toBe(hash3(x, id1, r) & 0xffff);
      expect(pair >>> 16).toBe(hash3(x, id2, r) & 0xffff);
    }),
    { numRuns: 2000 },
  );
});

const LAST = 65535;
const ln = (u: number) => LN[u] as number;
const rank = (u: number) => LN_RANK[u] as number;

/** All u, in ascending order of LN. */
const ascending = [...LN.keys()].sort((a, b) => ln(a) - ln(b));

describe("crush_ln", () => {
  test("matches all 65,536 of Ceph's values", () => {
    const words = BigUint64Array.from(LN, (value) => BigInt(value + 2 ** 48));
    const digest = createHash("sha256").update(words).digest("hex");
    expect(digest).toBe("7e86f34e8fedc36c3b6252e5a6e4fe3fa4e115ed44e16f58f7fed6543aa1bd20");
  });

  test.each([
    [0, 0],
    [1, 2 ** 44],
    [65534, 0xfffffd61ad10],
    [65535, 0xfffff0000000],
  ])("of %i is %i", (u, expected) => {
    expect(ln(u) + 2 ** 48).toBe(expected);
  });

  test("decreases only at the last value", () => {
    const falls = [...LN.keys()].filter((u) => u > 0 && ln(u) < ln(u - 1));
    expect(falls).toEqual([LAST]);
  });
});

describe("floorLog2", () => {
  test.each([
    [1, 1, 0],
    [3, 2, 0x95c01a39fbd6],
    [255, 128, 279885610482007],
  ])("of %i / %i is exact", (numerator, denominator, expected) => {
    const bits = floorLog2(numerator, denominator);
    expect(bits).toBe(Math.floor(Math.log2(numerator / denominator) * 2 ** 48));
    expect(bits).toBe(expected);
  });
});

describe("LN_RANK values", () => {
  test("preserve the order and ties of the logarithms", () => {
    const wrong = ascending.filter((u, i) => {
      const before = ascending[i - 1] ?? u;
      return rank(u) - rank(before) !== (ln(before) === ln(u) ? 0 : 1);
    });
    expect(wrong).toEqual([]);
    expect(rank(0)).toBe(0);
    // 10,007 adjacent values are equal, and crush_ln's out-of-order last value adds one rank.
    expect(rank(65534)).toBe(65534 - 10007 + 1);
  });

  test("are ordered like the straw2 draws for every weight up to LN_STEP", async () => {
    const distinct = ascending.filter((u, i) => rank(u) !== rank(ascending[i - 1] ?? -1));
    const weights = fc.integer({ min: 1, max: LN_STEP });
    await fc.assert(
      fc.property(weights, (weight) => {
        const draws = distinct.map((u) => Math.trunc(ln(u) / weight));
        expect(draws.every((draw, i) => i === 0 || draw > (draws[i - 1] as number))).toBe(true);
      }),
      { numRuns: 20, examples: [[1], [0x10000], [LN_STEP]] },
    );
  });

  test("are not exact for larger weights", () => {
    const tied = (weight: number) =>
      Math.trunc(ln(65022) / weight) === Math.trunc(ln(65023) / weight);
    expect(ln(65023) - ln(65022)).toBe(LN_STEP);
    expect(tied(2 * LN_STEP)).toBe(true);
  });
});
