import { expect, test, vi } from "vitest";
import { AsOfStore } from "../../../admin/repository/as-of.ts";
import { openStore } from "../backup/attack.ts";

const FLOOD_PAGES = 20_000;
const entryOf = (key: string, timeMs: number) => ({
  key,
  modified: new Date(timeMs).toISOString(),
});

/** The remote lists `flood` on each of many pages, and then one old object. */
function openFlooded(flood: readonly object[]) {
  const store = openStore({ url: "http://s3.test", accessKey: "a", secretKey: "a" }, "far/bucket");
  let page = 0;
  vi.spyOn(store, "isVersioned").mockResolvedValue(true);
  vi.spyOn(store.client, "sendForXml").mockImplementation(async () =>
    ++page <= FLOOD_PAGES ? { items: flood, next: { page } } : { items: [entryOf("a/old", 1)] },
  );
  return store;
}

test("a restore lists past any number of later objects, unlike a backup", async () => {
  const flood = [entryOf("a/locked", 3)];
  expect(await new AsOfStore(openFlooded(flood), 2).list("a/")).toMatchObject([{ name: "old" }]);
  await expect(openFlooded(flood).list("a/")).rejects.toMatchObject({ code: "FAILED" });
});

test("a restore gives up on a listing of empty pages", async () => {
  await expect(new AsOfStore(openFlooded([]), 2).list("a/")).rejects.toMatchObject({
    code: "FAILED",
  });
});
