import { beforeAll, describe, expect, test } from "vitest";
import { parsePairs } from "../../../../cli/commands/map/upmap.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { placementOf } from "../../../../cluster/map/osd-map-placement.ts";
import { parsePgId } from "../../../../cluster/map/pg-id.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

describe("parsing OSD pairs", () => {
  test.each([
    ["3:7", ["3 -> 7"]],
    ["osd.3:osd.7 4:8", ["3 -> 7", "4 -> 8"]],
  ])("accepts %j", (text, pairs) => {
    expect(parsePairs(text.split(" ")).map(({ from, to }) => `${from} -> ${to}`)).toEqual(pairs);
  });

  test.each(["3:", "3:4:5", "3:4 5", "3:x"])("rejects %j", (text) => {
    expect(() => parsePairs(text.split(" "))).toThrow(/as 3:7|as 3 or osd\.3/);
  });
});

test("rejects more pairs than the maximum pool size", () => {
  expect(() => parsePairs(Array.from({ length: 65 }, (_, osd) => `${osd}:${osd + 100}`))).toThrow(
    expect.objectContaining({
      code: "commander.invalidArgument",
      message: expect.stringContaining("64 OSDs"),
    }),
  );
});

describe("kelp pg upmap", () => {
  const cluster = KelpCluster.use(beforeAll, { osds: 4 });
  beforeAll(() => cluster.out("pool", "create", "p", "4"));
  const upSetOf = (pg = "1.0"): readonly number[] =>
    placementOf(cluster.map).pgToUp(assertDefined(parsePgId(pg), `PG ${pg}`)).osds;

  test("rm removes only the named kind from a PG that has both", async () => {
    const [first, ...rest] = upSetOf();
    const other = [0, 1, 2, 3].find((osd) => !upSetOf().includes(osd));
    await cluster.out("pg", "upmap", "set", "1.0", ...[...rest, first].map(String));
    await cluster.out("pg", "upmap", "set", "1.0", `${first}:${other}`);
    expect((await cluster.run("pg", "upmap", "rm", "1.0")).exitCode).toBe(3);
    await cluster.out("pg", "upmap", "rm", "--only", "items", "1.0");
    expect(await cluster.json("map", "dump")).toMatchObject({
      pgUpmap: [{ pg: "1.0" }],
      pgUpmapItems: [],
    });
    await cluster.out("pg", "upmap", "rm", "--only", "mapping", "1.0");
    expect(await cluster.json("map", "dump")).toMatchObject({ pgUpmap: [], pgUpmapItems: [] });
  });

  test("sets and removes upmaps", async () => {
    const before = [...upSetOf()];
    const [first = -1] = before;
    const other = [0, 1, 2, 3].find((osd) => !before.includes(osd)) ?? -1;
    await cluster.out("pg", "upmap", "set", "1.0", `${first}:${other}`);
    expect(upSetOf()).toContain(other);
    await cluster.out("pg", "upmap", "rm", "1.0");
    expect(upSetOf()).toEqual(before);
    const targetOsds = [other, ...before.slice(1)].map(String);
    await cluster.out("pg", "upmap", "set", "1.0", ...targetOsds);
    expect(await cluster.json("map", "dump")).toMatchObject({
      pgUpmap: [{ pg: "1.0", osds: targetOsds.map(Number) }],
      pgUpmapItems: [],
    });
    await cluster.out("pg", "upmap", "rm", "1.0");
    expect(upSetOf()).toEqual(before);
    const wrong = await cluster.run("pg", "upmap", "set", "1.0", "3:4", "5");
    expect(wrong).toMatchObject({ exitCode: 2, err: expect.stringContaining("as 3:7") });
  });
});
