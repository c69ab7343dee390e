import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { BlobStore } from "../../../osd/blob/blob-store.ts";
import { PARTITION_NAME } from "../../../osd/blob/partition-files.ts";
import { fsck } from "../../../osd/store/fsck.ts";
import { closeLevelStores, openLevelStores } from "../../../osd/store/level-object-store.ts";
import { createScratchCopy } from "../../../osd/store/offline-store.ts";
import { readWithLevel } from "../../osd/blob/stock-level.ts";

/** Recovers a copy of a stopped store, and checks it with stock LevelDB and with fsck. */
export async function verifyStoreFiles(store: string): Promise<void> {
  const { directory, remove } = await createScratchCopy(store);
  const repairs: string[] = [];
  const onRepair = (problem: string) => repairs.push(problem);
  const stores = await openLevelStores(directory, {
    verifyAll: true,
    onRepair,
  });
  try {
    assert.equal(stores.fileRepairCount, 0, `${store} needed a repair: ${repairs}`);
    await compareWithLevel(join(directory, "partitions"), stores.blobs);
    for await (const { text } of fsck(stores)) assert.fail(`fsck of ${store}: ${text}`);
  } finally {
    await closeLevelStores(stores);
    await remove();
  }
}

async function compareWithLevel(partitions: string, blobs: BlobStore): Promise<void> {
  const unseen = new Set<number>();
  for await (const number of blobs.list({ first: 0, end: 2 ** 48 })) unseen.add(number);
  const names = (await readdir(partitions)).filter((name) => PARTITION_NAME.test(name));
  for (const name of names.sort().reverse()) {
    const directory = join(partitions, name);
    const live = [...(await readWithLevel(directory))].filter(([number]) => unseen.delete(number));
    const expected = await Promise.all(live.map(([number]) => blobs.read(number)));
    for (const [at, [number, bytes]] of live.entries())
      assert(expected[at] && bytes.equals(expected[at]), `LevelDB misreads extent ${number}`);
  }
  assert.equal(unseen.size, 0, `LevelDB does not find extents ${[...unseen]}`);
}
