import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { OsdWorld } from "../../../osd/daemon/osd-fixture.ts";

let world: OsdWorld;
beforeAll(async () => {
  world = await OsdWorld.start();
  for (const id of [0, 1, 2]) await world.startOsd(osdId(id));
  const pool = await world.createPool("data", 2);
  await vi.waitFor(() => expect(world.isClean(pool, 2)).toBe(true), { timeout: 20_000 });
}, 60_000);
afterAll(() => world.stop());

test("query shows what the primary knows", async () => {
  expect(await world.cluster.out("pg", "query", "1.0")).toMatch(/^state +active\+clean$/m);
  expect(await world.cluster.json("pg", "query", "1.1")).toMatchObject({ pg: "1.1", missing: 0 });
});

test.each(["query", "scrub"])("%s of a PG that is not there is refused at once", async (name) => {
  const { exitCode, err } = await world.cluster.run("pg", name, "9.1");
  expect({ exitCode, err }).toEqual({
    exitCode: 3,
    err: "kelp: there is no PG 9.1; there is no pool 9; pools: 1 (data)\n",
  });
});

test("a scrub is done when it is asked for", async () => {
  const before = await world.cluster.json("pg", "query", "1.0");
  expect(await world.cluster.out("pg", "deep-scrub", "1.0")).toContain("is scrubbed as soon as");
  await vi.waitFor(
    async () => {
      const after = await world.cluster.json("pg", "query", "1.0");
      expect(after.lastScrub.deepMs).toBeGreaterThan(before.lastScrub.deepMs);
    },
    { timeout: 10_000 },
  );
  expect(await world.cluster.out("pg", "inconsistent", "1.0")).toContain("no copies that differ");
});

test("what would be lost for good is not given up by accident", async () => {
  const refused = await world.cluster.run("pg", "give-up-unfound", "1.0");
  expect(refused).toMatchObject({ exitCode: 3, out: "" });
  expect(refused.err).toContain("--yes-i-really-mean-it");
  const done = await world.cluster.out(
    ...["pg", "give-up-unfound", "1.0", "--yes-i-really-mean-it"],
  );
  expect(done).toContain("0 objects went back to an older version");
});
