import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { decodeBinary, encodeBinary } from "../../../crush/format/binary.ts";
import { compileText } from "../../../crush/format/text.ts";
import { printText, ruleLines } from "../../../crush/format/text-printer.ts";
import { LEGACY_TUNABLES } from "../../../crush/map/tunables.ts";
import { type CrushMap, DEFAULT_CHOOSE_ARGS } from "../../../crush/map/types.ts";
import { formatWeight, nearestFloat, parseWeight } from "../../../crush/map/weight.ts";
import { ruleOf, step } from "../map-fixtures.ts";
import { casesByCode, failureOf, mapTexts, readGoldenFiles, SAMPLE } from "../map-texts.ts";

const HEAD =
  "device 0 osd.0 class x\ntype 0 osd\ntype 1 host\nhost a { id -1 alg straw2 item osd.0 }\n";
const RULE = "type replicated min_size 1 max_size 10";

describe("compileText", () => {
  test("matches crushtool byte for byte", () => {
    let checked = 0;
    for (const { file, mapText, binSha256 } of readGoldenFiles(/\.json$/)) {
      if (mapText === undefined || typeof binSha256 !== "string") continue;
      const bytes = encodeBinary(compileText(mapText));
      expect(createHash("sha256").update(bytes).digest("hex"), file).toBe(binSha256);
      checked += 1;
    }
    expect(checked).toBeGreaterThan(50);
  });

  test("round-trips through printText, except for the weight comments", async () => {
    // Weights are printed with three decimals, so the sums can differ in the last digit.
    const withoutSums = (text: string): string => text.replaceAll(/^\t# weight .*\n/gm, "");
    await fc.assert(
      fc.property(mapTexts, (text) => {
        const printed = printText(compileText(text));
        expect(withoutSums(printText(compileText(printed)))).toBe(withoutSums(printed));
      }),
      { numRuns: 200 },
    );
  });

  test("defaults to the legacy tunables and truncates some to 8 bits", () => {
    expect(compileText("").tunables).toEqual(LEGACY_TUNABLES);
    const { tunables } = compileText(
      "tunable chooseleaf_vary_r 257 tunable chooseleaf_descend_once 7 tunable choose_total_tries 4294967295",
    );
    expect(tunables).toMatchObject({
      chooseleafVaryR: 1,
      chooseleafDescendOnce: 1,
      chooseTotalTries: 4294967295,
    });
  });

  test("builds shadow trees only if the map has rules", () => {
    expect(compileText(HEAD).classBuckets.size).toBe(0);
    expect(compileText(`${HEAD}rule r { id 0 ${RULE} step emit }`).classBuckets.size).toBe(1);
  });

  test("counts devices that are in no bucket", () => {
    expect(compileText("device 7 osd.7").maxDevices).toBe(8);
  });

  test.each([
    ["18446744073709551615", DEFAULT_CHOOSE_ARGS],
    ["9223372036854775807", -1],
    ["4294967299", 3],
    ["2147483648", -2147483648],
    ["12", 12],
  ])("truncates the choose_args key %s to %i", (key, truncatedKey) => {
    const map = compileText(`${HEAD}choose_args ${key} { { bucket_id -1 ids [ 5 ] } }`);
    expect([...map.chooseArgs.keys()]).toEqual([truncatedKey]);
  });

  test("merges several choose_args blocks for one bucket", () => {
    const map = compileText(`${HEAD}choose_args 1 {
      { bucket_id -1 weight_set [ [ 2 ] ] } { bucket_id -1 ids [ 5 ] } { bucket_id -1 }
    }`);
    expect(map.chooseArgs.get(1)?.get(-1)).toEqual({ weightSets: [[0x20000]], ids: [5] });
  });

  test("handles 10,000 devices", () => {
    const hosts = Array.from({ length: 500 }, (_, host) => host);
    const text = [
      ...hosts.flatMap((host) =>
        Array.from(
          { length: 20 },
          (_, slot) => `device ${host * 20 + slot} osd.${host * 20 + slot} class hdd`,
        ),
      ),
      "type 0 osd type 1 host type 2 root",
      ...hosts.map((host) => {
        const items = Array.from({ length: 20 }, (_, slot) => `item osd.${host * 20 + slot}`);
        return `host h${host} { alg straw2 ${items.join(" ")} }`;
      }),
      `root r { alg straw2 ${hosts.map((host) => `item h${host}`).join(" ")} }`,
      `rule r { id 0 ${RULE} step take r class hdd step emit }`,
    ].join("\n");
    expect(compileText(text).maxDevices).toBe(10_000);
  });
});

describe("semantic errors", () => {
  test.each([
    ["tunable speed 1", "UNKNOWN", /line 5, column 9: unknown tunable "speed"; expected one of /],
    ["tunable toString 1", "UNKNOWN", /unknown tunable "toString"/],
    ["device 0 osd.1", "DUPLICATE", /line 5, column 8: device 0 is already defined/],
    ["device 1 osd.0", "DUPLICATE", /line 5, column 10: .*"osd\.0"/],
    ["type 1 rack", "DUPLICATE", /line 5, column 6: type 1 is already defined/],
    ["type 2 host", "DUPLICATE", /line 5, column 8: .*"host"/],
  ])("%s", (line, code, message) => {
    const head = HEAD.split("host a")[0] ?? "";
    const failure = failureOf(() => compileText(`${head}\n${line}`));
    expect(failure).toMatchObject({ code, message: expect.stringMatching(message) });
  });

  const cases = casesByCode({
    UNKNOWN: {
      [`rule r { id 0 ${RULE} step take b step emit }`]: /column 64: .*"b"/,
      [`rule r { id 0 ${RULE} step take a class y step emit }`]:
        /column 72: unknown device class "y"/,
      [`rule r { id 0 ${RULE} step choose firstn 1 type rack step emit }`]: /unknown type "rack"/,
      "choose_args 1 { { bucket_id -9 ids [ 1 ] } }": /unknown bucket -9/,
    },
    MISPLACED: {
      [`rule r { id 0 ${RULE} step take osd.0 class x step emit }`]: /"osd\.0"/,
    },
    DUPLICATE: {
      [`rule r { id 0 ${RULE} step emit } rule s { id 0 ${RULE} step emit }`]:
        /rule 0 is already defined/,
      [`rule r { id 0 ${RULE} step emit } rule r { id 1 ${RULE} step emit }`]: /rule .*"r"/,
      "choose_args 1 { } choose_args 4294967297 { }": /choose_args 4294967297 is already defined/,
    },
    LIMIT: {
      "choose_args 1 { { bucket_id -1 ids [ ] } }": /bucket -1 .*1 items/,
      "choose_args 1 { { bucket_id -1 weight_set [ [ 1 2 ] ] } }": /bucket -1 has 1 items/,
    },
    WEIGHT: {
      "choose_args 1 { { bucket_id -1 weight_set [ [ -1 ] ] } }":
        /column 47: weight -1 is negative/,
    },
  });
  test.each(cases)("%s", (line, code, message) => {
    const failure = failureOf(() => compileText(HEAD + line));
    expect(failure).toMatchObject({ code, message: expect.stringMatching(message) });
    expect(failure.message).toMatch(/^line 5, /);
  });

  test("taking a class through a weighted uniform bucket", () => {
    const text = `device 0 osd.0 class x type 0 osd type 1 host
      host a { alg uniform item osd.0 }
      rule r { id 0 ${RULE} step take a class x step emit }`;
    expect(failureOf(() => compileText(text))).toMatchObject({
      code: "MISPLACED",
      location: { line: 3 },
      message: expect.stringContaining("uniform"),
    });
  });
});

describe("randomly edited text", () => {
  test("compiles or is rejected with a location", async () => {
    const fragments = [
      "item",
      "}",
      "{",
      "-1",
      "# x\n",
      "weight 1e9",
      "[",
      "rule r",
      "99999999999",
      "\u0000",
    ];
    const edit = fc.record({
      at: fc.nat(SAMPLE.length),
      remove: fc.nat(20),
      insert: fc.oneof(fc.constantFrom(...fragments), fc.string({ maxLength: 4 })),
    });
    await fc.assert(
      fc.property(fc.array(edit, { minLength: 1, maxLength: 3 }), (edits) => {
        let text = SAMPLE;
        for (const { at, remove, insert } of edits) {
          text = text.slice(0, at) + insert + text.slice(at + remove);
        }
        try {
          printText(compileText(text));
        } catch (error) {
          expect(error).toMatchObject({
            name: "CrushError",
            location: { line: expect.any(Number) },
          });
        }
      }),
      { numRuns: 2000 },
    );
  });
});

const SAMPLE_MAP = compileText(SAMPLE);

describe("a printed map", () => {
  test("is byte for byte what crushtool prints", () => {
    let checked = 0;
    for (const { file, binB64, decompiledSha256 } of readGoldenFiles(/\.json$/)) {
      if (binB64 === undefined) continue;
      const text = printText(decodeBinary(Buffer.from(binB64, "base64")));
      expect(createHash("sha256").update(text).digest("hex"), file).toBe(decompiledSha256);
      checked += 1;
    }
    expect(checked).toBeGreaterThan(40);
  });

  test("lists children before their parents", () => {
    expect(printText(SAMPLE_MAP)).toMatch(/host a \{[^}]*\}\nhost b \{[^}]*\}\nroot default \{/);
  });

  test("shows shadow buckets by class, not by name", () => {
    const text = printText(SAMPLE_MAP);
    expect(text).toContain(
      "\tid -1\t\t# do not change unnecessarily\n\tid -6 class hdd\t\t# do not",
    );
    expect(text).toContain("\tstep take default class ssd\n");
    expect(text).not.toContain("~");
  });
});

