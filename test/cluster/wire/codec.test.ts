import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, fromHex, toHex } from "../../../cluster/base/bytes.ts";
import { parsePeerName, peerName } from "../../../cluster/base/ids.ts";
import {
  bool,
  bytes,
  type Codec,
  checked,
  decode,
  encode,
  f64,
  i32,
  i64,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  tuple,
  u8,
  u16,
  u32,
  u53,
  u64,
  union,
} from "../../../cluster/wire/codec.ts";
import { CodecError, prependPath } from "../../../cluster/wire/codec-error.ts";
import {
  createRegistry,
  FIRST_MESSAGE_ID,
  type MessageOf,
  type Registry,
} from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { Writer } from "../../../cluster/wire/writer.ts";
import { unicodeString } from "../../harness/unicode-string.ts";

const name = checked(str, parsePeerName);
const change = union({
  put: { id: 1, body: record({ key: str, size: u53 }) },
  clear: { id: 4, body: record({}) },
});
const emptyRecord = record({});

function bytesOf(hex: string): Uint8Array {
  return fromHex(hex) ?? EMPTY_BYTES;
}

function errorOf<T>(codec: Codec<T>, hex: string): CodecError {
  try {
    decode(codec, bytesOf(hex));
  } catch (error) {
    if (error instanceof CodecError) return error;
    throw error;
  }
  throw new Error("expected a CodecError");
}

describe("codecs", () => {
  const cases: [string, Codec<unknown>, unknown, string][] = [
    ["record", record({ a: u8, b: u16 }), { a: 1, b: 2 }, "010200"],
    ["empty record", emptyRecord, {}, ""],
    ["tuple", tuple(u8, str), [1, "x"], "010100000078"],
    ["list", list(u8, { max: 3 }), [7, 8, 9], "03000000070809"],
    ["empty list", list(u8, { max: 0 }), [], "00000000"],
    ["list of empty records", list(emptyRecord, { max: 2 }), [{}, {}], "02000000"],
    ["map", map(u8, bool, { max: 9 }), new Map([[5, true]]), "010000000501"],
    ["present optional", optional(u8), 7, "0107"],
    ["absent optional", optional(u8), undefined, "00"],
    ["oneOf", oneOf("up", "down"), "down", "01"],
    ["union", change, { type: "put", key: "k", size: 2 }, "01010000006b0200000000000000"],
    ["union without fields", change, { type: "clear" }, "04"],
    ["checked", name, "osd.3", "050000006f73642e33"],
  ];
  test.each(cases)("round-trip the exact bytes of: %s", (_what, codec, value, hex) => {
    expect(toHex(encode(codec, value))).toBe(hex);
    expect(decode(codec, bytesOf(hex))).toEqual(value);
  });

  test("allow omitting optional fields, and decode them as undefined", () => {
    const codec = record({ a: optional(u8), b: u8 });
    const value: TypeOf<typeof codec> = { b: 2 };
    expect(toHex(encode(codec, value))).toBe("0002");
    expect(Object.entries(decode(codec, encode(codec, value)))).toEqual([
      ["a", undefined],
      ["b", 2],
    ]);
  });

  test("narrow the type of a checked value", () => {
    const peer: TypeOf<typeof name> = peerName("osd.3");
    expect(decode(name, encode(name, peer))).toBe(peer);
  });

  test("preserve map order", () => {
    const codec = map(str, u8, { max: 3 });
    const keys = ["b", "a", "c"];
    const value = new Map(keys.map((key, index) => [key, index]));
    expect([...decode(codec, encode(codec, value)).keys()]).toEqual(keys);
  });

  test("allow reentrant calls to encode", () => {
    const inner = record({ a: u8 });
    const nested: Codec<number> = {
      encode: (out, a) => out.bytes(encode(inner, { a })),
      decode: (input) => decode(inner, input.bytes()).a,
    };
    const codec = tuple(u8, nested, u8);
    expect(decode(codec, encode(codec, [1, 2, 3]))).toEqual([1, 2, 3]);
  });
});

