import { execFileSync } from "node:child_process";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { computeFragments, fragmentSignature } from "../../../cluster/erasure/reed-solomon.ts";

const range = (from: number, until: number) =>
  Array.from({ length: until - from }, (_, index) => from + index);
const toHex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");

function appendParity({ k, m }: ErasureProfile, data: readonly Uint8Array[]): Uint8Array[] {
  return [...data, ...computeFragments({ k, m }, new Map(data.entries()), range(k, k + m))];
}

function createFragments(profile: ErasureProfile, size: number): Uint8Array[] {
  const prng = createPrng(size);
  const data = range(0, profile.k).map(() => randomBytes(prng, size + 1).subarray(1));
  return appendParity(profile, data);
}

function restoresAll(profile: ErasureProfile, fragments: Uint8Array[], survivors: number[]) {
  const known = new Map(survivors.map((at) => [at, fragments[at] as Uint8Array]));
  const restored = computeFragments(profile, known, range(0, fragments.length));
  return Buffer.concat(restored).equals(Buffer.concat(fragments));
}

describe("computeFragments", () => {
  test("uses ISA-L's Cauchy matrix", () => {
    const identity = range(0, 4).map((row) => new Uint8Array(4).fill(1, row, row + 1));
    const parity = appendParity({ k: 4, m: 2 }, identity).slice(4);
    expect(parity.map(toHex)).toEqual(["47a77aba", "a747ba7a"]);
  });

  test("gives the same result on a CPU without SIMD", () => {
    const fragments = createFragments({ k: 3, m: 2 }, 100).map(toHex);
    const module = new URL("../../../build/cluster/erasure/reed-solomon.js", import.meta.url);
    const script = `
      const { computeFragments } = await import("${module}");
      const known = new Map(process.argv.slice(1).map((hex, at) => [at, Buffer.from(hex, "hex")]));
      console.log(Buffer.concat(computeFragments({ k: 3, m: 2 }, known, [3, 4])).toString("hex"));`;
    const flags = ["--no-enable-sse4-1", "--input-type=module", "--eval", script];
    const output = execFileSync(process.execPath, [...flags, ...fragments.slice(0, 3)]);
    expect(output.toString().trim()).toBe(fragments.slice(3).join(""));
  });

  const profiles = range(2, 9).flatMap((k) => range(1, 5).map((m) => ({ k, m })));
  test.each(profiles)("decodes every loss pattern of $k + $m", ({ k, m }) => {
    const fragments = createFragments({ k, m }, 67);
    const failed = range(0, 2 ** (k + m))
      .map((mask) => range(0, k + m).filter((position) => mask & (1 << position)))
      .filter((survivors) => survivors.length >= k && !restoresAll({ k, m }, fragments, survivors));
    expect(failed).toEqual([]);
  });

  test.each([0, 1, 63, 64, 65, 32_767, 32_768, 32_769, 100_001])(
    "decodes %i bytes from sources in any order",
    (size) => {
      for (const k of [2, 16]) {
        const survivors = range(8, k + 8).reverse();
        expect(restoresAll({ k, m: 8 }, createFragments({ k, m: 8 }, size), survivors)).toBe(true);
      }
    },
  );

  test("rejects too few fragments, unequal sizes and positions outside the profile", () => {
    const compute = (sizes: number[], wanted: number) => () => {
      const known = new Map(sizes.map((size, position) => [position, new Uint8Array(size)]));
      return computeFragments({ k: 2, m: 1 }, known, [wanted]);
    };
    expect(compute([4], 2)).toThrow(AssertionError);
    expect(compute([4, 5], 2)).toThrow(AssertionError);
    expect(compute([4, 4], 3)).toThrow(AssertionError);
  });
});

describe("fragmentSignature", () => {
  test.each([0, 1, 8, 13, 200_003])("commutes with encoding %i bytes", (size) => {
    const profile = { k: 5, m: 3 };
    const signatures = createFragments(profile, size).map(fragmentSignature);
    expect(appendParity(profile, signatures.slice(0, 5))).toEqual(signatures);
  });

  test("depends on the offset of a byte, so equal errors do not cancel out", () => {
    const offsets = [...range(0, 20), ...range(1, 98).map((n) => n * 255 * 8), 96 << 10, 200_002];
    const signatures = offsets.map((at) =>
      toHex(fragmentSignature(new Uint8Array(200_003).fill(1, at, at + 1))),
    );
    expect(new Set([...signatures, "00".repeat(8)]).size).toBe(offsets.length + 1);
  });
});
