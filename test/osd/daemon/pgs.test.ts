import { describe, expect, test } from "vitest";
import { PgWorld, type Three } from "../pg/pg-world.ts";

test("an OSD that was away hears of each interval that it missed", async () => {
  const world = await PgWorld.start({ osds: 4, minSize: 1 });
  const [first, second, third] = world.acting as Three;
  world.stop(third);
  await world.put("a", "one");
  world.stop(second);
  await world.put("a", "two");
  await world.restart(second);
  await world.put("a", "three");
  const known = world.osds.get(first)?.pgs.get(world.pg)?.copy.info.pastIntervals ?? [];
  expect(known.length).toBeGreaterThanOrEqual(3);
  world.loses = ({ type }) => type === "activate";
  await world.restart(third);
  await world.pass(100);
  const found = world.osds.get(third)?.pgs.get(world.pg)?.copy.info.pastIntervals ?? [];
  expect(found.map(({ acting }) => acting)).toEqual(
    expect.arrayContaining(known.map(({ acting }) => acting)),
  );
});

describe("a PG that its primary does not know", () => {
  test("is learnt of from who has it, and never begun anew (C7)", async () => {
    const world = await PgWorld.start({ osds: 4, size: 2, minSize: 1 });
    await world.put("a", "one");
    const [first, second] = world.acting as Three;
    world.stop(first);
    world.stop(second);
    for (const osd of [first, second]) world.setWeight(osd, 0);
    await world.pass(5_000);
    expect(world.acting).toHaveLength(2);
    expect(world.leader).toBeUndefined();
    await world.restart(first);
    expect(await world.get("a")).toBe("one");
    await world.untilClean();
    expect(world.acting).not.toContain(first);
  });

  test("is made on all of its OSDs while the map says that it is new", async () => {
    const world = await PgWorld.start({ osds: 4, pgNum: 16 });
    const names = Array.from({ length: 32 }, (_, index) => `o${index}`);
    for (const name of names) await world.put(name, name);
    const counts = [...world.osds.values()].map(({ pgs }) => [...pgs].length);
    expect(counts.reduce((sum, count) => sum + count)).toBe(48);
  });
});