describe("malformed input", () => {
  const entries = record({ accept: record({ entries: list(record({ key: str }), { max: 9 }) }) });
  const hugeList = list(u32, { max: 1 << 30 });
  const stringMap = map(u32, str, { max: 9 });
  const cases: [string, Codec<unknown>, string, string, string, number][] = [
    ["too few bytes", record({ a: u8, b: u16 }), "0102", "TRUNCATED", "b", 1],
    ["too many bytes", record({ a: u8 }), "0102", "TRAILING", "", 1],
    ["a bad element", entries, "0100000002000000ff", "TRUNCATED", "accept.entries[0].key", 8],
    ["too many elements", list(u8, { max: 2 }), "03000000010203", "TOO_LARGE", "", 0],
    ["too many empty records", list(emptyRecord, { max: 2 }), "03000000", "TOO_LARGE", "", 0],
    ["a list count beyond the input", hugeList, "0000004000000000", "TRUNCATED", "", 0],
    ["a map count beyond the input", stringMap, "02000000ffffffff00", "TRUNCATED", "", 0],
    ["a bad tuple", tuple(u8, bool), "0002", "OUT_OF_RANGE", "[1]", 1],
    ["a bad map value", map(u8, bool, { max: 9 }), "02000000000001ff", "OUT_OF_RANGE", "[1]", 7],
    ["a duplicate key", map(u8, bool, { max: 9 }), "0200000005010501", "DUPLICATE", "[1]", 7],
    ["an optional of 2", optional(u8), "0207", "OUT_OF_RANGE", "", 0],
    ["an unknown enum index", oneOf("up", "down"), "02", "OUT_OF_RANGE", "", 0],
    ["an unknown variant", change, "02", "UNKNOWN_TYPE", "", 1],
    ["a malformed variant", change, "0101000000ff", "BAD_TEXT", "put.key", 5],
    ["a failed check", name, "01000000ff", "BAD_TEXT", "", 4],
    ["an invalid peer name", name, "0100000041", "OUT_OF_RANGE", "", 0],
  ];
  test.each(cases)("with %s is rejected", (_what, codec, hex, code, path, offset) => {
    const error = errorOf(codec, hex);
    expect([error.code, error.path, error.offset]).toEqual([code, path, offset]);
  });

  test("with an impossible count is rejected before any element is decoded", () => {
    let decoded = 0;
    const element: Codec<number> = {
      ...u16,
      decode(input) {
        decoded += 1;
        return input.u16();
      },
    };
    expect(errorOf(list(element, { max: 9 }), "0300000001020304").code).toBe("TRUNCATED");
    expect(decoded).toBe(0);
  });
});

describe("invalid values and declarations fail an assertion", () => {
  const cases: [string, () => unknown][] = [
    ["one element too many", () => encode(list(u8, { max: 1 }), [1, 2])],
    ["one entry too many", () => encode(map(u8, u8, { max: 0 }), new Map([[1, 1]]))],
    ["an unknown literal", () => encode(oneOf("up"), "down" as never)],
    ["an unknown variant", () => encode(change, { type: "pot" } as never)],
    ["a failed check", () => encode(name, "OSD" as never)],
    ["a duplicate literal", () => oneOf("up", "up")],
    ["a numeric field name", () => record({ 1: u8 })],
    ["a field named __proto__", () => record({ ["__proto__"]: u8 })],
    ["a duplicate variant ID", () => union({ a: emptyVariant(1), b: emptyVariant(1) })],
    ["a variant ID above 255", () => union({ a: emptyVariant(256) })],
  ];
  test.each(cases)("%s", (_what, act) => {
    expect(act).toThrow(AssertionError);
  });

  test("without affecting the next encode", () => {
    expect(() => encode(tuple(u8, u8), [1, 256])).toThrow(AssertionError);
    expect(toHex(encode(u8, 5))).toBe("05");
  });
});

