/** Checks, repairs and removes file systems that have erasure-coded data (invariants F28 and F29). */
import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { createCatalog } from "../../../client/record-catalog.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { rebuildRecords } from "../../../fs/check/catalog.ts";
import { openStore, repairFileSystem } from "../../../fs/check/repair.ts";
import { resolvePath } from "../../../fs/snapshots/files.ts";
import {
  borrowerTable,
  extentTable,
  journalAddress,
  RESERVED_TABLE,
} from "../../../fs/store/schema.ts";
import type { MetadataTransaction } from "../../../fs/store/transaction.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import {
  BLOCK,
  CODED,
  ConversionFixture,
  MIB,
  OTHER_CODED,
  REPLICAS,
} from "../core/conversion-fixture.ts";
import { LAYOUT } from "../core/fixture.ts";
import { findDamage, readFile } from "../core/snapshot-fixture.ts";
import { ServerFixture } from "../server/fixture.ts";

const A = 2;

/** Returns a stopped file system, with a catalog record that names both erasure-coded pools. */
async function addToCatalog(f: ConversionFixture) {
  const environment = {
    ...new ServerFixture().createEnvironment("", f.client),
    clock: f.clock,
    newId: () => LAYOUT.id,
    listPools: () => [LAYOUT.metadataPool, REPLICAS, CODED, OTHER_CODED],
    isErasureCoded: f.client.isErasureCoded,
  };
  await createCatalog(f.client, LAYOUT.metadataPool);
  const fileSystems = new FileSystems(environment);
  const created = await fileSystems.create("test", { pool: "data" });
  await fileSystems.catalog.update(created, (each) => ({ ...each, isInitialized: true }));
  await fileSystems.setPool(created, OTHER_CODED);
  const record = await fileSystems.setPool(created, CODED);
  const edit = async (body: (transaction: MetadataTransaction) => void) => {
    const store = await openStore(environment, f.client, LAYOUT);
    await store.transact((transaction) => {
      transaction.keepsStamps = true;
      body(transaction);
    });
    await store.close();
  };
  const repair = async () => {
    await repairFileSystem(environment, "test", createCheckContext(f.client));
    await f.start();
  };
  return { environment, fileSystems, record, edit, repair };
}

async function createConverted(pool = CODED) {
  const f = await ConversionFixture.create(pool);
  await f.write("a", 0, randomBytes(MIB));
  const base = (await f.fs.findExtent(A, 0))?.object as number;
  return { f, base };
}

test("a repair records a borrower again, so that its data outlives the owner", async () => {
  const { f, base } = await createConverted();
  const snapshot = await f.take();
  await f.restore(snapshot, "a", "b");
  await f.fs.close();
  const { edit, repair } = await addToCatalog(f);
  await edit((transaction) => transaction.delete(borrowerTable(A), base));
  expect(await findDamage(f.client)).toEqual(["/b+"]);
  await repair();
  await f.drop(snapshot);
  await f.remove("a");
  await f.settle();
  await f.audit();
});

test("a repair keeps a base that is listed as reserved, and corrects the usage", async () => {
  const { f, base } = await createConverted();
  await f.fs.close();
  const { edit, repair } = await addToCatalog(f);
  await edit((transaction) => {
    transaction.put(RESERVED_TABLE, base, { pool: CODED });
    transaction.counters.baseBytes = undefined;
  });
  expect(await findDamage(f.client)).toEqual(["/a+", "all+"]);
  await repair();
  await f.settle();
  expect(f.fs.usage.baseBytes).toEqual(new Map([[CODED, MIB]]));
  await f.audit();
});

test.each([
  ["lists a block twice", { patch: "aa" }],
  ["has more blocks than its size", { patch: "", size: BLOCK, blocks: 3n }],
])(
  "an extent that %s is invalid, and its base goes to lost+found",
  async (_, { patch, ...fields }) => {
    const { f, base: object } = await createConverted();
    await f.fs.close();
    const { edit, repair } = await addToCatalog(f);
    const layers = { patch, base: { pool: CODED, object, size: MIB, owner: A, ...fields } };
    await edit((each) => each.put(extentTable(A), 0, { object, length: MIB, layers }));
    await repair();
    await expect(readFile(f.fs, A)).rejects.toMatchObject({ code: "IO" });
    const { ino } = await resolvePath(f.fs, `/lost+found/object-${object}`, "file");
    expect((await readFile(f.fs, ino)).equals(f.files.get("a") as Buffer)).toBe(true);
    expect(await findDamage(f.client)).toEqual(["/a"]);
  },
);

test.each([1, 3, 6, 12, 100])(
  "losing the journal %i steps into a conversion loses no file",
  async (steps) => {
    const f = await ConversionFixture.create();
    await f.write("a", 0, randomBytes(MIB));
    await f.take();
    await f.run(10_000);
    await f.choose(CODED);
    await f.run(60_000, () => f.fs.usage.baseBytes !== undefined, 1);
    await f.run(steps * 100);
    f.fs.abort(undefined);
    const { repair } = await addToCatalog(f);
    await f.client.operate(journalAddress(LAYOUT), [{ type: "remove" }]);
    await repair();
    await f.settle();
    expect((await readFile(f.fs, A)).equals(f.files.get("a") as Buffer)).toBe(true);
    expect([f.bytesIn(REPLICAS), await findDamage(f.client)]).toEqual([0, []]);
  },
);

test("a check names the files whose pool was deleted", async () => {
  const { f } = await createConverted();
  const missing = () => Promise.reject(new ClusterError("POOL_MISSING", "deleted"));
  const found = await findDamage({
    operate: (address, ...rest) =>
      address.pool === CODED ? missing() : f.client.operate(address, ...rest),
    list: (pool, options) => (pool === CODED ? missing() : f.client.list(pool, options)),
  });
  expect(found).toEqual(["/a"]);
});

test("a record that is rebuilt from the objects alone has both kinds of pool", async () => {
  const { f } = await createConverted();
  await f.write("a", 0, randomBytes(BLOCK));
  await f.fs.close();
  const { environment, fileSystems } = await addToCatalog(f);
  const records = await rebuildRecords(
    environment,
    fileSystems.catalog,
    createCheckContext(f.client),
  );
  expect(records).toMatchObject([{ dataPool: REPLICAS, bulkPool: CODED, basePools: [CODED] }]);
});

test("a removal deletes the bases in a former pool too", async () => {
  const { f } = await createConverted(OTHER_CODED);
  await f.fs.close();
  const { fileSystems } = await addToCatalog(f);
  await fileSystems.finishRemoval(await fileSystems.startRemoval("test"));
  expect(f.bytes).toEqual([0, 0, 0]);
});

test("a removal skips a former pool that belongs to another application", async () => {
  const { f } = await createConverted(OTHER_CODED);
  await f.fs.close();
  const { environment } = await addToCatalog(f);
  const list: typeof f.client.list = (pool, options) =>
    pool === CODED
      ? Promise.reject(new ClusterError("FORBIDDEN", "no access"))
      : f.client.list(pool, options);
  const client = { ...environment.client, list };
  const listPools = () => environment.listPools().filter((pool) => pool !== CODED);
  const fileSystems = new FileSystems({ ...environment, client, listPools });
  await fileSystems.finishRemoval(await fileSystems.startRemoval("test"));
  expect([await fileSystems.catalog.read("test"), f.bytesIn(OTHER_CODED)]).toEqual([undefined, 0]);
});
