import { describe, expect, test } from "vitest";
import { compileText } from "../../../crush/format/text.ts";
import { bucketOf, type CrushMap } from "../../../crush/map/types.ts";
import { casesByCode, failureOf } from "../map-texts.ts";

const HEAD = `device 0 osd.0
device 1 osd.1
device 2 osd.2
type 0 osd
type 1 host
type 2 root
`;

/** Returns bucket IDs by name. */
function idsOf(map: CrushMap): Record<string, number> {
  return Object.fromEntries(
    [...map.itemNames].filter(([id]) => id < 0).map(([id, name]) => [name, id]),
  );
}

describe("bucket IDs", () => {
  test.each([
    ["in text order", "host a { alg list } host b { alg list }", { a: -1, b: -2 }],
    ["avoiding explicit IDs", "host a { alg list } host b { id -1 alg list }", { a: -2, b: -1 }],
    [
      "avoiding shadow IDs",
      "host a { alg list } host b { id -9 id -1 class x alg list }",
      { a: -2, b: -9 },
    ],
    ["from the last of two id lines", "host a { id -5 id -7 alg list }", { a: -7 }],
    ["in dependency order", "root r { alg list item a } host a { alg list }", { a: -1, r: -2 }],
  ])("are assigned %s", (_, text, ids) => {
    expect(idsOf(compileText(HEAD + text))).toEqual(ids);
  });
});

describe("item weights", () => {
  test("default to 1 for a device and to the total for a bucket", () => {
    const map = compileText(`${HEAD}
      host a { id -1 alg straw2 item osd.0 item osd.1 weight 0.5 }
      root r { id -2 alg straw2 item a }`);
    expect(bucketOf(map, -1)).toMatchObject({ itemWeights: [0x10000, 0x8000], weight: 0x18000 });
    expect(bucketOf(map, -2)).toMatchObject({ itemWeights: [0x18000], weight: 0x18000 });
  });

  test("override the child bucket's total if given", () => {
    const map = compileText(`${HEAD}
      host a { id -1 alg straw2 item osd.0 }
      root r { id -2 alg straw2 item a weight 7 }`);
    expect(bucketOf(map, -2)?.weight).toBe(7 * 0x10000);
  });
});

describe("item positions", () => {
  test("are respected, and other items fill the gaps", () => {
    const map = compileText(
      `${HEAD} host a { id -1 alg tree item osd.0 pos 2 item osd.1 item osd.2 pos 0 }`,
    );
    expect(bucketOf(map, -1)?.items).toEqual([2, 1, 0]);
  });

  test.each([
    ["item osd.0 pos 1", "LIMIT", "position 1 is too large for 1 items"],
    ["item osd.0 pos 0 item osd.1 pos 0", "DUPLICATE", "position 0 is already taken"],
  ])("%s is rejected", (items, code, message) => {
    const failure = failureOf(() => compileText(`${HEAD}host a { alg tree ${items} }`));
    expect(failure.code).toBe(code);
    expect(failure.message).toContain(message);
  });
});

describe("a forward reference to a bucket", () => {
  test("is resolved if one swap of definitions is enough", () => {
    const map = compileText(`${HEAD}
      root r { alg straw2 item a } host b { alg straw2 item osd.1 } host a { alg straw2 item osd.0 }`);
    expect(idsOf(map)).toEqual({ a: -1, b: -2, r: -3 });
  });

  test("is rejected otherwise", () => {
    const failure = failureOf(() =>
      compileText(`${HEAD}
root r { alg straw2 item a item b }
host a { alg straw2 item osd.0 }
host b { alg straw2 item osd.1 }`),
    );
    expect(failure.message).toBe(
      'line 8, column 26: bucket "a" is used above its definition; move it above "r"',
    );
  });
});

describe("invalid buckets", () => {
  const cases = casesByCode({
    UNKNOWN: {
      "node a { alg straw2 }": 'line 7, column 1: unknown type "node"',
      "host a { alg straw3 }":
        'line 7, column 14: unknown algorithm "straw3"; expected one of uniform, list, tree, straw, straw2',
      "host a { alg straw2 item osd.9 }": 'line 7, column 26: unknown device or bucket "osd.9"',
    },
    MISPLACED: {
      "osd a { alg straw2 }": 'line 7, column 1: "osd" is the type of devices, not of buckets',
    },
    DUPLICATE: {
      "host osd.0 { alg straw2 }": 'line 7, column 6: a device or bucket is already named "osd.0"',
      "host a { alg list } host a { alg list }":
        'line 7, column 26: a device or bucket is already named "a"',
      "host a { id -1 alg list } host b { id -1 alg list }":
        "line 7, column 39: bucket id -1 is already used",
      "host a { id -1 id -2 class x id -3 class x alg list }":
        'line 7, column 42: an id for class "x" is already given',
    },
    LOOP: {
      "host a { alg straw2 item a }":
        'line 7, column 26: bucket "a" would contain itself through "a"',
      "host a { alg list item b } host b { alg list item a }":
        'line 7, column 24: the buckets "a" and "b" contain each other',
      "host a { alg list item b } host b { alg list item c } host c { alg list item a }":
        "would contain itself",
    },
    WEIGHT: {
      "host a { alg straw2 item osd.0 weight -1 }": "line 7, column 39: weight -1 is negative",
      "host a { alg straw2 item osd.0 weight 101 }":
        "line 7, column 39: weight 101 exceeds the maximum of 100 for a device",
      "host a { alg uniform item osd.0 item osd.1 weight 2 }":
        "line 7, column 6: items of a uniform bucket must have equal weights, got 1.000 and 2.000",
      "host a { alg uniform item osd.0 weight 0 }":
        "line 7, column 6: items of a uniform bucket must not have weight 0",
    },
    LIMIT: {
      [`host a { alg tree ${"item osd.0 ".repeat(65)} }`]:
        "line 7, column 6: 65 items exceed the limit of 64 for a tree bucket",
    },
  });
  test.each(cases)("%s", (text, code, message) => {
    const failure = failureOf(() => compileText(HEAD + text));
    expect(failure.code).toBe(code);
    expect(failure.message).toContain(message);
  });

  test("nested too deeply", () => {
    const chain = Array.from(
      { length: 101 },
      (_, index) => `host h${index} { alg straw2 ${index > 0 ? `item h${index - 1}` : ""} }`,
    );
    expect(failureOf(() => compileText(HEAD + chain.join("\n"))).message).toBe(
      "line 107, column 6: there are more than 100 levels of buckets",
    );
  });
});
