import { describe, expect, test } from "vitest";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import { type ObjectStep, OMAP_ROWS_MAX } from "../../../cluster/message/osd-op.ts";
import { EMPTY_OBJECT, planToy, VERSION } from "./fake-object.ts";

const from = Buffer.from("");

test("what an object has can be read in one operation", async () => {
  const key = Buffer.from("k");
  const value = Buffer.from("v");
  const attributes = new Map([["a", value]]);
  const object = { data: value, attributes, rows: new Map([[key.toString("hex"), value]]) };
  const planned = await planToy(object, [
    { type: "stat" },
    { type: "getAttributes" },
    { type: "getRows", keys: [Buffer.from("j"), key] },
    { type: "getRange", from, limit: 10 },
  ]);
  const rows = { type: "rows", rows: [{ key, value }], isComplete: true };
  expect(planned).toMatchObject({
    type: "read",
    results: [
      { type: "stat", size: 1, version: VERSION },
      { type: "attributes", attributes },
      rows,
      rows,
    ],
  });
});

test("a change can be asked what it makes of the object", async () => {
  const steps: ObjectStep[] = [{ type: "append", length: 3 }, { type: "stat" }];
  const planned = await planToy(undefined, steps, { payload: new Uint8Array(3) });
  const stat = { type: "stat", size: 3, version: VERSION_ZERO };
  expect(planned).toMatchObject({ results: [{ type: "done" }, stat] });
});

describe("there is nothing to read of what is not there", () => {
  test.each<ObjectStep>([
    { type: "stat" },
    { type: "getAttributes" },
    { type: "getRows", keys: [] },
    { type: "getRange", from, limit: 1 },
    { type: "read", offset: 0, length: 1 },
  ])("$type", async (step) => {
    const planned = await planToy(undefined, [step]);
    expect(planned).toMatchObject({ failure: { code: "NOT_FOUND" } });
  });
});

test("rows come in numbers that an answer can hold", async () => {
  const keys = Array.from({ length: OMAP_ROWS_MAX + 1 }, (_, index) =>
    Buffer.of(index >> 8, index),
  );
  const rows = new Map(keys.map((key) => [key.toString("hex"), from]));
  const object = { ...EMPTY_OBJECT, rows };
  expect(await planToy(object, [{ type: "getRows", keys }])).toMatchObject({
    failure: { code: "INVALID", detail: "the step names 10001 rows; 10000 are allowed" },
  });
  const planned = await planToy(object, [{ type: "getRange", from, limit: 2 ** 32 - 1 }]);
  expect(planned).toMatchObject({
    results: [{ isComplete: false, rows: { length: OMAP_ROWS_MAX } }],
  });
});
