import fc from "fast-check";
import { expect, test } from "vitest";
import { decodeUtf8, EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { ScanOptions, Write } from "../../../cluster/kv/store.ts";
import { omapKey, stripOmapPrefix } from "../../../osd/store/meta-keys.ts";
import { OmapStore, PendingOmap } from "../../../osd/store/omap-store.ts";

const NUMBER = 5;
const KEYS = ["", "a", "ab", "b", "c", "d"];
const anyKey = fc.constantFrom(...KEYS);
const anyKeys = fc.uniqueArray(anyKey);

test("reads overlay pending entries and range deletes on the stored ones", async () => {
  const anyRange = fc.record({ from: anyKey, until: fc.option(anyKey, { nil: undefined }) });
  await fc.assert(
    fc.asyncProperty(
      anyKeys,
      fc.option(anyRange, { nil: undefined }),
      fc.dictionary(anyKey, fc.boolean()),
      anyRange,
      fc.integer({ min: 1, max: 7 }),
      async (stored, removed, pending, range, limit) => {
        const meta = await openChecksummedStore(new MemoryStore(), { name: "x", remedy: "y" });
        const neighbours = [NUMBER - 1, NUMBER + 1].map((number) => omapKey(number, utf8("a")));
        const keys = [...neighbours, ...stored.map((key) => omapKey(NUMBER, utf8(key)))];
        const writes = keys.map((key): Write => ({ type: "put", key, value: utf8("disk") }));
        await meta.batch(writes, { durable: true });
        const omaps = new OmapStore(meta);
        const expected = new Map(stored.map((key) => [key, "disk"]));
        const isIn = (key: string, { from, until }: { from: string; until: string | undefined }) =>
          key >= from && (until === undefined || key < until);
        const rows = new PendingOmap();
        if (removed !== undefined) {
          const { from, until } = removed;
          rows.removeRange(
            { from: utf8(from), until: until === undefined ? until : utf8(until) },
            1,
          );
          for (const key of stored) if (isIn(key, removed)) expected.delete(key);
        }
        for (const [key, isSet] of Object.entries(pending)) {
          rows.set(utf8(key), isSet ? utf8("new") : undefined, 2);
          if (isSet) expected.set(key, "new");
          else expected.delete(key);
        }
        if (!rows.isEmpty) omaps.pending.set(NUMBER, rows);
        const { from, until } = range;
        const bounds = { from: utf8(from), until: until === undefined ? until : utf8(until) };
        const found = await omaps.getRange(NUMBER, { ...bounds, limit });
        const all = [...expected].filter(([key]) => isIn(key, range)).toSorted();
        expect(found.map(({ key, value }) => [decodeUtf8(key), decodeUtf8(value)])).toEqual(
          all.slice(0, limit),
        );
        const single = await omaps.getRows(NUMBER, KEYS.map(utf8));
        expect(single.map((value) => value && decodeUtf8(value))).toEqual(
          KEYS.map((key) => expected.get(key)),
        );
        const removals = await omaps.expandRangeDelete(NUMBER, bounds);
        const inRange = stored.filter((key) => isIn(key, range)).toSorted();
        expect(removals.map(({ key }) => decodeUtf8(stripOmapPrefix(key)))).toEqual(inRange);
      },
    ),
  );
});

test("pending entries do not enlarge the database read", async () => {
  const limits: (number | undefined)[] = [];
  const inner = new (class extends MemoryStore {
    override getRange(options: ScanOptions) {
      limits.push(options.limit);
      return super.getRange(options);
    }
  })();
  const omaps = new OmapStore(await openChecksummedStore(inner, { name: "x", remedy: "y" }));
  const rows = new PendingOmap();
  for (let index = 0; index < 100; index++) rows.set(utf8(`${100 + index}`), utf8("new"), 1);
  rows.set(utf8("100"), undefined, 1);
  omaps.pending.set(NUMBER, rows);
  const found = await omaps.getRange(NUMBER, { from: utf8(""), limit: 3 });
  expect(found.map(({ key }) => decodeUtf8(key))).toEqual(["101", "102", "103"]);
  // One more than the limit, because the pending delete may hide a stored entry.
  expect(limits).toEqual([4]);
});

function texts(rows: PendingOmap, from = ""): string[] {
  const found: string[] = [];
  const view = rows.view({ from: utf8(from) });
  for (let next = view.rows.next(); !next.done; next = view.rows.next()) {
    const [key, { value }] = next.value;
    found.push(`${decodeUtf8(key)}=${value === undefined ? "" : decodeUtf8(value)}`);
  }
  return found;
}

test("the latest pending change of a key wins until it is applied", () => {
  const rows = new PendingOmap();
  rows.set(utf8("a"), utf8("1"), 1);
  rows.set(utf8("b"), undefined, 1);
  rows.set(utf8("a"), utf8("2"), 2);
  expect(texts(rows)).toEqual(["a=2", "b="]);
  rows.dropApplied([utf8("a"), utf8("b")], 1);
  expect(texts(rows)).toEqual(["a=2"]);
  expect(rows.get(utf8("b"))).toBeUndefined();
  rows.dropApplied([utf8("a")], 2);
  expect(rows.isEmpty).toBe(true);
});

test("a range delete removes pending entries and hides stored ones", () => {
  const rows = new PendingOmap();
  for (const key of ["a", "b", "c"]) rows.set(utf8(key), utf8("1"), 1);
  const keys = rows.removeRange({ from: utf8("b"), until: utf8("d") }, 2);
  expect(keys.map(decodeUtf8)).toEqual(["b", "c"]);
  rows.set(utf8("c"), utf8("3"), 3);
  expect(texts(rows, "b")).toEqual(["b=", "c=3"]);
  expect(rows.get(utf8("bb"))).toEqual({ value: undefined });
  expect(rows.get(utf8("d"))).toBeUndefined();
  const { hides } = rows.view({ from: EMPTY_BYTES });
  rows.dropApplied(["a", "b", "c"].map(utf8), 1);
  rows.dropApplied(keys, 2);
  // An earlier view still reads an old database snapshot, so it must keep hiding the range.
  expect([hides(utf8("bb")), rows.hidesRanges]).toEqual([true, false]);
  expect(texts(rows)).toEqual(["c=3"]);
});
