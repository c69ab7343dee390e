import { expect, test } from "vitest";
import { PageCache, PageIndex } from "../../../fs/store/page-cache.ts";
import { PageLoader } from "../../../fs/store/page-loader.ts";
import { GARBAGE_TABLE } from "../../../fs/store/schema.ts";
import { CacheMiss } from "../../../fs/store/transaction.ts";

test("a loaded page is pinned before another transaction can evict it", async () => {
  const cache = new PageCache(0);
  const pages = new PageIndex(cache);
  let loadCount = 0;
  const loader = new PageLoader(pages, async (table, from, until) => () => {
    expect(++loadCount).toBe(1);
    pages.add(table, { from, until, keys: [], items: [], sequence: 0 });
    queueMicrotask(() => cache.evict());
  });
  const miss = new CacheMiss(GARBAGE_TABLE, 0, 1);
  const [page] = await Promise.all([loader.loadAndPin(miss), loader.loadAndPin(miss)]);
  expect(page.pinCount).toBe(2);
});
