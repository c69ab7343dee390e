/**
 * A consistent copy of metadata that a server may be changing.
 *
 * A stored item differs from its value at a checkpoint only if a later journal record has changed
 * it (invariant F1). The shards can therefore be read at any time, provided that all records since
 * that checkpoint are applied on top.
 */

import { isUnavailable } from "../../client/damage.ts";
import { EMPTY_BYTES, successorOf } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { FileError } from "../store/errors.ts";
import {
  type ItemChange,
  type JournalHead,
  journalDamage,
  readHead,
  readRecords,
} from "../store/journal.ts";
import { readRange, type StoreClient } from "../store/objects.ts";
import {
  type Counters,
  codecOf,
  decodeKey,
  encodeKey,
  type Inode,
  inodeTable,
  kindOf,
  type Layout,
  shardAddress,
  shardOf,
  type Table,
  type TableKind,
} from "../store/schema.ts";

const MAX_ATTEMPTS = 10;
const ITEMS_PER_READ = 2_000;
const KEY_SIZE = 16;

/** Why an object cannot be read. An unfound object cannot be written either. */
export type Fault = "missing" | "unfound" | "unavailable";

/** Rethrows an error that does not concern the object that was read. */
export function classifyFault(error: unknown): Fault {
  if (isUnavailable(error)) return "unavailable";
  if (error instanceof FileError) return "unfound";
  throw error;
}

/** The server has trimmed journal records that the snapshot still needed. */
class JournalGap extends Error {}

/** Runs `read` on an empty snapshot, and starts over if the snapshot falls behind the journal. */
export async function withSnapshot<T>(
  client: StoreClient,
  layout: Layout,
  read: (snapshot: MetadataSnapshot) => Promise<T>,
): Promise<T> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    try {
      return await read(new MetadataSnapshot(client, layout, await readHead(client, layout)));
    } catch (error) {
      if (!(error instanceof JournalGap)) throw error;
    }
  }
  throw new ClusterError(
    "OVERLOADED",
    `the check fell behind the journal ${MAX_ATTEMPTS} times; retry when the file system is less busy`,
  );
}

/** The items and counters are consistent after each `catchUp`. */
export class MetadataSnapshot {
  /** The stored items that do not decode. The snapshot treats them as deleted. */
  readonly corruptItems: Pick<ItemChange, "table" | "key">[] = [];
  counters: Counters;
  readonly #client: StoreClient;
  readonly #layout: Layout;
  /** An item that the journal has deleted is undefined, so that loading a shard cannot restore it. */
  readonly #tables = new Map<Table, Map<number, object | undefined>>();
  /** The keys of the items that may differ from the shards. */
  readonly #changed = new Map<Table, Set<number>>();
  readonly #changedInodes = new Set<number>();
  #sequence: number;

  constructor(client: StoreClient, layout: Layout, { checkpoint, counters }: JournalHead) {
    this.#client = client;
    this.#layout = layout;
    this.#sequence = checkpoint;
    this.counters = counters;
  }

  /** The last journal record that has been applied. */
  get sequence(): number {
    return this.#sequence;
  }

  /** Returns the same object until a journal record replaces the item. */
  get<Item extends object>(table: Table<Item>, key: number): Item | undefined {
    return this.#tables.get(table)?.get(key) as Item | undefined;
  }

  /** Changes only this copy. Undefined deletes the item. */
  set<Item extends object>(table: Table<Item>, key: number, item: NoInfer<Item> | undefined): void {
    this.#openTable(table).set(key, item);
    this.#changed.set(table, (this.#changed.get(table) ?? new Set<number>()).add(key));
  }

