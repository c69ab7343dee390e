import { Level } from "level";
import { expect, onTestFinished, test, vi } from "vitest";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

test("a scan's last page, which the binding retains, has one entry", async () => {
  const store = await openLevelStore({ directory: temporaryDirectory(), create: true });
  const keys = Array.from({ length: 100 }, (_, at) => Uint8Array.of(at));
  const writes = keys.map((key) => ({ type: "put", key, value: key }) as const);
  await store.batch(writes, { durable: false });
  const createIterator = vi.spyOn(Level.prototype, "iterator");
  onTestFinished(() => createIterator.mockRestore());
  const scan = store.iterate({});
  const readPage = vi.spyOn(createIterator.mock.results[0]?.value, "nextv");
  await scan.next();
  await scan.return?.();
  await store.close();
  const pages = await Promise.all(readPage.mock.results.map(({ value }) => value));
  expect(pages.map(({ length }) => length)).toEqual([100, 1]);
});
