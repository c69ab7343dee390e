import * as fc from "fast-check";
import { expect, test } from "vitest";
import { toHex } from "../../../cluster/base/bytes.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { isMutation, type Plan } from "../../../osd/op/plan.ts";
import { objectChange } from "../../../osd/types/object-change.ts";
import { applyChange, type FakeObject, omapBytesOf, planFake, VERSION } from "./fake-object.ts";
import { runModel } from "./reference-model.ts";

const { KELP_LONG } = process.env;
const RUNS = KELP_LONG ? 500_000 : 2_000;

/** Initial bytes are at most this value and written bytes are above it, so they never collide. */
const MAX_INITIAL_BYTE = 100;

const position = fc.nat(12);
const size = fc.nat(6);
const key = fc.constantFrom("", "a", "b", "ba", "c", "d").map((text) => Buffer.from(text));
const name = fc.constantFrom("x", "y", "z");
const value = fc.uint8Array({ maxLength: 1 });
const keys = fc.array(key, { maxLength: 4 });
const entry = fc.record({ key, value });
const until = fc.option(key, { nil: undefined });
const maybeValue = fc.option(value, { nil: undefined });

const condition: fc.Arbitrary<ObjectStep> = fc.oneof(
  fc.record({ type: fc.constant("assertExists" as const) }),
  fc.record({ type: fc.constant("assertAbsent" as const) }),
  fc.record({
    type: fc.constant("assertVersion" as const),
    version: fc.constantFrom(VERSION, VERSION_ZERO),
  }),
  fc.record({ type: fc.constant("assertMinSize" as const), size: fc.nat(40) }),
  fc.record({ type: fc.constant("compareAttribute" as const), name, value: maybeValue }),
  fc.record({ type: fc.constant("compareOmapValue" as const), key, value: maybeValue }),
);

const query: fc.Arbitrary<ObjectStep> = fc.oneof(
  fc.record({ type: fc.constant("read" as const), offset: position, length: size }),
  fc.record({ type: fc.constant("stat" as const) }),
  fc.record({ type: fc.constant("getAttributes" as const) }),
  fc.record({ type: fc.constant("getOmapValues" as const), keys }),
  fc.record({ type: fc.constant("getRange" as const), from: key, until, limit: fc.nat(4) }),
);

const change: fc.Arbitrary<ObjectStep> = fc.oneof(
  fc.record({ type: fc.constant("create" as const), isExclusive: fc.boolean() }),
  fc.record({ type: fc.constant("write" as const), offset: position, length: size }),
  fc.record({ type: fc.constant("write" as const), offset: position, length: size }),
  fc.record({ type: fc.constant("writeFull" as const), length: size }),
  fc.record({ type: fc.constant("append" as const), length: size }),
  fc.record({ type: fc.constant("zero" as const), offset: position, length: size }),
  fc.record({ type: fc.constant("truncate" as const), size: position }),
  fc.record({ type: fc.constant("remove" as const) }),
  fc.record({
    type: fc.constant("setAttributes" as const),
    attributes: fc.array(fc.tuple(name, value), { maxLength: 3 }).map((pairs) => new Map(pairs)),
  }),
  fc.record({ type: fc.constant("removeAttributes" as const), names: fc.array(name) }),
  fc.record({
    type: fc.constant("setOmapValues" as const),
    entries: fc.array(entry, { maxLength: 4 }),
  }),
  fc.record({ type: fc.constant("removeOmapKeys" as const), keys }),
  fc.record({ type: fc.constant("removeRange" as const), from: key, until }),
);

const step = fc.oneof(
  { weight: 1, arbitrary: condition },
  { weight: 5, arbitrary: query },
  { weight: 20, arbitrary: change },
);

const oldObject: fc.Arbitrary<FakeObject> = fc.record({
  data: fc.uint8Array({ min: 1, max: MAX_INITIAL_BYTE, maxLength: 12 }),
  attributes: fc.array(fc.tuple(name, value)).map((pairs) => new Map(pairs)),
  omapEntries: fc
    .array(entry)
    .map((entries) => new Map(entries.map((each) => [toHex(each.key), each.value]))),
});

test("a planned operation matches the reference model", async () => {
  const operation = fc.property(
    fc.option(oldObject, { nil: undefined }),
    fc.array(step, { maxLength: 12 }),
    async (object, steps) => {
      const payload = payloadOf(steps);
      const planned = await planFake(object, steps, { payload });
      const expected = runModel(object, steps, payload);
      if ("code" in expected) {
        expect(planned).toMatchObject({ type: "failed", failure: expected });
        return;
      }
      const { results, data } = planned as Extract<Plan, { type: "change" | "read" }>;
      expect(results).toEqual(expected.results);
      expect(data.map(toHex).join("")).toBe(expected.data.map(toHex).join(""));
      expect(planned.type).toBe(isMutation(steps, OBJECT_CLASSES) ? "change" : "read");
      if (planned.type === "change") expectChange(object, planned, expected.object);
    },
  );
  await fc.assert(operation, { numRuns: RUNS });
});

function payloadOf(steps: readonly ObjectStep[]): Uint8Array {
  const lengths = steps.map((each) => (isWrite(each) ? each.length : 0));
  const total = lengths.reduce((sum, length) => sum + length, 0);
  return Uint8Array.from({ length: total }, (_, index) => MAX_INITIAL_BYTE + 1 + index);
}

function isWrite(each: ObjectStep): each is Extract<ObjectStep, { type: "write" | "append" }> {
  return ["write", "writeFull", "append"].includes(each.type);
}

function expectChange(
  before: FakeObject | undefined,
  { change, payload, changedOmapKeys }: Extract<Plan, { type: "change" }>,
  after: FakeObject | undefined,
): void {
  expect(summarize(applyChange(before, change, payload))).toEqual(summarize(after));
  expect(change.omapBytes).toBe(after === undefined ? 0 : omapBytesOf(after));
  // The change must be encodable.
  encode(objectChange, { version: VERSION, ...change });
  let end = -1;
  for (const { offset, length } of change.writes) {
    expect(offset).toBeGreaterThan(end);
    expect(length).toBeGreaterThan(0);
    end = offset + length;
  }
  expect(end).toBeLessThanOrEqual(change.size);
  if (changedOmapKeys === undefined || after === undefined) return;
  // Apart from the listed omap keys and the xattrs, the object must be unchanged.
  const omapEntries = new Map(before?.omapEntries);
  for (const each of changedOmapKeys.map(toHex)) {
    const found = after.omapEntries.get(each);
    if (found === undefined) omapEntries.delete(each);
    else omapEntries.set(each, found);
  }
  expect(summarize(before && { ...before, attributes: after.attributes, omapEntries })).toEqual(
    summarize(after),
  );
}

function summarize(object: FakeObject | undefined): unknown {
  if (object === undefined) return undefined;
  const texts = (map: ReadonlyMap<string, Uint8Array>) =>
    [...map].map(([each, bytes]) => `${each}=${toHex(bytes)}`).sort();
  const { data, attributes, omapEntries } = object;
  return { data: toHex(data), attributes: texts(attributes), omapEntries: texts(omapEntries) };
}