describe("any value", () => {
  const everything = record({
    numbers: tuple(u8, u16, u32, i32, u53, f64),
    wide: tuple(u64, i64),
    text: str,
    raw: bytes,
    flag: optional(bool),
    kind: oneOf("a", "b", "c"),
    children: list(record({ key: str, value: optional(bytes) }), { max: 5 }),
    index: map(str, list(u8, { max: 3 }), { max: 5 }),
    change,
  });
  const text = unicodeString(40);
  const raw = fc.uint8Array({ maxLength: 20 });
  const values: fc.Arbitrary<TypeOf<typeof everything>> = fc.record({
    numbers: fc.tuple(
      fc.nat(255),
      fc.nat(65535),
      fc.nat(2 ** 31 - 1),
      fc.integer(),
      fc.maxSafeNat(),
      fc.double(),
    ),
    wide: fc.tuple(
      fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
      fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
    ),
    text,
    raw,
    flag: fc.option(fc.boolean(), { nil: undefined }),
    kind: fc.constantFrom("a", "b", "c"),
    children: fc.array(fc.record({ key: text, value: fc.option(raw, { nil: undefined }) }), {
      maxLength: 5,
    }),
    index: fc
      .uniqueArray(text, { maxLength: 5 })
      .map((keys) => new Map(keys.map((key, index) => [key, [index]]))),
    change: fc.oneof(
      fc.record({ type: fc.constant("put" as const), key: text, size: fc.maxSafeNat() }),
      fc.constant({ type: "clear" as const }),
    ),
  });

  test("round-trips, and re-encodes to the same bytes", async () => {
    await fc.assert(
      fc.property(values, (value) => {
        const encoded = encode(everything, value);
        const decoded = decode(everything, encoded);
        expect(decoded).toEqual(value);
        expect(encode(everything, decoded)).toEqual(encoded);
      }),
    );
  });

  test("is rejected if truncated anywhere", async () => {
    await fc.assert(
      fc.property(values, fc.nat(), (value, cut) => {
        const encoded = encode(everything, value);
        const short = encoded.subarray(0, cut % encoded.byteLength);
        expect(() => decode(everything, short)).toThrow(CodecError);
      }),
    );
  });
});

function emptyVariant(id: number): { id: number; body: Codec<object> } {
  return { id, body: emptyRecord };
}

describe("CodecError", () => {
  test.each([
    [["key"], "key"],
    [[3], "[3]"],
    [[3, "entries"], "entries[3]"],
    [["key", 3, "entries", "accept"], "accept.entries[3].key"],
    [[1, 0], "[0][1]"],
  ])("propagating through %j builds the path %s", (segments, path) => {
    const error = new CodecError("TRUNCATED", "too short", 7);
    for (const segment of segments) prependPath(error, segment);
    expect(error.path).toBe(path);
    expect(error.message).toBe(`${path}: too short (at byte 7)`);
  });

  test("without a path, reports the problem and offset", () => {
    const error = new CodecError("BAD_MAGIC", "wrong magic number", 0);
    expect([error.path, error.message]).toEqual(["", "wrong magic number (at byte 0)"]);
  });
});

test("prependPath leaves other errors unchanged", () => {
  const error = new TypeError("a bug");
  expect(prependPath(error, "field")).toBe(error);
  expect(error.message).toBe("a bug");
});

const prepareBody = versioned(1, record({ ballot: u53, hint: optional(str) }));
const registry = createRegistry({
  prepare: { id: 0x0101, body: prepareBody },
  forget: { id: 0x0102, body: versioned(1, record({})) },
});
type Message = MessageOf<typeof registry>;

function controlOf(message: Message): { id: number; control: Uint8Array } {
  const out = new Writer();
  const id = registry.encode(out, message);
  return { id, control: out.finish() };
}