  *listChanges(): Generator<ItemChange> {
    for (const [table, keys] of this.#changed)
      for (const key of keys) yield { table, key, item: this.get(table, key) };
  }

  findInode(ino: number): Inode | undefined {
    return this.get(inodeTable(ino), ino);
  }

  putInode(inode: Inode): void {
    this.set(inodeTable(inode.ino), inode.ino, inode);
    this.#changedInodes.add(inode.ino);
  }

  /** Updates the times of the inodes passed to `putInode`, so that clients drop their caches. */
  touchChangedInodes(nowNs: bigint): void {
    for (const ino of this.#changedInodes) {
      const inode = this.findInode(ino) as Inode;
      const mtimeNs = inode.type === "directory" ? nowNs : inode.mtimeNs;
      this.putInode({ ...inode, mtimeNs, ctimeNs: nowNs });
    }
  }

  *listInodes(): Generator<Inode> {
    for (const table of this.listTables<Inode>("inodes"))
      for (const [, inode] of this.listItems(table)) yield inode;
  }

  /** Yields the tables of a kind that have items. */
  *listTables<Item extends object>(kind: TableKind): Generator<Table<Item>> {
    for (const table of this.#tables.keys())
      if (kindOf(table) === kind && !this.listItems(table).next().done) yield table as Table<Item>;
  }

  /** Yields keys and items in no particular order. */
  *listItems<Item extends object>(table: Table<Item>): Generator<[number, Item]> {
    for (const entry of this.#tables.get(table) ?? [])
      if (entry[1] !== undefined) yield entry as [number, Item];
  }

  /** Loads all items of a shard, or returns why it cannot. Waits for `onPage` after each page. */
  async loadShard(
    shard: number,
    onPage: (itemCount: number) => unknown,
  ): Promise<Fault | undefined> {
    for (let from: Uint8Array = EMPTY_BYTES; ; ) {
      const page = await this.#load(shard, { from });
      if (typeof page === "string") return page;
      await onPage(page.entries.length);
      if (page.isComplete) return undefined;
      from = successorOf((page.entries.at(-1) as OmapEntry).key);
    }
  }

  async loadItem(table: Table, key: number): Promise<void> {
    await this.#load(shardOf(table), {
      from: encodeKey(table, key),
      until: encodeKey(table, key + 1),
    });
  }

  /** Applies the journal up to its current head. */
  async catchUp(): Promise<void> {
    const head = await readHead(this.#client, this.#layout);
    const after = this.#sequence;
    const missingCount = await this.applyRecords(head);
    if (missingCount === 0) return;
    const { checkpoint } = await readHead(this.#client, this.#layout);
    throw checkpoint > after ? new JournalGap() : journalDamage(`lacks ${missingCount} records`);
  }

  /** Applies the readable records up to `head`, and returns the number of the others. */
  async applyRecords(head: JournalHead): Promise<number> {
    let missingCount = head.sequence - this.#sequence;
    for await (const { changes } of readRecords(this.#client, this.#layout, this.#sequence, head)) {
      for (const { table, key, item } of changes) this.set(table, key, item);
      missingCount -= 1;
    }
    this.#sequence = head.sequence;
    this.counters = head.counters;
    return missingCount;
  }

  async #load(shard: number, range: { from: Uint8Array; until?: Uint8Array }) {
    const address = shardAddress(this.#layout, shard);
    const page = await readRange(this.#client, address, { limit: ITEMS_PER_READ, ...range }).catch(
      classifyFault,
    );
    if (typeof page === "object") for (const entry of page.entries) this.#addItem(shard, entry);
    return page ?? "missing";
  }

  /** Ignores a key that belongs to no table of this shard, because no server looks it up. */
  #addItem(shard: number, entry: OmapEntry): void {
    if (entry.key.byteLength !== KEY_SIZE) return;
    const { prefix, key } = decodeKey(entry.key);
    const table = prefix as Table;
    if (kindOf(table) === undefined || shardOf(table) !== shard) return;
    const items = this.#openTable(table);
    if (items.has(key)) return;
    const item = tryDecode(codecOf(table), entry.value);
    if (item !== undefined && (kindOf(table) !== "inodes" || (item as Inode).ino === key))
      items.set(key, item);
    else {
      this.corruptItems.push({ table, key });
      this.set(table, key, undefined);
    }
  }

  #openTable(table: Table) {
    const items = this.#tables.get(table) ?? new Map<number, object | undefined>();
    this.#tables.set(table, items);
    return items;
  }
}
