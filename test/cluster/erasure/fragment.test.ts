import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import {
  encodeObject,
  type Fragment,
  fragmentHeader,
  isIntact,
  listPositions,
  rebuildFragments,
} from "../../../cluster/erasure/fragment.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";

const PROFILE = { k: 3, m: 2 };
const toComparable = ({ header, data }: Fragment) => [header, Buffer.from(data).toString("base64")];

test.each([0, 1, 2, 3, 100, (1 << 20) + 1])(
  "an object of %i bytes is rebuilt from its last k fragments",
  (size) => {
    const object = randomBytes(size);
    const fragments = encodeObject(PROFILE, "a", object);
    expect(fragments.every(isIntact)).toBe(true);
    expect(
      Buffer.concat(
        fragments.map(({ data }) => data),
        size,
      ).equals(object),
    ).toBe(true);
    const rebuilt = rebuildFragments(PROFILE, "a", fragments.slice(2), listPositions(5));
    expect(rebuilt?.map(toComparable)).toEqual(fragments.map(toComparable));
  },
);

test.each<readonly [string, (fragment: Fragment) => Fragment]>([
  ["other data", ({ header, data }) => ({ header, data: data.map((byte) => byte ^ 1) })],
  ["too little data", ({ header, data }) => ({ header, data: data.subarray(1) })],
  ["a wrong position", ({ header, data }) => ({ header: { ...header, position: 4 }, data })],
  ["a repeated position", ({ header, data }) => ({ header: { ...header, position: 0 }, data })],
  ["an impossible position", ({ header, data }) => ({ header: { ...header, position: 5 }, data })],
  ["another object", () => encodeObject(PROFILE, "a", randomBytes(99))[3] as Fragment],
])("E2: nothing is rebuilt from a fragment with %s", (_, damage) => {
  const fragments = encodeObject(PROFILE, "a", randomBytes(99));
  const sources = [...fragments.slice(0, 2), damage(fragments[3] as Fragment)];
  expect(rebuildFragments(PROFILE, "a", sources, [2])).toBeUndefined();
});

test("E2: fragments are valid only under their object's name", () => {
  const fragments = encodeObject(PROFILE, "a", randomBytes(99));
  expect(rebuildFragments(PROFILE, "b", fragments.slice(0, 3), [3])).toBeUndefined();
});

test("E2: no flipped bit of a header leads to wrong data or an unexpected error", () => {
  const fragments = encodeObject(PROFILE, "a", randomBytes(99));
  const { header, data } = fragments[4] as Fragment;
  const encoded = encode(fragmentHeader, header);
  const results = listPositions(8 * encoded.length).flatMap((bit) => {
    const bytes = encoded.map((byte, index) =>
      index === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte,
    );
    try {
      const sources = [{ header: decode(fragmentHeader, bytes), data }, ...fragments.slice(1, 3)];
      return rebuildFragments(PROFILE, "a", sources, [0]) ?? [];
    } catch (error) {
      if (error instanceof CodecError) return [];
      throw error;
    }
  });
  expect(results.map(toComparable)).toEqual(
    results.map(() => toComparable(fragments[0] as Fragment)),
  );
});
