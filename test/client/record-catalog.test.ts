import { expect, test } from "vitest";
import { CATALOG_OBJECT } from "../../client/record-catalog.ts";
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
