import { describe, expect, test } from "vitest";
import { parseText } from "../../../crush/format/text-parser.ts";
import { TextErrors, TextScanner } from "../../../crush/format/text-scanner.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { MAX_BUCKET_ITEMS } from "../../../crush/map/make-bucket.ts";
import { OPCODE } from "../../../crush/map/types.ts";
import { failureOf, SAMPLE } from "../map-texts.ts";

const HEAD = "device 0 osd.0\ntype 0 osd\ntype 1 host\n";
const RULE = "type replicated min_size 1 max_size 10";

describe("a text map", () => {
  test("may be empty", () => {
    expect(parseText(" # nothing\n")).toEqual({
      tunables: [],
      devices: [],
      types: [],
      buckets: [],
      rules: [],
      chooseArgs: [],
    });
  });

  test("is parsed into its sections in order", () => {
    const tree = parseText(SAMPLE);
    expect(tree.devices.map(({ name }) => name.text)).toEqual(["osd.0", "osd.1", "osd.2", "osd.3"]);
    expect(tree.buckets.map(({ name }) => name.text)).toEqual(["a", "b", "default"]);
    expect(tree.rules.map(({ id }) => id.value)).toEqual([0, 1]);
  });

  test("needs no whitespace between unambiguous tokens", () => {
    const tree = parseText("type 1 host host a{id-1 alg straw2 item osd.0 weight 1.0pos 0}");
    expect(tree.buckets[0]).toMatchObject({
      ids: [{ id: { value: -1 } }],
      items: [{ name: { text: "osd.0" }, weight: { text: "1.0" }, position: { value: 0 } }],
    });
  });

  test("may use keywords as names", () => {
    const tree = parseText(`device 0 item type 1 rule type 2 device type 3 choose_args
      rule a { alg straw2 item item weight 1 }
      rule b { id -4 alg straw2 }
      device c { id -5 alg straw2 }
      choose_args d { alg straw2 }
      rule { id 0 ${RULE} step emit }
      rule rule { ruleset 1 ${RULE} step take rule step emit }
      choose_args 0 { }`);
    expect(tree.buckets.map(({ type }) => type.text)).toEqual([
      "rule",
      "rule",
      "device",
      "choose_args",
    ]);
    expect(tree.rules.map(({ name }) => name?.text)).toEqual([undefined, "rule"]);
    expect(tree.chooseArgs).toHaveLength(1);
  });

  test("supports every kind of step", () => {
    const steps = [
      "set_choose_tries 1",
      "set_choose_local_tries 2",
      "set_choose_local_fallback_tries 3",
      "set_chooseleaf_tries 4",
      "set_chooseleaf_vary_r 5",
      "set_chooseleaf_stable 6",
      "take x class y",
      "choose firstn -1 type host",
      "choose indep 2 type host",
      "chooseleaf firstn 0 type host",
      "chooseleaf indep 0 type host",
      "emit",
    ];
    const text = `rule r { id 0 ${RULE} ${steps.map((step) => `step ${step}`).join(" ")} }`;
    const [rule] = parseText(text).rules;
    expect(rule?.steps).toMatchObject([
      { op: OPCODE.setChooseTries, argument: 1 },
      { op: OPCODE.setChooseLocalTries, argument: 2 },
      { op: OPCODE.setChooseLocalFallbackTries, argument: 3 },
      { op: OPCODE.setChooseleafTries, argument: 4 },
      { op: OPCODE.setChooseleafVaryR, argument: 5 },
      { op: OPCODE.setChooseleafStable, argument: 6 },
      { kind: "take", item: { text: "x" }, deviceClass: { text: "y" } },
      { op: OPCODE.chooseFirstn, count: -1, type: { text: "host" } },
      { op: OPCODE.chooseIndep, count: 2 },
      { op: OPCODE.chooseleafFirstn, count: 0 },
      { op: OPCODE.chooseleafIndep, count: 0 },
      { op: OPCODE.emit },
    ]);
  });

  test("has choose_args with weights, ids, both or none", () => {
    const [args] = parseText(`choose_args 18446744073709551615 {
      { bucket_id -1 weight_set [ [ 1 2.5 ] [ ] ] ids [ -3 4 ] } { bucket_id -2 }
    }`).chooseArgs;
    expect(args).toMatchObject({
      key: { text: "18446744073709551615" },
      buckets: [
        {
          bucketId: { value: -1 },
          weightSets: [[{ text: "1" }, { text: "2.5" }], []],
          ids: [-3, 4],
        },
        { bucketId: { value: -2 }, weightSets: [], ids: undefined },
      ],
    });
  });
});

