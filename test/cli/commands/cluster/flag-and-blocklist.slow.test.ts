import { beforeAll, expect, test } from "vitest";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll);

test("sets, lists and clears flags", async () => {
  expect(await cluster.out("cluster", "flag", "set", "noout", "norebalance")).toMatch(
    /: set noout, norebalance\n$/,
  );
  expect(await cluster.json("cluster", "flag", "ls")).toEqual(["noout", "norebalance"]);
  expect(await cluster.out("cluster", "flag", "ls")).toContain(
    "noout         set  do not automatically mark OSDs out\n",
  );
  expect(await cluster.out("cluster", "flag", "unset", "noout")).toMatch(/: unset noout\n$/);
  expect(await cluster.out("cluster", "flag", "ls")).toContain("noout         -    ");
  const { err, exitCode } = await cluster.run("cluster", "flag", "set", "nout");
  expect(exitCode).toBe(2);
  expect(err).toContain("Allowed choices are pause, noup,");
});

test("adds, lists and removes blocklist entries", async () => {
  expect(await cluster.out("cluster", "blocklist", "add", "10.0.0.7:1", "--for", "2h")).toContain(
    "for 7200 s",
  );
  await cluster.out("cluster", "blocklist", "add", "10.0.0.8:1");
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
