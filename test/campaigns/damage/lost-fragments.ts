/** Destroys more fragments of a file than its pool can rebuild. */
import assert from "node:assert/strict";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import { EMPTY_CHANGE } from "../../../osd/types/object-change.ts";
import type { OsdProcess, TestCluster } from "../../harness/cluster/test-cluster.ts";
import { IMAGE_FILE } from "../../harness/image.ts";
import { CODED, CODED_POOLS, type ErasureWorkload } from "../../harness/snapshot-workload.ts";

const MAX_OBJECTS = 1_000;

/** Leaves one fragment of each object. Reads must then fail, and the check must name the file. */
export async function expectLossReported(
  cluster: TestCluster,
  workload: ErasureWorkload,
): Promise<void> {
  const pools = [...cluster.map.poolSettings]
    .filter(([, { name }]) => CODED_POOLS.includes(name))
    .map(([pool]) => pool);
  const osds = [...cluster.osds.values()];
  await Promise.all(osds.map((osd) => osd.kill("SIGTERM")));
  for (const osd of osds.slice(1)) await removeObjects(osd, pools);
  await Promise.all(osds.map((osd) => osd.start()));
  await workload.expectUnreadable();
  const report = { code: 1, stdout: new RegExp(`/${IMAGE_FILE}\\b`) };
  await assert.rejects(cluster.kelp("check", `fs:${CODED}`), report);
}

async function removeObjects({ directory }: OsdProcess, pools: readonly PoolId[]): Promise<void> {
  const store = await openLevelObjectStore({ directory: storeDirectory(directory) });
  for (const pool of pools)
    for (const { key, version } of await store.list({ pool, limit: MAX_OBJECTS })) {
      const object = await store.open(key);
      const change = { ...EMPTY_CHANGE, version, exists: false };
      const changes = [{ object, change, payload: new Uint8Array() }];
      await store.commit({ sequencer: "damage", changes }).finally(() => object.close());
    }
  await store.close();
}
