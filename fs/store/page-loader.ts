/** Loads the pages that transactions miss. Concurrent misses of one range share a read. */
import type { Page, PageIndex } from "./page-cache.ts";
import type { Table } from "./schema.ts";
import type { CacheMiss } from "./transaction.ts";

/** Adds a page that starts at `from` to the index. It is called again if it adds none. */
type Load = (table: Table, from: number, until: number) => Promise<void>;

export class PageLoader {
  readonly #pages: PageIndex;
  readonly #load: Load;
  readonly #loads = new Map<string, Promise<void>>();

  constructor(pages: PageIndex, load: Load) {
    this.#pages = pages;
    this.#load = load;
  }

  async loadAndPin({ table, key, pageStart }: CacheMiss): Promise<Page> {
    // The start only advances, in case the pages before the key are evicted as they arrive.
    for (let from = pageStart; ; ) {
      const page = this.#pages.find(table, key);
      if (page !== undefined) {
        page.pinCount += 1;
        return page;
      }
      const gap = this.#pages.findGap(table, key);
      from = Math.max(from, gap.from);
      const id = `${table}.${from}`;
      if (!this.#loads.has(id)) {
        const forget = () => this.#loads.delete(id);
        this.#loads.set(id, this.#load(table, from, gap.until).finally(forget));
      }
      await this.#loads.get(id);
    }
  }
}
