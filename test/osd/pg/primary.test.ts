import { expect, test } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { PgWorld } from "./pg-world.ts";

test("a PG without enough OSDs for its size keeps who has it, and rests", async () => {
  const world = await PgWorld.start({ osds: 3 });
  await world.put("a", "one");
  const [, , last] = world.acting as [OsdId, OsdId, OsdId];
  world.setWeight(last, 0);
  await world.pass(100);
  await world.untilClean();
  expect(world.acting).toContain(last);
  const { epoch } = world.map;
  await world.pass(10_000);
  expect(world.map.epoch).toBe(epoch);
  world.setWeight(last, WEIGHT_ONE);
  await world.untilClean();
  expect(await world.get("a")).toBe("one");
});

test("with too few members a PG takes no write, and goes on when there are more", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [first, second, third] = world.acting as [OsdId, OsdId, OsdId];
  world.stop(second);
  world.stop(third);
  await world.until("a PG that waits", () => world.leader?.phase === "peered");
  const writing = world.operate("a", [{ type: "create", isExclusive: false }]);
  await world.pass(3_000);
  // Nobody has to look for a copy that knows of that time: the one OSD that does may be gone for good.
  expect(world.osds.get(first)?.pgs.get(world.pg)?.copy.info.history.started).toBeLessThan(
    world.map.epoch - 1,
  );
  world.stop(first);
  await world.restart(second);
  await world.restart(third);
  expect((await world.result(writing)).type).toBe("operated");
});

test("a PG is clean again on other OSDs when one is gone", async () => {
  const world = await PgWorld.start({ osds: 4, pgNum: 4 });
  for (const object of ["a", "b", "c", "d"]) await world.put(object, object);
  const [first] = world.acting as [OsdId];
  world.stop(first);
  world.setWeight(first, 0);
  await world.untilClean();
  const rest = [...world.osds.keys()];
  for (const object of ["a", "b", "c", "d"]) {
    expect(await Promise.all(rest.map((osd) => world.dataOn(osd, object)))).toEqual(
      rest.map(() => object),
    );
  }
});

test("norebalance keeps whole copies where they are, and lets one that is gone be made up for", async () => {
  const world = await PgWorld.start({ osds: 4 });
  await world.put("a", "one");
  const acting = world.acting as [OsdId, OsdId, OsdId];
  const [, , last] = acting;
  const spare = [...world.osds.keys()].find((osd) => !acting.includes(osd)) as OsdId;
  world.publish((map) => ({ ...map, flags: new Set(map.flags).add("norebalance") }));
  world.setWeight(last, 0);
  await world.pass(10_000);
  expect(world.acting).toContain(last);
  expect(await world.dataOn(spare, "a")).toBeUndefined();
  world.stop(last);
  await world.untilClean();
  expect(await world.dataOn(spare, "a")).toBe("one");
});
