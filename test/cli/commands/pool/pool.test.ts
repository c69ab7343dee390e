import { beforeAll, describe, expect, test } from "vitest";
import { listPools } from "../../../../admin/view/pools.ts";
import {
  formatSettingsHelp,
  POOL_SETTINGS,
  poolFields,
  requirePoolSetting,
  SETTABLE,
} from "../../../../cli/commands/pool/pool.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll, { osds: 3 });

describe("kelp pool", () => {
  test("creates, shows, changes, renames and deletes a pool", async () => {
    expect(await cluster.out("pool", "create", "rbd", "8", "--application", "rbd")).toMatch(
      /^epoch \d+: created pool "rbd" with 8 PGs and size 3\n$/,
    );
    expect(await cluster.out("pool", "ls")).toBe("rbd\n");
    expect(await cluster.json("pool", "ls", "--detail")).toMatchObject([{ name: "rbd", pgNum: 8 }]);
    expect(await cluster.out("pool", "set", "rbd", "min_size", "1")).toContain("set min_size 1");
    expect(await cluster.out("pool", "get", "rbd", "min_size")).toBe("min_size  1\n");
    expect(await cluster.json("pool", "get", "rbd", "min_size")).toEqual({ min_size: 1 });
    expect(await cluster.json("pool", "get", "rbd")).toMatchObject({ name: "rbd", minSize: 1 });
    expect(await cluster.out("pool", "set", "rbd", "quota_bytes", "10GiB")).toContain(
      "quota_bytes",
    );
    expect(await cluster.out("pool", "ls", "--detail")).toContain("10 GiB\n");
    expect((await cluster.run("pool", "set", "rbd", "application", "s3")).err).toContain("--yes");
    await cluster.out("pool", "set", "rbd", "application", "s3", "--yes-i-really-mean-it");
    expect(await cluster.json("pool", "info", "rbd", "application")).toEqual({ application: "s3" });
    await cluster.reportStats();
    expect(await cluster.out("df", "--pools")).toMatch(/\nrbd +1 +8 +8\.0 MiB +8 +24 MiB /);
    expect((await cluster.run("pool", "set", "rbd", "name", "images")).err).toContain(
      "holds S3 data",
    );
    expect(await cluster.out("pool", "set", "rbd", "name", "images", "--force")).toContain(
      '"rbd" to "images"',
    );
    const typo = await cluster.run("pool", "delete", "image", "image", "--yes-i-really-mean-it");
    expect(typo).toMatchObject({ exitCode: 3, out: "" });
    expect(typo.err).toContain("Did you mean images?");
    expect(await cluster.run("pool", "delete", "images", "other")).toMatchObject({
      exitCode: 3,
      err: expect.stringMatching(/"images".*"other"/),
    });
    const result = await cluster.run("pool", "rm", "images");
    expect(result).toMatchObject({ exitCode: 3, err: expect.stringContaining("--yes") });
    await cluster.out("pool", "delete", "images", "images", "--yes-i-really-mean-it", "--force");
    expect(await cluster.json("pool", "ls")).toEqual([]);
  });

  test.each([
    [["set", "x", "sise", "3"], "did you mean size?"],
    [["set", "x", "size", "three"], "Expected a non-negative integer."],
    [["create", "x", "0"], "'0'"],
    [["get", "x", "size"], 'no such pool "x";'],
  ])("%j fails with an explanation", async (args, message) => {
    const { err, exitCode, out } = await cluster.run("pool", ...args);
    expect(out).toBe("");
    expect([2, 3]).toContain(exitCode);
    expect(err).toContain(message);
  });
});

describe("pool settings", () => {
  test.each([
    ["size", "3", { size: 3 }],
    ["min_size", "2", { minSize: 2 }],
    ["min-size", "2", { minSize: 2 }],
    ["crush_rule", "ssd", { rule: "ssd" }],
    ["rule", "ssd", { rule: "ssd" }],
    ["application", "s3", { application: "s3" }],
    ["nodelete", "1", { nodelete: true }],
    ["quota_bytes", "10GiB", { quotaBytes: 10 * 2 ** 30 }],
    ["pg_num", "64", { scaling: { pgNum: 64 } }],
    ["pg_autoscale_mode", "off", { scaling: { autoscale: false } }],
    ["quota_objects", "0", { quotaObjects: 0 }],
  ])("%s accepts %s", (name, text, change) =>
    expect(requirePoolSetting(name).parse?.(text)).toEqual(change),
  );

  test.each([
    ["sise", "3", /no such setting "sise" \(did you mean size\?\)/],
    ["constructor", "3", /no such setting "constructor"/],
    ["size", "three", /non-negative integer/],
    ["quota_bytes", "10XB", /a size such as/],
  ])("%s rejects %s", (name, text, message) => {
    expect(() => requirePoolSetting(name).parse?.(text)).toThrow(message);
  });
});

test("returns all settings, or one", () => {
  const map = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ pgNum: 32 }] });
  const pool = assertDefined(listPools(map)[0], "the pool");
  const coded = { ...pool, erasure: { k: 2, m: 1 } };
  expect(poolFields(pool, undefined).flat()).not.toContain("erasure");
  expect(poolFields(coded, undefined).map(([name]) => name)).toEqual(Object.keys(POOL_SETTINGS));
  expect(poolFields(pool, "pg_num")).toEqual([["pg_num", "32"]]);
  expect(poolFields({ ...pool, rule: undefined }, "crush_rule")).toEqual([["crush_rule", "none"]]);
});

test("help lists exactly the changeable settings", () => {
  expect(formatSettingsHelp().match(/(?<=^ {2})\w+/gm)).toEqual(SETTABLE);
  expect(SETTABLE).not.toContain("pgp_num");
});
