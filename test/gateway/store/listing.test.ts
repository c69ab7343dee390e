import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { collectPages } from "../../../gateway/store/listing.ts";

interface Page {
  readonly items: readonly { readonly type: string; readonly prefix?: string }[];
  readonly end?: Uint8Array;
  readonly to?: Uint8Array;
}

const item = (type: string) => ({ type });

/** Serves `pages` in order and records the position and limit of each fetch. */
async function collect(limit: number, ...pages: readonly Page[]) {
  const fetches: [string, number][] = [];
  const { items, isComplete } = await collectPages<Page["items"][number]>(
    { id: "b" },
    {
      from: utf8("a"),
      prefix: "",
      delimiter: "/",
      limit,
      fetchPage: async (position, page) => {
        fetches.push([Buffer.from(position).toString(), page.limit]);
        return pages[fetches.length - 1] ?? { items: [] };
      },
    },
  );
  return { found: items.map(({ type }) => type), isComplete, fetches };
}

test("fills a page from following shards and stops at the limit", async () => {
  const first = { items: [item("1")], to: utf8("m") };
  const second = { items: [item("2"), item("3")], end: utf8("n"), to: utf8("t") };
  expect(await collect(3, first, second, { items: [item("4")] })).toEqual({
    found: ["1", "2", "3"],
    isComplete: false,
    fetches: [
      ["a", 3],
      ["m", 2],
    ],
  });
});

test("probes the next shards when a full page ends at a shard boundary", async () => {
  const full = { items: [item("1")], to: utf8("m") };
  const more = await collect(1, full, { items: [], end: utf8("m") });
  expect([more.found, more.isComplete, more.fetches[1]]).toEqual([["1"], false, ["m", 0]]);
  const last = await collect(1, full, { items: [], to: utf8("t") }, { items: [] });
  expect([last.isComplete, last.fetches.length]).toEqual([true, 3]);
});

test("skips the rest of a common prefix that continues in the next shard", async () => {
  const group = { items: [{ type: "group", prefix: "m/" }], to: utf8("m/5") };
  const { fetches } = await collect(5, group, { items: [] });
  // "0" is the character after "/".
  expect(fetches[1]?.[0]).toBe("m0");
});

test("a limit of 0 fetches nothing", async () => {
  expect(await collect(0)).toEqual({ found: [], isComplete: true, fetches: [] });
});
