/**
 * The metadata cache. A page holds all items in one key range of a table, so it also answers
 * lookups of absent keys. Pages exist only in memory, and evicting one never requires a write.
 */
import { partitionPoint } from "../../cluster/base/ordered-map.ts";
import { END_KEY, kindOf, measureItem, type Table } from "./schema.ts";

const MAX_CACHE_BYTES = 96 << 20;
/** Eviction stops at this fraction of the limit, so that it runs rarely. */
const LOW_WATER_RATIO = 0.95;
const PAGE_OVERHEAD_BYTES = 400;
/** Larger pages are split, which bounds the memory that a transaction pins for each item. */
const MAX_PAGE_BYTES = 32 << 10;

export interface PageContents {
  readonly from: number;
  until: number;
  /** In ascending order. */
  readonly keys: number[];
  readonly items: object[];
  /** The page's contents are durable once the journal record with this number is. */
  sequence: number;
}

export interface Page extends PageContents {
  readonly table: Table;
  /** The number of waiting transactions that need the page. */
  pinCount: number;
  wasUsed: boolean;
  bytes: number;
}

/** Bounds the pages of all file systems in a process, by second-chance eviction. */
export class PageCache {
  readonly #maxBytes: number;
  /** Oldest first. */
  readonly pages = new Map<Page, PageIndex>();
  usedBytes = 0;

  constructor(maxBytes = MAX_CACHE_BYTES) {
    this.#maxBytes = maxBytes;
  }

  evict(): void {
    if (this.usedBytes <= this.#maxBytes) return;
    for (const [page, index] of this.pages) {
      if (this.usedBytes <= this.#maxBytes * LOW_WATER_RATIO) return;
      if (page.wasUsed) {
        page.wasUsed = false;
        this.pages.delete(page);
        this.pages.set(page, index);
      } else if (page.pinCount === 0) index.remove(page);
    }
  }
}

/** The cached pages of one file system. */
export class PageIndex {
  readonly #cache: PageCache;
  /** The pages of each table are sorted and do not overlap. */
  readonly #tables = new Map<Table, Page[]>();

  constructor(cache: PageCache) {
    this.#cache = cache;
  }

  hasPages(table: Table): boolean {
    return this.#tables.has(table);
  }

  find(table: Table, key: number): Page | undefined {
    const pages = this.#tables.get(table);
    const page = pages?.[findPagePosition(pages, key)];
    return page !== undefined && page.from <= key ? page : undefined;
  }

  /** Returns the uncached range around a key that is in no page. */
  findGap(table: Table, key: number): { from: number; until: number } {
    const pages = this.#tables.get(table) ?? [];
    const position = findPagePosition(pages, key);
    return { from: pages[position - 1]?.until ?? 0, until: pages[position]?.from ?? END_KEY };
  }

  /** Cuts a page off where the next cached one starts. Returns false if its own start is cached. */
  fitIntoGap(table: Table, page: PageContents): boolean {
    if (this.find(table, page.from) !== undefined) return false;
    page.until = Math.min(page.until, this.findGap(table, page.from).until);
    page.keys.length = findKeyPosition(page.keys, page.until);
    page.items.length = page.keys.length;
    return true;
  }

  /** The page must lie within a gap. */
  add(table: Table, { from, until, keys, items, sequence }: PageContents): void {
    const page = {
      table,
      from,
      until,
      keys,
      items,
      sequence,
      pinCount: 0,
      wasUsed: true,
      bytes: 0,
    };
    const pages = this.#tables.get(table);
    if (pages === undefined) this.#tables.set(table, [page]);
    else pages.splice(findPagePosition(pages, from), 0, page);
    this.#cache.pages.set(page, this);
    this.#resize(page, PAGE_OVERHEAD_BYTES + measureItems(items));
  }

  remove(page: Page): void {
    const pages = this.#tables.get(page.table) ?? [];
    pages.splice(findPagePosition(pages, page.from), 1);
    if (pages.length === 0) this.#tables.delete(page.table);
    this.#cache.pages.delete(page);
    this.#cache.usedBytes -= page.bytes;
  }

  clear(): void {
    for (const page of [...this.#tables.values()].flat().reverse()) this.remove(page);
  }

  /** Sets or deletes an item, if its page is cached. */
  update(table: Table, key: number, item: object | undefined, sequence: number): void {
    const page = this.find(table, key);
    if (page === undefined) return;
    page.sequence = sequence;
    const previous = setItem(page, key, item);
    this.#resize(page, (item ? measureItem(item) : 0) - (previous ? measureItem(previous) : 0));
    if (page.keys.length === 0) this.#mergeEmpty(page);
  }

  #resize(page: Page, addedBytes: number): void {
    page.bytes += addedBytes;
    this.#cache.usedBytes += addedBytes;
    if (page.bytes > MAX_PAGE_BYTES && page.keys.length > 1) this.#split(page);
  }

  #split(page: Page): void {
    const { table, until, sequence } = page;
    const middle = page.keys.length >> 1;
    const keys = page.keys.splice(middle);
    const items = page.items.splice(middle);
    const from = keys[0] as number;
    page.until = from;
    this.#resize(page, -measureItems(items));
    this.add(table, { from, until, keys, items, sequence });
  }

  #mergeEmpty(page: Page): void {
    const { table, from, until, sequence } = page;
    const previous = this.find(table, from - 1);
    // An empty extent table usually belongs to a removed file, and is not read again.
    if (previous !== undefined || kindOf(table) === "extents") this.remove(page);
    if (previous !== undefined) Object.assign(previous, { until, sequence });
  }
}

export function emptyPage(from: number, until: number): PageContents {
  return { from, until, keys: [], items: [], sequence: 0 };
}

/** Sets or deletes an item, and returns the item that it replaces. */
export function setItem({ keys, items }: PageContents, key: number, item: object | undefined) {
  const position = findKeyPosition(keys, key);
  const previous = keys[position] === key ? items[position] : undefined;
  if (item !== undefined && previous !== undefined) items[position] = item;
  else if (item !== undefined) {
    keys.splice(position, 0, key);
    items.splice(position, 0, item);
  } else if (previous !== undefined) {
    keys.splice(position, 1);
    items.splice(position, 1);
  }
  return previous;
}

/** Returns the position of the first key that is at least `key`. */
export function findKeyPosition(keys: readonly number[], key: number): number {
  return partitionPoint(keys, (each) => each < key);
}

/** Returns the position of the first page that ends after `key`. */
function findPagePosition(pages: readonly Page[], key: number): number {
  return partitionPoint(pages, ({ until }) => until <= key);
}

function measureItems(items: readonly object[]): number {
  return items.reduce((sum: number, item) => sum + measureItem(item), 0);
}
