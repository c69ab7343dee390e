import { beforeEach, expect, test } from "vitest";
import { readClasses, removeStorageClass, setStorageClass } from "../../../admin/s3/config.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { listCentralConfig } from "../../../cluster/coordination/central-config.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 3 });

test("concurrent changes of storage classes all take effect", async () => {
  await kelp.out("pool", "create", "cold", "8");
  const before = await listCentralConfig(kelp.client);
  const names = ["COLD", "COLDER"];
  await withContext({}, async (context) => {
    await Promise.all(names.map((name) => setStorageClass.run(context, { name, pool: "cold" })));
    expect([...(await readClasses(kelp.client)).keys()].toSorted()).toEqual(names);
    await Promise.all(names.map((name) => removeStorageClass.run(context, { name })));
  });
  expect(await listCentralConfig(kelp.client)).toEqual(before);
});
