import { describe, expect, test } from "vitest";
import { present } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import { WEIGHT_ONE } from "../../../../crush/map/weight.ts";
import { PgWorld, READ, type Three, type Two } from "../pg-world.ts";

const WRITE_THREE = { type: "writeFull", length: 3 } as const;
const CREATE = [{ type: "create", isExclusive: false }] as const;

test("nothing is decided before somebody is back who may know of a write", async () => {
  const world = await PgWorld.start({ osds: 3, minSize: 1 });
  const [first, second, third] = world.acting as Three;
  world.stop(third);
  await world.put("a", "before");
  world.stop(second);
  await world.put("a", "only on the first");
  world.stop(first);
  await world.restart(second);
  await world.restart(third);
  await world.until("a PG that waits", () => world.leader?.trouble?.type === "down");
  expect(world.leader?.trouble).toEqual({ type: "down", awaited: new Set([first]) });
  await world.pass(5_000);
  expect(world.leader?.phase).toBe("peering");
  await world.restart(first);
  expect(await world.get("a")).toBe("only on the first");
});

test("a write that only its primary had is taken back", async () => {
  const world = await PgWorld.start({ osds: 3 });
  await world.put("a", "one");
  const [first, ...others] = world.acting as Three;
  world.loses = (message) => message.type === "replicate";
  const change = [{ type: "writeFull", length: 4 }] as const;
  const lost = world.ask(first, "a", change, { data: "lost", number: 7 });
  void world.ask(first, "new", CREATE, { number: 8 });
  await world.pass(10);
  expect(await world.dataOn(first, "a")).toBe("lost");
  world.stop(first);
  world.loses = () => false;
  await world.put("b", "two");
  await world.restart(first);
  await world.untilClean();
  expect(await world.result(lost)).toBeUndefined();
  for (const osd of [first, ...others]) {
    const found = ["a", "b", "new"].map((object) => world.dataOn(osd, object));
    expect(await Promise.all(found)).toEqual(["one", "two", undefined]);
  }
});

test("a PG goes on with what is left when whoever had everything was given up", async () => {
  const world = await PgWorld.start({ osds: 3, size: 2, minSize: 1, logEntries: 50 });
  const [first, second] = world.acting as Two;
  await world.put("a", "one");
  world.stop(second);
  await world.put("a", "two");
  await world.outgrowLog();
  // It has to be filled, and never is.
  world.admit = () => new Promise(() => {});
  await world.restart(second);
  const target = () => world.leader?.members.find(({ osd }) => osd === second);
  await world.until("a target", () => target()?.isWhole === false);
  world.stop(first);
  await world.until("a PG that waits", () => world.leader?.trouble?.type === "down");
  world.admit = () => Promise.resolve();
  world.giveUp(first);
  world.setWeight(first, 0);
  // Its log speaks of what was on the other alone.
  await world.until("what nobody has", () => world.leader?.unfoundCount === 1);
  await world.result(present(world.leader, "a leader").order("delete-unfound"));
  await world.untilClean();
  expect(await world.get("a")).toBe("one");
  await world.put("a", "three");
  expect(await world.get("a")).toBe("three");
});

test("a copy that was being filled begins anew when the PG goes on with an older one", async () => {
  const world = await PgWorld.start({ osds: 3, size: 2, minSize: 1, logEntries: 50 });
  const names = Array.from({ length: 100 }, (_, index) => `o${index}`);
  const write = (data: string) =>
    world.result(Promise.all(names.map((name) => world.operate(name, [WRITE_THREE], { data }))));
  await write("old");
  const [first, second] = world.acting as Two;
  world.stop(second);
  await write("new");
  await world.outgrowLog();
  let count = 0;
  world.admit = () => {
    count += 1;
    return count <= 2 ? Promise.resolve() : new Promise(() => {});
  };
  world.setWeight(second, 0);
  const isBegun = () => world.leader?.members.some(({ backfilledTo }) => backfilledTo?.byteLength);
  await world.until("a copy of which a part is filled", () => Boolean(isBegun()));
  world.stop(first);
  world.admit = () => Promise.resolve();
  await world.restart(second);
  world.giveUp(first);
  world.setWeight(first, 0);
  world.setWeight(second, WEIGHT_ONE);
  await world.untilClean();
  for (const osd of world.acting) expect(await world.dataOn(osd, "o0")).toBe("old");
});

