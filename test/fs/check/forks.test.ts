/** Checks, repairs and removes file systems whose extents are forks (invariant F24). */
import { beforeEach, expect, test } from "vitest";
import { createCatalog } from "../../../client/record-catalog.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { repairFileSystem } from "../../../fs/check/repair.ts";
import { resolvePath } from "../../../fs/snapshots/files.ts";
import {
  dataAddress,
  journalAddress,
  type Snapshot,
  shardAddress,
} from "../../../fs/store/schema.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { LAYOUT } from "../core/fixture.ts";
import { A, ForkFixture, failWith, HOME, SIZE } from "../core/fork-fixture.ts";
import { findDamage } from "../core/snapshot-fixture.ts";
import { ServerFixture } from "../server/fixture.ts";
import { emptyDirectory } from "../snapshots/restore-fixture.ts";

const SHARD = shardAddress(LAYOUT, 0);

let f: ForkFixture;
let snapshot: Snapshot;
/** The fork that has the current data of /a. */
let fork: number;

beforeEach(async () => {
  f = await ForkFixture.create();
  snapshot = await f.take();
  await f.write(0);
  fork = f.forks[0] as number;
});

async function addToCatalog() {
  await f.fs.close();
  const environment = {
    ...new ServerFixture().createEnvironment("", f.client),
    newId: () => LAYOUT.id,
  };
  await createCatalog(f.client, LAYOUT.metadataPool);
  const fileSystems = new FileSystems(environment);
  const record = await fileSystems.create("test");
  await fileSystems.catalog.update(record, (each) => ({ ...each, ...LAYOUT, isInitialized: true }));
  return { environment, fileSystems };
}

async function damageAndRepair(damage: () => Promise<unknown>): Promise<void> {
  const { environment } = await addToCatalog();
  await damage();
  await repairFileSystem(environment, "test", createCheckContext(f.client));
  await f.start();
}

test("finds a missing original in an object of the expected size", async () => {
  await f.client.operate(HOME, [{ type: "remove" }]);
  expect(await findDamage(f.client)).toEqual([`/.snapshot/${snapshot.name}/a`]);
});

test("finds a fork that is too short", async () => {
  await f.client.operate(HOME, [
    { type: "useFork", id: fork },
    { type: "truncate", size: 1 },
  ]);
  expect(await findDamage(f.client)).toEqual(["/a"]);
});

test("an object without its original is no orphan, even while it is unfound", async () => {
  await f.drop(snapshot);
  expect(await findDamage(f.client)).toEqual([]);
  const operate = f.client.operate.bind(f.client);
  f.client.operate = (address, ...rest) =>
    address.object === HOME.object ? failWith("UNFOUND")() : operate(address, ...rest);
  expect(await findDamage(f.client)).toEqual(["/a"]);
});

test("removing an adopted original keeps the other forks", async () => {
  const revert = f.cluster.saveObject(HOME.pool, HOME.object);
  await f.drop(snapshot);
  await damageAndRepair(async () => {
    revert();
    expect(await findDamage(f.client)).toEqual(["<object 0>+"]);
  });
  await emptyDirectory(f.fs, (await resolvePath(f.fs, "/lost+found", "directory")).ino);
  await f.expectRetained(0);
  await f.audit();
});

test("the forks of a lost shard move to lost+found", async () => {
  await damageAndRepair(() => f.client.operate(SHARD, [{ type: "remove" }]));
  await f.expectFile(`/lost+found/object-${fork}`, f.data);
});

test("finds a fork that only a lost journal has recorded, and does not reuse its number", async () => {
  await f.take();
  await f.write(0, SIZE);
  const { object = 0 } = (await f.fs.findExtent(A, 0)) ?? {};
  const id = 2 ** 41;
  await damageAndRepair(async () => {
    await f.client.operate(dataAddress(LAYOUT, object), [{ type: "createFork", id, source: 0 }]);
    await f.client.operate(journalAddress(LAYOUT), [{ type: "remove" }]);
    expect(await findDamage(f.client)).toContain(`<object ${id}>+`);
  });
  await f.expectFile(`/lost+found/object-${id}`, f.data);
  expect(f.fs.usage.nextObject).toBeGreaterThan(id);
  await f.audit();
});

test("removing the file system deletes every fork", async () => {
  const { fileSystems } = await addToCatalog();
  await fileSystems.erase(await fileSystems.require("test"));
  expect(f.forks).toEqual([]);
});
