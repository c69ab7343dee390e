import { beforeAll, describe, expect, test } from "vitest";
import { MAX_PREVIEWED_COMMANDS } from "../../../../cluster/message/command.ts";
import { KelpCluster } from "../../kelp-cluster.ts";
import { unwrap } from "../../kelp-command.ts";

const cluster = KelpCluster.use(beforeAll, { osds: 3 });
beforeAll(() => cluster.reportStats());

describe("kelp osd", () => {
  test("tree shows the hierarchy and OSD status", async () => {
    expect(await cluster.out("osd", "tree")).toMatchInlineSnapshot(`
      " ID  CLASS   WEIGHT  TYPE NAME     STATUS  REWEIGHT  PRI-AFF
       -1         0.02939  root default
       -2         0.00980    host h0
        0  hdd    0.00980      osd.0     up       1.00000  1.00000
       -5         0.00980    host h1
        1  ssd    0.00980      osd.1     up       1.00000  1.00000
      -10         0.00980    host h2
        2  hdd    0.00980      osd.2     up       1.00000  1.00000
      "
    `);
    const { nodes, stray } = await cluster.json("osd", "tree", "up");
    expect(nodes).toHaveLength(7);
    expect(stray).toEqual([]);
  });

  test("ls, info and df describe the OSDs", async () => {
    expect(await cluster.out("osd", "ls")).toBe("0\n1\n2\n");
    expect(await cluster.json("osd", "ls", "down")).toEqual([]);
    expect(await cluster.out("osd", "info", "osd.1")).toContain(
      "location          root=default host=h1\n",
    );
    expect(await cluster.json("osd", "info", "1")).toMatchObject({
      osd: 1,
      status: "up",
      host: "h1",
    });
    expect(await cluster.run("osd", "info", "9")).toMatchObject({ exitCode: 3 });
    expect(await cluster.out("df", "--osds")).toContain(
      " 1  ssd     0.010  1.000  10 GiB  1.0 GiB   0 B  10.0%  1.00    0  up\n",
    );
    expect((await cluster.json("df", "--osds")).rows).toHaveLength(3);
  });

  test("marks and reweights OSDs given as 3 or osd.3", async () => {
    expect(await cluster.out("osd", "out", "0", "osd.1")).toMatch(
      /^epoch \d+: osd\.0, osd\.1 marked out\n$/,
    );
    expect(await cluster.out("osd", "in", "0,1")).toMatch(/osd\.0, osd\.1 marked in\n$/);
    expect(await cluster.out("osd", "set", "0", "--reweight", "0.5")).toContain(
      "reweighted osd.0 to 0.5",
    );
    expect(await cluster.out("osd", "set", "0", "--primary-affinity", "0")).toContain("osd.0 to 0");
    expect(await cluster.out("osd", "set", "0", "--weight", "2")).toContain(
      'CRUSH weight of "osd.0" to 2.000',
    );
    expect(await cluster.out("osd", "tree")).toContain("osd.0     up       0.50000  0.00000\n");
    expect(await cluster.out("osd", "in", "0", "1", "2")).toContain("are already in");
    await cluster.out("osd", "set", "0", "--reweight", "1");
  });

  test("ok-to-stop and safe-to-destroy report through the exit code", async () => {
    expect(await cluster.out("osd", "ok-to-stop", "0", "1")).toContain(
      "osd.0, osd.1 are ok to stop",
    );
    expect(await cluster.json("osd", "safe-to-destroy", "2")).toMatchObject({
      found: { safeToDestroy: [2] },
    });
    expect(await cluster.run("osd", "ok-to-stop", "8")).toMatchObject({ exitCode: 3, out: "" });
  });

  test("set changes several properties, or none if one is invalid", async () => {
    const { epoch } = cluster.map;
    for (const invalid of [
      ["--class", "no class"],
      ["--class", "nvme", "--reweight", "2"],
    ])
      expect(await cluster.run("osd", "set", "1", ...invalid)).toMatchObject({ exitCode: 3 });
    expect(cluster.map.epoch).toBe(epoch);
    await cluster.out("osd", "set", "1", "2", "--class", "ssd", "--primary-affinity", "0.5");
    for (const osd of ["1", "2"])
      expect(await cluster.json("osd", "info", osd)).toMatchObject({
        deviceClass: "ssd",
        primaryAffinity: 0.5,
      });
    await cluster.out("osd", "set", "2", "--class", "");
    expect(await cluster.json("osd", "info", "2")).toMatchObject({ deviceClass: "" });
  });

  test("set refuses more changes than it can check together", async () => {
    const { epoch } = cluster.map;
    const osds = Array.from({ length: MAX_PREVIEWED_COMMANDS + 1 }, (_, id) => `${id}`);
    expect(await cluster.run("osd", "set", ...osds, "--weight", "1")).toMatchObject({
      exitCode: 2,
    });
    expect(cluster.map.epoch).toBe(epoch);
  });

  test("destroy keeps the ID unless it purges, and requires confirmation", async () => {
    for (const id of [3, 5]) await cluster.allocateOsd(id);
    const result = await cluster.run("osd", "destroy", "5", "--purge");
    expect(result).toMatchObject({ exitCode: 3, out: "" });
    expect(result.err).toContain("--yes");
    expect(await cluster.out("osd", "destroy", "3", "--yes")).toContain("destroyed osd.3");
    expect(await cluster.out("osd", "destroy", "5", "--purge", "--yes")).toContain("purged osd.5");
    expect(await cluster.json("osd", "ls")).toEqual([0, 1, 2, 3]);
    expect((await cluster.run("osd", "lost", "3")).err).toContain("has never been up");
    expect((await cluster.run("osd", "destroy", "0")).err).toContain(
      "is up and cannot be destroyed",
    );
    await cluster.out("osd", "destroy", "3", "--purge", "--yes");
  });

  test("set-ratios shows and sets the full ratios", async () => {
    expect(await cluster.out("osd", "set-ratios")).toBe(
      "nearfull      0.85\nbackfillfull  0.9\nfull          0.95\n",
    );
    expect(await cluster.out("osd", "set-ratios", "--nearfull", "0.8")).toContain("nearfull 0.8,");
    expect((await cluster.run("osd", "set-ratios", "--full", "0.5")).err).toContain(
      "must satisfy 0 <",
    );
    expect(await cluster.json("osd", "set-ratios")).toEqual({
      nearfull: 0.8,
      backfillfull: 0.9,
      full: 0.95,
    });
  });

  test("marks an OSD down", async () => {
    expect(await cluster.out("osd", "down", "2")).toContain("osd.2 marked down");
  });

  test.each([
    [["osd", "out"], "missing required argument 'osds'"],
    [["osd", "out", "x"], "'x'"],
    [["osd", "tree", "upp"], "Allowed choices are up, down, in, out, destroyed"],
    [["osd", "set", "1", "--reweight", "-1"], "'-1'"],
    [["osd", "set", "1"], "nothing to change"],
    [["osd", "tre"], "Did you mean tree?"],
  ])("%j is a usage error", async (args, message) => {
    const { err, exitCode } = await cluster.run(...args);
    expect(exitCode).toBe(2);
    expect(unwrap(err)).toContain(message);
  });
});
