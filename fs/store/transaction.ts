/**
 * A metadata transaction. Its body is synchronous, so transactions are serializable without locks.
 * Reading an uncached item throws a CacheMiss; the store then loads the item and runs the body
 * again.
 */
import type { ItemChange } from "./journal.ts";
import { findKeyPosition, type Page, type PageIndex } from "./page-cache.ts";
import type { Reply } from "./reply-cache.ts";
import { type Counters, END_KEY, INODES_PER_TABLE, type Table } from "./schema.ts";

/** Not an Error, because capturing a stack trace would cost more than the transaction. */
export class CacheMiss {
  readonly table: Table;
  readonly key: number;
  /** The key at which loading should start. */
  readonly pageStart: number;

  constructor(table: Table, key: number, alignment: number) {
    this.table = table;
    this.key = key;
    this.pageStart = key - (key % alignment);
  }
}

export interface ScanOptions {
  readonly from?: number;
  readonly until?: number;
  readonly limit: number;
  /** A cache miss loads from a multiple of this key, so that neighbouring lookups share a page. */
  readonly alignment?: number;
}

/** A place in a file, which an extent shares with its old versions. */
export interface ExtentKey {
  readonly ino: number;
  readonly index: number;
}

export class MetadataTransaction {
  readonly changes: ItemChange[] = [];
  readonly replies: Reply[] = [];
  /** The extents that this transaction may have made worth converting, and how much each has grown. */
  readonly convertibleExtents: (ExtentKey & { readonly addedBytes: number })[] = [];
  readonly counters: { -readonly [Name in keyof Counters]: Counters[Name] };
  /** The last journal record on which the items that were read may depend. */
  readSequence = 0;
  /** Set if the changes only move data, so that snapshots need no old versions (invariant F28). */
  keepsStamps = false;
  /** Called when the changes take effect in memory, before they are durable. */
  onCommit: (() => void) | undefined;
  readonly #pages: PageIndex;

  constructor(pages: PageIndex, counters: Counters) {
    this.#pages = pages;
    this.counters = { ...counters };
  }

  /** Sees this transaction's own changes. */
  get<Item extends object>(table: Table<Item>, key: number): Item | undefined {
    const own = this.changes.findLast((change) => change.table === table && change.key === key);
    return own === undefined ? this.getOriginal(table, key) : (own.item as Item | undefined);
  }

  /** Does not see this transaction's own changes. */
  getOriginal<Item extends object>(table: Table<Item>, key: number): Item | undefined {
    const { keys, items } = this.#readPage(table, key, INODES_PER_TABLE);
    const position = findKeyPosition(keys, key);
    return keys[position] === key ? (items[position] as Item) : undefined;
  }

  /** Returns items in key order. Does not see this transaction's own changes. */
  scan<Item extends object>(
    table: Table<Item>,
    { from = 0, until = END_KEY, limit, alignment = 1 }: ScanOptions,
  ): { key: number; item: Item }[] {
    const found: { key: number; item: Item }[] = [];
    for (let next = from; next < until && found.length < limit;) {
      const { keys, items, until: pageEnd } = this.#readPage(table, next, alignment);
      for (let position = findKeyPosition(keys, next); position < keys.length; position++) {
        const key = keys[position] as number;
        if (key >= until || found.length === limit) break;
        found.push({ key, item: items[position] as Item });
      }
      next = pageEnd;
    }
    return found;
  }

  put<Item extends object>(table: Table<Item>, key: number, item: NoInfer<Item>): void {
    this.changes.push({ table, key, item });
  }

  delete(table: Table, key: number): void {
    this.changes.push({ table, key, item: undefined });
  }

  /**
   * Lets the result return once the journal record `sequence` is durable, whatever has been read so
   * far. The result must reveal nothing that depends on a later record (invariant F1).
   */
  dependOnlyOn(sequence: number): void {
    this.readSequence = sequence;
  }

  /** Avoids loading a table that is empty according to items that this transaction has read. */
  assumeEmpty(table: Table): void {
    if (this.#pages.hasPages(table)) return;
    const sequence = this.readSequence;
    this.#pages.add(table, { from: 0, until: END_KEY, keys: [], items: [], sequence });
  }

  #readPage(table: Table, key: number, alignment: number): Page {
    const page = this.#pages.find(table, key);
    if (page === undefined) throw new CacheMiss(table, key, alignment);
    page.wasUsed = true;
    this.readSequence = Math.max(this.readSequence, page.sequence);
    return page;
  }
}
