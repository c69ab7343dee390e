import { expect, test } from "vitest";
import { isExcluded } from "../../../admin/off-site/plan.ts";
import { MemoryCluster } from "../../block/volume/memory-cluster.ts";

test("omits a provisioner's snapshot, but no volume that only resembles one", async () => {
  const volumes = new MemoryCluster().connect("admin");
  const volume = await volumes.create("snapshot-a", { size: 1 << 20 });
  const parent = { name: "claim", id: "1", snapshot: "s", layer: 1 };
  const snapshot = { ...volume, parent, owner: "csi" };
  expect(isExcluded(snapshot)).toBe(true);
  for (const change of [
    { name: "pvc-a" },
    { owner: undefined },
    { parent: undefined },
    { pages: Uint8Array.of(1) },
    { pages: undefined },
  ])
    expect(isExcluded({ ...snapshot, ...change })).toBe(false);
});
