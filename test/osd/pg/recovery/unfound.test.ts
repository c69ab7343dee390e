import { describe, expect, test } from "vitest";
import { present } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import {
  createPrng,
  randomBetween,
  randomChance,
  randomPick,
} from "../../../../cluster/base/prng.ts";
import type { PgOrder } from "../../../../cluster/message/osd-op.ts";
import { WEIGHT_ONE } from "../../../../crush/map/weight.ts";
import { IntervalOver } from "../../../../osd/pg/backend/interval.ts";
import { type OperationAnswer, PgWorld, READ, type Three, type Two } from "../pg-world.ts";

/** Nobody waits for so long for an OSD that may only be starting again. */
const PATIENCE_MS = 16_000;
/** Of the write that is lost. */
const LAST = { client: "client.b", number: 5 };

/** What was written last to `a` is only on an OSD that is gone. */
async function withLoss(
  old = "one",
): Promise<{ readonly world: PgWorld; readonly gone: OsdId; readonly left: OsdId }> {
  const world = await PgWorld.start({ osds: 3, size: 2, minSize: 1 });
  const [first, second] = world.acting as Two;
  await world.put("a", old);
  world.stop(second);
  await world.put("a", "two", LAST);
  await world.put("new", "two");
  world.loses = ({ type }) => type === "push";
  await world.restart(second);
  await world.until("two members", () => world.leader?.members.length === 1);
  await world.pass(50);
  world.stop(first);
  world.setWeight(first, 0);
  world.loses = () => false;
  await world.until("objects that are not found", () => world.leader?.unfoundCount === 2);
  return { world, gone: first, left: second };
}

test("clients wait for an OSD that only starts again, and hear of nothing", async () => {
  const { world, gone } = await withLoss();
  const append = [{ type: "append", length: 1 }] as const;
  const written = world.operate("a", append, { data: "!" });
  await world.pass(PATIENCE_MS / 2);
  await world.restart(gone);
  expect(await world.result(written)).toMatchObject({ type: "operated" });
  expect(await world.get("a")).toBe("two!");
});

test.each<readonly [PgOrder, string]>([
  ["revert-unfound", "one"],
  ["delete-unfound", "NOT_FOUND"],
])(
  "by a person's word, %s, what is lost is given up, and nobody brings it back",
  async (order, left) => {
    const { world, gone } = await withLoss();
    expect(await world.get("a")).toBe("UNFOUND");
    await world.result(world.leader?.order(order) ?? Promise.reject(new Error("no leader")));
    expect([await world.get("a"), await world.get("new")]).toEqual([left, "NOT_FOUND"]);
    await world.untilClean();
    await world.restart(gone);
    world.setWeight(gone, 0x1_0000);
    await world.pass(100);
    await world.untilClean();
    expect([await world.get("a"), await world.get("new")]).toEqual([left, "NOT_FOUND"]);
  },
);

test("a version that cannot be read is none to go back to", async () => {
  // Large enough to have its bytes in an extent.
  const { world, left } = await withLoss("one".repeat(10_000));
  await world.damageExtents(left);
  await world.result(world.leader?.order("revert-unfound") ?? Promise.resolve(""));
  expect(await world.get("a")).toBe("NOT_FOUND");
  await world.untilClean();
});

test("what can only be read elsewhere is got from there", async () => {
  const world = await PgWorld.start({ osds: 3, size: 3, minSize: 1 });
  const [first, ...others] = world.acting;
  const one = "one".repeat(10_000);
  await world.put("a", one);
  for (const osd of others) world.stop(osd);
  await world.put("a", "two", LAST);
  world.loses = ({ type }) => type === "push";
  for (const osd of others) await world.restart(osd);
  await world.until("three members", () => world.leader?.members.length === 2);
  await world.pass(50);
  world.stop(first as OsdId);
  world.loses = () => false;
  await world.until("an object that is not found", () => world.leader?.unfoundCount === 1);
  await world.damageExtents(world.acting[0] as OsdId);
  await world.result(world.leader?.order("revert-unfound") ?? Promise.resolve(""));
  expect(await world.get("a")).toBe(one);
});

