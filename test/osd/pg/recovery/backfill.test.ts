import { expect, test } from "vitest";
import { present } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import { PgWorld, type Two } from "../pg-world.ts";

const NAMES = Array.from({ length: 120 }, (_, index) => `o${index}`);

test("an OSD that missed too much gets what there is, and loses what is gone, also meanwhile (O6)", async () => {
  const world = await PgWorld.start({ osds: 3, logEntries: 50 });
  const expected = new Map<string, string>();
  const write = (name: string, data: string): Promise<unknown> => {
    expected.set(name, data);
    return world.operate(name, [{ type: "writeFull", length: data.length }], { data });
  };
  const remove = (name: string): Promise<unknown> => {
    expected.delete(name);
    return world.operate(name, [{ type: "remove" }]);
  };
  await world.result(Promise.all(NAMES.map((name) => write(name, "old"))));
  const [, , target] = world.acting as [OsdId, OsdId, OsdId];
  world.stop(target);
  const change = (name: string, index: number) =>
    index % 3 === 0 ? remove(name) : write(name, "new");
  for (let round = 0; round < 2; round++) await world.result(Promise.all(NAMES.map(change)));
  await world.restart(target);
  await world.until("a target that is filled", () => world.leader?.mending === "backfill");
  const others: Promise<unknown>[] = [];
  for (const name of NAMES.filter((_, index) => index % 3 !== 0)) {
    others.push(others.length % 2 === 0 ? remove(name) : write(name, "newest"));
  }
  expect(world.leader?.mending).toBe("backfill");
  await world.result(Promise.all(others));
  await world.untilClean();
  for (const name of NAMES) {
    expect([name, await world.dataOn(target, name)]).toEqual([name, expected.get(name)]);
  }
});

test("an OSD is not filled up", async () => {
  const world = await PgWorld.start({ osds: 4 });
  await world.put("a", "one");
  const away = (world.acting as OsdId[])[2] as OsdId;
  const [next] = [...world.osds.keys()].filter((osd) => !world.acting.includes(osd)) as [OsdId];
  world.setFullness(next, "backfillfull");
  world.setWeight(away, 0);
  await world.until("a target", () => world.leader?.isTargetTooFull === true);
  await world.pass(5_000);
  expect(await world.dataOn(next, "a")).toBeUndefined();
  const append = [{ type: "append", length: 1 }] as const;
  world.setFullness(next, "full");
  await world.pass(10);
  const refused = await world.result(world.operate("a", append, { data: "x" }));
  expect(refused).toMatchObject({ type: "failed", code: "FULL" });
  world.setFullness(next, "ok");
  await world.untilClean();
  expect(await world.dataOn(next, "a")).toBe("one");
});

test("an OSD that is filled keeps the last version that can be read of an object", async () => {
  const world = await PgWorld.start({ osds: 2, size: 2, minSize: 1, logEntries: 50 });
  const [first, second] = world.acting as Two;
  await world.put("a", "one");
  world.stop(second);
  await world.put("a", "two");
  await world.outgrowLog();
  world.stop(first);
  await world.damageHead(first, "a");
  await world.restart(first);
  expect(await world.get("a")).toBe("UNFOUND");
  await world.restart(second);
  const isFilled = () => world.leader?.members.some(({ isWhole }) => isWhole) === true;
  await world.until("a member that is filled", isFilled);
  await world.result(present(world.leader, "a leader").order("revert-unfound"));
  await world.untilClean();
  expect(await world.dataOn(first, "a")).toBe("one");
});
