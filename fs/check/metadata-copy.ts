/**
 * A consistent copy of metadata that a server may be changing.
 *
 * A stored item differs from its value at a checkpoint only if a later journal record has changed
 * it (invariant F1). The shards can therefore be read at any time, provided that all records since
 * that checkpoint are applied on top. The shards' items are kept compressed, and only changed items
 * are kept decoded.
 */

import { type CheckContext, isUnavailable } from "../../client/damage.ts";
import { EMPTY_BYTES, successorOf } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { decode, tryDecode } from "../../cluster/wire/codec.ts";
import { touchInode } from "../core/inodes.ts";
import { FileError } from "../store/errors.ts";
import {
  type ItemChange,
  type JournalHead,
  journalDamage,
  readHead,
  readRecords,
} from "../store/journal.ts";
import { readRange } from "../store/objects.ts";
import {
  type Counters,
  codecOf,
  decodeKey,
  encodeKey,
  type Inode,
  inodeTable,
  kindOf,
  type Layout,
  type SnapshotList,
  type StampedItem,
  shardAddress,
  shardOf,
  type Table,
  type TableKind,
  type Versions,
} from "../store/schema.ts";
import { type DirtyItems, markDirty } from "../store/shards.ts";
import { CompressedItems, type EncodedItem } from "./compact-tables.ts";

const MAX_ATTEMPTS = 10;
const ITEMS_PER_READ = 2_000;
const ITEMS_PER_TURN = 1_024;
const KEY_SIZE = 16;

/** Why an object cannot be read. An unfound object cannot be written either. */
export type Fault = "missing" | "unfound" | "unavailable";

/** Rethrows an error that does not concern the object that was read. */
export function classifyFault(error: unknown): Fault {
  if (isUnavailable(error)) return "unavailable";
  if (error instanceof FileError) return "unfound";
  throw error;
}

/** The server has trimmed journal records that the copy still needed. */
class JournalGap extends Error {}

