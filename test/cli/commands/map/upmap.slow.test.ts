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
    ["3 7 4 8", ["3 -> 7", "4 -> 8"]],
  ])("accepts %j", (text, pairs) => {
    expect(parsePairs(text.split(" ")).map(({ from, to }) => `${from} -> ${to}`)).toEqual(pairs);
  });

  test.each(["3", "3:", "3:4:5", "3 4 5", "3:x"])("rejects %j", (text) => {
    expect(() => parsePairs(text.split(" "))).toThrow(/as 3:7|as 3 or osd\.3/);
  });
});

test("rejects more pairs than the maximum pool size", () => {
  expect(() => parsePairs(Array.from({ length: 65 }, (_, osd) => `${osd}:${osd + 100}`))).toThrow(
    "A PG can have at most 64 OSDs.",
  );
});

describe("kelp pg upmap", () => {
  const cluster = KelpCluster.use(beforeAll, { osds: 4 });
  beforeAll(() => cluster.out("pool", "create", "p", "4"));
  const upSetOf = (pg = "1.0"): readonly number[] =>
    placementOf(cluster.map).pgToUp(assertDefined(parsePgId(pg), `PG ${pg}`)).osds;

  test("ls sorts by PG ID", async () => {
    const pgs = ["1.1", "1.0"];
    for (const pg of pgs) {
      const upSet = upSetOf(pg);
      const other = [0, 1, 2, 3].find((osd) => !upSet.includes(osd));
      await cluster.out("pg", "upmap", "pg-upmap-items", pg, `${upSet[0]}:${other}`);
    }
    const listed = await cluster.json("pg", "upmap", "ls");
    expect(listed.items.map(({ pg }: { pg: string }) => pg)).toEqual(["1.0", "1.1"]);
    for (const pg of pgs) await cluster.out("pg", "upmap", "rm", pg);
  });

  test("rm removes only the named kind from a PG that has both", async () => {
    const [first, ...rest] = upSetOf();
    const other = [0, 1, 2, 3].find((osd) => !upSetOf().includes(osd));
    await cluster.out("pg", "upmap", "set", "1.0", ...[...rest, first].map(String));
    await cluster.out("pg", "upmap", "set-items", "1.0", `${first}:${other}`);
    expect((await cluster.run("pg", "upmap", "rm", "1.0")).exitCode).toBe(3);
    await cluster.out("pg", "upmap", "rm", "--only", "items", "1.0");
    expect(await cluster.json("pg", "upmap", "ls")).toMatchObject({
      mappings: [{ pg: "1.0" }],
      items: [],
    });
    await cluster.out("pg", "upmap", "rm", "--only", "mapping", "1.0");
    expect(await cluster.json("pg", "upmap", "ls")).toEqual({ mappings: [], items: [] });
  });

  test("sets and removes upmaps", async () => {
    const before = [...upSetOf()];
    const [first = -1] = before;
    const other = [0, 1, 2, 3].find((osd) => !before.includes(osd)) ?? -1;
    await cluster.out("pg", "upmap", "pg-upmap-items", "1.0", `${first}:${other}`);
    expect(upSetOf()).toContain(other);
    expect(await cluster.out("pg", "upmap", "ls")).toBe(
      `PG   UPMAP\n1.0  osd.${first} -> osd.${other}\n`,
    );
    await cluster.out("pg", "upmap", "rm", "1.0");
    expect(upSetOf()).toEqual(before);
    const targetOsds = [other, ...before.slice(1)].map(String);
    await cluster.out("pg", "upmap", "pg-upmap", "1.0", ...targetOsds);
    expect(await cluster.json("pg", "upmap", "ls")).toEqual({
      mappings: [{ pg: "1.0", osds: targetOsds.map(Number) }],
      items: [],
    });
    await cluster.out("pg", "upmap", "rm", "1.0");
    expect(upSetOf()).toEqual(before);
    const wrong = await cluster.run("pg", "upmap", "pg-upmap-items", "1.0", "3");
    expect(wrong).toMatchObject({ exitCode: 2, err: expect.stringContaining("as 3:7") });
  });
});
