import { describe, expect, test } from "vitest";
import {
  AssertionError,
  assert,
  assertDefined,
  unreachable,
} from "../../../cluster/base/assert.ts";
import { ClusterError, combineErrors, isClusterError } from "../../../cluster/base/error.ts";
import {
  epoch,
  MAX_PEER_NAME_LENGTH,
  osdId,
  parsePeerName,
  peerName,
  poolId,
} from "../../../cluster/base/ids.ts";

describe("ClusterError", () => {
  test("explain appends the code and its description", () => {
    const error = new ClusterError("STORE_CLOSED", "osd.3: get");
    expect(error.explain()).toBe("osd.3: get (STORE_CLOSED: the store is closed)");
  });
});

describe("isClusterError", () => {
  const timeout = new ClusterError("TIMEOUT", "x");

  test.each([
    ["any code", timeout, undefined, true],
    ["the requested code", timeout, "TIMEOUT", true],
    ["another code", timeout, "CANCELLED", false],
    ["another error", new Error("TIMEOUT"), undefined, false],
    ["a look-alike", { code: "TIMEOUT", message: "x" }, "TIMEOUT", false],
    ["nothing", undefined, undefined, false],
  ] as const)("%s", (_, error, code, expected) => {
    expect(isClusterError(error, code)).toBe(expected);
  });
});

describe("combineErrors", () => {
  const first = new Error("first");
  const second = new Error("second");

  test("returns undefined for no errors", () => {
    expect(combineErrors([], "closing")).toBeUndefined();
  });

  test("returns a single error unchanged", () => {
    expect(combineErrors([first], "closing")).toBe(first);
  });

  test("aggregates several errors in order", () => {
    const combined = combineErrors([first, second], "closing");
    expect(combined).toBeInstanceOf(AggregateError);
    expect(combined).toMatchObject({ message: "closing", errors: [first, second] });
  });
});

test("assert throws its message on a false condition", () => {
  expect(() => assert(false, "epoch must increase")).toThrow(
    new AssertionError("epoch must increase"),
  );
});

test.each([[0], [""], [false], [null]])("assertDefined accepts %j", (value) => {
  expect(assertDefined(value, "it")).toBe(value);
});

test("assertDefined names the missing value", () => {
  expect(() => assertDefined(undefined, "pool 3")).toThrow(new AssertionError("pool 3 is missing"));
});

test("unreachable reports the unexpected value", () => {
  const stray = { type: "surprise", zxid: 7n } as never;
  expect(() => unreachable(stray, "effect")).toThrow(
    new AssertionError('effect: unexpected {"type":"surprise","zxid":"7n"}'),
  );
});

describe.each([
  ["osdId", osdId],
  ["poolId", poolId],
  ["epoch", epoch],
])("%s", (_, make) => {
  test.each([0, 1, Number.MAX_SAFE_INTEGER])("accepts %d", (value) => {
    expect(make(value)).toBe(value);
  });

  test.each([-1, 1.5, 2 ** 53, Number.NaN, Number.POSITIVE_INFINITY])("rejects %d", (value) => {
    expect(() => make(value)).toThrow(AssertionError);
  });
});

describe("peer names", () => {
  test.each([
    "mon.0",
    "osd.12",
    "gateway.a",
    "client.9f3c",
    "gateway.rack-1.host_2",
    `a.${"b".repeat(62)}`,
  ])("accepts %s", (text) => {
    expect(parsePeerName(text)).toBe(text);
    expect(peerName(text)).toBe(text);
  });

  test.each([
    "",
    "osd",
    "osd.",
    ".3",
    "OSD.3",
    "osd.A",
    "osd3.1",
    "osd.-1",
    "osd..1",
    "osd.1 ",
    "osd.1\n",
    "osd/1",
    "osd.\u00e9",
    `a.${"b".repeat(MAX_PEER_NAME_LENGTH - 1)}`,
  ])("rejects %j", (text) => {
    expect(parsePeerName(text)).toBeUndefined();
    expect(() => peerName(text)).toThrow(AssertionError);
  });
});
