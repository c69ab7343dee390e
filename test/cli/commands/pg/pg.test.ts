import { beforeAll, describe, expect, test } from "vitest";
import { KelpCluster } from "../../kelp-cluster.ts";
import { unwrap } from "../../kelp-command.ts";

const cluster = KelpCluster.use(beforeAll, { osds: 3 });
beforeAll(async () => {
  await cluster.out("pool", "create", "rbd", "32");
  await cluster.out("pool", "create", "big", "128", "--size", "1", "--yes");
  await cluster.reportStats();
}, 30_000);

describe("kelp pg", () => {
  test("map explains a PG and an object", async () => {
    expect(await cluster.out("pg", "map", "1.1f")).toContain("pg      1.1f of pool rbd\n");
    const found = await cluster.json("pg", "map", "--pool", "rbd", "--object", "photo.jpg");
    expect(found).toMatchObject({ object: "photo.jpg", pool: "rbd" });
    expect((await cluster.json("pg", "map", found.pg)).acting).toEqual(found.acting);
  });

  test("ls applies filters", async () => {
    const all = await cluster.out("pg", "ls");
    expect(all.split("\n")).toHaveLength(1 + 160 + 1);
    expect(all.match(/active\+clean/g)).toHaveLength(160);
    expect(await cluster.json("pg", "ls", "--pool", "rbd")).toHaveLength(32);
    expect(await cluster.json("pg", "ls", "--pool", "rbd", "--osd", "osd.1")).toHaveLength(32);
    expect(await cluster.json("pg", "ls", "--state", "degraded")).toEqual([]);
    expect(await cluster.json("pg", "ls", "--stuck", "inactive")).toEqual([]);
    expect(await cluster.out("pg", "ls", "--stuck", "unclean")).toMatch(/^PG .* FOR {2}STATE\n$/);
  });

  test.each([
    [["map"], 2, "--pool and --object"],
    [["map", "1.0", "--object", "x"], 2, "--pool and --object"],
    [["map", "x"], 2, "'x'"],
    [["map", "7.0"], 3, "no such PG 7.0"],
    [["ls", "--pool", "rdb"], 3, 'no such pool "rdb"'],
    [["ls", "--stuck", "here"], 2, "Allowed choices are inactive, unclean, undersized, stale"],
  ])("%j fails", async (args, exitCode, message) => {
    const outcome = await cluster.run("pg", ...args);
    expect(outcome).toMatchObject({ exitCode, out: "" });
    expect(unwrap(outcome.err)).toContain(message);
  });
});
