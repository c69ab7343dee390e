import { describe, expect, test, vi } from "vitest";
import { assert } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import {
  OBJECT_NAME_SIZE_MAX,
  type ObjectStep,
  OPERATION_BYTES_MAX,
  STEPS_MAX,
} from "../../../cluster/message/osd-op.ts";
import { decode, u32 } from "../../../cluster/wire/codec.ts";
import type { ClassRegistry, MethodContext } from "../../../osd/class/object-class.ts";
import { CHANGE_RESULTS_SIZE_MAX, isMutation, RESULTS_SIZE_MAX } from "../../../osd/op/plan.ts";
import { type Asking, EMPTY_OBJECT, planToy } from "./fake-object.ts";

const from = Buffer.from("");
const create: ObjectStep = { type: "create", isExclusive: false };
const call = (method: string, input = from): ObjectStep => ({
  type: "call",
  class: "toy",
  method,
  input,
});

function classOf(
  run: (context: MethodContext, input: Uint8Array) => Uint8Array | Promise<Uint8Array>,
): ClassRegistry {
  return new Map([
    ["toy.read", { isMutation: false, run }],
    ["toy.change", { isMutation: true, run }],
  ]);
}

async function failureOf(
  steps: readonly ObjectStep[],
  asking: Asking = {},
  object = EMPTY_OBJECT,
): Promise<string> {
  const planned = await planToy(object, steps, asking);
  assert(planned.type === "failed", `it is to fail, and not: ${planned.type}`);
  const { code, step, detail } = planned.failure;
  return `${code} at ${step}: ${detail}`;
}

test("an object that is written whole is written without copies, and without asking the store", async () => {
  const payload = Uint8Array.of(1, 2, 3);
  const refuse = () => Promise.reject(new Error("nobody needs to read"));
  const store = { read: refuse, getRows: refuse, getRange: refuse };
  const planned = await planToy(undefined, [{ type: "writeFull", length: 3 }], { payload, store });
  expect(planned).toMatchObject({
    type: "change",
    results: [{ type: "done" }],
    change: { exists: true, keeps: 0, size: 3, writes: [{ offset: 0, length: 3 }] },
    payload: [payload],
  });
  expect(planned.type === "change" && planned.payload[0]?.buffer).toBe(payload.buffer);
});

test("an operation that changes nothing in the end is a change, if it could have", async () => {
  const classes = classOf(() => from);
  expect(await planToy(undefined, [])).toMatchObject({ type: "read" });
  expect(await planToy(undefined, [call("read")], { classes })).toMatchObject({ type: "read" });
  expect(await planToy(undefined, [call("change")], { classes })).toMatchObject({
    type: "change",
    change: { exists: false },
  });
  expect(await planToy(EMPTY_OBJECT, [create])).toMatchObject({ type: "change", changedRows: [] });
});

test("only a step that changes something makes a mutation", () => {
  const classes = classOf(() => from);
  expect(isMutation([{ type: "stat" }, { type: "assertExists" }], classes)).toBe(false);
  expect(isMutation([call("read"), call("unknown")], classes)).toBe(false);
  expect(isMutation([{ type: "stat" }, call("change")], classes)).toBe(true);
  expect(isMutation([{ type: "stat" }, { type: "remove" }], classes)).toBe(true);
});

describe("what makes no sense is refused with its step, what it is and how much", () => {
  const payload = Uint8Array.of(1, 2, 3);
  const write = (length: number): ObjectStep => ({ type: "append", length });
  const read: ObjectStep = { type: "read", offset: 0, length: 1 };

  test.each<[string, readonly ObjectStep[], Asking, string]>([
    ["no name", [create], { name: "" }, "INVALID at 0: an object has a name"],
    [
      "a long name",
      [create],
      { name: "é".repeat(OBJECT_NAME_SIZE_MAX / 2 + 1) },
      "INVALID at 0: the name of the object has 2050 bytes; 2048 are allowed",
    ],
    [
      "many steps",
      Array(STEPS_MAX + 1).fill(create),
      {},
      "INVALID at 0: the operation has 257 steps; 256 are allowed",
    ],
    [
      "a payload that is too short",
      [write(2), write(2)],
      { payload },
      "INVALID at 1: the step writes 2 bytes, and the payload has 1 left for it",
    ],
    [
      "a payload that is too long",
      [write(1), create],
      { payload },
      "INVALID at 1: the payload has 2 bytes that no step writes",
    ],
    [
      "data that is read by an operation that changes something",
      [write(3), read],
      { payload },
      "INVALID at 1: an operation that changes an object reads no data; read it first",
    ],
    ["no such class", [call("x")], {}, 'NO_CLASS at 0: there is no method "toy.x"'],
  ])("%s", async (_, steps, asking, expected) => {
    expect(await failureOf(steps, asking)).toBe(expected);
  });

  test("however long the names in it are, a message stays short", async () => {
    const failure = await failureOf([call("😀".repeat(1_000))]);
    expect(failure.length).toBeLessThan(600);
  });
});

