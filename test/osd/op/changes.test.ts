import { describe, expect, test } from "vitest";
import { OBJECT_SIZE_MAX, type ObjectStep } from "../../../cluster/message/osd-op.ts";
import { EMPTY_OBJECT, planToy } from "./fake-object.ts";

const from = Buffer.from("");

describe("putting something in makes the object", () => {
  test.each<ObjectStep>([
    { type: "create", isExclusive: true },
    { type: "create", isExclusive: false },
    { type: "write", offset: 0, length: 0 },
    { type: "writeFull", length: 0 },
    { type: "append", length: 0 },
    { type: "setAttributes", attributes: new Map() },
    { type: "setRows", rows: [] },
  ])("$type", async (step) => {
    const planned = await planToy(undefined, [step]);
    expect(planned).toMatchObject({ type: "change", change: { exists: true, size: 0 } });
  });
});

describe("taking something away needs it", () => {
  test.each<ObjectStep>([
    { type: "zero", offset: 0, length: 1 },
    { type: "truncate", size: 1 },
    { type: "remove" },
    { type: "removeAttributes", names: [] },
    { type: "removeRows", keys: [] },
    { type: "removeRange", from },
  ])("$type", async (step) => {
    expect(await planToy(undefined, [step])).toMatchObject({ failure: { code: "NOT_FOUND" } });
    const removed = await planToy(EMPTY_OBJECT, [{ type: "remove" }, step]);
    expect(removed).toMatchObject({ failure: { code: "NOT_FOUND", step: 1 } });
    expect(await planToy(EMPTY_OBJECT, [step])).toMatchObject({ type: "change" });
  });
});

test("an object that must be new is refused if it is there", async () => {
  const create: ObjectStep = { type: "create", isExclusive: true };
  expect(await planToy(EMPTY_OBJECT, [create])).toMatchObject({ failure: { code: "EXISTS" } });
  expect(await planToy(EMPTY_OBJECT, [{ type: "remove" }, create])).toMatchObject({
    change: { exists: true, isFresh: true },
  });
});

test("an offset that no object reaches is refused, also for nothing", async () => {
  const step: ObjectStep = { type: "write", offset: OBJECT_SIZE_MAX + 1, length: 0 };
  expect(await planToy(undefined, [step])).toMatchObject({
    failure: { code: "INVALID", detail: expect.stringContaining("the offset is 134217729 bytes") },
  });
});
