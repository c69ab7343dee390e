import { describe, expect, test } from "vitest";
import {
  MAX_ATTRIBUTES,
  MAX_ATTRIBUTES_SIZE,
  MAX_OBJECT_SIZE,
  MAX_OPERATION_BYTES,
} from "../../../cluster/message/osd-op.ts";
import { DraftMethodContext } from "../../../osd/op/method-context.ts";
import { attributesSize, DataDraft, ObjectDraft } from "../../../osd/op/object-draft.ts";
import { EMPTY_CHANGE } from "../../../osd/types/object-change.ts";
import {
  CLIENT,
  EMPTY_OBJECT,
  exactTime,
  type FakeObject,
  fakeStore,
  openFake,
  VERSION,
} from "./fake-object.ts";

const value = Buffer.from("v");
const OLD: FakeObject = { ...EMPTY_OBJECT, attributes: new Map([["old", value]]) };

const draftOf = (object: FakeObject | undefined) =>
  new ObjectDraft(openFake(object), fakeStore(object ?? EMPTY_OBJECT));

const names = (count: number, prefix = "") =>
  Array.from({ length: count }, (_, index) => [`${prefix}${index}`, value] as const);

describe("changedOmapKeys lists the omap keys for partial recovery", () => {
  const entry = (number: number) => Buffer.of(number);

  test.each<[string, (draft: ObjectDraft) => void, readonly Uint8Array[] | undefined]>([
    ["nothing", () => {}, []],
    ["an xattr", (draft) => draft.setAttributes([["a", value]]), []],
    ["an entry", (draft) => draft.omap.set(entry(1), value), [entry(1)]],
    ["a removed omap entry", (draft) => draft.omap.set(entry(1), undefined), [entry(1)]],
    ["a range", (draft) => draft.omap.removeRange({ from: entry(1) }), undefined],
    ["data", (draft) => draft.data.write(0, value), undefined],
    ["a removed object", (draft) => draft.remove(), undefined],
  ])("%s", (_, change, expected) => {
    const draft = draftOf(OLD);
    change(draft);
    expect(draft.finish().changedOmapKeys).toEqual(expected);
  });

  test("up to 64 keys", () => {
    const draft = draftOf(OLD);
    for (let number = 0; number < 64; number++) draft.omap.set(entry(number), value);
    expect(draft.finish().changedOmapKeys).toHaveLength(64);
    draft.omap.set(entry(64), value);
    expect(draft.finish().changedOmapKeys).toBeUndefined();
  });

  test("but not for a new object, which is recovered in full", () => {
    const draft = draftOf(undefined);
    draft.create();
    expect(draft.finish().changedOmapKeys).toBeUndefined();
  });
});

describe("xattrs", () => {
  test("that are added and removed again are not part of the change", () => {
    const draft = draftOf(OLD);
    for (let round = 0; round < 5; round++) {
      const added = names(MAX_ATTRIBUTES - 1, `${round} `);
      draft.setAttributes(added);
      draft.setAttributes(added.map(([name]) => [name, undefined]));
    }
    draft.setAttributes([["old", undefined]]);
    expect(draft.finish().change.attributes).toEqual([{ name: "old", value: undefined }]);
  });

  test("are limited in number and size", () => {
    const draft = draftOf(undefined);
    draft.setAttributes(names(MAX_ATTRIBUTES));
    expect(() => draft.setAttributes([["one more", value]])).toThrow("257 xattrs");
    const large = new Uint8Array(MAX_ATTRIBUTES_SIZE);
    expect(() => draft.setAttributes([["1", large]])).toThrow("xattrs too large");
    expect(() => draft.setAttributes([["é".repeat(129), value]])).toThrow("too long: 258 bytes");
    expect(attributesSize(draft.attributes)).toBe(10 + 2 * 90 + 3 * 156 + 256);
  });
});

test("a removed and recreated object starts empty", () => {
  const draft = draftOf({ ...OLD, data: Uint8Array.of(1, 2, 3) });
  draft.remove();
  expect(draft.exists).toBe(false);
  expect(draft.finish().change.exists).toBe(false);
  draft.create();
  draft.setAttributes([["new", value]]);
  const attributes = [{ name: "new", value }];
  expect(draft.finish().change).toEqual({ ...EMPTY_CHANGE, resetsObject: true, attributes });
});

const bytes = (length: number) => new Uint8Array(length).fill(1);

/** Each case starts with an object of 100 bytes. */
const CASES: readonly {
  readonly name: string;
  readonly change: (draft: DataDraft) => void;
  readonly keepBytes: number;
  readonly size: number;
  /** Alternating offsets and lengths. */
  readonly writes: readonly number[];
}[] = [
  {
    name: "overlapping writes are merged",
    change(draft) {
      draft.write(10, bytes(20));
      draft.write(25, bytes(10));
      draft.write(12, bytes(2));
    },
    keepBytes: 100,
    size: 100,
    writes: [10, 25],
  },
  {
    name: "writes are sorted by offset",
    change(draft) {
      draft.write(150, bytes(5));
      draft.write(10, bytes(5));
    },
    keepBytes: 100,
    size: 155,
    writes: [10, 5, 150, 5],
  },
  {
    name: "a write past the end leaves a hole",
    change: (draft) => draft.write(110, bytes(5)),
    keepBytes: 100,
    size: 115,
    writes: [110, 5],
  },
  {
    name: "truncated data does not reappear",
    change(draft) {
      draft.truncate(10);
      draft.truncate(50);
      draft.write(60, bytes(5));
    },
    keepBytes: 10,
    size: 65,
    writes: [60, 5],
  },
  {
    name: "a truncate shortens an earlier write",
    change(draft) {
      draft.write(90, bytes(20));
      draft.truncate(95);
    },
    keepBytes: 95,
    size: 95,
    writes: [90, 5],
  },
  {
    name: "zeroing to the end writes nothing",
    change: (draft) => draft.zero(40, 1_000),
    keepBytes: 40,
    size: 100,
    writes: [],
  },
  {
    name: "zeroing inside the old data writes zeros",
    change: (draft) => draft.zero(40, 10),
    keepBytes: 100,
    size: 100,
    writes: [40, 10],
  },
  {
    name: "zeroing inside appended data leaves a hole",
    change(draft) {
      draft.write(100, bytes(50));
      draft.zero(110, 10);
    },
    keepBytes: 100,
    size: 150,
    writes: [100, 10, 120, 30],
  },
  {
    name: "empty changes have no effect",
    change(draft) {
      draft.write(200, bytes(0));
      draft.zero(200, 5);
      draft.truncate(100);
    },
    keepBytes: 100,
    size: 100,
    writes: [],
  },
];

