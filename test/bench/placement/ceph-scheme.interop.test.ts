import { expect, test } from "vitest";
import { createCephScheme } from "../../../bench/placement/ceph-scheme.ts";
import { generateChanges } from "../../../bench/placement/change.ts";
import { countReplicas } from "../../../bench/placement/mapping.ts";
import type { PlacementReport } from "../../../bench/placement/report.ts";
import { mapPool } from "../../../bench/placement/scheme.ts";
import { interopTool } from "../../harness/interop.ts";
import { runKelp } from "../../harness/run-kelp.ts";
import { generateCluster } from "./topology-fixture.ts";

interopTool({ command: "osdmaptool", debianPackage: "ceph-base" })("with osdmaptool", () => {
  test("both steps of every change respect the rule, and keep the upmaps that are valid", () => {
    const [cluster, pool] = [generateCluster({ racks: 1, hosts: 6 }), { id: 17, pgCount: 512 }];
    const placement = createCephScheme().createPlacement(cluster, pool);
    for (const change of generateChanges(cluster, 1)) {
      const after = change.apply(cluster);
      const usable = after.devices.filter(({ weight }) => weight > 0);
      const hostOf = new Map(usable.map(({ id, domain }) => [id, domain]));
      const changed = placement.withCluster(after, change);
      expect(changed.interim).toMatchObject({ upmapCount: expect.toSatisfy((n) => n > 0) });
      for (const step of [changed.interim ?? changed, changed]) {
        const mapping = mapPool(step, pool, 2);
        expect(new Set(countReplicas(mapping).keys()), change.name).toEqual(new Set(hostOf.keys()));
        const hosts = Array.from(mapping.devices, (id) => hostOf.get(id));
        expect(hosts.filter((host, at) => at % 2 === 1 && host === hosts[at - 1])).toEqual([]);
      }
    }
  });

  test("--peer adds Ceph, which is balanced before and after each change", () => {
    const args = "bench placement --peer --racks 1 --hosts 8 --osds 2 --pgs 512 --trials 1 --json";
    const { schemes }: PlacementReport = JSON.parse(runKelp(args.split(" ")).out);
    const [crush, ceph] = schemes;
    expect(ceph?.about).toMatch(/^Ceph \d+\.\d+/);
    expect(ceph?.mappingsPerSecond).toBeUndefined();
    expect(crush?.balance?.max).toBeGreaterThan(1.1);
    expect(ceph?.balance?.max).toBeLessThan(1.05);
    expect(ceph?.changes.filter(({ maxLoad = 2 }) => maxLoad < 1.05)).toHaveLength(5);
  });
});
