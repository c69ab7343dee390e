import { describe, expect, test, vi } from "vitest";
import { present } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import type { OsdMessage } from "../../../../osd/message/peer-messages.ts";
import { positionsOfPg } from "../../../../osd/store/position.ts";
import { PgWorld, type Three, type Two } from "../pg-world.ts";

describe("an object that an OSD missed", () => {
  test("is given to it before the next write, and the write is not lost either", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [, , third] = world.acting;
    await world.put("a", "one");
    world.stop(third as OsdId);
    await world.put("a", "two");
    await world.restart(third as OsdId);
    await world.result(world.operate("a", [{ type: "append", length: 1 }], { data: "!" }));
    await world.untilClean();
    expect(await world.dataOn(third as OsdId, "a")).toBe("two!");
  });

  test("comes as the rows that changed, where only rows did (O7)", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [, , third] = world.acting;
    const set = (key: string, value: string) =>
      world.result(
        world.operate("index", [
          { type: "setRows", rows: [{ key: Buffer.from(key), value: Buffer.from(value) }] },
        ]),
      );
    for (let key = 0; key < 20; key++) await set(`${key}`, "old");
    world.stop(third as OsdId);
    await set("7", "new");
    const pushed: OsdMessage[] = [];
    world.loses = (message) => message.type === "push" && pushed.push(message) === 0;
    await world.restart(third as OsdId);
    await world.untilClean();
    const rows = pushed.flatMap((message) =>
      message.type === "push" ? message.piece.change.rows : [],
    );
    expect(rows.map(({ key }) => Buffer.from(key).toString())).toEqual(["7"]);
  });
});

test("objects are recovered side by side, and their PG asks for one at a time whether it may go on", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [, , third] = world.acting as Three;
  const names = Array.from({ length: 20 }, (_, index) => `o${index}`);
  world.stop(third);
  for (const name of names) await world.put(name, "one");
  let [askingCount, askedCount] = [0, 0];
  world.admit = async () => {
    askedCount += 1;
    askingCount += 1;
    expect(askingCount).toBe(1);
    await new Promise<void>((resolve) => world.scheduler.after(1, resolve));
    askingCount -= 1;
  };
  await world.restart(third);
  await world.untilClean();
  expect(askedCount).toBe(names.length);
});

test("an OSD that is full is given what it missed when it has room again", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [first, second, third] = world.acting as Three;
  const names = ["a", "b", "c"];
  for (const name of names) await world.put(name, "one");
  world.stop(third);
  for (const name of names) await world.put(name, "two");
  world.setFullness(third, "full");
  await world.restart(third);
  await world.until("a PG that waits for room", () => world.leader?.isRecoveryTooFull === true);
  await world.pass(5_000);
  const held = () => Promise.all(names.map((name) => world.dataOn(third, name)));
  expect(await held()).toEqual(["one", "one", "one"]);
  // What frees room is not held up.
  await world.result(world.operate("a", [{ type: "remove" }]));
  expect(await world.dataOn(third, "a")).toBeUndefined();
  world.setFullness(third, "ok");
  await world.untilClean();
  expect(await held()).toEqual([undefined, "two", "two"]);
  expect(world.acting).toEqual([first, second, third]);
});

test("an OSD that is full does not keep another one from being given what it missed", async () => {
  const world = await PgWorld.start({ osds: 3, minSize: 1 });
  const [, second, third] = world.acting as Three;
  await world.put("a", "one");
  for (const osd of [second, third]) world.stop(osd);
  await world.put("a", "two");
  world.setFullness(third, "full");
  for (const osd of [second, third]) await world.restart(osd);
  await world.until("a PG that waits for room", () => world.leader?.isRecoveryTooFull === true);
  await world.pass(5_000);
  expect(await world.dataOn(second, "a")).toBe("two");
  expect(await world.dataOn(third, "a")).toBe("one");
  expect(world.isClean).toBe(false);
  world.setFullness(third, "ok");
  await world.untilClean();
  expect(await world.dataOn(third, "a")).toBe("two");
});

test.each([0, 2])(
  "an OSD that is full and missed something can be emptied, as place %i",
  async (place) => {
    const world = await PgWorld.start({ osds: 4 });
    const leaving = world.acting[place] as OsdId;
    for (const name of ["a", "b"]) await world.put(name, "one");
    world.stop(leaving);
    await world.put("a", "two");
    world.setFullness(leaving, "full");
    await world.restart(leaving);
    await world.until("a PG that waits for room", () => world.leader?.isRecoveryTooFull === true);
    world.setWeight(leaving, 0);
    await world.untilClean();
    expect(world.acting).not.toContain(leaving);
    const held = await Promise.all(world.acting.map((osd) => world.dataOn(osd, "a")));
    expect(held).toEqual(["two", "two", "two"]);
  },
);