test("an order whose interval ends writes nothing in the next one", async () => {
  const { world, gone, left } = await withLoss();
  const { store, pgs } = present(world.osds.get(left), "an OSD that runs");
  const open = store.open.bind(store);
  store.open = async (key) => {
    await new Promise<void>((resolve) => world.scheduler.after(10, resolve));
    return open(key);
  };
  const ordered = present(world.leader, "a leader").order("delete-unfound");
  await world.pass(5);
  world.stop([...world.osds.keys()].find((osd) => osd !== left) as OsdId);
  await expect(world.result(ordered)).rejects.toBeInstanceOf(IntervalOver);
  await world.pass(100);
  expect(pgs.get(world.pg)?.copy.log.newestOf("a")).toBeDefined();
  await world.restart(gone);
  world.setWeight(gone, 0x1_0000);
  expect(await world.get("a")).toBe("two");
});

test.each<PgOrder>(["revert-unfound", "delete-unfound"])(
  "%s that nobody followed gives nothing up",
  async (order) => {
    const world = await PgWorld.start({ osds: 3, minSize: 1 });
    const [first, second, third] = world.acting as Three;
    await world.put("a", "one");
    for (const osd of [second, third]) world.stop(osd);
    await world.put("a", "two", LAST);
    world.loses = ({ type }) => type === "push";
    for (const osd of [second, third]) await world.restart(osd);
    await world.until("three members", () => world.leader?.members.length === 2);
    await world.pass(50);
    world.stop(first);
    await world.until("an object that is not found", () => world.leader?.unfoundCount === 1);
    const [leading, other] = world.acting as Two;
    world.loses = ({ type }) => type === "replicate";
    const ordered = present(world.leader, "a leader").order(order);
    ordered.catch(() => {});
    await world.pass(100);
    world.stop(leading);
    world.loses = () => false;
    await world.put("b", "one");
    expect(world.acting).toEqual([other]);
    await world.restart(leading);
    await world.until("two members", () => world.leader?.members.length === 1);
    await world.pass(100);
    expect(await world.get("a")).toBe("UNFOUND");
    await world.restart(first);
    await world.untilClean();
    expect(await world.get("a")).toBe("two");
  },
);

test("a write that is lost itself is told neither that it is done nor that nothing changed", async () => {
  const { world, left } = await withLoss();
  const two = [{ type: "writeFull", length: 3 }] as const;
  await world.pass(PATIENCE_MS);
  const again = world.ask(left, "a", two, { ...LAST, data: "two" });
  expect(await world.result(again)).toMatchObject({ type: "retarget" });
  const other = world.ask(left, "a", two, { client: "client.c", number: 1, data: "two" });
  expect(await world.result(other)).toMatchObject({ type: "failed", code: "UNFOUND" });
});