/** Runs `read` on an empty copy, and starts over if the copy falls behind the journal. */
export async function withMetadataCopy<T>(
  context: CheckContext,
  layout: Layout,
  read: (copy: MetadataCopy) => Promise<T>,
): Promise<T> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    try {
      const head = await readHead(context.client, layout);
      return await read(new MetadataCopy(context, layout, head));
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
export class MetadataCopy {
  /** The stored items that do not decode. The copy treats them as deleted. */
  readonly corruptItems: Pick<ItemChange, "table" | "key">[] = [];
  /** The items that a repair replaces in the current tree, as snapshots must still see them. */
  readonly originals: DirtyItems = new Map();
  counters: Counters;
  /** The highest stamp in the shards. */
  lastStamp = -1;
  readonly #context: CheckContext;
  readonly #layout: Layout;
  readonly #stored = new Map<TableKind | undefined, CompressedItems>();
  /** The items that may differ from the shards, and hide the stored ones. Undefined is a deletion. */
  readonly #changed = new Map<Table, Map<number, object | undefined>>();
  readonly #changedInodes = new Set<number>();
  #sequence: number;
  #listedCount = 0;

  constructor(context: CheckContext, layout: Layout, { checkpoint, counters }: JournalHead) {
    this.#context = context;
    this.#layout = layout;
    this.#sequence = checkpoint;
    this.counters = counters;
  }

  /** The last journal record that has been applied. */
  get sequence(): number {
    return this.#sequence;
  }

  get<Item extends object>(table: Table<Item>, key: number): Item | undefined {
    const changed = this.#changed.get(table);
    return changed?.has(key) ? (changed.get(key) as Item | undefined) : this.getStored(table, key);
  }

  getOriginal<Item extends object>(table: Table<Item>, key: number): Item | undefined {
    const original = this.originals.get(table)?.get(key);
    return original ? (original.item as Item | undefined) : this.get(table, key);
  }

  /** Returns the item as it was in its shard. */
  getStored<Item extends object>(table: Table<Item>, key: number): Item | undefined {
    const stored = this.#stored.get(kindOf(table))?.scan(table, key).next().value;
    if (stored?.table !== table || stored.key !== key) return undefined;
    return decode(codecOf(table), stored.value) as Item;
  }

  /** Changes only this copy. Undefined deletes the item. */
  set<Item extends object>(table: Table<Item>, key: number, item: NoInfer<Item> | undefined): void {
    this.#changed.set(table, (this.#changed.get(table) ?? new Map()).set(key, item));
  }

  /** Like `set`, but snapshots keep the previous item (invariant F21). */
  edit<Item extends object>(
    table: Table<Item>,
    key: number,
    item: NoInfer<Item> | undefined,
  ): void {
    this.setOriginal(table, key, this.getOriginal(table, key));
    this.set(table, key, item);
  }

  /** Changes a current item only for the snapshots. */
  setOriginal(table: Table, key: number, item: object | undefined): void {
    markDirty(this.originals, { table, key, item });
  }

  *listChanges(): Generator<ItemChange> {
    for (const [table, items] of this.#changed)
      for (const [key, item] of items) yield { table, key, item };
  }

  findInode(ino: number): Inode | undefined {
    return this.get(inodeTable(ino), ino);
  }

  putInode(inode: Inode): void {
    this.edit(inodeTable(inode.ino), inode.ino, inode);
    this.#changedInodes.add(inode.ino);
  }

  /** Updates the times of the inodes passed to `putInode`, so that clients drop their caches. */
  touchChangedInodes(nowNs: bigint): void {
    for (const ino of this.#changedInodes) {
      const inode = this.findInode(ino) as Inode;
      const mtimeNs = inode.type === "directory" ? nowNs : inode.mtimeNs;
      this.putInode(touchInode(inode, { mtimeNs }, nowNs));
    }
  }

  /**
   * Yields the items of a table, or of all tables of a kind, in no particular order. Of these items,
   * the caller may change only the current one.
   */
  async *list<Item extends object>(
    scope: Table<Item> | TableKind,
  ): AsyncGenerator<[key: number, item: Item, table: Table<Item>]> {
    const [kind, only] = typeof scope === "string" ? [scope] : [kindOf(scope), scope];
    for (const table of only === undefined ? this.#changed.keys() : [only]) {
      for (const [key, item] of (kindOf(table) === kind && this.#changed.get(table)) || []) {
        if (++this.#listedCount % ITEMS_PER_TURN === 0) await this.#context.yieldTurn();
        if (item !== undefined) yield [key, item as Item, table as Table<Item>];
      }
    }
    for (const stored of this.#stored.get(kind)?.scan(only ?? 0, 0) ?? []) {
      const table = stored.table as Table<Item>;
      if (++this.#listedCount % ITEMS_PER_TURN === 0) await this.#context.yieldTurn();
      if (only !== undefined && table !== only) return;
      if (!this.#changed.get(table)?.has(stored.key))
        yield [stored.key, decode(codecOf(table), stored.value) as Item, table];
    }
  }

  /** Like `list`, but as snapshots see the items. Omits those that `edit` has deleted. */
  async *listOriginals<Item extends object>(scope: Table<Item> | TableKind) {
    for await (const [key, current, table] of this.list(scope)) {
      const { item } = this.originals.get(table)?.get(key) ?? { item: current };
      if (item !== undefined) yield [key, item as Item, table] as const;
    }
  }

  /**
   * Loads all items of a shard, or returns why it cannot. Waits for `onPage` after each page. Shards
   * must be loaded in ascending order.
   */
  async loadShard(
    shard: number,
    onPage: (itemCount: number) => unknown,
  ): Promise<Fault | undefined> {
    for (let from: Uint8Array = EMPTY_BYTES; ;) {
      const page = await this.#load(shard, { from });
      if (typeof page === "string") return page;
      for (const kind of new Set(page.items.map(({ table }) => kindOf(table)))) {
        const stored = this.#stored.get(kind) ?? new CompressedItems();
        stored.append(page.items.filter(({ table }) => kindOf(table) === kind));
        this.#stored.set(kind, stored);
      }
      await onPage(page.entries.length);
      if (page.isComplete) return undefined;
      from = successorOf((page.entries.at(-1) as OmapEntry).key);
    }
  }

  /** Afterwards, `get` returns the same object until a journal record replaces the item. */
  async loadItem(table: Table, key: number): Promise<void> {
    const range = { from: encodeKey(table, key), until: encodeKey(table, key + 1) };
    const page = await this.#load(shardOf(table), range);
    for (const { value } of typeof page === "string" ? [] : page.items)
      this.set(table, key, decode(codecOf(table), value));
  }

  /** Applies the journal up to its current head. */
  async catchUp(): Promise<void> {
    const head = await readHead(this.#context.client, this.#layout);
    const after = this.#sequence;
    const missingCount = await this.applyRecords(head);
    if (missingCount === 0) return;
    const { checkpoint } = await readHead(this.#context.client, this.#layout);
    throw checkpoint > after ? new JournalGap() : journalDamage(`lacks ${missingCount} records`);
  }

  /** Applies the readable records up to `head`, and returns the number of the others. */
  async applyRecords(head: JournalHead): Promise<number> {
    let missingCount = head.sequence - this.#sequence;
    const { client } = this.#context;
    for await (const { changes } of readRecords(client, this.#layout, this.#sequence, head)) {
      for (const { table, key, item } of changes) this.set(table, key, item);
      missingCount -= 1;
    }
    this.#sequence = head.sequence;
    this.counters = head.counters;
    return missingCount;
  }

  async #load(shard: number, range: { from: Uint8Array; until?: Uint8Array }) {
    const address = shardAddress(this.#layout, shard);
    const page = await readRange(this.#context.client, address, {
      limit: ITEMS_PER_READ,
      ...range,
    }).catch(classifyFault);
    if (typeof page !== "object") return page ?? "missing";
    return { items: page.entries.flatMap((entry) => this.#verify(shard, entry) ?? []), ...page };
  }

  /** Ignores a key that belongs to no table of this shard, because no server looks it up. */
  #verify(shard: number, entry: OmapEntry): (EncodedItem & { table: Table }) | undefined {
    if (entry.key.byteLength !== KEY_SIZE) return;
    const { prefix, key } = decodeKey(entry.key);
    const table = prefix as Table;
    if (kindOf(table) === undefined || shardOf(table) !== shard) return;
    const isInode = kindOf(table) === "inodes";
    if (isInode && table !== inodeTable(key)) return;
    const item = tryDecode(codecOf(table), entry.value);
    if (item !== undefined && (!isInode || (item as Inode).ino === key)) {
      this.lastStamp = Math.max(this.lastStamp, findLastStamp(table, key, item));
      return { table, key, value: entry.value };
    }
    if (this.#changed.get(table)?.has(key)) return;
    this.corruptItems.push({ table, key });
    this.set(table, key, undefined);
    return;
  }
}

function findLastStamp(
  table: Table,
  key: number,
  item: Partial<StampedItem & Versions & SnapshotList>,
) {
  const isKeyStamp = kindOf(table) === "xattrs" || kindOf(table) === "changes";
  return item.stamp ?? item.revision ?? item.versions?.at(-1)?.end ?? (isKeyStamp ? key : -1);
}
