import { beforeAll, expect, test } from "vitest";
import { toMapJson } from "../../../../cli/commands/map/map.ts";
import { osdId, poolId } from "../../../../cluster/base/ids.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll);

test("kelp map dump prints the published epoch and digest", async () => {
  await cluster.out("cluster", "flag", "set", "noout");
  const dumped = await cluster.json("map", "dump");
  expect(BigInt(`0x${dumped.digest}`)).toBe(cluster.map.digest);
  expect(dumped).toMatchObject({ epoch: cluster.map.epoch, osds: [], flags: ["noout"] });
});

test("the JSON map uses names and decimal weights", () => {
  const pg = { pool: poolId(1), seed: 10 };
  const map = buildOsdMap(
    { racks: 1, hosts: 2, osds: 1 },
    {
      pools: [{ pgNum: 16, name: "rbd" }],
      osd: (id) => (id === 1 ? { weight: 32768 } : {}),
      edit: (original) => ({ ...original, pgTemp: pgTable([[pg, [osdId(1)]]]) }),
    },
  );
  const json = JSON.parse(JSON.stringify(toMapJson(map)));
  expect(json).toMatchObject({
    epoch: 1,
    digest: expect.stringMatching(/^[0-9a-f]{16}$/),
    osds: [{ osd: 0 }, { osd: 1, reweight: 0.5, up: true }],
    pools: [{ name: "rbd", pgNum: 16 }],
    pgTemp: [{ pg: "1.a", osds: [1] }],
  });
  expect(json.crush.devices).toHaveLength(2);
  expect(json.crush.buckets[0]).toMatchObject({ name: "host0", items: [{ id: 0, weight: 1 }] });
  expect(json.crush.rules[0].steps[0]).toBe("take default");
});
