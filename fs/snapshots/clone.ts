/**
 * Copies a snapshot into a new file system (invariant F22).
 *
 * Inodes and data objects keep their numbers, so every step is idempotent. The clone's counters record
 * the progress: the inodes below `nextIno` are complete, and `nextObject` is 0 until the end.
 */
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { Origin } from "../catalog/record.ts";
import { DirectSource, scanTable } from "../core/snapshot-source.ts";
import { SnapshotView } from "../core/snapshot-view.ts";
import type { FileSystemOptions } from "../core/types.ts";
import { DamageError, FileError } from "../store/errors.ts";
import { MetadataStore } from "../store/metadata-store.ts";
import { checkResult } from "../store/objects.ts";
import * as schema from "../store/schema.ts";

const MAX_CONCURRENT_ITEMS = 16;

interface Copy {
  readonly view: SnapshotView;
  readonly store: MetadataStore;
  readonly from: schema.Layout;
  readonly to: Pick<FileSystemOptions, "layout" | "isFull">;
  readonly slots: Semaphore;
}

/** Calls `onStart` once the journal exists. After a failure, writes may still be in flight. */
export async function copySnapshot(
  options: FileSystemOptions,
  { id, dataPool, snapshotId, name }: Origin,
  onStart: () => Promise<void>,
): Promise<void> {
  const store = await MetadataStore.open(options);
  try {
    if (store.counters.nextObject > 0) return await store.close();
    const from = { ...options.layout, id, dataPool, isInitialized: true };
    const source = new DirectSource(store.client, from);
    const snapshot = (await source.listSnapshots()).find((each) => each.id === snapshotId);
    if (snapshot === undefined) throw new FileError("STALE", `snapshot ${name} has been deleted`);
    const view = new SnapshotView(source, snapshot, { ...options, layout: from });
    const slots = new Semaphore(MAX_CONCURRENT_ITEMS);
    await commitCounters(store, {});
    await onStart();
    for (const shard of await source.listShards())
      await copyShard({ view, store, from, to: options, slots }, shard);
    await view.confirm();
    if (store.counters.inodeCount < snapshot.inodeCount)
      throw new DamageError(`inodes of snapshot ${name} are missing`);
    await commitCounters(store, { nextIno: snapshot.nextIno, nextObject: snapshot.id });
    await store.close();
  } finally {
    store.stop(undefined);
  }
}

function commitCounters(store: MetadataStore, counters: Partial<schema.Counters>): Promise<void> {
  return store.transact((transaction) => {
    Object.assign(transaction.counters, counters);
    // A transaction is journaled only if it has an item. A clone starts without snapshots.
    transaction.delete(schema.SNAPSHOT_TABLE, 0);
  });
}

async function copyShard(copy: Copy, shard: number): Promise<void> {
  const { view, store } = copy;
  const start = Math.max(shard * schema.INODES_PER_SHARD, store.counters.nextIno);
  const end = Math.min((shard + 1) * schema.INODES_PER_SHARD, view.snapshot.nextIno);
  for (let nextIno = start; nextIno < end; ) {
    const table = schema.inodeTable(nextIno);
    let { inodeCount, usedBytes } = store.counters;
    const slots = new Semaphore(MAX_CONCURRENT_ITEMS);
    await forEachConcurrently(scanTable(view.tables, table), slots, async ([, inode]) => {
      await copyInode(copy, inode);
      inodeCount += 1;
      usedBytes += inode.usedBytes + (inode.xattrBytes ?? 0);
    });
    nextIno = schema.ownerOf(table) + schema.INODES_PER_TABLE;
    await commitCounters(store, { nextIno, inodeCount, usedBytes });
  }
}

async function copyInode(copy: Copy, inode: schema.Inode): Promise<void> {
  const { ino, type, size, usedBytes, xattrBytes = 0 } = inode;
  if (inode.hasLostEntries) throw new DamageError(`directory ${ino} has lost entries`);
  if (type === "directory") await copyTable(copy, schema.entryTable(ino), size, () => 1);
  await copyTable(copy, schema.xattrTable(ino), xattrBytes, schema.measureXattr);
  await copyTable(copy, schema.extentTable(ino), usedBytes, ({ length }) => length);
  checkSpace(copy);
  await copy.store.transact((transaction) => {
    transaction.put(schema.inodeTable(ino), ino, { ...inode, stamp: undefined });
    if (inode.nlink === 0) transaction.put(schema.ORPHAN_TABLE, ino, schema.MARKER);
    if (inode.isTrimming) transaction.put(schema.TRIM_TABLE, ino, schema.MARKER);
  });
}

/** Fails if the sizes of the items add up to less than `total`. */
async function copyTable<Item extends object>(
  copy: Copy,
  table: schema.Table<Item>,
  total: number,
  measure: (item: Item) => number,
): Promise<void> {
  if (total === 0) return;
  const { view, store, slots } = copy;
  const kind = schema.kindOf(table);
  let missing = total;
  await forEachConcurrently(scanTable(view.tables, table), slots, async ([key, item]) => {
    checkSpace(copy);
    missing -= measure(item);
    if (kind === "extents") {
      // An earlier attempt may have copied a part of a large file.
      if (key > 0 && (await store.transact((transaction) => transaction.get(table, key)))) return;
      await copyObject(copy, item as schema.Extent);
    }
    await store.transact((each) => each.put(table, key, { ...item, stamp: undefined }));
  });
  if (missing > 0) throw new DamageError(`${kind} of inode ${schema.ownerOf(table)} are missing`);
}

/** OSDs accept metadata even when they are full, so the copy has to stop by itself. */
function checkSpace({ to }: Copy): void {
  if (to.isFull()) throw new FileError("NOSPC", "the metadata pool is full");
}

async function copyObject({ store, from, to }: Copy, { object, length }: schema.Extent) {
  const source = schema.dataAddress(from, object);
  const target = schema.dataAddress(to.layout, object);
  const result = await store.client.operate(source, [{ type: "read", offset: 0, length }]);
  const data = checkResult(result, "NOT_FOUND")?.data;
  if (data?.byteLength !== length)
    throw new DamageError(`object ${source.object} is missing or too short`);
  checkResult(await store.client.operate(target, [{ type: "write", offset: 0, length }], { data }));
}
