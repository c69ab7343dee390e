import { expect, test } from "vitest";
import { Repository } from "../../../admin/repository/repository.ts";
import { listKept, type Manifest, Series } from "../../../admin/repository/series.ts";
import { TreeReader } from "../../../admin/repository/tree.ts";
import type { SourceItem } from "../../../admin/repository/tree-writer.ts";
import { BackupWriter } from "../../../admin/repository/writer.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { MemoryStore } from "../backup/memory-store.ts";
import { REAL_IO } from "../backup/real-io.ts";

/** The first key has 3,000 children, which span several leaves. Each blob repeats its item's value. */
function startTree(count: number) {
  const store = new MemoryStore();
  const series = Series.named(new Repository(store, new Uint8Array(32), REAL_IO), "tree");
  const versions = Array<number>(count).fill(0);
  const state = { id: 0, readCount: 0, scope: "first", isDamaged: false };
  let writer: BackupWriter;
  const keyOf = (number: number) => `${number}`.padStart(6, "0");
  const toItem = (key: string, version = 0): SourceItem => ({
    key,
    value: utf8(`${key} ${version}`),
    async read() {
      state.readCount += 1;
      return state.isDamaged ? undefined : utf8(`${key} ${version}`.padEnd(500));
    },
  });
  const listChildren = () => [
    Array.from({ length: 3_000 }, (_, at) => toItem(`${keyOf(0)}/${keyOf(at)}`, versions[0])),
  ];
  const listItems = () => [
    versions.map((version, at) => ({
      ...toItem(keyOf(at), version),
      ...(at === 0 && { listChildren }),
    })),
  ];
  return {
    store,
    series,
    versions,
    state,
    describe: () =>
      [...listItems(), ...listChildren()]
        .flat()
        .map(({ value }) => decodeUtf8(value))
        .sort()
        .join(),
    /** Writes one slice. With `continues`, it follows the previous slice within the same run. */
    async backUp(maxReads = Infinity, continues = false, verify?: "source") {
      const [id, { newest: base }] = [++state.id, await series.readNewest()];
      const retention = { intervalMs: 1, keepMs: 2 };
      if (continues) writer.continueAs(id);
      else
        writer = new BackupWriter(series, {
          id,
          base,
          verify,
          retention,
          checkLock: async () => {},
        });
      const source = {
        name: "tree",
        createdMs: id,
        scope: state.scope,
        header: utf8(""),
        listItems,
      };
      state.readCount = 0;
      const manifest = await writer.writeTree(source, {
        isOver: () => state.readCount >= maxReads,
      });
      await writer.prune(manifest);
      return { manifest, ...writer.counts, readCount: state.readCount };
    },
    async read(manifest: Manifest | undefined) {
      const reader = new TreeReader(series, assertDefined(manifest, "the manifest"));
      const blobs: string[] = [];
      for await (const items of reader.scan())
        for (const item of items) blobs.push(decodeUtf8(await reader.readBlob(item)).trim());
      return blobs.join();
    },
  };
}

test("a tree reads only changed items, unless its scope has changed", async () => {
  const tree = startTree(3_000);
  await tree.backUp();
  expect((await tree.backUp()).newBytes).toBeLessThan(2_000);
  tree.versions[7] = 1;
  const { manifest, readCount } = await tree.backUp();
  expect([readCount, await tree.read(manifest)]).toEqual([1, tree.describe()]);
  tree.state.scope = "second";
  const partial = await tree.backUp(100);
  expect(partial.readCount + (await tree.backUp()).readCount).toBeGreaterThanOrEqual(6_000);
});

test.each([true, false])(
  "a slice that ends among children is completed (same run: %s)",
  async (isSameRun) => {
    const tree = startTree(1_000);
    await tree.backUp();
    tree.versions[0] = 1;
    let slice = await tree.backUp(700);
    expect(slice.manifest.backup.kind).toBe("partial");
    while (slice.manifest.backup.kind === "partial") slice = await tree.backUp(700, isSameRun);
    expect(await tree.read(slice.manifest)).toBe(tree.describe());
  },
);

test("the loss of any object fails a restore, and the next tree replaces it", async () => {
  for (let [at, count] = [0, 1]; at < count; at++) {
    const tree = startTree(500);
    const { manifest } = await tree.backUp();
    const names = tree.store.find("/0/");
    count = names.length;
    await tree.store.remove(names.slice(at, at + 1));
    await expect(tree.read(manifest)).rejects.toMatchObject({ reason: "DamagedBackup" });
    expect(await tree.read((await tree.backUp()).manifest)).toBe(tree.describe());
  }
});

test("damaged data is recorded as missing, and read again later", async () => {
  const tree = startTree(10);
  await tree.backUp();
  [tree.versions[3], tree.state.isDamaged] = [1, true];
  expect((await tree.backUp()).manifest.tree?.missingCount).toBe(1);
  tree.state.isDamaged = false;
  expect(await tree.read((await tree.backUp()).manifest)).toBe(tree.describe());
});

test("reading a damaged source again keeps the good copy, but only within one scope", async () => {
  const tree = startTree(10);
  await tree.backUp();
  tree.state.isDamaged = true;
  const { manifest, readCount } = await tree.backUp(Infinity, false, "source");
  expect([readCount, await tree.read(manifest)]).toEqual([3_010, tree.describe()]);
  tree.state.scope = "second";
  expect((await tree.backUp()).manifest.tree?.missingCount).toBe(3_010);
});

test("repacking bounds the remote, and keeps every listed backup", async () => {
  const tree = startTree(2_000);
  const expected = new Map<number, string>();
  for (let run = 1; run <= 20; run++) {
    // One item of each run's pack never changes again.
    tree.versions.fill(run, run);
    expected.set((await tree.backUp()).manifest.backup.id, tree.describe());
  }
  const { newest } = await tree.series.readNewest();
  for (const { id } of listKept(newest))
    expect(await tree.read(await tree.series.readManifest(id))).toBe(expected.get(id));
  const chunks = (await tree.series.readIndex(0, newest?.pages.get(0))) ?? [];
  expect(chunks.reduce((sum, { size = 0 }) => sum + size, 0)).toBeLessThan(
    2 * (newest?.backup.size ?? 0),
  );
});

test("a chunk that inflates beyond any real object counts as damaged", async () => {
  const { repository } = startTree(0).series;
  await repository.write("bomb", new Uint8Array(65 << 20));
  expect((await repository.read("bomb"))?.byteLength).toBeUndefined();
});
