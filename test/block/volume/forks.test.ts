import { expect, test } from "vitest";
import { importDiff } from "../../../block/transfer/import-diff.ts";
import { addPoint } from "../../../block/volume/history.ts";
import { FORK_BLOCK_SIZE as BLOCK } from "../../../cluster/message/fork-index.ts";
import { DATA_POOL } from "../../gateway/store/fake-cluster.ts";
import { buildDiff, dataAt, digest, noise, pipeOf, TransferFixture } from "../transfer/fixture.ts";

const OBJECT = 8 * BLOCK;

/** Starts with a full volume "a" that has the snapshot "one". */
function withVolume(
  body: (fixture: TransferFixture, countBlocks: () => number) => Promise<void>,
  { objectSize = OBJECT, size = 2 * OBJECT } = {},
) {
  return () => {
    const fixture = new TransferFixture(objectSize);
    const { cluster } = fixture;
    const sizeOf = (name: string) => cluster.objects.sizeOf(DATA_POOL, name) / BLOCK;
    return fixture.run(async () => {
      await fixture.create("a", size);
      await fixture.write("a", 0, Buffer.alloc(size, noise(1_001)));
      await fixture.volumes.snapshot("a", "one");
      await body(fixture, () => cluster.listObjects().reduce((sum, name) => sum + sizeOf(name), 0));
    });
  };
}

test(
  "snapshots retain only the changed blocks, across a rollback and a discard",
  withVolume(async (fixture, countBlocks) => {
    const { volumes } = fixture;
    const expected = await fixture.read("a");
    await fixture.write("a", BLOCK, noise(BLOCK, 2));
    await volumes.snapshot("a", "two");
    const second = digest(await fixture.read("a"));
    await volumes.rollback("a", "one");
    await fixture.write("a", OBJECT - 10, noise(20, 3));
    expect(countBlocks()).toBe(16 + 3);
    const disk = await volumes.attach({ name: "a" });
    await disk.discard({ offset: OBJECT, length: OBJECT }).finally(() => disk.close());
    expect(countBlocks()).toBe(16 + 2);
    await volumes.finishPendingWork(await volumes.removeSnapshot("a", "one"));
    expect(digest(await fixture.read("a@two"))).toBe(second);
    await volumes.finishPendingWork(await volumes.removeSnapshot("a", "two"));
    expect(countBlocks()).toBe(8);
    expected.set(noise(20, 3), OBJECT - 10);
    expect(digest(await fixture.read("a"))).toBe(digest(expected.fill(0, OBJECT)));
  }),
);

test(
  "a fork releases a base that no snapshot sees",
  withVolume(async (fixture, countBlocks) => {
    await fixture.volumes.finishPendingWork(await fixture.volumes.removeSnapshot("a", "one"));
    await fixture.write("a", 0, noise(BLOCK));
    expect(countBlocks()).toBe(16);
  }),
);

test(
  "an object without room for a fork is copied",
  withVolume(
    async (fixture) => {
      const images = [];
      for (let round = 0; round < 4; round++) {
        const data = Buffer.alloc((1 << 20) - 1, noise(1_001, round));
        await fixture.write("a", 1, data);
        await fixture.volumes.snapshot("a", `s${round}`);
        images.push(digest(Buffer.concat([noise(1_001).subarray(0, 1), data])));
      }
      expect(fixture.countDataObjects()).toBe(2);
      for (const [round, image] of images.entries())
        expect(digest(await fixture.read(`a@s${round}`))).toBe(image);
    },
    { objectSize: 1 << 20, size: 1 << 20 },
  ),
);

test(
  "a diff has only the changed blocks, and its import retains no more",
  withVolume(async (fixture, countBlocks) => {
    const { volumes, options } = fixture;
    const extents = [dataAt(BLOCK, noise(2 * BLOCK)), dataAt(6 * BLOCK, noise(BLOCK))];
    for (const { offset, data = noise(0) } of extents) await fixture.write("a", offset, data);
    await volumes.snapshot("a", "two");
    const diff = await fixture.exportDiff("a@two", "one");
    const header = { from: "one", to: "two", size: 2 * OBJECT };
    expect(digest(diff)).toBe(digest(await buildDiff(header, extents)));
    await fixture.create("b", 512);
    for (const each of [await fixture.exportDiff("a@one"), diff])
      await importDiff(volumes, "b", pipeOf(each), options);
    expect(digest(await fixture.read("b@two"))).toBe(digest(await fixture.read("a@two")));
    expect(countBlocks()).toBe(2 * (16 + 3));
  }),
);

test.for([2, 540])("the usage of %i objects counts the retained blocks", (count) =>
  withVolume(
    async ({ volumes }, countBlocks) => {
      const disk = await volumes.attach({ name: "a" });
      const offsets = Array.from({ length: count }, (_, index) => index * 2 * BLOCK);
      const writeAll = () => Promise.all(offsets.map((offset) => disk.write(offset, noise(1))));
      await writeAll();
      await volumes.changeLocked({ name: "a" }, (old) =>
        addPoint({ ...old, historyMs: 1 }, "scheduled", 0),
      );
      await writeAll();
      await disk.close();
      const view = { referencedBytes: 2 * count * BLOCK, exclusiveBytes: count * BLOCK };
      expect(await volumes.measure(await volumes.catalog.require({ name: "a" }))).toEqual({
        totalBytes: countBlocks() * BLOCK,
        historyBytes: count * BLOCK,
        retainedBytes: 0,
        views: [{ snapshot: "one", ...view }, view],
      });
    },
    { objectSize: 2 * BLOCK, size: count * 2 * BLOCK },
  )(),
);
