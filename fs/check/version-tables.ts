/**
 * Reconciles the old versions of a metadata copy, and the tables that index them, so that deleting
 * the snapshots releases each version exactly once (invariant F17).
 */
import { xxh64 } from "../../cluster/wire/checksum.ts";
import {
  CHANGED_SHARD_TABLE,
  type Change,
  changeTable,
  type Extent,
  inoOf,
  kindOf,
  ownerOf,
  type StampedItem,
  shardOf,
  type Table,
  tableOf,
  VERSION_KINDS,
  type Version,
  type Versions,
  versionTable,
} from "../store/schema.ts";
import { measureVersions } from "../store/versions.ts";
import { SparseArray } from "./compact-tables.ts";
import { findSpan, type History, isEmpty } from "./history.ts";

interface VersionedMetadata {
  readonly history: History;
  readonly counters: { snapshotBytes: number };
  claimObjects(ino: number, extent: Extent, isShared: boolean): boolean;
}

function hashChange({ table, key, endedStamp }: Change): number {
  return Number(xxh64(Buffer.from(`${table}.${key}.${endedStamp}`)) >> 34n) + 1;
}

export class VersionTables {
  readonly #metadata: VersionedMetadata;
  /** A hash of each stored change, by stamp. It is negated once an item has accounted for it. */
  readonly #changes = new SparseArray(Int32Array);
  readonly #wrongShards = new Set<number>();

  constructor(metadata: VersionedMetadata) {
    this.#metadata = metadata;
  }

  /** Returns the shards that it has corrected. The current extents must have claimed their objects. */
  async reconcile(): Promise<ReadonlySet<number>> {
    const { copy, snapshots } = this.#metadata.history;
    for await (const [stamp, change] of copy.list<Change>("changes"))
      this.#changes.set(stamp, hashChange(change));
    for (const [kind, oldKind] of VERSION_KINDS) {
      for await (const [key, { versions }, table] of copy.list<Versions>(oldKind))
        this.#checkVersions(tableOf(kind, ownerOf(table)), key, versions);
      if (snapshots.length === 0) continue;
      for await (const [key, item, table] of copy.listOriginals<StampedItem>(kind))
        this.#requireCreation(table, key, item);
    }
    await this.#checkChangedShards(await this.#dropUnusedChanges());
    return this.#wrongShards;
  }

  /** Keeps the versions that snapshots contain, and at most one for each snapshot. */
  #checkVersions(table: Table, key: number, stored: readonly Version[]): void {
    const metadata = this.#metadata;
    const { copy, snapshots, listed } = metadata.history;
    const ino = inoOf(table, key);
    const current = copy.get<StampedItem>(table, key);
    const versions: Version[] = [];
    const isOverlapping = (item: StampedItem) =>
      !isEmpty(findSpan(snapshots, ino, item, versions.at(-1)?.end ?? 0));
    const objects = new Set([(current as Extent | undefined)?.object]);
    for (const version of stored) {
      const { item, end } = version;
      if (isEmpty(findSpan(listed, ino, item, end)) || isOverlapping(item)) continue;
      if (kindOf(table) === "extents") {
        const extent = item as Extent;
        if (!metadata.claimObjects(ino, extent, objects.has(extent.object))) continue;
        objects.add(extent.object);
      }
      versions.push(version);
      this.#requireCreation(table, key, item);
      this.#requireChange(end, { table, key, endedStamp: item.stamp ?? 0 });
    }
    if (versions.length < stored.length)
      this.#correct(versionTable(table), key, versions.length > 0 ? { versions } : undefined);
    // If the journal is lost during a checkpoint, a replaced item remains beside its old version.
    if (current !== undefined && isOverlapping(current)) {
      copy.setOriginal(table, key, undefined);
      this.#wrongShards.add(shardOf(table));
    }
    const original = copy.getOriginal(table, key);
    metadata.counters.snapshotBytes += measureVersions(table, original, versions);
  }

  /** A stamp outlives its change, which only the earlier snapshots of the file need. */
  #requireCreation(table: Table, key: number, { stamp = 0 }: StampedItem): void {
    if (!isEmpty(findSpan(this.#metadata.history.snapshots, inoOf(table, key), {}, stamp)))
      this.#requireChange(stamp, { table, key, endedStamp: undefined });
  }

  #requireChange(stamp: number, change: Change): void {
    const hash = hashChange(change);
    if (Math.abs(this.#changes.get(stamp)) !== hash)
      this.#correct(changeTable(shardOf(change.table)), stamp, change);
    this.#changes.set(stamp, -hash);
  }

  /** Returns the stamp of each shard's last change. */
  async #dropUnusedChanges(): Promise<Map<number, number>> {
    const { copy, listed } = this.#metadata.history;
    const lastStamps = new Map<number, number>();
    for await (const [stamp, change, table] of copy.list<Change>("changes")) {
      const earlier = findSpan(listed, inoOf(change.table, change.key), {}, stamp);
      const awaitsDeletion = change.endedStamp === undefined && !isEmpty(earlier);
      if (this.#changes.get(stamp) > 0 && !awaitsDeletion) this.#correct(table, stamp, undefined);
      else lastStamps.set(shardOf(table), Math.max(stamp, lastStamps.get(shardOf(table)) ?? 0));
    }
    return lastStamps;
  }

  async #checkChangedShards(lastStamps: ReadonlyMap<number, number>): Promise<void> {
    const { copy, snapshots, listed } = this.#metadata.history;
    const firstId = listed[0]?.id ?? Infinity;
    for await (const [shard, { stamp }] of copy.list(CHANGED_SHARD_TABLE))
      if (stamp < firstId) this.#correct(CHANGED_SHARD_TABLE, shard, undefined);
    for (const [shard, stamp] of lastStamps) {
      const previousId = snapshots.findLast(({ id }) => id < stamp)?.id ?? firstId;
      if ((copy.get(CHANGED_SHARD_TABLE, shard)?.stamp ?? 0) < previousId)
        this.#correct(CHANGED_SHARD_TABLE, shard, { stamp });
    }
  }

  #correct<Item extends object>(table: Table<Item>, key: number, item: NoInfer<Item> | undefined) {
    this.#metadata.history.copy.set(table, key, item);
    this.#wrongShards.add(shardOf(table));
  }
}