describe("printing a map with missing or unknown parts", () => {
  const oddSteps = [step("noop"), { op: 77, arg1: 0, arg2: 0 }, step("take", 9), step("emit")];
  const changed: [what: string, map: CrushMap, part: string | RegExp][] = [
    ["a type", { ...SAMPLE_MAP, typeNames: new Map([[2, "root"]]) }, "\ntype1 a {\n"],
    ["the type of devices", { ...SAMPLE_MAP, typeNames: new Map() }, "# types\ntype 0 osd\n"],
    ["a rule", { ...SAMPLE_MAP, ruleNames: new Map() }, "\nrule  {\n\tid 0\n"],
    ["a device", withoutItem(0), "\titem device0 weight 1.000\n"],
    ["a class", { ...SAMPLE_MAP, classNames: new Map() }, "device 0 osd.0\n"],
    [
      "a matching ruleset",
      { ...SAMPLE_MAP, rules: [{ ruleset: 3, type: 2, minSize: 1, maxSize: 2, steps: [] }] },
      "\tid 0\n\t# WARNING: ruleset 3 != id 0; this will not recompile to the same map\n\ttype 2\n",
    ],
    [
      "valid steps",
      { ...SAMPLE_MAP, rules: [ruleOf(oddSteps)] },
      "\tstep noop\n\tstep take device9\n\tstep emit\n}",
    ],
  ];

  test.each(changed)("without %s", (_, map, part) => {
    expect(printText(map)).toContain(part);
  });

  test("omits a bucket whose name could not be parsed", () => {
    const map = { ...SAMPLE_MAP, itemNames: new Map(SAMPLE_MAP.itemNames).set(-2, "host a") };
    const text = printText(map);
    expect(text).not.toContain("host host a {");
    expect(text).toContain("\titem host a weight 3.000\n");
  });
});

