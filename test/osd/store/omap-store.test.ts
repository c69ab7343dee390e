import fc from "fast-check";
import { expect, test } from "vitest";
import { textOf, utf8 } from "../../../cluster/base/bytes.ts";
import { openSealedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { ScanOptions, Write } from "../../../cluster/kv/store.ts";
import { keyInOmap, omapKey } from "../../../osd/store/meta-keys.ts";
import { OmapStore } from "../../../osd/store/omap-store.ts";
import { PendingRows } from "../../../osd/store/pending-rows.ts";

const NUMBER = 5;
const KEYS = ["", "a", "ab", "b", "c", "d"];
const anyKey = fc.constantFrom(...KEYS);
const anyKeys = fc.uniqueArray(anyKey);

test("pending rows and removed ranges lie over what the disk has", async () => {
  const anyRange = fc.record({ from: anyKey, until: fc.option(anyKey, { nil: undefined }) });
  await fc.assert(
    fc.asyncProperty(
      anyKeys,
      fc.option(anyRange, { nil: undefined }),
      fc.dictionary(anyKey, fc.boolean()),
      anyRange,
      fc.integer({ min: 1, max: 7 }),
      async (stored, removed, pending, range, limit) => {
        const meta = await openSealedStore(new MemoryStore(), { name: "x", remedy: "y" });
        const neighbours = [NUMBER - 1, NUMBER + 1].map((number) => omapKey(number, utf8("a")));
        const keys = [...neighbours, ...stored.map((key) => omapKey(NUMBER, utf8(key)))];
        const writes = keys.map((key): Write => ({ type: "put", key, value: utf8("disk") }));
        await meta.batch(writes, { durable: true });
        const omaps = new OmapStore(meta);
        const expected = new Map(stored.map((key) => [key, "disk"]));
        const isIn = (key: string, { from, until }: { from: string; until: string | undefined }) =>
          key >= from && (until === undefined || key < until);
        const rows = new PendingRows();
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
        expect(found.map(({ key, value }) => [textOf(key), textOf(value)])).toEqual(
          all.slice(0, limit),
        );
        const single = await omaps.getRows(NUMBER, KEYS.map(utf8));
        expect(single.map((value) => value && textOf(value))).toEqual(
          KEYS.map((key) => expected.get(key)),
        );
        const removals = await omaps.removals(NUMBER, bounds);
        const inRange = stored.filter((key) => isIn(key, range)).toSorted();
        expect(removals.map(({ key }) => textOf(keyInOmap(key)))).toEqual(inRange);
      },
    ),
  );
});

test("rows that wait to be written do not make a read of others longer", async () => {
  const limits: (number | undefined)[] = [];
  const inner = new (class extends MemoryStore {
    override getRange(options: ScanOptions) {
      limits.push(options.limit);
      return super.getRange(options);
    }
  })();
  const omaps = new OmapStore(await openSealedStore(inner, { name: "x", remedy: "y" }));
  const rows = new PendingRows();
  for (let index = 0; index < 100; index++) rows.set(utf8(`${100 + index}`), utf8("new"), 1);
  rows.set(utf8("100"), undefined, 1);
  omaps.pending.set(NUMBER, rows);
  const found = await omaps.getRange(NUMBER, { from: utf8(""), limit: 3 });
  expect(found.map(({ key }) => textOf(key))).toEqual(["101", "102", "103"]);
  // The row that goes away may be on the disk.
  expect(limits).toEqual([4]);
});
