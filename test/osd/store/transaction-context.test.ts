import { beforeEach, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import type { DeleteList } from "../../../osd/store/deferred-deletes.ts";
import { ExtentStore } from "../../../osd/store/extent-store.ts";
import { IdAllocator } from "../../../osd/store/id-allocator.ts";
import { objectKey } from "../../../osd/store/meta-keys.ts";
import type { PendingOmap } from "../../../osd/store/omap-store.ts";
import { OmapValues } from "../../../osd/store/omap-values.ts";
import { StoredObject } from "../../../osd/store/open-objects.ts";
import { TransactionContext } from "../../../osd/store/transaction-context.ts";
import { changeOf } from "../../harness/conformance/object-store-suite.ts";

let allocator: IdAllocator;
let pending: Map<number, PendingOmap>;
let values: OmapValues;
let count: number;
beforeEach(async () => {
  const blobs = new KvBlobStore(new MemoryStore());
  values = new OmapValues(new ExtentStore(blobs), 0);
  allocator = await IdAllocator.open(
    await openChecksummedStore(new MemoryStore(), { name: "meta", remedy: "none" }),
    blobs,
  );
  pending = new Map();
  count = 0;
});

function objectOf(name: string): StoredObject {
  const recordKey = objectKey(poolId(1), utf8(name));
  return new StoredObject({
    key: { pool: poolId(1), hash: 1, name },
    id: name,
    recordKey,
    onReleased: () => {},
  });
}

function begin(sequencer = "1"): TransactionContext {
  count += 1;
  return new TransactionContext({ sequencer, number: count, allocator, pending, values });
}

/** Takes a transaction through all its stages and returns its delete lists. */
function finish(context: TransactionContext): DeleteList[] {
  const lists: DeleteList[] = [];
  context.begin();
  context.buildWrites([]);
  context.onDurable();
  context.onApplied({ add: (_, list) => lists.push(list) });
  return lists;
}

function write(context: TransactionContext, object: StoredObject, size: number): void {
  const change = changeOf(1, {
    size,
    writes: [{ offset: 0, length: size }],
    omapEntries: [{ key: utf8("a"), value: utf8("1") }],
  });
  context.change(object, change, new Uint8Array(size));
}

test("a transaction takes effect immediately and stays pending until it is applied", () => {
  const object = objectOf("a");
  const context = begin();
  write(context, object, 10);
  expect(object.head).toMatchObject({ size: 10 });
  expect([object.hasUncommittedChanges, pending.size]).toEqual([true, 1]);
  expect(finish(context)).toEqual([]);
  expect([object.hasUncommittedChanges, pending.size]).toEqual([false, 0]);
});

test("clearing an omap or removing an object produces a delete list", () => {
  const object = objectOf("a");
  const writing = begin();
  write(writing, object, 300_000);
  finish(writing);
  const omap = object.storedHead?.omap;
  const clearing = begin();
  const removedRanges = [{ from: EMPTY_BYTES }];
  const change = changeOf(2, { size: 300_000, keepBytes: 300_000, removedRanges });
  clearing.change(object, change, EMPTY_BYTES);
  expect(clearing.pendingRangeDeletes).toEqual([]);
  expect(finish(clearing)).toEqual([{ extents: [], omaps: [omap] }]);
  const removing = begin();
  removing.remove(object);
  expect(finish(removing)).toEqual([{ extents: [1, 2], omaps: [] }]);
});

test("an object cannot have uncommitted changes in two sequencers", () => {
  const object = objectOf("a");
  const first = begin("1");
  write(first, object, 1);
  expect(() => write(begin("2"), object, 1)).toThrow(AssertionError);
  finish(first);
  write(begin("2"), object, 1);
});

test("a released object has no uncommitted changes, even after a journal bypass", () => {
  const seen: boolean[] = [];
  const object: StoredObject = new StoredObject({
    key: { pool: poolId(1), hash: 1, name: "a" },
    id: "a",
    onReleased: ({ hasUncommittedChanges }) => seen.push(hasUncommittedChanges),
  });
  const context = begin();
  write(context, object, 1);
  context.buildWrites([]);
  // A transaction that bypasses the journal is applied before it is reported durable.
  context.onApplied({ add: () => {} });
  context.onDurable();
  expect([...seen, object.hasUncommittedChanges]).toEqual([false, false]);
});

test("moving a missing object is an assertion failure", () => {
  const [from, to] = [objectOf("a"), objectOf("b")];
  expect(() => begin().move(from, to)).toThrow(AssertionError);
});
