/** Checks the output of `kelp map dump` with Ceph's osdmaptool. */

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { placementOf } from "../../../../cluster/map/osd-map-placement.ts";
import { interopTool } from "../../../harness/interop.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { CLUSTER_ID, KelpCluster } from "../../kelp-cluster.ts";

interopTool({ command: "osdmaptool", debianPackage: "ceph-base" })("an exported map", () => {
  const cluster = KelpCluster.use(beforeAll, { osds: 4 });
  const folder = useTemporaryDirectory(beforeAll);

  beforeAll(async () => {
    await cluster.out("pool", "create", "rbd", "32", "--application", "rbd");
    await cluster.out("osd", "out", "3");
    await cluster.out("cluster", "flag", "set", "noout");
    await cluster.out("map", "dump", "--osdmap", join(folder, "osdmap"));
  });

  const osdmaptool = (...args: string[]): string =>
    execFileSync("osdmaptool", [join(folder, "osdmap"), ...args], {
      encoding: "utf8",
      stdio: ["ignore", "pipe", "ignore"],
    });

  test("osdmaptool prints its pools, OSDs and flags", () => {
    const printed = osdmaptool("--print");
    expect(printed).toContain(`fsid ${CLUSTER_ID}\n`);
    expect(printed).toContain(`epoch ${cluster.map.epoch}\n`);
    expect(printed).toMatch(/^flags .*noout/m);
    expect(printed).toMatch(/^pool 1 'rbd' replicated size 3 min_size 2 .* pg_num 32 /m);
    expect(printed).toMatch(/^osd\.0 up {3}in {2}weight 1 /m);
    expect(printed).toMatch(/^osd\.3 up {3}out weight 0 /m);
  });

  test("osdmaptool maps every PG like kelp pg map", async () => {
    const dumped = osdmaptool("--test-map-pgs-dump", "--pool", "1");
    const rows = [...dumped.matchAll(/^1\.([0-9a-f]+)\t\[([\d,]*)\]/gm)];
    expect(rows).toHaveLength(32);
    for (const [, seed = "", osds = ""] of rows) {
      const pg = {
        pool: [...cluster.map.pools.keys()][0] ?? (0 as never),
        seed: Number.parseInt(seed, 16),
      };
      expect(placementOf(cluster.map).pgToUp(pg).osds.join()).toBe(osds);
    }
    const mapping = await cluster.json("pg", "map", "1.1f");
    expect(mapping.up.osds.join()).toBe(rows.find(([, seed]) => seed === "1f")?.[2]);
  });
});
