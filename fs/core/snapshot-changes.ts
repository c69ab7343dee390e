/** Compares two snapshots by reading the change tables. */

import { StrideSample } from "../../cluster/base/stride-sample.ts";
import { DamageError } from "../store/errors.ts";
import { measureExtentVersions } from "../store/retained-bytes.ts";
import {
  CHANGED_SHARD_TABLE,
  changeTable,
  extentTable,
  type Inode,
  inoOf,
  kindOf,
  type Snapshot,
  type StampedItem,
  type Table,
  versionTable,
} from "../store/schema.ts";
import { contains } from "../store/versions.ts";
import { type SnapshotSource, scanTable } from "./snapshot-source.ts";
import type { SnapshotView } from "./snapshot-view.ts";

/** Measuring an extent takes two reads, so beyond this number, a sample stands for all. */
const MAX_MEASURED_EXTENTS = 1_000;

/** An inode, directory entry, extent or extended attribute. */
export interface ChangedItem {
  readonly table: Table;
  readonly key: number;
  readonly before: StampedItem | undefined;
  readonly after: StampedItem | undefined;
}

export async function* listChangedShards(source: SnapshotSource, since: Snapshot) {
  for await (const [shard, { stamp }] of scanTable(source, CHANGED_SHARD_TABLE))
    if (stamp > since.id) yield shard;
}

/** Estimates an upper bound of the part of the snapshots' `retainedBytes` that `kept` does not use. */
export async function measureReleased(
  source: SnapshotSource,
  kept: readonly Snapshot[],
  retainedBytes: number,
  signal?: AbortSignal,
) {
  if (kept.length === 0) return retainedBytes;
  const sample = new StrideSample<{ ino: number; key: number; end: number }>(MAX_MEASURED_EXTENTS);
  for await (const [shard] of scanTable(source, CHANGED_SHARD_TABLE))
    for await (const [end, { table, key, endedStamp }] of scanTable(source, changeTable(shard))) {
      signal?.throwIfAborted();
      if (endedStamp === undefined || kindOf(table) !== "extents") continue;
      const ino = inoOf(table, key);
      if (kept.some((each) => contains(each, ino, { stamp: endedStamp }, end))) continue;
      sample.add({ ino, key, end });
    }
  let bytes = 0;
  for (const { ino, key, end } of sample.items) {
    signal?.throwIfAborted();
    bytes += ((await measureVersion(source, ino, key, end)) * sample.count) / sample.items.length;
  }
  return Math.min(Math.round(bytes), retainedBytes);
}

async function measureVersion(source: SnapshotSource, ino: number, index: number, end: number) {
  const read = async <Item extends object>(table: Table<Item>) =>
    (await source.readPage(table, index, index + 1)).items[0] as Item | undefined;
  const [current, old] = await Promise.all([
    read(extentTable(ino)),
    read(versionTable(extentTable(ino))),
  ]);
  // A direct source can list a version twice.
  const versions = [...new Map(old?.versions.map((each) => [each.end, each])).values()];
  versions.sort((left, right) => left.end - right.end);
  return (
    measureExtentVersions(versions, current)[versions.findIndex((each) => each.end === end)] ?? 0
  );
}

/**
 * Yields each item that was added, replaced or removed between two snapshots once. It omits the items
 * of newer inodes, which are reachable from the added entries. The results are valid only if the
 * generator ends without an error.
 */
export async function* listChangedItems(
  older: SnapshotView,
  newer: SnapshotView,
): AsyncGenerator<ChangedItem> {
  const { source } = newer;
  const { id, nextIno } = older.snapshot;
  for (const { name, isIncomplete } of [older.snapshot, newer.snapshot])
    if (isIncomplete) throw new DamageError(`snapshot ${name} has lost files`);
  for await (const shard of listChangedShards(source, older.snapshot)) {
    const changes = scanTable(source, changeTable(shard), id, newer.snapshot.id);
    for await (const [stamp, { table, key, endedStamp }] of changes) {
      if (inoOf(table, key) >= nextIno || (endedStamp ?? 0) > id) continue;
      const readFrom = ({ tables }: SnapshotView) =>
        tables.transact((transaction) => transaction.get<StampedItem>(table, key));
      const after = await readFrom(newer);
      const isFinal = endedStamp === undefined ? after?.stamp === stamp : after === undefined;
      if (!isFinal) continue;
      const before = await readFrom(older);
      if ([before, after].some((item) => (item as Partial<Inode> | undefined)?.hasLostEntries))
        throw new DamageError(`directory ${key} has lost entries`);
      yield { table, key, before, after };
    }
  }
  await Promise.all([older.confirm(), newer.confirm()]);
}
