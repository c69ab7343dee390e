/** Random sequences of calls, snapshots, deletions and restarts (invariant F17). */
import { expect, test } from "vitest";
import { createPrng, type Prng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { listChangedItems } from "../../../fs/core/snapshot-changes.ts";
import { scanTable } from "../../../fs/core/snapshot-source.ts";
import type { SnapshotView } from "../../../fs/core/snapshot-view.ts";
import { MAX_TARGET_SIZE } from "../../../fs/core/types.ts";
import type { FileError } from "../../../fs/store/errors.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import {
  entryTable,
  extentTable,
  inodeTable,
  MAX_SNAPSHOTS,
  OBJECT_SIZE,
  ROOT_INO,
  type Snapshot,
  type StampedItem,
  type Table,
  xattrTable,
} from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";
import {
  findDamage,
  listStoredKinds,
  openDirectly,
  readTree,
  waitUntilIdle,
} from "./snapshot-fixture.ts";

const { KELP_LONG } = process.env;
const SEEDS = Array.from({ length: KELP_LONG ? 100 : 4 }, (_, index) => index + 1);
const STEP_COUNT = 250;
const NAMES = ["a", "b", "c"];
const at = (name: string) => ({ directory: ROOT_INO, name });

async function changeFile(fs: FileSystem, random: Prng): Promise<unknown> {
  const [name, other] = [randomPick(random, NAMES), randomPick(random, NAMES)];
  const ino = (await fs.lookup(ROOT, at(name))).inode?.ino;
  if (ino === undefined) return await fs.create(ROOT, at(name), { type: "file", attributes: {} });
  const offset = randomInt(random, 2) * OBJECT_SIZE + randomInt(random, 40);
  const length = 1 + randomInt(random, 30);
  const write = () => fs.write(ROOT, ino, offset, Buffer.alloc(length, randomInt(random, 256)));
  const changeName = () =>
    randomPick(random, [
      () => fs.remove(ROOT, at(name)),
      () => fs.link(ROOT, ino, at(other)),
      () => fs.rename(ROOT, at(name), at(other)),
    ])();
  return await randomPick(random, [
    write,
    write,
    write,
    changeName,
    () => fs.setAttributes(ROOT, ino, { size: offset }),
    () => fs.deallocate(ROOT, ino, { offset, length }),
    () =>
      fs.changeXattr(ROOT, ino, {
        name: other,
        value: randomPick(random, [`${offset}`, undefined]),
      }),
  ])();
}

/** Returns the items of the inodes below `nextIno`, by table and key. */
async function readItems({ tables }: SnapshotView, nextIno: number) {
  const items = new Map<string, string>();
  const add = async (table: Table, from?: number, until?: number) => {
    for await (const [key, item] of scanTable<StampedItem>(tables, table, from, until))
      items.set(`${table}.${key}`, `stamp ${item.stamp}`);
  };
  for (let ino = ROOT_INO; ino < nextIno; ino++) {
    await add(inodeTable(ino), ino, ino + 1);
    for (const tableOf of [entryTable, extentTable, xattrTable]) await add(tableOf(ino));
  }
  return items;
}

async function expectExactChanges(older: SnapshotView, newer: SnapshotView): Promise<void> {
  const before = await readItems(older, older.snapshot.nextIno);
  const after = await readItems(newer, older.snapshot.nextIno);
  const all = [...new Set([...before.keys(), ...after.keys()])];
  const listed = [];
  for await (const { table, key } of listChangedItems(older, newer)) listed.push(`${table}.${key}`);
  expect(listed.sort()).toEqual(all.filter((id) => before.get(id) !== after.get(id)).sort());
}

test.each(SEEDS)("snapshots keep their trees and leak nothing: seed %i", async (seed) => {
  const random = createPrng(seed);
  const storage = new MemoryStorage();
  const open = () => storage.open({ cache: new PageCache(randomPick(random, [2_000, 1 << 20])) });
  const taken: { snapshot: Snapshot; tree: object; direct: SnapshotView }[] = [];
  const checks: Promise<string[]>[] = [];
  let fs = await open();
  const take = async (step: number) => {
    const snapshot = await fs.snapshots.create(`s${step}`);
    taken.push({
      snapshot,
      tree: await readTree(fs),
      direct: await openDirectly(storage, snapshot),
    });
  };
  const verifyAndDelete = async () => {
    for (const { snapshot, tree, direct } of taken.splice(
      randomInt(random, taken.length || 1),
      1,
    )) {
      const view = await fs.snapshots.open(snapshot.id);
      expect([await readTree(view), await readTree(direct)]).toEqual([tree, tree]);
      const newer = taken.filter((each) => each.snapshot.id > snapshot.id);
      if (newer.length > 0)
        await expectExactChanges(
          view,
          await openDirectly(storage, randomPick(random, newer).snapshot),
        );
      await fs.snapshots.delete(snapshot.id);
    }
  };
  const crash = async () => {
    fs.abort(undefined);
    await new Promise(setImmediate);
    fs = await open();
  };
  for (let step = 0; step < STEP_COUNT; step++) {
    await changeFile(fs, random).catch((error: FileError) =>
      expect(["EXIST", "NOXATTR"], error.stack).toContain(error.code),
    );
    if (randomInt(random, 6) === 0)
      await randomPick(random, [take, take, take, verifyAndDelete, verifyAndDelete, crash])(step);
    // The check overlaps the following steps.
    if (step % 3 === 0) checks.push(findDamage(new FakeClient(storage.cluster)));
    storage.clock.advance(randomInt(random, 400));
  }
  while (taken.length > 0) await verifyAndDelete();
  await waitUntilIdle(storage, fs);
  expect((await Promise.all(checks)).flat()).toEqual([]);
  await readTree(fs);
  for (const name of NAMES)
    if ((await fs.lookup(ROOT, at(name))).inode) await fs.remove(ROOT, at(name));
  await waitUntilIdle(storage, fs);
  await fs.close();
  expect(fs.usage).toMatchObject({ usedBytes: 0, snapshotBytes: 0 });
  expect(await listStoredKinds(storage)).toEqual(["inodes"]);
  expect([storage.cluster.namesIn(LAYOUT.dataPool), storage.damage]).toEqual([[], []]);
});

test("the most versions of the largest inode fit into the journal and its shard", async () => {
  const storage = new MemoryStorage();
  let fs = await storage.open();
  const target = "t".repeat(MAX_TARGET_SIZE);
  const { value: ino } = await fs.create(ROOT, at("a"), {
    type: "symlink",
    target,
    attributes: {},
  });
  for (let uid = 0; uid < MAX_SNAPSHOTS; uid++) {
    await fs.snapshots.create(`${uid}`);
    await fs.setAttributes(ROOT, ino, { uid: uid + 1 });
  }
  await expect(fs.snapshots.create("extra")).rejects.toMatchObject({ code: "REJECTED" });
  await fs.close();
  fs = await storage.open();
  for (const { id, name } of await fs.snapshots.list())
    expect(await (await fs.snapshots.open(id)).getAttributes(ino)).toMatchObject({
      target,
      uid: Number(name),
    });
});
