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
    ["item osd.0 pos 1", "LIMIT", "position 1"],
    ["item osd.0 pos 0 item osd.1 pos 0", "DUPLICATE", "position 0"],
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
    expect(failure).toEqual({
      code: "MISPLACED",
      location: { line: 8, column: 26 },
      message: expect.stringMatching(/"a".*"r"/),
    });
  });
});

describe("invalid buckets", () => {
  const cases = casesByCode({
    UNKNOWN: {
      "node a { alg straw2 }": /^line 7, column 1: .*"node"/,
      "host a { alg straw3 }": /^line 7, column 14: .*"straw3".*uniform, list, tree, straw, straw2/,
      "host a { alg straw2 item osd.9 }": /^line 7, column 26: .*"osd\.9"/,
    },
    MISPLACED: {
      "osd a { alg straw2 }": /^line 7, column 1: .*"osd"/,
    },
    DUPLICATE: {
      "host osd.0 { alg straw2 }": /^line 7, column 6: .*"osd\.0"/,
      "host a { alg list } host a { alg list }": /^line 7, column 26: .*"a"/,
      "host a { id -1 alg list } host b { id -1 alg list }": /^line 7, column 39: .*id -1\b/,
      "host a { id -1 id -2 class x id -3 class x alg list }": /^line 7, column 42: .*class "x"/,
    },
    LOOP: {
      "host a { alg straw2 item a }": /^line 7, column 26: .*"a".*"a"/,
      "host a { alg list item b } host b { alg list item a }": /^line 7, column 24: .*"a".*"b"/,
      "host a { alg list item b } host b { alg list item c } host c { alg list item a }": /itself/,
    },
    WEIGHT: {
      "host a { alg straw2 item osd.0 weight -1 }": /^line 7, column 39: .*weight -1\b/,
      "host a { alg straw2 item osd.0 weight 101 }": /^line 7, column 39: .* 101 .* 100\b/,
      "host a { alg uniform item osd.0 item osd.1 weight 2 }":
        /^line 7, column 6: .*1\.000.*2\.000/,
      "host a { alg uniform item osd.0 weight 0 }": /^line 7, column 6: .*weight 0\b/,
    },
    LIMIT: {
      [`host a { alg tree ${"item osd.0 ".repeat(65)} }`]: /^line 7, column 6: 65 items.* 64\b/,
    },
  });
  test.each(cases)("%s", (text, code, message) => {
    const failure = failureOf(() => compileText(HEAD + text));
    expect(failure.code).toBe(code);
    expect(failure.message).toMatch(message);
  });

  test("nested too deeply", () => {
    const chain = Array.from(
      { length: 101 },
      (_, index) => `host h${index} { alg straw2 ${index > 0 ? `item h${index - 1}` : ""} }`,
    );
    expect(failureOf(() => compileText(HEAD + chain.join("\n")))).toEqual({
      code: "LIMIT",
      location: { line: 107, column: 6 },
      message: expect.stringContaining("100 levels"),
    });
  });
});
