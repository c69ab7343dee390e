import { inspect } from "node:util";
import * as fc from "fast-check";
import { describe, expect, expectTypeOf, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import {
  boolean,
  choice,
  duration,
  formatValue,
  integer,
  ratio,
  Secret,
  type Setting,
  size,
} from "../../../cluster/config/config-value.ts";

const about = "for this test";

describe("parsing", () => {
  const kinds = {
    integer: integer({ about }),
    "integer 1..9": integer({ about, min: 1, max: 9 }),
    ratio: ratio({ about }),
    duration: duration({ about }),
    "duration 1s..1h": duration({ about, min: "1s", max: "1h" }),
    size: size({ about }),
    boolean: boolean({ about }),
    choice: choice({ about, of: ["fifo", "mclock"] }),
  } satisfies Record<string, Setting<unknown>>;
  test.each<[keyof typeof kinds, string, unknown]>([
    ["integer", "12", 12],
    ["integer", "-3", -3],
    ["integer", "-0", 0],
    ["integer", "9007199254740991", 9007199254740991],
    ["integer", "9007199254740992", undefined],
    ["integer", "1.0", undefined],
    ["integer", "0x10", undefined],
    ["integer", "", undefined],
    ["integer 1..9", "1", 1],
    ["integer 1..9", "9", 9],
    ["integer 1..9", "0", undefined],
    ["integer 1..9", "10", undefined],
    ["ratio", "2e-3", 0.002],
    ["ratio", "1e999", undefined],
    ["ratio", "NaN", undefined],
    ["ratio", " 1", undefined],
    ["ratio", "0", 0],
    ["ratio", "0.85", 0.85],
    ["ratio", "1", 1],
    ["ratio", "1.01", undefined],
    ["ratio", "85%", undefined],
    ["duration", "250ms", 250],
    ["duration", "4s", 4_000],
    ["duration", "10m", 600_000],
    ["duration", "6 h", 21_600_000],
    ["duration", "7d", 604_800_000],
    ["duration", "0s", 0],
    ["duration", "600", undefined],
    ["duration", "-1s", undefined],
    ["duration", "1.5s", 1_500],
    ["duration", "1M", undefined],
    ["duration", "1toString", undefined],
    ["duration", "99999999999999d", undefined],
    ["duration 1s..1h", "1000ms", 1_000],
    ["duration 1s..1h", "999ms", undefined],
    ["duration 1s..1h", "60m", 3_600_000],
    ["duration 1s..1h", "61m", undefined],
    ["size", "4096", 4096],
    ["size", "4096B", 4096],
    ["size", "64MiB", 67_108_864],
    ["size", "1 TiB", 1_099_511_627_776],
    ["size", "64MB", 64_000_000],
    ["size", "4k", 4_096],
    ["size", "1.5M", 1_572_864],
    ["size", "0.3K", 307],
    ["size", "", undefined],
    ["size", "G", undefined],
    ["size", "1.5", undefined],
    ["size", "0.0001K", undefined],
    ["size", "1e9", undefined],
    ["size", "9999999T", undefined],
    ["size", "-1", undefined],
    ["boolean", "true", true],
    ["boolean", "on", true],
    ["boolean", "no", false],
    ["boolean", "1", true],
    ["boolean", "2", undefined],
    ["choice", "mclock", "mclock"],
    ["choice", "MCLOCK", undefined],
  ])("%s %j is %j", (kind, text, value) => {
    expect(kinds[kind].parse(text)).toEqual(value);
  });
});

test.each([
  [integer({ about, min: 1, max: 9 }), "an integer, at least 1, at most 9"],
  [ratio({ about }), "a ratio, at least 0, at most 1"],
  [duration({ about, min: "1s" }), 'a duration such as "250ms" or "10m", at least 1s'],
  [size({ about, max: "64MiB" }), 'a size such as "64MiB" or "4096", at most 64MiB'],
  [choice({ about, of: ["fifo", "mclock"] }), "one of fifo, mclock"],
])("a setting describes its valid values (%#)", (setting, expects) => {
  expect(setting.expects).toBe(expects);
});

test.each([
  ["a default out of range", () => integer({ about, default: 10, max: 9 })],
  ["an invalid default", () => duration({ about, default: "600" })],
  ["an invalid bound", () => size({ about, min: "1 potato" })],
  ["min above max", () => integer({ about, min: 2, max: 1 })],
])("%s fails an assertion", (_what, declare) => {
  expect(declare).toThrow(AssertionError);
});

test("a value's type is inferred from its declaration", () => {
  expectTypeOf(integer({ about, default: 3 }).default).toEqualTypeOf<number>();
  expectTypeOf(integer({ about }).default).toEqualTypeOf<number | undefined>();
  const policy = choice({ about, of: ["fifo", "mclock"], default: "fifo" });
  expectTypeOf(policy.default).toEqualTypeOf<"fifo" | "mclock">();
});

describe("format and parse round-trip", () => {
  const naturals = fc.nat(Number.MAX_SAFE_INTEGER);
  const cases: [string, Setting<unknown>, fc.Arbitrary<unknown>][] = [
    ["integer", integer({ about }), fc.maxSafeInteger()],
    ["ratio", ratio({ about }), fc.double({ min: 0, max: 1, noNaN: true })],
    ["duration", duration({ about }), naturals],
    ["size", size({ about }), naturals],
    ["size, in large units", size({ about }), fc.nat(8191).map((count) => count * 2 ** 40)],
    ["boolean", boolean({ about }), fc.boolean()],
  ];
  test.each(cases)("%s", async (_name, setting, values) => {
    await fc.assert(
      fc.property(values, (value) => {
        const text = formatValue(setting, value);
        expect(setting.parse(text ?? "")).toEqual(Object.is(value, -0) ? 0 : value);
      }),
    );
  });
});

test("durations parse to count times unit", async () => {
  const units = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
  const unit = fc.constantFrom(...(Object.keys(units) as (keyof typeof units)[]));
  await fc.assert(
    fc.property(fc.nat(100_000), unit, (count, name) => {
      expect(duration({ about }).parse(`${count}${name}`)).toBe(count * units[name]);
    }),
  );
});

test("a Secret is masked everywhere except in reveal", () => {
  const key = new Secret("hunter2");
  expect(key.reveal()).toBe("hunter2");
  const shown = [`${key}`, JSON.stringify({ key }), inspect({ key }), inspect(key, true)];
  expect(shown.join()).not.toContain("hunter2");
});
