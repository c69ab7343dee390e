import { describe, expect, test } from "vitest";
import { ATTRIBUTES_MAX, ATTRIBUTES_SIZE_MAX } from "../../../cluster/message/osd-op.ts";
import { attributesSize, ObjectDraft } from "../../../osd/op/object-draft.ts";
import { EMPTY_OBJECT, openToy, type ToyObject, toyStore } from "./fake-object.ts";

const value = Buffer.from("v");
const OLD: ToyObject = { ...EMPTY_OBJECT, attributes: new Map([["old", value]]) };

const draftOf = (object: ToyObject | undefined) =>
  new ObjectDraft(openToy(object), toyStore(object ?? EMPTY_OBJECT));

const names = (count: number, prefix = "") =>
  Array.from({ length: count }, (_, index) => [`${prefix}${index}`, value] as const);

describe("of rows and attributes the log learns which were changed", () => {
  const row = (number: number) => Buffer.of(number);

  test.each<[string, (draft: ObjectDraft) => void, readonly Uint8Array[] | undefined]>([
    ["nothing", () => {}, []],
    ["an attribute", (draft) => draft.setAttributes([["a", value]]), []],
    ["a row", (draft) => draft.rows.set(row(1), value), [row(1)]],
    ["a row that goes", (draft) => draft.rows.set(row(1), undefined), [row(1)]],
    ["a range", (draft) => draft.rows.removeRange({ from: row(1) }), undefined],
    ["data", (draft) => draft.data.write(0, value), undefined],
    ["all of it", (draft) => draft.remove(), undefined],
  ])("%s", (_, change, expected) => {
    const draft = draftOf(OLD);
    change(draft);
    expect(draft.finish().changedRows).toEqual(expected);
  });

  test("up to 64 of them", () => {
    const draft = draftOf(OLD);
    for (let number = 0; number < 64; number++) draft.rows.set(row(number), value);
    expect(draft.finish().changedRows).toHaveLength(64);
    draft.rows.set(row(64), value);
    expect(draft.finish().changedRows).toBeUndefined();
  });

  test("none of a new object, which is recovered as a whole", () => {
    const draft = draftOf(undefined);
    draft.create();
    expect(draft.finish().changedRows).toBeUndefined();
  });
});

describe("attributes", () => {
  test("that came and went again are no change", () => {
    const draft = draftOf(OLD);
    for (let round = 0; round < 5; round++) {
      const added = names(ATTRIBUTES_MAX - 1, `${round} `);
      draft.setAttributes(added);
      draft.setAttributes(added.map(([name]) => [name, undefined]));
    }
    draft.setAttributes([["old", undefined]]);
    expect(draft.finish().change.attributes).toEqual([{ name: "old", value: undefined }]);
  });

  test("are limited in number and size", () => {
    const draft = draftOf(undefined);
    draft.setAttributes(names(ATTRIBUTES_MAX));
    expect(() => draft.setAttributes([["one more", value]])).toThrow("257 attributes");
    const large = new Uint8Array(ATTRIBUTES_SIZE_MAX);
    expect(() => draft.setAttributes([["1", large]])).toThrow("would have attributes of");
    expect(() => draft.setAttributes([["é".repeat(129), value]])).toThrow("has 258 bytes");
    expect(attributesSize(draft.attributes)).toBe(10 + 2 * 90 + 3 * 156 + 256);
  });
});

test("what was removed and made again has nothing of what it had", () => {
  const draft = draftOf({ ...OLD, data: Uint8Array.of(1, 2, 3) });
  draft.remove();
  expect(draft.exists).toBe(false);
  expect(draft.finish().change.exists).toBe(false);
  draft.create();
  draft.setAttributes([["new", value]]);
  expect(draft.finish().change).toEqual({
    exists: true,
    isFresh: true,
    keeps: 0,
    size: 0,
    writes: [],
    attributes: [{ name: "new", value }],
    removedRanges: [],
    rows: [],
  });
});