function withoutItem(id: number): CrushMap {
  const itemNames = new Map(SAMPLE_MAP.itemNames);
  itemNames.delete(id);
  return { ...SAMPLE_MAP, itemNames };
}

test("ruleLines matches the rule's text in the full map", () => {
  const lines = ruleLines(SAMPLE_MAP, 1);
  expect(lines).toHaveLength(10);
  expect(printText(SAMPLE_MAP)).toContain(lines.join("\n"));
  expect(ruleLines(SAMPLE_MAP, 5)).toEqual([]);
});

describe("parseWeight", () => {
  test.each([
    ["1", 0x10000],
    ["1.000", 0x10000],
    [".5", 0x8000],
    ["2.", 0x20000],
    ["1e-1", 0x1999],
    ["+3", 0x30000],
    ["0.00001", 0],
    ["2.3", 0x24ccc],
    ["0.99999", 0xffff],
    ["100", 100 * 0x10000],
  ])("%s is %i", (text, weight) => {
    expect(parseWeight(text, "device")).toBe(weight);
  });

  test.each([
    ["-1", "device", /-1 .*negative/],
    ["-0", "bucket", /-0 .*negative/],
    ["100.1", "device", /100\.1 .* 100\b/],
    ["65535.1", "bucket", /65535\.1 .* 65535\b/],
    ["1e999", "bucket", /1e999 .* 65535\b/],
  ] as const)("rejects %s for a %s", (text, kind, message) => {
    expect(failureOf(() => parseWeight(text, kind))).toMatchObject({
      code: "WEIGHT",
      message: expect.stringMatching(message),
    });
  });

  test("wraps 65536.0 to 0, as Ceph does", () => {
    expect(parseWeight("65536.0", "bucket")).toBe(0);
    expect(parseWeight("65535.0", "bucket")).toBe(65535 * 0x10000);
  });
});

describe("nearestFloat", () => {
  // As a double, each of these is exactly halfway between two floats.
  test.each([
    ["16777217", 16777216],
    ["16777217.0000000001", 16777218],
    ["16777218.9999999999", 16777218],
    ["16777219", 16777220],
    ["1.00000005960464477539062500000000001", 1 + 2 ** -23],
    ["1.00000005960464477539062499999999999", 1],
    ["1000000059604644775390625000000001e-33", 1 + 2 ** -23],
  ])("%s rounds once", (text, float) => {
    expect(nearestFloat(text)).toBe(float);
  });

  test("agrees with Math.fround for other values", async () => {
    await fc.assert(
      fc.property(fc.double({ min: 0, max: 65536, noNaN: true }), (double) => {
        expect(nearestFloat(String(double))).toBe(Math.fround(double));
      }),
    );
  });
});

describe("formatWeight", () => {
  test.each([
    [0, "0.000"],
    [0x10000, "1.000"],
    [0x24ccc, "2.300"],
    [0xffff, "1.000"],
    [4096, "0.062"],
    [12288, "0.188"],
    [0x80000000, "-32768.000"],
    [0xffffffff, "-0.000"],
    [65535 * 0x10000, "-1.000"],
  ])("%i is %s", (weight, text) => {
    expect(formatWeight(weight)).toBe(text);
  });

  test("rounds to the nearest thousandth, with ties to even", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 100 * 0x10000 }), (weight) => {
        const thousandths = Number(formatWeight(weight).replace(".", ""));
        const distance = Math.abs(thousandths * 65536 - weight * 1000);
        expect(distance).toBeLessThanOrEqual(32768);
        if (distance === 32768) expect(thousandths % 2).toBe(0);
      }),
    );
  });
});