test.each(CASES)("$name", ({ change, keepBytes, size, writes }) => {
  const draft = new DataDraft(100);
  change(draft);
  const { payload, ...data } = draft.finish();
  const flat = data.writes.flatMap(({ offset, length }) => [offset, length]);
  expect({ ...data, writes: flat }).toEqual({ keepBytes, size, writes });
  const written = data.writes.reduce((sum, { length }) => sum + length, 0);
  expect(payload.reduce((sum, { byteLength }) => sum + byteLength, 0)).toBe(written);
  expect(draft.size).toBe(size);
  expect(draft.isChanged).toBe(keepBytes !== 100 || size !== 100 || writes.length > 0);
});

describe("data limits", () => {
  test("an object cannot exceed the maximum size", () => {
    const draft = new DataDraft(0);
    draft.truncate(MAX_OBJECT_SIZE);
    draft.write(MAX_OBJECT_SIZE - 1, bytes(1));
    expect(() => draft.write(MAX_OBJECT_SIZE, bytes(1))).toThrow("object too large: 134217729");
    expect(() => draft.truncate(MAX_OBJECT_SIZE + 1)).toThrow("object too large: 134217729");
  });

  test("explicit zeros count towards the write limit", () => {
    const draft = new DataDraft(MAX_OBJECT_SIZE);
    expect(() => draft.zero(0, MAX_OPERATION_BYTES + 1)).toThrow(
      expect.objectContaining({
        code: "INVALID",
        message: expect.stringMatching(/^zeroed .* 16777217 bytes/),
      }),
    );
    draft.zero(0, MAX_OPERATION_BYTES);
    expect(() => draft.zero(0, 1)).toThrow("write too large: 16777217 bytes");
  });
});

describe("a class method's context", () => {
  const [key, value] = [Buffer.from("k"), Buffer.from("v")];
  const OBJECT: FakeObject = {
    data: value,
    attributes: new Map([["a", value]]),
    omapEntries: new Map([[key.toString("hex"), value]]),
  };

  function contextOf(object: FakeObject | undefined, isMutation = true): DraftMethodContext {
    return new DraftMethodContext(draftOf(object), {
      client: CLIENT,
      time: exactTime(5),
      isMutation,
    });
  }

  test("a method sees its object, the client and the time", async () => {
    const context = contextOf(OBJECT, false);
    const { exists, size, version, client, time, attributes } = context;
    expect({ exists, size, version, client, time }).toEqual({
      exists: true,
      size: 1,
      version: VERSION,
      client: CLIENT,
      time: exactTime(5),
    });
    expect(attributes.get("a")).toEqual(value);
    expect(await context.getOmapValues([value, key])).toEqual([undefined, value]);
    const range = await context.getRange({ from: key, limit: 1 });
    expect(range).toEqual({ entries: [{ key, value }], isComplete: true });
  });

  test("a method reads its own writes", async () => {
    const context = contextOf(OBJECT);
    context.setAttribute("a", undefined);
    context.setAttribute("b", value);
    context.setOmapValue(value, key);
    context.removeRange({ from: key, until: value });
    expect([...context.attributes.keys()]).toEqual(["b"]);
    expect(await context.getOmapValues([value, key])).toEqual([key, undefined]);
    context.remove();
    expect(context.exists).toBe(false);
    expect(await context.getOmapValues([value])).toEqual([undefined]);
  });

  describe("on a missing object", () => {
    test.each<[string, (context: DraftMethodContext) => void]>([
      ["create", (context) => context.create()],
      ["setAttribute", (context) => context.setAttribute("a", value)],
      ["setOmapValue", (context) => context.setOmapValue(key, value)],
    ])("%s creates it", (_, change) => {
      const context = contextOf(undefined);
      change(context);
      expect(context.exists).toBe(true);
    });

    test("removals do not create it", () => {
      const context = contextOf(undefined);
      context.setAttribute("a", undefined);
      context.setOmapValue(key, undefined);
      context.removeRange({ from: key });
      context.remove();
      expect(context.exists).toBe(false);
    });
  });

  test("a read-only method cannot change the object", () => {
    const context = contextOf(OBJECT, false);
    const message = "declared as a mutation";
    expect(() => context.create()).toThrow(message);
    expect(() => context.remove()).toThrow(message);
    expect(() => context.setAttribute("a", undefined)).toThrow(message);
    expect(() => context.setOmapValue(key, value)).toThrow(message);
    expect(() => context.removeRange({ from: key })).toThrow(message);
  });
});
