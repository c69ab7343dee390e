import { setTimeout as delay } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { ChunkHeap } from "../../../admin/repository/chunk-heap.ts";
import {
  backupIndex,
  backupManifest,
  listKept,
  type Manifest,
} from "../../../admin/repository/series.ts";
import { type TreeItem, TreeReader, treeNode } from "../../../admin/repository/tree.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { createPrng, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { INTERVAL_MS, ModelTree, SHARD_KEYS } from "./model-tree.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG ? 200 : 6;
const LARGE = 256 << 10;

test("an unchanged tree lists nothing, and a change only its shard", async () => {
  const tree = new ModelTree(6_000);
  tree.set(10, { childCount: 300 });
  await tree.backUp();
  const get = vi.spyOn(tree.store, "get");
  await tree.backUp();
  expect(tree.work).toEqual({ listed: 0, read: 0 });
  expect(get.mock.calls.length).toBeLessThan(10);
  tree.set(3_050, {});
  const manifest = await tree.backUp();
  expect(tree.work.read).toBe(1);
  expect(tree.work.listed).toBeLessThan(3 * SHARD_KEYS);
  expect(await tree.restore(manifest)).toBe(tree.describe());
});

test("scattered leaves are downloaded together and only once, and none outlasts its slice", async () => {
  const tree = new ModelTree(12_000);
  await tree.backUp();
  for (let number = 50; number < 12_000; number += 1_000) tree.set(number, {});
  const get = tree.store.get.bind(tree.store);
  const names: string[] = [];
  let [inFlight, peak] = [0, 0];
  vi.spyOn(tree.store, "get").mockImplementation(async (name) => {
    if (name.includes("-chunk-")) names.push(name);
    peak = Math.max(peak, ++inFlight);
    await delay(names.length);
    inFlight -= 1;
    return await get(name);
  });
  const writeSlice = await tree.start();
  await writeSlice(10);
  expect(inFlight).toBe(0);
  names.length = 0;
  const manifest = await writeSlice();
  expect(peak).toBeGreaterThan(8);
  expect(names).toEqual([...new Set(names)]);
  expect(names.length).toBeLessThan(40);
  vi.restoreAllMocks();
  expect(await tree.restore(manifest)).toBe(tree.describe());
});

test("a slice rereads nothing that is saved, and only the first lists the remote's pages", async () => {
  const tree = new ModelTree(6_000);
  for (let shard = 0; shard < 60; shard++) tree.busyShards.add(shard);
  const writeSlice = await tree.start();
  await writeSlice(5_000);
  const [get, list] = [vi.spyOn(tree.store, "get"), vi.spyOn(tree.store, "list")];
  tree.work.listed = 0;
  await writeSlice(100);
  expect(tree.work.listed).toBeLessThanOrEqual(100);
  expect(get.mock.calls.length).toBeLessThan(10);
  expect(list).not.toHaveBeenCalled();
  expect(tree.store.find("/manifest/")).toHaveLength(1);
  expect(await tree.restore(await writeSlice())).toBe(tree.describe());
});

test("a new run skips what an interrupted one has saved, but not what it has left", async () => {
  const tree = new ModelTree(3_000);
  await tree.backUp();
  for (let number = 0; number < 3_000; number += 50) tree.set(number, {});
  await (await tree.start())(2_000);
  const manifest = await tree.backUp();
  expect(tree.work.listed).toBeLessThan(1_200);
  expect(await tree.restore(manifest)).toBe(tree.describe());
});

test("a leaf that a slice has copied without comparing it is compared later", async () => {
  const tree = new ModelTree(3_000);
  const first = await tree.backUp();
  // Without summaries, as from an earlier build, the rest of the tree is opened to copy it.
  await removeSummaries(tree, first);
  for (const number of [5, 2_500]) tree.set(number, {});
  await (await tree.start())(100);
  expect(tree.work.read).toBe(1);
  const manifest = await tree.backUp();
  expect([tree.work.read, await tree.restore(manifest)]).toEqual([2, tree.describe()]);
});

test("versions count only within one scope", async () => {
  const tree = new ModelTree(1_000);
  await tree.backUp();
  tree.set(500, {}, { isMissed: true });
  tree.scope = "second";
  await (await tree.start())(10);
  expect(await tree.restore(await tree.backUp())).toBe(tree.describe());
});

test("a missed change is found within the retention, at a share of the work per run", async () => {
  const tree = new ModelTree(4_000);
  tree.keepMs = 10 * INTERVAL_MS;
  let manifest = await tree.backUp();
  for (let number = 0; number < 4_000; number += 97) tree.set(number, {}, { isMissed: true });
  for (let run = 0; run < 9; run++) {
    manifest = await tree.backUp();
    expect(tree.work.listed).toBeLessThan(1_500);
  }
  expect(await tree.restore(manifest)).toBe(tree.describe());
});

test("a change that only the comparison finds replaces all children at once", async () => {
  const tree = new ModelTree(300);
  tree.keepMs = 10 * INTERVAL_MS;
  tree.set(150, { childCount: 1_000 });
  await tree.backUp();
  const before = tree.describe();
  tree.set(150, { childCount: 200 }, { isMissed: true });
  for (let run = 0; run < 9; run++)
    expect([before, tree.describe()]).toContain(await tree.restore(await tree.backUp()));
});