describe("syntax errors", () => {
  const messages = {
    "devices 0 x":
      'line 1, column 1: expected "tunable", "device", "type", a bucket ("<type> <name> {") or "rule", found "devices"',
    "device -1 x": /^line 1, column 8: .* 0 to 1048575, got -1$/,
    "device 0": "line 1, column 9: expected the name of a device, found the end of the text",
    "type 65536 x": /^line 1, column 6: .* 0 to 65535, got 65536$/,
    "tunable x 4294967296": /^line 1, column 11: .* 0 to 4294967295, got 4294967296$/,
    "host a { id 5 alg straw2 }": /^line 1, column 13: .* -262144 to -1, got 5$/,
    "host a { item b }": 'line 1, column 10: expected "id" or "alg", found "item"',
    "host a { alg straw2 item b weight x }": 'line 1, column 35: expected a weight, found "x"',
    "host a { alg straw2 hash jenkins }": /^line 1, column 26: .*"rjenkins1".*"jenkins"$/,
    "host a { alg straw2\n item b weight 1.0x }":
      'line 2, column 19: expected "item" or "}", found "x"',
    "rule r { id 256": /^line 1, column 13: .* 0 to 255, got 256$/,
    "rule r { id 0 type raid":
      'line 1, column 20: expected "replicated" or "erasure", found "raid"',
    "rule r { id 0 type erasure max_size":
      'line 1, column 28: expected "min_size", found "max_size"',
    [`rule r { id 0 ${RULE} }`]: 'line 1, column 54: expected "step", found "}"',
    [`rule r { id 0 ${RULE} step give x`]:
      /expected "take" or "choose" or "chooseleaf" or .*, found "give"/,
    [`rule r { id 0 ${RULE} step emit } host a { alg straw2 }`]:
      /^line 1, column 66: .*bucket.*rule/,
    "choose_args -1 { }": /^line 1, column 13: .*pool.*"-1"$/,
    "choose_args 1 { { bucket_id -1 ids [ x ] } }":
      'line 1, column 38: expected an id or "]", found "x"',
    "choose_args 1 { { bucket_id -1 weight_set [ 1 ] } }":
      'line 1, column 45: expected "[" or "]", found "1"',
    "choose_args 1 { } x": 'line 1, column 19: expected "choose_args" or the end, found "x"',
  };
  test.each(Object.entries(messages))("%s", (text, message) => {
    expect(failureOf(() => parseText(text)).message).toMatch(message);
  });

  test.each([
    ["items", `${HEAD}host a { alg straw2 ${"item osd.0 ".repeat(MAX_BUCKET_ITEMS + 1)}}`],
    ["steps", `rule r { id 0 ${RULE} ${"step emit ".repeat(2000)}}`],
  ])("too many %s", (_, text) => {
    expect(failureOf(() => parseText(text)).code).toBe("LIMIT");
  });
});

const RANGE = { min: -10, max: 10 };