describe("an answer fits into a message", () => {
  test("with its data", async () => {
    const object = { ...EMPTY_OBJECT, data: new Uint8Array(OPERATION_BYTES_MAX + 1) };
    const all: ObjectStep = { type: "read", offset: 0, length: Number.MAX_SAFE_INTEGER };
    const rest: ObjectStep = { type: "read", offset: 1, length: Number.MAX_SAFE_INTEGER };
    const last: ObjectStep = { type: "read", offset: OPERATION_BYTES_MAX, length: 5 };
    expect(await planToy(object, [rest])).toMatchObject({ type: "read" });
    expect(await planToy(object, [last])).toMatchObject({ results: [{ type: "data", length: 1 }] });
    const message = "the operation reads 16777217 bytes; 16777216 are allowed";
    expect(await failureOf([all], {}, object)).toBe(`INVALID at 0: ${message}`);
    expect(await failureOf([rest, last], {}, object)).toBe(`INVALID at 1: ${message}`);
  });

  test("and with less if the log has to keep it", async () => {
    const classes = classOf((_, input) => new Uint8Array(decode(u32, input)));
    const input = (size: number) => Buffer.from(Uint32Array.of(size).buffer);
    const run = (method: string, size: number) =>
      planToy(EMPTY_OBJECT, [call(method, input(size))], { classes });
    expect(await run("read", RESULTS_SIZE_MAX)).toMatchObject({ type: "read" });
    expect(await run("read", RESULTS_SIZE_MAX + 1)).toMatchObject({ type: "failed" });
    expect(await run("change", CHANGE_RESULTS_SIZE_MAX)).toMatchObject({ type: "change" });
    expect(await run("change", CHANGE_RESULTS_SIZE_MAX + 1)).toMatchObject({
      failure: {
        code: "INVALID",
        detail: "the operation would answer 65537 bytes; 65536 are allowed",
      },
    });
  });
});

describe("a store", () => {
  const read: ObjectStep = { type: "read", offset: 0, length: 1 };
  const getRows: ObjectStep = { type: "getRows", keys: [from] };
  const object = { ...EMPTY_OBJECT, data: Uint8Array.of(1) };

  test("whose data or rows are damaged has to be repaired first", async () => {
    const damaged = async () => "damaged" as const;
    expect(await planToy(object, [read], { store: { readParts: damaged } })).toEqual({
      type: "damaged",
    });
    const corrupt = () => Promise.reject(new ClusterError("STORE_CORRUPT", "a row is damaged"));
    const planned = await planToy(object, [getRows], { store: { getRows: corrupt } });
    expect(planned).toEqual({ type: "damaged" });
  });

  test("that fails is no answer for a client", async () => {
    const broken = () => Promise.reject(new ClusterError("STORE_FAILED", "no disk"));
    const planned = planToy(object, [getRows], { store: { getRows: broken } });
    await expect(planned).rejects.toThrow("no disk");
  });
});

describe("a method", () => {
  test("that cannot read its input fails the operation", async () => {
    const classes = classOf((_, input) => Buffer.of(decode(u32, input)));
    expect(await failureOf([create, call("change")], { classes })).toBe(
      "INVALID at 1: toy.change: 4 bytes expected, 0 left (at byte 0)",
    );
  });

  test("that throws fails only its operation, and the exception is reported", async () => {
    const classes = classOf((context) => {
      context.setRow(from, from);
      assert(false, "a bug");
      return from;
    });
    const onMethodError = vi.fn();
    expect(await failureOf([create, call("change")], { classes, onMethodError })).toMatch(
      /^CLASS_FAILED at 1: toy.change: .*a bug/,
    );
    expect(onMethodError.mock.calls).toEqual([["toy.change", expect.any(Error)]]);
  });

  test.each(["getRows", "getRange"] as const)("does not mask a store error in %s", async (read) => {
    const classes = classOf(async (context) => {
      await context.getRows([from]);
      await context.getRange({ from, limit: 1 });
      return from;
    });
    const planWith = (error: Error) => {
      const store = { [read]: () => Promise.reject(error) };
      return planToy(EMPTY_OBJECT, [call("change")], { classes, store, onMethodError: () => {} });
    };
    await expect(planWith(new Error("I/O error"))).rejects.toThrow("I/O error");
    expect(await planWith(new ClusterError("STORE_CORRUPT", "bad row"))).toEqual({
      type: "damaged",
    });
  });
});
