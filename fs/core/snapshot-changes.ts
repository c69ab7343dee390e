/** Compares two snapshots by reading the change tables. */
import { DamageError } from "../store/errors.ts";
import {
  CHANGED_SHARD_TABLE,
  changeTable,
  type Inode,
  inoOf,
  type Snapshot,
  type StampedItem,
  type Table,
} from "../store/schema.ts";
import { type SnapshotSource, scanTable } from "./snapshot-source.ts";
import type { SnapshotView } from "./snapshot-view.ts";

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