describe("a registry", () => {
  test("encodes the golden bytes", () => {
    const { id, control } = controlOf({ type: "prepare", ballot: 2 ** 32 + 7, hint: "é" });
    expect([id, toHex(control)]).toEqual([0x0101, "0107000000010000000102000000c3a9"]);
  });

  const messages: Message[] = [
    { type: "prepare", ballot: 7, hint: "x" },
    { type: "prepare", ballot: 7, hint: undefined },
    { type: "forget" },
  ];
  test.each(messages)("round-trips %j", (message) => {
    const { id, control } = controlOf(message);
    expect(registry.decode(id, control)).toEqual(message);
  });

  test("decodes the type as an own property", () => {
    const { id, control } = controlOf({ type: "prepare", ballot: 7 });
    expect(Object.keys(registry.decode(id, control))).toEqual(["type", "ballot", "hint"]);
  });

  test.each([
    ["an unknown ID", 0x0103, [1], "UNKNOWN_TYPE", ""],
    ["a transport frame ID", 0x0001, [1], "UNKNOWN_TYPE", ""],
    ["a newer version", 0x0101, [2], "UNKNOWN_VERSION", "prepare"],
    ["a missing field", 0x0101, [1, 0, 0], "TRUNCATED", "prepare.ballot"],
    ["trailing bytes", 0x0102, [1, 0], "TRAILING", ""],
    ["nothing", 0x0102, [], "TRUNCATED", "forget"],
  ])("rejects %s", (_what, id, bytes, code, path) => {
    expect(() => registry.decode(id, Uint8Array.from(bytes))).toThrow(
      expect.objectContaining({ code, path }),
    );
  });

  test("fails to encode an undeclared message", () => {
    const message = { type: "elect" } as unknown as Message;
    expect(() => registry.encode(new Writer(), message)).toThrow(AssertionError);
  });

  const body = versioned(1, record({ a: u8 }));
  test.each([
    ["in the transport's range", () => createRegistry({ a: { id: FIRST_MESSAGE_ID - 1, body } })],
    ["of more than 16 bits", () => createRegistry({ a: { id: 0x10000, body } })],
    ["that is not an integer", () => createRegistry({ a: { id: 300.5, body } })],
    ["that is used twice", () => createRegistry({ a: { id: 300, body }, b: { id: 300, body } })],
  ])("rejects an ID %s", (_what, create) => {
    expect(create).toThrow(AssertionError);
  });

  test("accepts the lowest and highest IDs", () => {
    const edges: Registry<{ type: "a" | "b"; a: number }> = createRegistry({
      a: { id: FIRST_MESSAGE_ID, body },
      b: { id: 0xffff, body },
    });
    expect(edges.encode(new Writer(), { type: "b", a: 1 })).toBe(0xffff);
  });
});

const first = versioned(1, record({ name: str }));
const second = versioned(2, record({ name: str, size: u8 }), {
  previous: first,
  migrate: (old) => ({ ...old, size: 3 }),
});
/** Version 3 is deliberately undeclared. */
const fourth = versioned(4, record({ label: str, size: u8 }), {
  previous: second,
  migrate: (old) => ({ label: old.name, size: old.size }),
});

describe("a versioned format", () => {
  test("writes its version and then its body", () => {
    expect(toHex(encode(second, { name: "a", size: 2 }))).toBe("02010000006102");
  });

  test.each([
    ["the newest version", encode(fourth, { label: "a", size: 7 }), 7],
    ["the version before", encode(second, { name: "a", size: 5 }), 5],
    ["the first version", encode(first, { name: "a" }), 3],
  ])("reads %s", (_what, bytes, size) => {
    expect(decode(fourth, bytes)).toEqual({ label: "a", size });
  });

  test.each([
    ["too new", 5],
    ["undeclared", 3],
    ["zero", 0],
  ])("rejects a version that is %s", (_what, version) => {
    const bytes = encode(fourth, { label: "a", size: 7 });
    bytes[0] = version;
    expect(() => decode(fourth, bytes)).toThrow(
      expect.objectContaining({ code: "UNKNOWN_VERSION", offset: 0 }),
    );
  });

  test("reports the path of an error in an older version", () => {
    const bytes = encode(first, { name: "a" }).slice(0, 4);
    expect(() => decode(fourth, bytes)).toThrow(CodecError);
    expect(() => decode(fourth, bytes)).toThrow(
      expect.objectContaining({ code: "TRUNCATED", path: "name" }),
    );
  });

  test.each([
    ["0", () => versioned(0, u8)],
    ["256", () => versioned(256, u8)],
    ["1.5", () => versioned(1.5, u8)],
    ["its predecessor's", () => versioned(2, u8, { previous: second, migrate: () => 1 })],
  ])("rejects a declaration whose version is %s", (_what, declare) => {
    expect(declare).toThrow(AssertionError);
  });
});