test.each([5, 9])(
  "children are completed if their parent %i was unlisted when a slice resumed",
  async (number) => {
    const tree = new ModelTree(10);
    tree.set(number, { childCount: 300 });
    const writeSlice = await tree.start();
    await writeSlice(100);
    tree.unlisted.add(number);
    const { missingCount } = (await writeSlice()).tree ?? {};
    tree.unlisted.clear();
    expect(await tree.restore(await tree.backUp())).toBe(tree.describe());
    expect(missingCount).toBe(1);
  },
);

test("a leaf is not taken over if the remote has lost it or one of its blobs", async () => {
  for (let [at, count] = [0, 1]; at < count; at++) {
    const tree = new ModelTree(300);
    tree.set(100, { blobBytes: LARGE });
    await tree.backUp();
    const names = tree.store.find("/0/");
    count = names.length;
    await tree.store.remove(names.slice(at, at + 1));
    expect(await tree.restore(await tree.backUp())).toBe(tree.describe());
  }
});

test.each([undefined, "all"] as const)(
  "an interrupted survey continues at its page, unless verify is set (%s)",
  async (verify) => {
    const tree = new ModelTree(300);
    await addPages(tree, await tree.backUp(), [1, 2]);
    expect((await (await tree.start())(2)).surveyFrom).toBe(2);
    await addPages(tree, (await tree.series.readNewest()).newest as Manifest, [1, 2]);
    const list = vi.spyOn(tree.store, "list");
    const manifest = await tree.backUp(Infinity, { verify });
    const surveyed = list.mock.calls.map(([directory]) => directory.split("/").at(-2));
    expect(surveyed.filter((page) => page !== "manifest").join()).toBe(verify ? "0,1,2" : "2");
    expect(await tree.restore(manifest)).toBe(tree.describe());
  },
);

test("deletions leave no trail of small leaves", async () => {
  const tree = new ModelTree(2_000);
  await tree.backUp();
  for (let number = 0; number < 2_000; number++) if (number % 50 > 0) tree.set(number, undefined);
  expect((await tree.backUp()).tree?.height).toBe(0);
});

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  "every kept backup survives random changes, slices and interruptions (seed %i)",
  async (seed) => {
    const prng = createPrng(seed);
    const size = seed % 3 === 0 ? 6_000 : 900;
    const tree = new ModelTree(size);
    tree.keepMs = randomPick(prng, [4, 30]) * INTERVAL_MS;
    const expected = new Map<number, string>();
    const change = () => {
      const first = randomInt(prng, size);
      const isDeletion = randomChance(prng, 0.4);
      const end = Math.min(size, first + randomPick(prng, [1, 1, 5, 200]));
      for (let number = first; number < end; number++)
        tree.set(number, isDeletion ? undefined : {});
      if (randomChance(prng, 0.4))
        tree.set(first - (first % 150), { childCount: randomPick(prng, [0, 3, 90, 250]) });
      if (randomChance(prng, 0.2)) tree.set(first, { blobBytes: LARGE });
    };
    for (let run = 0; run < 12; run++) {
      for (let count = randomInt(prng, 5); count > 0; count--) change();
      tree.busyShards.clear();
      tree.busyShards.add(randomInt(prng, (2 * size) / SHARD_KEYS));
      if (randomChance(prng, 0.1)) tree.scope = `${run}`;
      const writeSlice = await tree.start(randomChance(prng, 0.1) ? { verify: "source" } : {});
      let manifest: Manifest;
      do manifest = await writeSlice(randomPick(prng, [2, 70, 400, 5_000]));
      while (manifest.backup.kind === "partial" && randomChance(prng, 0.85));
      if (manifest.backup.kind === "partial") continue;
      expected.set(manifest.backup.id, tree.describe());
      expect(await tree.restore(manifest)).toBe(tree.describe());
    }
    for (const { id, kind } of listKept((await tree.series.readNewest()).newest).slice(0, 2)) {
      const manifest = kind === "complete" && (await tree.series.readManifest(id));
      if (manifest !== false)
        expect(manifest && (await tree.restore(manifest))).toBe(expected.get(id));
    }
  },
);

function replaceManifest({ series }: ModelTree, manifest: Manifest) {
  const path = series.pathOf("manifest", manifest.backup.id);
  return series.repository.write(path, encode(backupManifest, manifest));
}

/** Adds pages without chunks, which cost a survey as much as full ones. */
async function addPages(tree: ModelTree, manifest: Manifest, numbers: readonly number[]) {
  const { repository } = tree.series;
  const index = encode(backupIndex, { chunks: [] });
  const name = `1-index-${repository.digest(index)}`;
  const pages = new Map(manifest.pages);
  for (const page of numbers) {
    await repository.write(tree.series.pathOf(page, name), index);
    pages.set(page, name);
  }
  await replaceManifest(tree, { ...manifest, pages });
}

/** Replaces the root of a tree of height 1 with one whose items have no values. */
async function removeSummaries(tree: ModelTree, manifest: Manifest) {
  const [{ series }, reader] = [tree, new TreeReader(tree.series, manifest)];
  const heap = new ChunkHeap(series);
  const [index = "", items] = [manifest.pages.get(0), [] as TreeItem[]];
  const entries = (await series.readIndex(0, index)) ?? [];
  heap.startSlice(manifest.backup.id);
  heap.setPage(0, index, entries);
  for (const { position, usedBytes: length = 0 } of entries) heap.use({ position, length });
  for await (const { item } of reader.listLeaves())
    if (item) items.push({ ...item, value: EMPTY_BYTES });
  const root = await heap.store(encode(treeNode, items), () => undefined);
  heap.use(root);
  const pages = await heap.writeIndexes();
  await replaceManifest(tree, {
    ...manifest,
    pages,
    tree: { ...reader.tree, root: root.position },
  });
}