describe("the scanner", () => {
  test("reads tokens, skipping whitespace and comments", () => {
    const scanner = new TextScanner("  # first\n\titem osd.1 # second\r\n weight 1.5 pos -3}#end");
    expect(scanner.keyword("item")).toBe("item");
    expect(scanner.name("a name")).toEqual({ text: "osd.1", at: 16 });
    expect(scanner.maybeKeyword("pos")).toBe(false);
    expect(scanner.maybeKeyword("weight")).toBe(true);
    expect(scanner.real("a weight").text).toBe("1.5");
    expect(scanner.keyword("id", "pos")).toBe("pos");
    expect(scanner.integer("a number", RANGE).value).toBe(-3);
    expect(scanner.isAtEnd).toBe(false);
    scanner.symbol("}");
    expect(scanner.isAtEnd).toBe(true);
  });

  test.each([
    ["id-2", true],
    ["id2", true],
    ["id{", true],
    ["id", true],
    ["idx", false],
    ["id_", false],
    ["i d", false],
  ])("%j starts with the keyword id: %s", (text, matches) => {
    expect(new TextScanner(text).maybeKeyword("id")).toBe(matches);
  });

  test.each(["1", "1.5", ".5", "2.", "1e-1", "1E+3", "+7", "-0.5"])("%s is a number", (text) => {
    const scanner = new TextScanner(text);
    expect(scanner.real("a number").text).toBe(text);
    expect(scanner.isAtEnd).toBe(true);
  });

  test("looks ahead without consuming", () => {
    const scanner = new TextScanner("host # x\n a {");
    expect(scanner.looksLike(/^host/, /^a/, /^\{/)).toBe(true);
    expect(scanner.looksLike(/^host/, /^b/)).toBe(false);
    expect(scanner.at).toBe(0);
  });

  test.each<[string, (scanner: TextScanner) => unknown, string]>([
    [
      "\n hosts 1",
      (s) => s.keyword("id", "alg"),
      'line 2, column 2: expected "id" or "alg", found "hosts"',
    ],
    ["", (s) => s.name("a name"), "line 1, column 1: expected a name, found the end of the text"],
    ["é", (s) => s.name("a name"), 'line 1, column 1: expected a name, found "é"'],
    ["😀x", (s) => s.symbol("{"), 'line 1, column 1: expected "{", found "😀"'],
    ["x", (s) => s.integer("a count", RANGE), 'line 1, column 1: expected a count, found "x"'],
    [
      "11",
      (s) => s.integer("a count", RANGE),
      "line 1, column 1: a count must be from -10 to 10, got 11",
    ],
    ["\u0000", (s) => s.digits("an id"), 'line 1, column 1: expected an id, found "\\u0000"'],
  ])("reports the expected and found token in %j", (text, take, message) => {
    expect(failureOf(() => take(new TextScanner(text))).message).toBe(message);
  });

  test.each(["a", "9"])("rejects a megabyte-long token of %j", (character) => {
    const scanner = new TextScanner(character.repeat(1 << 20));
    expect(failureOf(() => scanner.name("a name")).code).toBe("LIMIT");
  });

  test("accepts -0 only where negative numbers are allowed", () => {
    expect(Object.is(new TextScanner("-0").integer("x", RANGE).value, 0)).toBe(true);
    const unsigned = { min: 0, max: 9 };
    expect(() => new TextScanner("-0").integer("x", unsigned)).toThrow(
      "x must be from 0 to 9, got -0",
    );
  });
});

describe("the location of an error", () => {
  test.each([
    ["abc", 0, { line: 1, column: 1 }],
    ["abc", 3, { line: 1, column: 4 }],
    ["a\nbc", 2, { line: 2, column: 1 }],
    ["a\n\n\tb", 4, { line: 3, column: 2 }],
    ["a\r\nb", 3, { line: 2, column: 1 }],
    ["a\n", 1, { line: 1, column: 2 }],
  ])("in %j at offset %i", (text, offset, location) => {
    expect(new TextErrors(text).at(offset, "SYNTAX", "x").location).toEqual(location);
  });

  test("is added by withLocation if missing", () => {
    const errors = new TextErrors("one\ntwo");
    const body = (): never => {
      throw new CrushError("WEIGHT", "heavy");
    };
    expect(failureOf(() => errors.withLocation(4, body)).message).toBe("line 2, column 1: heavy");
  });
});
