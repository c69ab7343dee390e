import { describe, expect, test, vi } from "vitest";
import { assert } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import {
  MAX_OBJECT_NAME_SIZE,
  MAX_OPERATION_BYTES,
  MAX_OPERATION_STEPS,
  type ObjectStep,
} from "../../../cluster/message/osd-op.ts";
import { decode, u32 } from "../../../cluster/wire/codec.ts";
import type { ClassRegistry, MethodContext } from "../../../osd/class/object-class.ts";
import { isMutation, MAX_CHANGE_RESULTS_SIZE, MAX_RESULTS_SIZE } from "../../../osd/op/plan.ts";
import { EMPTY_OBJECT, type PlanOptions, planFake } from "./fake-object.ts";

const from = Buffer.from("");
const create: ObjectStep = { type: "create", isExclusive: false };
const call = (method: string, input = from): ObjectStep => ({
  type: "call",
  class: "fake",
  method,
  input,
});

function classOf(
  run: (context: MethodContext, input: Uint8Array) => Uint8Array | Promise<Uint8Array>,
): ClassRegistry {
  const methods = new Map([
    ["read", { isMutation: false, run }],
    ["change", { isMutation: true, run }],
  ]);
  return new Map([["fake", methods]]);
}

async function failureOf(
  steps: readonly ObjectStep[],
  options: PlanOptions = {},
  object = EMPTY_OBJECT,
): Promise<string> {
  const planned = await planFake(object, steps, options);
  assert(planned.type === "failed", `expected a failure, got ${planned.type}`);
  const { code, step, detail } = planned.failure;
  return `${code} at ${step}: ${detail}`;
}

test("writeFull neither copies the payload nor reads the store", async () => {
  const payload = Uint8Array.of(1, 2, 3);
  const rejectRead = () => Promise.reject(new Error("unexpected read"));
  const store = { read: rejectRead, getOmapValues: rejectRead, getRange: rejectRead };
  const planned = await planFake(undefined, [{ type: "writeFull", length: 3 }], { payload, store });
  expect(planned).toMatchObject({
    type: "change",
    results: [{ type: "done" }],
    change: { exists: true, keepBytes: 0, size: 3, writes: [{ offset: 0, length: 3 }] },
    payload: [payload],
  });
  expect(planned.type === "change" && planned.payload[0]?.buffer).toBe(payload.buffer);
});

test.each([
  [2 ** 53, 2 ** 40],
  [Number.NaN, 0],
])("a declared omap size of %d is stored as %d", async (declared, omapBytes) => {
  const classes = classOf((context) => {
    context.declareOmapBytes(declared);
    return from;
  });
  const planned = await planFake(EMPTY_OBJECT, [call("change")], { classes });
  expect(planned).toMatchObject({ change: { omapBytes } });
});

test("a mutation is a change even if it leaves the object as it was", async () => {
  const classes = classOf(() => from);
  expect(await planFake(undefined, [])).toMatchObject({ type: "read" });
  expect(await planFake(undefined, [call("read")], { classes })).toMatchObject({ type: "read" });
  expect(await planFake(undefined, [call("change")], { classes })).toMatchObject({
    type: "change",
    change: { exists: false },
  });
  expect(await planFake(EMPTY_OBJECT, [create])).toMatchObject({
    type: "change",
    changedOmapKeys: [],
  });
});

test("isMutation is true only if a step can modify the object", () => {
  const classes = classOf(() => from);
  expect(isMutation([{ type: "stat" }, { type: "assertExists" }], classes)).toBe(false);
  expect(isMutation([call("read"), call("unknown")], classes)).toBe(false);
  expect(isMutation([{ type: "stat" }, call("change")], classes)).toBe(true);
  expect(isMutation([{ type: "stat" }, { type: "remove" }], classes)).toBe(true);
});

describe("an invalid operation fails with its step and a description", () => {
  const payload = Uint8Array.of(1, 2, 3);
  const write = (length: number): ObjectStep => ({ type: "append", length });
  const read: ObjectStep = { type: "read", offset: 0, length: 1 };

  test.each<[string, readonly ObjectStep[], PlanOptions, RegExp]>([
    ["no name", [create], { name: "" }, /^INVALID at 0: .*name.*empty/],
    [
      "a long name",
      [create],
      { name: "é".repeat(MAX_OBJECT_NAME_SIZE / 2 + 1) },
      /^INVALID at 0: .*2050 bytes.*2048/,
    ],
    [
      "too many steps",
      Array(MAX_OPERATION_STEPS + 1).fill(create),
      {},
      /^INVALID at 0: .*257 steps.*256/,
    ],
    [
      "a payload that is too short",
      [write(2), write(2)],
      { payload },
      /^INVALID at 1: .*2 bytes.* 1 .*payload/,
    ],
    [
      "a payload that is too long",
      [write(1), create],
      { payload },
      /^INVALID at 1: payload .*2 bytes/,
    ],
    ["a data read in a mutation", [write(3), read], { payload }, /^INVALID at 1: .*\bread\b/],
    ["no such class", [call("x")], {}, /^NO_CLASS at 0: .*"fake\.x"/],
  ])("%s", async (_, steps, options, expected) => {
    expect(await failureOf(steps, options)).toMatch(expected);
  });

  test("a description with long names is truncated", async () => {
    const failure = await failureOf([call("😀".repeat(1_000))]);
    expect(failure.length).toBeLessThan(600);
  });
});

