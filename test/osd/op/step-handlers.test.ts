import { expect, test } from "vitest";
import { epoch } from "../../../cluster/base/ids.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import {
  MAX_OBJECT_SIZE,
  MAX_OMAP_ENTRIES,
  type ObjectStep,
} from "../../../cluster/message/osd-op.ts";
import { EMPTY_OBJECT, planFake, VERSION } from "./fake-object.ts";

const from = Buffer.from("");

test.each<ObjectStep>([
  { type: "create", isExclusive: true },
  { type: "create", isExclusive: false },
  { type: "write", offset: 0, length: 0 },
  { type: "writeFull", length: 0 },
  { type: "append", length: 0 },
  { type: "setAttributes", attributes: new Map() },
  { type: "setOmapValues", entries: [] },
])("$type creates a missing object", async (step) => {
  const planned = await planFake(undefined, [step]);
  expect(planned).toMatchObject({ type: "change", change: { exists: true, size: 0 } });
});

test.each<ObjectStep>([
  { type: "zero", offset: 0, length: 1 },
  { type: "truncate", size: 1 },
  { type: "remove" },
  { type: "removeAttributes", names: [] },
  { type: "removeOmapKeys", keys: [] },
  { type: "removeRange", from },
])("$type requires the object to exist", async (step) => {
  expect(await planFake(undefined, [step])).toMatchObject({ failure: { code: "NOT_FOUND" } });
  const removed = await planFake(EMPTY_OBJECT, [{ type: "remove" }, step]);
  expect(removed).toMatchObject({ failure: { code: "NOT_FOUND", step: 1 } });
  expect(await planFake(EMPTY_OBJECT, [step])).toMatchObject({ type: "change" });
});

test("an exclusive create fails if the object exists", async () => {
  const create: ObjectStep = { type: "create", isExclusive: true };
  expect(await planFake(EMPTY_OBJECT, [create])).toMatchObject({ failure: { code: "EXISTS" } });
  expect(await planFake(EMPTY_OBJECT, [{ type: "remove" }, create])).toMatchObject({
    change: { exists: true, resetsObject: true },
  });
});

test("an offset beyond the maximum size fails even for an empty write", async () => {
  const step: ObjectStep = { type: "write", offset: MAX_OBJECT_SIZE + 1, length: 0 };
  expect(await planFake(undefined, [step])).toMatchObject({
    failure: {
      code: "INVALID",
      detail: expect.stringContaining("offset too large: 134217729 bytes"),
    },
  });
});

test("one operation can read the size, xattrs and omap", async () => {
  const key = Buffer.from("k");
  const value = Buffer.from("v");
  const attributes = new Map([["a", value]]);
  const object = { data: value, attributes, omapEntries: new Map([[key.toString("hex"), value]]) };
  const planned = await planFake(object, [
    { type: "stat" },
    { type: "getAttributes" },
    { type: "getOmapValues", keys: [Buffer.from("j"), key] },
    { type: "getRange", from, limit: 10 },
  ]);
  const entries = { type: "entries", entries: [{ key, value }], isComplete: true };
  expect(planned).toMatchObject({
    type: "read",
    results: [
      { type: "stat", size: 1, version: VERSION },
      { type: "attributes", attributes },
      entries,
      entries,
    ],
  });
});

test("a stat sees the effect of an earlier write", async () => {
  const steps: ObjectStep[] = [{ type: "append", length: 3 }, { type: "stat" }];
  const planned = await planFake(undefined, steps, { payload: new Uint8Array(3) });
  const stat = { type: "stat", size: 3, version: VERSION_ZERO };
  expect(planned).toMatchObject({ results: [{ type: "done" }, stat] });
});

test.each<ObjectStep>([
  { type: "stat" },
  { type: "getAttributes" },
  { type: "getOmapValues", keys: [] },
  { type: "getRange", from, limit: 1 },
  { type: "read", offset: 0, length: 1 },
])("$type of a missing object fails with NOT_FOUND", async (step) => {
  const planned = await planFake(undefined, [step]);
  expect(planned).toMatchObject({ failure: { code: "NOT_FOUND" } });
});

test("omap reads are limited to the maximum number of entries", async () => {
  const keys = Array.from({ length: MAX_OMAP_ENTRIES + 1 }, (_, index) =>
    Buffer.of(index >> 8, index),
  );
  const entries = new Map(keys.map((key) => [key.toString("hex"), from]));
  const object = { ...EMPTY_OBJECT, omapEntries: entries };
  expect(await planFake(object, [{ type: "getOmapValues", keys }])).toMatchObject({
    failure: { code: "INVALID", detail: "step too large: 10001 omap entries (limit 10000)" },
  });
  const planned = await planFake(object, [{ type: "getRange", from, limit: 2 ** 32 - 1 }]);
  expect(planned).toMatchObject({
    results: [{ isComplete: false, entries: { length: MAX_OMAP_ENTRIES } }],
  });
});

const [one, two] = [Buffer.from("1"), Buffer.from("2")];
const OBJECT = {
  ...EMPTY_OBJECT,
  attributes: new Map([["a", one]]),
  omapEntries: new Map([[Buffer.from("k").toString("hex"), one]]),
};
const older = { epoch: epoch(3), number: 16 };
const attribute = (name: string, value?: Uint8Array): ObjectStep => ({
  type: "compareAttribute",
  name,
  value,
});
const entry = (key: string, value?: Uint8Array): ObjectStep => ({
  type: "compareOmapValue",
  key: Buffer.from(key),
  value,
});

test.each<[ObjectStep, boolean, string | undefined]>([
  [{ type: "assertExists" }, true, undefined],
  [{ type: "assertExists" }, false, "NOT_FOUND: object does not exist"],
  [{ type: "assertAbsent" }, true, "EXISTS: object already exists"],
  [{ type: "assertAbsent" }, false, undefined],
  [{ type: "assertVersion", version: VERSION }, true, undefined],
  [
    { type: "assertVersion", version: older },
    true,
    "MISMATCH: object version is 3'17, expected 3'16",
  ],
  [{ type: "assertVersion", version: VERSION_ZERO }, false, undefined],
  [{ type: "assertMinSize", size: 0 }, false, "NOT_FOUND: object does not exist"],
  [{ type: "assertMinSize", size: 0 }, true, undefined],
  [{ type: "assertMinSize", size: 1 }, true, "MISMATCH: object has 0 bytes, expected at least 1"],
  [attribute("a", one), true, undefined],
  [attribute("a", two), true, 'MISMATCH: xattr "a" has a different value'],
  [attribute("a"), true, 'MISMATCH: xattr "a" already exists'],
  [attribute("b", one), true, 'MISMATCH: xattr "b" does not exist'],
  [attribute("b"), true, undefined],
  [attribute("b"), false, undefined],
  [entry("k", one), true, undefined],
  [entry("k", two), true, 'MISMATCH: omap key "k" has a different value'],
  [entry("k"), true, 'MISMATCH: omap key "k" already exists'],
  [entry("l", one), false, 'MISMATCH: omap key "l" does not exist'],
  [entry("l"), false, undefined],
])("condition %j (object exists: %s)", async (step, exists, expected) => {
  const planned = await planFake(exists ? OBJECT : undefined, [step]);
  const failure = planned.type === "failed" ? planned.failure : undefined;
  expect(failure && `${failure.code}: ${failure.detail}`).toBe(expected);
});