test("a PG goes on with who has all of it, though it did not hear at once that others are not needed", async () => {
  const world = await PgWorld.start({ osds: 4, size: 2, minSize: 1 });
  await world.put("a", "one");
  const before = world.acting as Two;
  let count = 0;
  world.loses = ({ type }) => {
    if (type === "history") count += 1;
    return type === "history" && count <= 8;
  };
  for (const osd of before) world.setWeight(osd, 0);
  await world.untilClean();
  await world.pass(200_000);
  for (const osd of before) world.stop(osd);
  world.stop(world.acting[0] as OsdId);
  expect(await world.get("a")).toBe("one");
});

describe("a primary that nobody reaches any more", () => {
  test("reads nothing old, though the next one is followed by another at once (O2)", async () => {
    const world = await PgWorld.start({ osds: 5 });
    await world.put("a", "old");
    const [old] = world.acting as Three;
    await world.pass(200);
    world.cutOff(old);
    expect((await world.result(world.ask(old, "a", READ)))?.text).toBe("old");
    world.markDown(old);
    const isWaiting = (): boolean => {
      const { leader } = world;
      return leader?.phase === "activating" && leader.members.length > 0;
    };
    await world.until("one that waits for its lease to end", isWaiting);
    // It has agreed with the others already, so what was before could seem to be over.
    const [next] = world.acting as Three;
    world.setWeight(old, 0);
    await world.put("a", "new");
    expect(world.acting[0]).toBe(next);
    expect((await world.result(world.ask(old, "a", READ)))?.text).not.toBe("old");
  });

  test("reads nothing old, though nobody who let it read is asked any more (O2)", async () => {
    const world = await PgWorld.start({ osds: 4, size: 2, minSize: 1 });
    await world.put("a", "old");
    const [third, fourth] = world.acting as Two;
    const weigh = (osds: readonly OsdId[], weight: number): void =>
      world.publish((map) => {
        const shares = new Map(map.shares);
        for (const osd of osds) {
          shares.set(osd, { ...present(map.shares.get(osd), "its share"), weight });
        }
        return { ...map, shares };
      });
    weigh([third, fourth], 0);
    await world.untilClean();
    // They keep their copies for a while, and nobody says by itself that it has one.
    world.loses = ({ type }) => type === "notify";
    const [old, second] = world.acting as Two;
    await world.pass(200);
    world.cutOff(old);
    expect((await world.result(world.ask(old, "a", READ)))?.text).toBe("old");
    world.markDown(old);
    weigh([third, fourth], WEIGHT_ONE);
    weigh([old, second], 0);
    const isWaiting = (): boolean => {
      const { leader } = world;
      const isServed =
        !world.acting.includes(second) && leader?.interval.situation.acting.osds.length === 2;
      return isServed && leader?.phase === "activating" && leader.members.length > 0;
    };
    await world.until("one that waits for its lease to end", isWaiting);
    world.stop(world.acting[0] as OsdId);
    await world.put("a", "new");
    expect((await world.result(world.ask(old, "a", READ)))?.text).not.toBe("old");
  });

  test("makes nobody wait once it is back", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [old] = world.acting as Three;
    world.markDown(old);
    await world.pass(1);
    const startMs = world.scheduler.nowMs;
    await world.restart(old);
    await world.put("a", "new");
    expect(world.scheduler.nowMs - startMs).toBeLessThan(500);
  });
});
