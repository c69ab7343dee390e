/** Loads the pages that transactions miss. Concurrent misses of one range share a read. */
import type { Page, PageIndex } from "./page-cache.ts";
import type { Table } from "./schema.ts";
import type { CacheMiss } from "./transaction.ts";

/** Reads a page that starts at `from`. The result adds it to the index, unless it is outdated. */
type Load = (table: Table, from: number, until: number) => Promise<() => void>;

export class PageLoader {
  readonly #pages: PageIndex;
  readonly #load: Load;
  readonly #loads = new Map<string, Promise<unknown>>();

  constructor(pages: PageIndex, load: Load) {
    this.#pages = pages;
    this.#load = load;
  }

  async loadAndPin({ table, key, pageStart }: CacheMiss): Promise<Page> {
    // The start only advances, in case the pages before the key are evicted as they arrive.
    for (let from = pageStart; ;) {
      const page = this.#pages.find(table, key);
      if (page !== undefined) {
        page.pinCount += 1;
        return page;
      }
      const gap = this.#pages.findGap(table, key);
      from = Math.max(from, gap.from);
      const id = `${table}.${from}`;
      if (this.#loads.has(id)) await this.#loads.get(id);
      else {
        const load = this.#load(table, from, gap.until).finally(() => this.#loads.delete(id));
        this.#loads.set(id, load);
        // The page is added and pinned in one step, or two loads could evict each other forever.
        const addPage = await load;
        addPage();
      }
    }
  }
}
