import * as fc from "fast-check";
import { expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { BUCKET, IndexFixture } from "./index-fixture.ts";

/** Detaches a shard, and returns its current versions followed by the others. */
async function detach(shard: IndexFixture) {
  const detached = await shard.call(indexClass.detach, {});
  if (typeof detached === "string") throw new Error(detached);
  const { sequence } = detached.header;
  const versions = [];
  for (const isCurrent of [true, false]) {
    const input: { isCurrent: boolean; from: Uint8Array | undefined } = {
      isCurrent,
      from: undefined,
    };
    do {
      const page = await shard.call(indexClass.readDetached, input);
      if (typeof page === "string") throw new Error(page);
      versions.push(...page.versions.map((each) => ({ ...each, isCurrent, sequence })));
      input.from = page.cursor;
    } while (input.from !== undefined);
  }
  return versions;
}

test("merging diverged shards, even twice, keeps each version once and the newest one current", () => {
  const write = fc.record({ key: fc.constantFrom("a", "b", "c"), isLinked: fc.boolean() });
  const writes = fc.array(write, { maxLength: 40, size: "max" });
  return fc.assert(
    fc.property(writes, fc.nat(10), async (all, sharedCount) => {
      const linked = await IndexFixture.start({ versioning: "enabled" });
      const unlinked = await IndexFixture.start({ versioning: "enabled" });
      for (const [index, { key, isLinked }] of all.entries()) {
        linked.wallMs += 1_000;
        unlinked.wallMs += 1_000;
        if (index < sharedCount || isLinked) await linked.put(key, `${index}`);
        if (index < sharedCount || !isLinked) await unlinked.put(key, `${index}`);
      }
      const versions = await detach(unlinked);
      for (const version of [...versions, ...versions]) {
        const input = { ...version, bucket: BUCKET, fallbackAcl: EMPTY_BYTES };
        await linked.call(indexClass.mergeVersion, input);
      }
      for (const [key, index] of new Map(all.map(({ key }, at) => [key, at])))
        expect(await linked.etag(key)).toBe(`${index}`);
      const etags = (await detach(linked)).map(({ version }) => Number(version.summary.etag));
      expect(etags.sort((left, right) => left - right)).toEqual([...all.keys()]);
    }),
  );
});
