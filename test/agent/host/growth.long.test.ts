import { beforeEach, expect, test } from "vitest";
import { growPools } from "../../../agent/host/growth.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { readHostTotals, writeHostTotals } from "../../../cluster/coordination/host-store.ts";
import { GATEWAY_POOLS_PATH, HOSTS_PATH } from "../../../cluster/coordination/paths.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { poolsRecord } from "../../../gateway/store/pools.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 3 });

test("a pool that was shrunk to remove the second host grows to three replicas", async () => {
  const { client } = kelp;
  await kelp.out("pool", "create", "objects", "8", "--size", "1", "--yes");
  const pool = assertDefined([...kelp.map.pools.keys()][0], "the pool");
  for (const path of [GATEWAY_POOLS_PATH, HOSTS_PATH]) await ensurePath(client, path);
  await client.setData(GATEWAY_POOLS_PATH, encode(poolsRecord, { index: pool, data: pool }));
  await writeHostTotals(client, { ...(await readHostTotals(client)), replicas: 2 });
  await kelp.out("pool", "create", "volumes", "8", "--size", "2", "--yes");
  const sizes = [];
  for (let round = 0; round < 2; round++) {
    await kelp.reportStats();
    await growPools(kelp);
    sizes.push(kelp.map.poolSettings.get(pool)?.size);
  }
  expect(sizes).toEqual([2, 3]);
  expect(await kelp.json("pool", "get", "volumes", "size")).toEqual({ size: 3 });
});
