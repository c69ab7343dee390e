import * as fc from "fast-check";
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
    fc.property(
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
        const entries = new PendingOmap();
        if (removed !== undefined) {
          const { from, until } = removed;
          entries.removeRange(
            { from: utf8(from), until: until === undefined ? until : utf8(until) },
            1,
          );
          for (const key of stored) if (isIn(key, removed)) expected.delete(key);
        }
        for (const [key, isSet] of Object.entries(pending)) {
          entries.set(utf8(key), isSet ? utf8("new") : undefined, 2);
          if (isSet) expected.set(key, "new");
          else expected.delete(key);
        }
        if (!entries.isEmpty) omaps.pending.set(NUMBER, entries);
        const { from, until } = range;
        const bounds = { from: utf8(from), until: until === undefined ? until : utf8(until) };
        const found = await omaps.getRange(NUMBER, { ...bounds, limit });
        const all = [...expected].filter(([key]) => isIn(key, range)).toSorted();
        expect(found.map(({ key, value }) => [decodeUtf8(key), decodeUtf8(value)])).toEqual(
          all.slice(0, limit),
        );
        const single = await omaps.getOmapValues(NUMBER, KEYS.map(utf8));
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
  const entries = new PendingOmap();
  for (let index = 0; index < 100; index++) entries.set(utf8(`${100 + index}`), utf8("new"), 1);
  entries.set(utf8("100"), undefined, 1);
  omaps.pending.set(NUMBER, entries);
  const found = await omaps.getRange(NUMBER, { from: utf8(""), limit: 3 });
  expect(found.map(({ key }) => decodeUtf8(key))).toEqual(["101", "102", "103"]);
  // One more than the limit, because the pending delete may hide a stored entry.
  expect(limits).toEqual([4]);
});

function texts(entries: PendingOmap, from = ""): string[] {
  const found: string[] = [];
  const view = entries.view({ from: utf8(from) });
  for (let next = view.entries.next(); !next.done; next = view.entries.next()) {
    const [key, { value }] = next.value;
    found.push(`${decodeUtf8(key)}=${value === undefined ? "" : decodeUtf8(value)}`);
  }
  return found;
}

test("the latest pending change of a key wins until it is applied", () => {
  const entries = new PendingOmap();
  entries.set(utf8("a"), utf8("1"), 1);
  entries.set(utf8("b"), undefined, 1);
  entries.set(utf8("a"), utf8("2"), 2);
  expect(texts(entries)).toEqual(["a=2", "b="]);
  entries.dropApplied([utf8("a"), utf8("b")], 1);
  expect(texts(entries)).toEqual(["a=2"]);
  expect(entries.get(utf8("b"))).toBeUndefined();
  entries.dropApplied([utf8("a")], 2);
  expect(entries.isEmpty).toBe(true);
});

test("a range delete removes pending entries and hides stored ones", () => {
  const entries = new PendingOmap();
  for (const key of ["a", "b", "c"]) entries.set(utf8(key), utf8("1"), 1);
  const keys = entries.removeRange({ from: utf8("b"), until: utf8("d") }, 2);
  expect(keys.map(decodeUtf8)).toEqual(["b", "c"]);
  entries.set(utf8("c"), utf8("3"), 3);
  expect(texts(entries, "b")).toEqual(["b=", "c=3"]);
  expect(entries.get(utf8("bb"))).toEqual({ value: undefined });
  expect(entries.get(utf8("d"))).toBeUndefined();
  const { hides } = entries.view({ from: EMPTY_BYTES });
  entries.dropApplied(["a", "b", "c"].map(utf8), 1);
  entries.dropApplied(keys, 2);
  // An earlier view still reads an old database snapshot, so it must keep hiding the range.
  expect([hides(utf8("bb")), entries.hidesRanges]).toEqual([true, false]);
  expect(texts(entries)).toEqual(["c=3"]);
});
