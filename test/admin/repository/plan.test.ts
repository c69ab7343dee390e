import { expect, test } from "vitest";
import { needsBackup } from "../../../admin/repository/plan.ts";
import { MemoryCluster } from "../../block/volume/memory-cluster.ts";

const size = 1 << 20;

async function createSnapshot() {
  const volumes = new MemoryCluster().connect("admin").restrictTo("csi");
  await volumes.create("claim", { size });
  return { volumes, snapshot: await volumes.clone("claim", undefined, "snapshot-a") };
}

test("omits a provisioner's snapshot, but no volume that only resembles one", async () => {
  const { volumes, snapshot } = await createSnapshot();
  expect(await needsBackup(volumes.catalog, snapshot)).toBe(false);
  for (const change of [
    { name: "pvc-a" },
    { owner: undefined },
    { parent: undefined },
    { pages: Uint8Array.of(1) },
    { pages: undefined },
  ])
    expect(await needsBackup(volumes.catalog, { ...snapshot, ...change })).toBe(true);
});

test("includes a snapshot that outlives its source, even if the name is reused", async () => {
  const { volumes, snapshot } = await createSnapshot();
  await volumes.remove("claim");
  await volumes.create("claim", { size });
  expect(await needsBackup(volumes.catalog, snapshot)).toBe(true);
});
