import { describe, expect, test } from "vitest";
import { OBJECT_SIZE_MAX, OPERATION_BYTES_MAX } from "../../../cluster/message/osd-op.ts";
import { DataDraft } from "../../../osd/op/data-draft.ts";

const bytes = (length: number) => new Uint8Array(length).fill(1);

/** Of an object of 100 bytes. */
const CASES: readonly {
  readonly name: string;
  readonly change: (draft: DataDraft) => void;
  readonly keeps: number;
  readonly size: number;
  /** Offset and length by turns. */
  readonly writes: readonly number[];
}[] = [
  {
    name: "writes that overlap are joined",
    change(draft) {
      draft.write(10, bytes(20));
      draft.write(25, bytes(10));
      draft.write(12, bytes(2));
    },
    keeps: 100,
    size: 100,
    writes: [10, 25],
  },
  {
    name: "writes out of order ascend",
    change(draft) {
      draft.write(150, bytes(5));
      draft.write(10, bytes(5));
    },
    keeps: 100,
    size: 155,
    writes: [10, 5, 150, 5],
  },
  {
    name: "a write behind the end leaves a hole",
    change: (draft) => draft.write(110, bytes(5)),
    keeps: 100,
    size: 115,
    writes: [110, 5],
  },
  {
    name: "what was cut off does not come back",
    change(draft) {
      draft.truncate(10);
      draft.truncate(50);
      draft.write(60, bytes(5));
    },
    keeps: 10,
    size: 65,
    writes: [60, 5],
  },
  {
    name: "a write is cut off with the rest",
    change(draft) {
      draft.write(90, bytes(20));
      draft.truncate(95);
    },
    keeps: 95,
    size: 95,
    writes: [90, 5],
  },
  {
    name: "zeros up to the end are not written",
    change: (draft) => draft.zero(40, 1_000),
    keeps: 40,
    size: 100,
    writes: [],
  },
  {
    name: "zeros before old data are written",
    change: (draft) => draft.zero(40, 10),
    keeps: 100,
    size: 100,
    writes: [40, 10],
  },
  {
    name: "zeros in what was written behind the old data are a hole",
    change(draft) {
      draft.write(100, bytes(50));
      draft.zero(110, 10);
    },
    keeps: 100,
    size: 150,
    writes: [100, 10, 120, 30],
  },
  {
    name: "writing nothing changes nothing, wherever it is",
    change(draft) {
      draft.write(200, bytes(0));
      draft.zero(200, 5);
      draft.truncate(100);
    },
    keeps: 100,
    size: 100,
    writes: [],
  },
];

test.each(CASES)("$name", ({ change, keeps, size, writes }) => {
  const draft = new DataDraft(100);
  change(draft);
  const { payload, ...data } = draft.finish();
  const flat = data.writes.flatMap(({ offset, length }) => [offset, length]);
  expect({ ...data, writes: flat }).toEqual({ keeps, size, writes });
  const written = data.writes.reduce((sum, { length }) => sum + length, 0);
  expect(payload.reduce((sum, { byteLength }) => sum + byteLength, 0)).toBe(written);
  expect(draft.size).toBe(size);
  expect(draft.isChanged).toBe(keeps !== 100 || size !== 100 || writes.length > 0);
});

describe("limits", () => {
  test("an object ends at its greatest size", () => {
    const draft = new DataDraft(0);
    draft.truncate(OBJECT_SIZE_MAX);
    draft.write(OBJECT_SIZE_MAX - 1, bytes(1));
    expect(() => draft.write(OBJECT_SIZE_MAX, bytes(1))).toThrow("the object would have 134217729");
    expect(() => draft.truncate(OBJECT_SIZE_MAX + 1)).toThrow("the object would have 134217729");
  });

  test("zeros that have to be written count like what was sent", () => {
    const draft = new DataDraft(OBJECT_SIZE_MAX);
    expect(() => draft.zero(0, OPERATION_BYTES_MAX + 1)).toThrow("stays have 16777217 bytes");
    draft.zero(0, OPERATION_BYTES_MAX);
    expect(() => draft.zero(0, 1)).toThrow("the operation writes 16777217 bytes");
  });
});
