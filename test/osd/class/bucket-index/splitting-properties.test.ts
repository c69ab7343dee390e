import * as fc from "fast-check";
import { expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { NO_COUNTS, type ShardCounts } from "../../../../client/class/bucket-index/index-values.ts";
import { BUCKET, HEADER, IndexFixture } from "./index-fixture.ts";

const SPLIT = { bucket: BUCKET, token: "t" };
const KEYS = ["a", "b", "b/1", "c", "d", "e\0", "e"];
const PART_BYTES = 5;

/** Returns all versions and the summed counters, and checks each shard's byte counter. */
async function contentOf(...shards: readonly IndexFixture[]) {
  const listed: string[] = [];
  const counts = { ...NO_COUNTS } as { -readonly [K in keyof ShardCounts]: number };
  for (const shard of shards) {
    const { from, counts: own } = await shard.header();
    const query = { bucket: BUCKET, from, prefix: "", delimiter: "", limit: 1_000 };
    const { items } = await shard.callOk(indexClass.listVersions, query);
    const uploads = await shard.callOk(indexClass.listUploads, query);
    let bytes = PART_BYTES * uploads.items.length;
    for (const item of items) {
      if (item.type !== "version") continue;
      listed.push(`${item.key} ${item.version.sequence}`);
      bytes += item.version.summary.size;
    }
    expect(own.bytes).toBe(bytes);
    for (const name of Object.keys(counts) as (keyof ShardCounts)[]) counts[name] += own[name];
  }
  return { listed, counts };
}

test("writes during a split are not lost, and counters stay exact", async () => {
  const change = fc.record({
    key: fc.constantFrom(...KEYS),
    action: fc.constantFrom("put", "put", "remove", "upload"),
  });
  const changes = fc.array(change, { maxLength: 6 });
  await fc.assert(
    fc.property(changes, changes, changes, async (before, during, late) => {
      const source = await IndexFixture.start({ versioning: "enabled" });
      const unsplit = await IndexFixture.start({ versioning: "enabled" });
      const target = new IndexFixture();
      let uploadCount = 0;
      const apply = async (batch: typeof before): Promise<void> => {
        for (const { key, action } of batch) {
          uploadCount += 1;
          for (const shard of [source, unsplit]) {
            if (action === "put") await shard.put(key, "x");
            else if (action === "upload")
              await shard.uploadPart(key, `u${uploadCount}`, PART_BYTES);
            else await shard.remove(key);
          }
        }
      };
      for (const key of KEYS.slice(0, 2)) await apply([{ key, action: "put" }]);
      await apply(before);
      const { at } = await source.callOk(indexClass.beginSplit, {
        ...SPLIT,
        target: "n",
        triggerKey: "a",
      });
      const header = { ...HEADER, from: at, state: "filling", token: "t" } as const;
      await target.call(indexClass.create, { header });
      await apply(during);
      let after: Uint8Array | undefined;
      do {
        const page = await source.callOk(indexClass.readMoving, { ...SPLIT, after });
        await target.callOk(indexClass.fill, { ...SPLIT, entries: page.entries });
        after = page.after;
      } while (after !== undefined);
      await apply(late);
      await source.callOk(indexClass.freeze, SPLIT);
      const changed = await source.callOk(indexClass.readChanged, { ...SPLIT, after: 0 });
      expect(changed.remaining).toBe(0);
      await target.callOk(indexClass.fill, { ...SPLIT, entries: changed.entries });
      const { counts: moved } = await target.header();
      const { sequence } = await source.callOk(indexClass.closeSplit, { ...SPLIT, moved });
      await target.callOk(indexClass.openFilled, { ...SPLIT, sequence });
      expect(await contentOf(source, target)).toEqual(await contentOf(unsplit));
      for (let isDone = false; !isDone;) {
        ({ isDone } = await source.callOk(indexClass.trim, { bucket: BUCKET }));
      }
      expect(await contentOf(source, target)).toEqual(await contentOf(unsplit));
      const { counts } = await source.header();
      expect(source.object?.omapEntries.size).toBe(counts.entries);
    }),
    { numRuns: 60 },
  );
});
