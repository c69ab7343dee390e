import { expect, test } from "vitest";
import { BLOCK_SERVICE } from "../../block/volume/environment.ts";
import { volumeRecord } from "../../block/volume/record.ts";
import { CATALOG_OBJECT, MAX_SCANNED_RECORDS, RecordCatalog } from "../../client/record-catalog.ts";
import { MemoryCluster } from "../block/volume/memory-cluster.ts";
import { DATA_POOL, FakeClient } from "../gateway/store/fake-cluster.ts";

const IO = { code: "IO" };

async function setUp() {
  const cluster = new MemoryCluster();
  const client = new FakeClient(cluster.objects);
  const { catalog } = cluster.connect();
  const volume = await cluster.connect().create("a", { size: 512 });
  const lose = () =>
    client.operate({ pool: DATA_POOL, object: CATALOG_OBJECT }, [{ type: "remove" }]);
  return { cluster, client, catalog, volume, lose };
}

test("a lost catalog is reported, and is neither read as empty nor recreated", async () => {
  const { cluster, catalog, volume, lose } = await setUp();
  const creating = catalog.transact(async (transaction) => {
    await transaction.read("b");
    await lose();
    transaction.put({ ...volume, name: "b" });
  });
  await expect(creating).rejects.toMatchObject(IO);
  await expect(catalog.read("a")).rejects.toMatchObject(IO);
  await expect(catalog.list().next()).rejects.toMatchObject(IO);
  expect(cluster.objects.namesIn(DATA_POOL)).toEqual([]);
  expect(cluster.damageReports).toContainEqual({ kind: "catalog", name: "volumes" });
});

test("a restore is invisible until it is complete, and never replaces a catalog", async () => {
  const { cluster, client, catalog, volume, lose } = await setUp();
  await expect(catalog.restore([])).rejects.toMatchObject({ code: "EXISTS" });
  await lose();
  const crashed = client.pauseAfter(2);
  void cluster.connect("crashes", client).catalog.restore([volume]);
  await crashed;
  expect(await catalog.isMissing()).toBe(true);
  await expect(catalog.read("a")).rejects.toMatchObject(IO);
  await catalog.restore([volume]);
  expect((await catalog.require(volume)).revision).toBeGreaterThan(1e9);
});

test("a provisioner's change does not reach another's record that took the name meanwhile", async () => {
  const { cluster, catalog, volume } = await setUp();
  const own = cluster.connect().restrictTo("ann");
  await own.create("b", { size: 512 });
  const changing = own.catalog.transact(async (transaction) => {
    if ((await transaction.require({ name: "b" })).owner === "ann")
      await catalog.update({ name: "b" }, () => ({ ...volume, name: "b" }));
    transaction.delete("b");
  });
  await expect(changing).rejects.toMatchObject({ code: "NOT_FOUND" });
  await expect(own.create("b", { size: 512 })).rejects.toMatchObject({ code: "EXISTS" });
  expect(await catalog.read("b")).toMatchObject({ id: volume.id });
});

test("a provisioner's page has only its own records, and examines a bounded number", async () => {
  const { cluster, catalog, volume } = await setUp();
  for (let first = 0; first < MAX_SCANNED_RECORDS; first += 200)
    await catalog.transact(async ({ put }) => {
      for (let index = first; index < first + 200; index++) put({ ...volume, name: `b${index}` });
    });
  const own = cluster.connect().restrictTo("ann");
  await own.create("c", { size: 512 });
  const { records, next = "" } = await own.catalog.listPage("", "", 10);
  expect(records).toEqual([]);
  expect((await own.catalog.listPage("", next, 10)).records).toMatchObject([
    { name: "c", owner: "ann" },
  ]);
});

test("concurrent provisioners cannot exceed the limit of records", async () => {
  const { cluster, client, volume } = await setUp();
  const access = cluster.createEnvironment("test", client);
  const create = (owner: string) =>
    new RecordCatalog(BLOCK_SERVICE, volumeRecord, access, { owner, field: "owner", maxRecords: 3 })
      .transact(async ({ put }) => put({ ...volume, name: owner, revision: 0 }))
      .then(
        () => "created",
        ({ code }) => code,
      );
  const outcomes = await Promise.all(["b", "c", "d", "e"].map(create));
  expect(outcomes.toSorted()).toEqual(["INVALID", "INVALID", "created", "created"]);
});