describe("response size limits", () => {
  test("limit the data that is read", async () => {
    const object = { ...EMPTY_OBJECT, data: new Uint8Array(MAX_OPERATION_BYTES + 1) };
    const all: ObjectStep = { type: "read", offset: 0, length: Number.MAX_SAFE_INTEGER };
    const rest: ObjectStep = { type: "read", offset: 1, length: Number.MAX_SAFE_INTEGER };
    const last: ObjectStep = { type: "read", offset: MAX_OPERATION_BYTES, length: 5 };
    expect(await planFake(object, [rest])).toMatchObject({ type: "read" });
    expect(await planFake(object, [last])).toMatchObject({
      results: [{ type: "data", length: 1 }],
    });
    const message = "read too large: 16777217 bytes (limit 16777216)";
    expect(await failureOf([all], {}, object)).toBe(`INVALID at 0: ${message}`);
    expect(await failureOf([rest, last], {}, object)).toBe(`INVALID at 1: ${message}`);
  });

  test("are lower for a mutation, whose results go in the PG log", async () => {
    const classes = classOf((_, input) => new Uint8Array(decode(u32, input)));
    const input = (size: number) => Buffer.from(Uint32Array.of(size).buffer);
    const run = (method: string, size: number) =>
      planFake(EMPTY_OBJECT, [call(method, input(size))], { classes });
    expect(await run("read", MAX_RESULTS_SIZE)).toMatchObject({ type: "read" });
    expect(await run("read", MAX_RESULTS_SIZE + 1)).toMatchObject({ type: "failed" });
    expect(await run("change", MAX_CHANGE_RESULTS_SIZE)).toMatchObject({ type: "change" });
    expect(await run("change", MAX_CHANGE_RESULTS_SIZE + 1)).toMatchObject({
      failure: { code: "INVALID", detail: "response too large: 65537 bytes (limit 65536)" },
    });
  });
});

describe("store errors", () => {
  const read: ObjectStep = { type: "read", offset: 0, length: 1 };
  const getOmapValues: ObjectStep = { type: "getOmapValues", keys: [from] };
  const object = { ...EMPTY_OBJECT, data: Uint8Array.of(1) };

  test("corrupt data or omap entries produce a corrupt plan", async () => {
    const corruptRead = async () => "corrupt" as const;
    expect(await planFake(object, [read], { store: { readParts: corruptRead } })).toEqual({
      type: "corrupt",
    });
    const corrupt = () => Promise.reject(new ClusterError("STORE_CORRUPT", "checksum mismatch"));
    const planned = await planFake(object, [getOmapValues], { store: { getOmapValues: corrupt } });
    expect(planned).toEqual({ type: "corrupt" });
  });

  test("a store failure is thrown, not returned to the client", async () => {
    const broken = () => Promise.reject(new ClusterError("STORE_FAILED", "no disk"));
    const planned = planFake(object, [getOmapValues], { store: { getOmapValues: broken } });
    await expect(planned).rejects.toThrow("no disk");
  });
});

describe("a class method", () => {
  test("with malformed input fails the operation", async () => {
    const classes = classOf((_, input) => Buffer.of(decode(u32, input)));
    expect(await failureOf([create, call("change")], { classes })).toBe(
      "INVALID at 1: fake.change: 4 bytes expected, 0 left (at byte 0)",
    );
  });

  test("that throws fails only its operation, and the exception is reported", async () => {
    const classes = classOf((context) => {
      context.setOmapValue(from, from);
      assert(false, "a bug");
      return from;
    });
    const onMethodError = vi.fn();
    expect(await failureOf([create, call("change")], { classes, onMethodError })).toMatch(
      /^CLASS_FAILED at 1: fake.change: .*a bug/,
    );
    expect(onMethodError.mock.calls).toEqual([["fake.change", expect.any(Error)]]);
  });

  test("cannot treat a corrupt omap entry as absent by catching the error", async () => {
    const classes = classOf((context) =>
      context.getOmapValues([from]).then(
        () => from,
        () => from,
      ),
    );
    const store = {
      getOmapValues: () => Promise.reject(new ClusterError("STORE_CORRUPT", "bad entry")),
    };
    expect(await planFake(EMPTY_OBJECT, [call("change")], { classes, store })).toEqual({
      type: "corrupt",
    });
  });

  test.each(["getOmapValues", "getRange"] as const)(
    "does not mask a store error in %s",
    async (read) => {
      const classes = classOf(async (context) => {
        await context.getOmapValues([from]);
        await context.getRange({ from, limit: 1 });
        return from;
      });
      const planWith = (error: Error) => {
        const store = { [read]: () => Promise.reject(error) };
        return planFake(EMPTY_OBJECT, [call("change")], {
          classes,
          store,
          onMethodError: () => {},
        });
      };
      await expect(planWith(new Error("I/O error"))).rejects.toThrow("I/O error");
      expect(await planWith(new ClusterError("STORE_CORRUPT", "bad entry"))).toEqual({
        type: "corrupt",
      });
    },
  );
});
