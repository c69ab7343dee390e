import { expect, test } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { describePg } from "../../../osd/daemon/pg-description.ts";
import { led, ledStat } from "../pg/led-stat.ts";
import { PgWorld } from "../pg/pg-world.ts";

test("a PG tells how it is, from one OSD that is gone to another that is filled", async () => {
  const world = await PgWorld.start({ osds: 4, logEntries: 50 });
  for (let index = 0; index < 10; index++) await world.put(`o${index}`, "four");
  expect(ledStat(world)).toMatchObject({
    states: "active+clean",
    objects: 10,
    bytes: 40,
    degraded: 0,
    misplaced: 0,
  });
  const [, , third] = world.acting as [OsdId, OsdId, OsdId];
  world.stop(third);
  const memberCount = (): number | undefined => world.leader?.interval.situation.acting.osds.length;
  await world.until("two members", () => memberCount() === 2 && world.leader?.phase === "active");
  expect(ledStat(world)).toMatchObject({ degraded: 10, misplaced: 0 });
  expect(ledStat(world).states.split("+")).toEqual(
    expect.arrayContaining(["active", "undersized", "degraded"]),
  );
  world.loses = ({ type }) => type === "filled";
  world.setWeight(third, 0);
  await world.until("a target", () => world.leader?.mending === "backfill");
  expect(ledStat(world)).toMatchObject({ degraded: 10 });
  expect(ledStat(world).states).toContain("backfilling");
  world.loses = () => false;
  await world.untilClean();
  expect(ledStat(world)).toMatchObject({ states: "active+clean", degraded: 0 });
});

test("objects that move while all copies are there are misplaced, not degraded", async () => {
  const world = await PgWorld.start({ osds: 4 });
  for (let index = 0; index < 10; index++) await world.put(`o${index}`, "four");
  world.loses = ({ type }) => type === "filled";
  world.setWeight((world.acting as OsdId[])[2] as OsdId, 0);
  await world.until("a target", () => world.leader?.mending === "backfill");
  expect(ledStat(world)).toMatchObject({ degraded: 0, misplaced: 10 });
  expect(ledStat(world).states.split("+")).toEqual(
    expect.arrayContaining(["remapped", "misplaced"]),
  );
});

test("a PG that is moved but for an object that nobody has lacks only that", async () => {
  const world = await PgWorld.start({ osds: 4, size: 2, minSize: 1 });
  const [first, second] = world.acting as [OsdId, OsdId];
  for (let index = 0; index < 10; index++) await world.put(`o${index}`, "four");
  world.stop(second);
  await world.put("o0", "five");
  world.loses = ({ type }) => type === "push";
  await world.restart(second);
  await world.until("two members", () => world.leader?.members.length === 1);
  await world.pass(50);
  world.stop(first);
  world.loses = () => false;
  await world.until("an object that is not found", () => world.leader?.unfoundCount === 1);
  expect(ledStat(world)).toMatchObject({ states: "active+degraded+undersized+recovery_unfound" });
  world.setWeight(first, 0);
  const isFilled = () => world.leader?.members.some(({ isWhole }) => isWhole) === true;
  await world.until("a member that is filled", isFilled);
  await world.pass(10);
  expect(ledStat(world)).toMatchObject({
    states: "active+degraded+undersized+remapped+backfill_unfound",
    // Here and there.
    degraded: 2,
    misplaced: 0,
    unfound: 1,
  });
});

test("a PG that waits says for whom", async () => {
  const world = await PgWorld.start({ osds: 2, size: 2, minSize: 1 });
  const [first, second] = world.acting as [OsdId, OsdId];
  world.stop(second);
  await world.put("a", "one");
  world.stop(first);
  await world.restart(second);
  await world.until("a PG that waits", () => world.leader?.trouble !== undefined);
  expect(ledStat(world).states.split("+").sort()).toEqual(["down", "peering"]);
  expect(describePg(led(world))).toMatchObject({ waitsFor: [`osd.${first}`], members: [] });
});

test("a PG is incomplete when nobody has all of it, though all are there who should", async () => {
  const world = await PgWorld.start({ osds: 3, size: 2, minSize: 1, logEntries: 50 });
  const [first, second] = world.acting as [OsdId, OsdId];
  await world.put("a", "one");
  world.stop(second);
  await world.outgrowLog();
  world.admit = () => new Promise(() => {});
  await world.restart(second);
  await world.until("a target", () => world.leader?.mending === "backfill");
  world.stop(first);
  // The map does not record the disk loss. If it did, the PG would be down, not incomplete.
  world.disks.delete(first);
  await world.restart(first);
  await world.until("a PG that waits", () => world.leader?.trouble !== undefined);
  await world.pass(5_000);
  expect(ledStat(world).states).toBe("peering+incomplete");
});
