import { beforeEach, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { ExtentStore } from "../../../osd/blob/extent-store.ts";
import type { Leftover } from "../../../osd/store/deferred-deletes.ts";
import { Numbering } from "../../../osd/store/id-allocator.ts";
import { objectKey } from "../../../osd/store/meta-keys.ts";
import type { PendingRows } from "../../../osd/store/pending-rows.ts";
import { RowValues } from "../../../osd/store/row-values.ts";
import { StoredObject } from "../../../osd/store/stored-object.ts";
import { Undertaking } from "../../../osd/store/transaction-context.ts";
import { changeOf } from "../../conformance/object-store-suite.ts";

let numbering: Numbering;
let pending: Map<number, PendingRows>;
let values: RowValues;
let count: number;
beforeEach(async () => {
  values = new RowValues(new ExtentStore(new MemoryStore()), 0);
  numbering = await Numbering.open(new MemoryStore(), new MemoryStore());
  pending = new Map();
  count = 0;
});

function objectOf(name: string): StoredObject {
  const rowKey = objectKey(poolId(1), utf8(name));
  return new StoredObject({
    key: { pool: poolId(1), hash: 1, name },
    id: name,
    rowKey,
    released: () => {},
  });
}

function begin(lane = "1"): Undertaking {
  count += 1;
  return new Undertaking({ lane, number: count, numbering, pending, values });
}

/** Through its life; what it left. */
function finish(undertaking: Undertaking): Leftover[] {
  const left: Leftover[] = [];
  undertaking.begin();
  undertaking.handOver([]);
  undertaking.durable();
  undertaking.settle({ add: (_, leftover) => left.push(leftover) });
  return left;
}

function write(undertaking: Undertaking, object: StoredObject, size: number): void {
  const change = changeOf(1, {
    size,
    writes: [{ offset: 0, length: size }],
    rows: [{ key: utf8("a"), value: utf8("1") }],
  });
  undertaking.change(object, change, new Uint8Array(size));
}

test("a transaction takes effect at once, and its rows are pending until it is durable", () => {
  const object = objectOf("a");
  const undertaking = begin();
  write(undertaking, object, 10);
  expect(object.head).toMatchObject({ size: 10 });
  expect([object.isChanging, pending.size]).toEqual([true, 1]);
  expect(finish(undertaking)).toEqual([]);
  expect([object.isChanging, pending.size]).toEqual([false, 0]);
});

test("what an object had is left over when it is removed, replaced, or its omap is cleared", () => {
  const object = objectOf("a");
  const writing = begin();
  write(writing, object, 300_000);
  finish(writing);
  const omap = object.stored?.omap;
  const clearing = begin();
  const removedRanges = [{ from: EMPTY_BYTES }];
  const change = changeOf(2, { size: 300_000, keeps: 300_000, removedRanges });
  clearing.change(object, change, EMPTY_BYTES);
  expect(clearing.scans).toEqual([]);
  expect(finish(clearing)).toEqual([{ extents: [], omaps: [omap] }]);
  const removing = begin();
  removing.remove(object);
  expect(finish(removing)).toEqual([{ extents: [1, 2], omaps: [] }]);
});

test("an object is not changed in two lanes at once", () => {
  const object = objectOf("a");
  const first = begin("1");
  write(first, object, 1);
  expect(() => write(begin("2"), object, 1)).toThrow(AssertionError);
  finish(first);
  write(begin("2"), object, 1);
});

test("an object whose change the stores have can be changed in any lane, as soon as it is released", () => {
  const seen: boolean[] = [];
  const object: StoredObject = new StoredObject({
    key: { pool: poolId(1), hash: 1, name: "a" },
    id: "a",
    released: ({ isChanging }) => seen.push(isChanging),
  });
  const undertaking = begin();
  write(undertaking, object, 1);
  undertaking.handOver([]);
  // The journal had no room for it, so the stores have it before anybody hears that it is durable.
  undertaking.settle({ add: () => {} });
  undertaking.durable();
  expect([...seen, object.isChanging]).toEqual([false, false]);
});

test("nothing can become what is not there", () => {
  const [from, to] = [objectOf("a"), objectOf("b")];
  expect(() => begin().move(from, to)).toThrow(AssertionError);
});