describe("while an object is not found", () => {
  const NAMES = Array.from({ length: 40 }, (_, index) => `o${index}`);

  /** The OSD that is left is to give its whole PG to two others, and lacks what was written last to some objects. */
  async function withMove(lost: readonly string[] = ["a"]) {
    const world = await PgWorld.start({ osds: 4, size: 2, minSize: 1 });
    const [first, second] = world.acting as Two;
    const putAll = (names: readonly string[], data: string) =>
      world.result(
        Promise.all(
          names.map((name) =>
            world.operate(name, [{ type: "writeFull", length: data.length }], { data }),
          ),
        ),
      );
    await putAll(["a", ...NAMES], "one");
    world.stop(second);
    await putAll(lost, "two");
    world.loses = ({ type }) => type === "push";
    await world.restart(second);
    await world.until("two members", () => world.leader?.members.length === 1);
    await world.pass(50);
    world.stop(first);
    for (const osd of [first, second]) world.setWeight(osd, 0);
    world.loses = () => false;
    await world.until("what is not found", () => world.leader?.unfoundCount === lost.length);
    const targets = [...world.osds.keys()].filter((osd) => osd !== second) as Two;
    return { world, gone: first, left: second, targets };
  }

  const filledCount = ({ leader }: PgWorld): number =>
    leader?.members.filter(({ isWhole }) => isWhole).length ?? 0;

  async function afterMove() {
    const move = await withMove();
    await move.world.until("two that are filled", () => filledCount(move.world) === 2);
    return move;
  }

  const everywhere = (world: PgWorld, osds: readonly OsdId[], object: string) =>
    Promise.all(osds.map((osd) => world.dataOn(osd, object)));

  test("all others reach new members, which do not take over", async () => {
    const { world, left, targets } = await afterMove();
    await world.put("o7", "new");
    await world.pass(5_000);
    for (const name of NAMES) {
      const data = name === "o7" ? "new" : "one";
      expect(await everywhere(world, targets, name)).toEqual([data, data]);
    }
    expect([world.acting, world.isClean]).toEqual([[left], false]);
    expect(await world.get("a")).toBe("UNFOUND");
  });

  test("it is sought before others go on when somebody comes back", async () => {
    const { world, gone } = await withMove();
    world.admit = () => new Promise((resolve) => world.scheduler.after(500, resolve));
    await world.restart(gone);
    await world.until("an object that is found", () => world.leader?.unfoundCount === 0);
    expect(filledCount(world)).toBe(0);
  });

  test("a message has room for those that a member is told of", async () => {
    const lost = Array.from({ length: 600 }, (_, index) => `new${index}`);
    const { world, targets } = await withMove(lost);
    const counts: number[] = [];
    world.loses = (message) => {
      if (message.type === "filled") counts.push(message.missed.length);
      return false;
    };
    await world.until("two that are filled", () => filledCount(world) === 2);
    expect(Math.max(...counts)).toBeLessThanOrEqual(256);
    for (const osd of targets) {
      const { copy } = present(world.osds.get(osd)?.pgs.get(world.pg), "a copy");
      expect(copy.missing.size).toBe(lost.length);
    }
  });

  const nothing = async (): Promise<void> => {};
  const restartPrimary = async (world: PgWorld): Promise<void> => {
    const [primary] = world.acting as Two;
    world.stop(primary);
    await world.restart(primary);
  };
  const MEANWHILE = [
    ["", nothing],
    [", also when the next interval began meanwhile", restartPrimary],
  ] as const;

  describe.each(MEANWHILE)("it is settled%s", (_, meanwhile) => {
    test("when it turns up", async () => {
      const { world, gone, targets } = await afterMove();
      await meanwhile(world);
      await world.restart(gone);
      await world.untilClean();
      expect([...world.acting].sort()).toEqual([...targets].sort());
      expect(await everywhere(world, targets, "a")).toEqual(["two", "two"]);
    });

    test.each<readonly [PgOrder, string | undefined]>([
      ["revert-unfound", "one"],
      ["delete-unfound", undefined],
    ])("by %s, for good", async (order, data) => {
      const { world, gone, targets } = await afterMove();
      await meanwhile(world);
      await world.until("an object to give up", () => world.leader?.unfoundCount === 1);
      await world.result(present(world.leader, "a leader").order(order));
      await world.untilClean();
      await world.restart(gone);
      world.setWeight(gone, WEIGHT_ONE);
      await world.pass(100);
      await world.untilClean();
      expect(world.acting).toContain(gone);
      expect(await everywhere(world, world.acting, "a")).toEqual([data, data]);
      expect(await everywhere(world, targets, "o7")).toContain("one");
    });
  });

  const { KELP_LONG } = process.env;
  const SEEDS = KELP_LONG ? 300 : 5;

  test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
    "no older version takes its place, whoever comes and goes (seed %i)",
    async (seed) => {
      const prng = createPrng(seed);
      const { world, gone, left } = await withMove();
      const reads: Promise<OperationAnswer>[] = [];
      const away = new Set<OsdId>();
      const others = [...world.osds.keys()];
      const isSlow = randomChance(prng, 0.5);
      if (isSlow) world.admit = () => new Promise((resolve) => world.scheduler.after(50, resolve));
      for (let steps = randomBetween(prng, 3, 12); steps > 0; steps--) {
        const osd = randomPick(prng, others);
        if (away.delete(osd)) await world.restart(osd);
        else if (randomChance(prng, 0.5)) {
          away.add(osd);
          world.stop(osd);
        } else world.setWeight(osd, randomChance(prng, 0.5) ? 0 : WEIGHT_ONE);
        reads.push(world.operate("a", READ));
        void world.operate("o7", [{ type: "writeFull", length: 3 }], { data: "new" });
        await world.pass(randomPick(prng, [1, 5, 20, 100, 1_500]));
      }
      for (const osd of [...away, gone]) await world.restart(osd);
      for (const osd of [gone, left])
        world.setWeight(osd, randomChance(prng, 0.5) ? 0 : WEIGHT_ONE);
      for (const osd of others) if (osd !== left) world.setWeight(osd, WEIGHT_ONE);
      for (const answer of await world.result(Promise.all(reads))) {
        expect(answer.type === "failed" ? answer.code : answer.text).toMatch(/^(UNFOUND|two)$/);
      }
      await world.untilClean();
      expect(await everywhere(world, world.acting, "a")).toEqual(["two", "two"]);
      expect(await everywhere(world, world.acting, "o8")).toEqual(["one", "one"]);
    },
  );
});
