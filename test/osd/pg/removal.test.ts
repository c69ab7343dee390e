import { expect, test } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { PG_ROWS } from "../../../osd/pg/state/pg-rows.ts";
import { PgWorld, type Two } from "./pg-world.ts";

const NAMES = Array.from({ length: 100 }, (_, index) => `o${index}`);

async function leftOn(world: PgWorld, id: OsdId): Promise<number> {
  const store = world.osds.get(id)?.store;
  if (store === undefined) throw new Error("it does not run");
  const objects = await store.list({ pool: world.pg.pool, limit: 1_000 });
  let count = objects.length;
  for await (const _ of store.scanRows(PG_ROWS)) count += 1;
  return count;
}

test("a deleted pool leaves nothing, also on an OSD that stopped half way", async () => {
  const world = await PgWorld.start({ osds: 3, pgNum: 4 });
  await world.result(
    Promise.all(NAMES.map((name) => world.operate(name, [{ type: "create", isExclusive: true }]))),
  );
  const [first] = [...world.osds.keys()] as [OsdId];
  const { pool } = world.pg;
  world.publish((map) => {
    const [pools, poolSettings] = [new Map(map.pools), new Map(map.poolSettings)];
    pools.delete(pool);
    poolSettings.delete(pool);
    return { ...map, pools, poolSettings };
  });
  await world.pass(6);
  expect(await world.result(leftOn(world, first))).toBeGreaterThan(0);
  world.stop(first);
  await world.restart(first);
  await world.until("no PG anywhere", () =>
    [...world.osds.values()].every(({ pgs }) => [...pgs].length === 0),
  );
  for (const id of world.osds.keys()) {
    expect([id, await world.result(leftOn(world, id))]).toEqual([id, 0]);
  }
});

test.each([1, 2, 3, 4, 5])(
  "a copy that goes while its interval ends leaves nothing that a start would take for a copy: %i ms",
  async (afterMs) => {
    const world = await PgWorld.start({ osds: 4, size: 2, minSize: 1 });
    const [stray] = world.acting as Two;
    await world.put("a", "one");
    let isGoing = false;
    world.loses = (message) => {
      isGoing ||= message.type === "noted" && message.isToRemove;
      return false;
    };
    world.setWeight(stray, 0);
    await world.until("a copy that nobody needs", () => isGoing);
    await world.pass(afterMs);
    const [, second] = world.acting as Two;
    world.markDown(second);
    await world.pass(50);
    world.markUp(second);
    await world.untilClean();
    const isGone = () => world.osds.get(stray)?.pgs.get(world.pg) === undefined;
    await world.until("a copy that is gone", isGone);
    expect(await world.result(leftOn(world, stray))).toBe(0);
  },
);