describe("an object that a write finds damaged", () => {
  const append = [{ type: "append", length: 4 }] as const;
  const everywhere = (world: PgWorld, object: string) =>
    Promise.all(world.acting.map((osd) => world.dataOn(osd, object)));

  /** Its head cannot be read on the last member, which does not know it yet. */
  async function withDamage(data: string): Promise<PgWorld> {
    const world = await PgWorld.start({ osds: 3 });
    const [, , third] = world.acting as Three;
    await world.put("a", data);
    await world.allStored(third);
    world.stop(third);
    await world.damageHead(third, "a");
    await world.restart(third);
    await world.untilClean();
    return world;
  }

  test.each([5, 6, 7])(
    "on a member is replaced there with the writes that are planned meanwhile (%i ms)",
    async (planningMs) => {
      const world = await withDamage("one,");
      const { store } = present(world.osds.get(world.acting[0] as OsdId), "the primary");
      const getRange = store.getRange.bind(store);
      vi.spyOn(store, "getRange").mockImplementationOnce(async (...asked) => {
        await new Promise<void>((resolve) => world.scheduler.after(planningMs, resolve));
        return getRange(...asked);
      });
      const rows = {
        type: "getRange",
        from: new Uint8Array(0),
        until: undefined,
        limit: 1,
      } as const;
      const first = world.operate("a", append, { data: "two," });
      const second = world.operate("a", [rows, ...append], { data: "tre," });
      await world.result(Promise.all([first, second]));
      const third = world.osds.get(world.acting[2] as OsdId)?.pgs.get(world.pg);
      expect(third?.copy.missing.size).toBe(0);
      const data = "one,two,tre,";
      expect(await everywhere(world, "a")).toEqual([data, data, data]);
    },
  );

  test("holds nothing up, though nobody hears at first that it is whole again", async () => {
    const world = await withDamage("one,");
    let [isPushed, isLost] = [false, false];
    world.loses = (message) => {
      isPushed ||= message.type === "push";
      const loses = isPushed && !isLost && message.type === "replicated" && !message.lost.length;
      isLost ||= loses;
      return loses;
    };
    await world.result(world.operate("a", append, { data: "two," }));
    expect(isLost).toBe(true);
    expect(await everywhere(world, "a")).toEqual(Array(3).fill("one,two,"));
  });

  test("holds nothing up, however much is written between two writes to it", async () => {
    const world = await withDamage("one,");
    const large = "x".repeat(6 << 20);
    const whole = [{ type: "writeFull", length: large.length }] as const;
    const writes = [
      world.operate("a", append, { data: "two," }),
      ...["b", "c", "d", "e"].map((name) => world.operate(name, whole, { data: large })),
      world.operate("a", append, { data: "tre," }),
    ];
    await world.result(Promise.all(writes));
    expect(await everywhere(world, "a")).toEqual(Array(3).fill("one,two,tre,"));
  });

  test("holds nothing up if the primary's copy is damaged, too", async () => {
    const data = "one,".repeat(150_000);
    const world = await withDamage(data);
    await world.damageExtents(world.acting[0] as OsdId);
    await world.result(world.operate("a", append, { data: "two," }));
    expect(await world.get("a")).toBe(`${data}two,`);
  });

  test("and is removed by the next one, holds nothing up either", async () => {
    const world = await withDamage("one,");
    const writes = [
      world.operate("a", append, { data: "two," }),
      world.operate("a", [{ type: "remove" }]),
    ];
    await world.result(Promise.all(writes));
    await world.pass(1_000);
    expect(await everywhere(world, "a")).toEqual([undefined, undefined, undefined]);
  });

  test("and that is removed and made anew behind it, gets the writes that follow", async () => {
    const world = await withDamage("one,");
    const [, , third] = world.acting as Three;
    const { meta } = present(world.disks.get(third), "a disk");
    const get = meta.get.bind(meta);
    vi.spyOn(meta, "get").mockImplementation(async (key) => {
      await new Promise<void>((resolve) => world.scheduler.after(2, resolve));
      return get(key);
    });
    // A disk that is busy has all of them at once.
    const { store } = present(world.osds.get(third), "an OSD that runs");
    const row = { type: "put", key: Buffer.from("x"), value: Buffer.from("x") } as const;
    for (let ms = 0; ms < 12; ms++) {
      world.scheduler.after(ms, () => void store.commit({ lane: "other", rows: [row] }));
    }
    const writes = [
      world.operate("a", append, { data: "two," }),
      world.operate("a", [{ type: "remove" }]),
      world.operate("a", append, { data: "tre," }),
    ];
    await world.result(Promise.all(writes));
    await world.result(world.operate("a", append, { data: "for," }));
    expect(await everywhere(world, "a")).toEqual(Array(3).fill("tre,for,"));
  });

  test("where only its rows are to come is replaced as a whole, also if the interval ends before", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [, , third] = world.acting as Three;
    const row = { key: Buffer.from("k"), value: Buffer.from("v") };
    await world.put("a", "one,");
    await world.allStored(third);
    world.stop(third);
    await world.result(world.operate("a", [{ type: "setRows", rows: [row] }]));
    await world.damageHead(third, "a");
    world.loses = (message) => message.type === "push" && !message.piece.isPartial;
    await world.restart(third);
    await world.pass(1_000);
    world.markDown(third);
    await world.pass(50);
    world.loses = () => false;
    world.markUp(third);
    await world.untilClean();
    expect(await everywhere(world, "a")).toEqual(Array(3).fill("one,"));
  });

  test("is whole again after a crash that took the newest write to it", async () => {
    const world = await withDamage("one,");
    await world.pass(50);
    const [first, second, third] = world.acting as Three;
    const { meta, journal } = present(world.disks.get(third), "a disk");
    const get = meta.get.bind(meta);
    const reading = vi.spyOn(meta, "get").mockImplementation(async (key) => {
      await new Promise<void>((resolve) => world.scheduler.after(2, resolve));
      return get(key);
    });
    const batch = journal.batch.bind(journal);
    const writing = vi
      .spyOn(journal, "batch")
      .mockImplementationOnce(batch)
      .mockImplementation(() => new Promise(() => {}));
    world.loses = (message, _, to) =>
      message.type === "replicate" && to === second && message.entry.version.number === 3;
    const writes = [
      world.operate("a", append, { data: "two," }),
      world.operate("a", append, { data: "tre," }),
    ];
    await world.pass(20);
    expect(writing.mock.calls.length).toBe(2);
    world.stopAtOnce([first, third]);
    for (const spy of [reading, writing]) spy.mockRestore();
    world.loses = () => false;
    await world.restart(third);
    await world.result(Promise.all(writes));
    expect(await world.dataOn(second, "a")).toBe("one,two,tre,");
    expect(await world.dataOn(third, "a")).toBe("one,two,tre,");
  });

  test.each([0, 2])(
    "beside its own bytes is whole on every disk when the write is acknowledged (member %i)",
    async (member) => {
      const world = await PgWorld.start({ osds: 3 });
      const data = "one,".repeat(50_000);
      await world.put("a", data);
      await world.damageExtents(world.acting[member] as OsdId);
      const write = [{ type: "write", offset: 0, length: 4 }] as const;
      await world.result(world.operate("a", write, { data: "two," }));
      expect(await everywhere(world, "a")).toEqual(Array(3).fill(`two,${data.slice(4)}`));
    },
  );

  test.each([1, 3])(
    "beside its own bytes, and of which nobody has another copy, holds up no other object (size %i)",
    async (size) => {
      const world = await PgWorld.start({ osds: 3, size, minSize: 1 });
      await world.put("a", "one,".repeat(50_000));
      for (const osd of world.acting) await world.damageExtents(osd);
      const write = [{ type: "write", offset: 0, length: 4 }] as const;
      const answer = world.operate("a", write, { data: "two," });
      await world.pass(1_000);
      await world.put("b", "one");
      expect(await world.result(answer)).toMatchObject({ type: "failed", code: "UNFOUND" });
    },
  );
});

test("an object is found with an OSD that comes back and has nothing to do with the PG any more", async () => {
  const world = await PgWorld.start({ osds: 3, size: 2, minSize: 1 });
  const [first, second] = world.acting as Two;
  world.stop(second);
  await world.put("a", "two");
  world.loses = ({ type }) => type === "push";
  await world.restart(second);
  await world.until("two members", () => world.leader?.members.length === 1);
  await world.pass(50);
  world.stop(first);
  world.setWeight(first, 0);
  world.loses = () => false;
  await world.until("an object that is not found", () => world.leader?.unfoundCount === 1);
  expect(await world.get("a")).toBe("UNFOUND");
  const { from, until } = positionsOfPg(world.pg, 1);
  const leader = present(world.leader, "a leader");
  const { objects } = await world.result(leader.list({ from, until }, 10));
  expect(objects.map(({ name }) => name)).toEqual(["a"]);
  await world.restart(first);
  await world.untilClean();
  expect(world.acting).not.toContain(first);
  expect(await world.get("a")).toBe("two");
});
