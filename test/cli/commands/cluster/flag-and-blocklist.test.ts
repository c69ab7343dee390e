import { beforeAll, expect, test } from "vitest";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll);

test("sets and clears flags", async () => {
  expect(await cluster.out("cluster", "flag", "set", "noout", "norebalance")).toMatch(
    /: set noout, norebalance\n$/,
  );
  expect([...cluster.map.flags]).toEqual(["noout", "norebalance"]);
  expect(await cluster.out("cluster", "flag", "unset", "noout")).toMatch(/: unset noout\n$/);
  expect([...cluster.map.flags]).toEqual(["norebalance"]);
  const { err, exitCode } = await cluster.run("cluster", "flag", "set", "nout");
  expect(exitCode).toBe(2);
  expect(err).toContain("Allowed choices are pause, noup,");
});

test("lists and removes blocklist entries", async () => {
  await cluster.changeMap({ type: "blocklistAdd", address: "10.0.0.7:1", durationMs: 7_200_000 });
  await cluster.changeMap({ type: "blocklistAdd", address: "10.0.0.8:1" });
  expect(await cluster.out("cluster", "blocklist", "ls")).toMatch(
    /^ADDRESS {5}EXPIRES IN\n10\.0\.0\.8:1 {2}59m \d+s\n10\.0\.0\.7:1 {2}1h 59m\n$/,
  );
  expect(await cluster.json("cluster", "blocklist", "ls")).toMatchObject([
    { address: "10.0.0.8:1" },
    {},
  ]);
  expect(await cluster.out("cluster", "blocklist", "rm", "10.0.0.8:1")).toContain(
    "removed 10.0.0.8:1 from the blocklist",
  );
  expect(await cluster.json("cluster", "blocklist", "ls")).toHaveLength(1);
});
