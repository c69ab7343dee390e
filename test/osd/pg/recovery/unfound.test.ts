import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import {
  createPrng,
  randomBetween,
  randomChance,
  randomPick,
} from "../../../../cluster/base/prng.ts";
import type { PgCommand } from "../../../../cluster/message/osd-op.ts";
import { WEIGHT_ONE } from "../../../../crush/map/weight.ts";
import { IntervalEnded } from "../../../../osd/pg/backend/interval.ts";
import {
  type OperationResponse,
  PgCluster,
  READ,
  type ThreeOsds,
  type TwoOsds,
} from "../pg-cluster.ts";

/** Longer than the time for which operations wait for an unfound object. */
const PAST_GRACE_MS = 16_000;
/** Request ID of the lost write. */
const LOST_WRITE = { client: "client.b", number: 5 };

/** Sets up a PG in which only a stopped OSD has the latest version of `a`. */
async function withUnfound(
  old = "one",
): Promise<{ readonly cluster: PgCluster; readonly failed: OsdId; readonly survivor: OsdId }> {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1 });
  const [first, second] = cluster.acting as TwoOsds;
  await cluster.put("a", old);
  cluster.stop(second);
  await cluster.put("a", "two", LOST_WRITE);
  await cluster.put("new", "two");
  cluster.shouldDrop = ({ type }) => type === "push";
  await cluster.restart(second);
  await cluster.until("an acting set of two", () => cluster.primary?.peers.length === 1);
  await cluster.advance(50);
  cluster.stop(first);
  cluster.setWeight(first, 0);
  cluster.shouldDrop = () => false;
  await cluster.until("unfound objects", () => cluster.primary?.unfoundCount === 2);
  return { cluster, failed: first, survivor: second };
}

test("operations on an unfound object wait for a restarting OSD instead of failing", async () => {
  const { cluster, failed } = await withUnfound();
  const append = [{ type: "append", length: 1 }] as const;
  const written = cluster.operate("a", append, { data: "!" });
  await cluster.advance(PAST_GRACE_MS / 2);
  await cluster.restart(failed);
  expect(await cluster.waitFor(written)).toMatchObject({ type: "operated" });
  expect(await cluster.get("a")).toBe("two!");
});

test.each<readonly [PgCommand, string]>([
  ["revert-unfound", "one"],
  ["delete-unfound", "NOT_FOUND"],
])("%s is permanent, even if the lost OSD returns", async (command, expected) => {
  const { cluster, failed } = await withUnfound();
  expect(await cluster.get("a")).toBe("UNFOUND");
  await cluster.waitFor(
    cluster.primary?.runCommand(command) ?? Promise.reject(new Error("no primary")),
  );
  expect([await cluster.get("a"), await cluster.get("new")]).toEqual([expected, "NOT_FOUND"]);
  await cluster.untilClean();
  await cluster.restart(failed);
  cluster.setWeight(failed, 0x1_0000);
  await cluster.advance(100);
  await cluster.untilClean();
  expect([await cluster.get("a"), await cluster.get("new")]).toEqual([expected, "NOT_FOUND"]);
});

test("revert deletes the object if its older version is corrupt", async () => {
  // Large enough to be stored in an extent.
  const { cluster, survivor } = await withUnfound("one".repeat(10_000));
  await cluster.corruptExtents(survivor);
  await cluster.waitFor(cluster.primary?.runCommand("revert-unfound") ?? Promise.resolve(""));
  expect(await cluster.get("a")).toBe("NOT_FOUND");
  await cluster.untilClean();
});

test("revert pulls the older version from a replica if the primary's is corrupt", async () => {
  const cluster = await PgCluster.start({ osds: 3, size: 3, minSize: 1 });
  const [first, ...others] = cluster.acting;
  const one = "one".repeat(10_000);
  await cluster.put("a", one);
  for (const osd of others) cluster.stop(osd);
  await cluster.put("a", "two", LOST_WRITE);
  cluster.shouldDrop = ({ type }) => type === "push";
  for (const osd of others) await cluster.restart(osd);
  await cluster.until("an acting set of three", () => cluster.primary?.peers.length === 2);
  await cluster.advance(50);
  cluster.stop(first as OsdId);
  cluster.shouldDrop = () => false;
  await cluster.until("an unfound object", () => cluster.primary?.unfoundCount === 1);
  await cluster.corruptExtents(cluster.acting[0] as OsdId);
  await cluster.waitFor(cluster.primary?.runCommand("revert-unfound") ?? Promise.resolve(""));
  expect(await cluster.get("a")).toBe(one);
});

test("delete-unfound has no effect if its interval ends first", async () => {
  const { cluster, failed, survivor } = await withUnfound();
  const { store, pgs } = assertDefined(cluster.osds.get(survivor), "a running OSD");
  const open = store.open.bind(store);
  store.open = async (key) => {
    await new Promise<void>((resolve) => cluster.scheduler.after(10, resolve));
    return open(key);
  };
  const running = assertDefined(cluster.primary, "the primary").runCommand("delete-unfound");
  await cluster.advance(5);
  cluster.stop([...cluster.osds.keys()].find((osd) => osd !== survivor) as OsdId);
  await expect(cluster.waitFor(running)).rejects.toBeInstanceOf(IntervalEnded);
  await cluster.advance(100);
  expect(pgs.get(cluster.pg)?.local.log.latestVersionOf("a")).toBeDefined();
  await cluster.restart(failed);
  cluster.setWeight(failed, 0x1_0000);
  expect(await cluster.get("a")).toBe("two");
});

test.each<PgCommand>(["revert-unfound", "delete-unfound"])(
  "%s is rolled back if it was never replicated",
  async (command) => {
    const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
    const [first, second, third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    for (const osd of [second, third]) cluster.stop(osd);
    await cluster.put("a", "two", LOST_WRITE);
    cluster.shouldDrop = ({ type }) => type === "push";
    for (const osd of [second, third]) await cluster.restart(osd);
    await cluster.until("an acting set of three", () => cluster.primary?.peers.length === 2);
    await cluster.advance(50);
    cluster.stop(first);
    await cluster.until("an unfound object", () => cluster.primary?.unfoundCount === 1);
    const [oldPrimary, other] = cluster.acting as TwoOsds;
    cluster.shouldDrop = ({ type }) => type === "replicate";
    const running = assertDefined(cluster.primary, "the primary").runCommand(command);
    running.catch(() => {});
    await cluster.advance(100);
    cluster.stop(oldPrimary);
    cluster.shouldDrop = () => false;
    await cluster.put("b", "one");
    expect(cluster.acting).toEqual([other]);
    await cluster.restart(oldPrimary);
    await cluster.until("an acting set of two", () => cluster.primary?.peers.length === 1);
    await cluster.advance(100);
    expect(await cluster.get("a")).toBe("UNFOUND");
    await cluster.restart(first);
    await cluster.untilClean();
    expect(await cluster.get("a")).toBe("two");
  },
);

test("a retry of the write whose data is unfound gets neither a success nor a failure", async () => {
  const { cluster, survivor } = await withUnfound();
  const two = [{ type: "writeFull", length: 3 }] as const;
  await cluster.advance(PAST_GRACE_MS);
  const again = cluster.sendOnce(survivor, "a", two, { ...LOST_WRITE, data: "two" });
  expect(await cluster.waitFor(again)).toMatchObject({ type: "retarget" });
  const other = cluster.sendOnce(survivor, "a", two, {
    client: "client.c",
    number: 1,
    data: "two",
  });
  expect(await cluster.waitFor(other)).toMatchObject({ type: "failed", code: "UNFOUND" });
});

describe("while an object is unfound", () => {
  const NAMES = Array.from({ length: 40 }, (_, index) => `o${index}`);

  /**
   * Remaps a PG from its surviving OSD, which lacks the latest version of `lost`, to two new OSDs.
   */
  async function withRemap(lost: readonly string[] = ["a"]) {
    const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
    const [first, second] = cluster.acting as TwoOsds;
    const putAll = (names: readonly string[], data: string) =>
      cluster.waitFor(
        Promise.all(
          names.map((name) =>
            cluster.operate(name, [{ type: "writeFull", length: data.length }], { data }),
          ),
        ),
      );
    await putAll(["a", ...NAMES], "one");
    cluster.stop(second);
    await putAll(lost, "two");
    cluster.shouldDrop = ({ type }) => type === "push";
    await cluster.restart(second);
    await cluster.until("an acting set of two", () => cluster.primary?.peers.length === 1);
    await cluster.advance(50);
    cluster.stop(first);
    for (const osd of [first, second]) cluster.setWeight(osd, 0);
    cluster.shouldDrop = () => false;
    await cluster.until("unfound objects", () => cluster.primary?.unfoundCount === lost.length);
    const targets = [...cluster.osds.keys()].filter((osd) => osd !== second) as TwoOsds;
    return { cluster, failed: first, survivor: second, targets };
  }

  const completeCount = ({ primary }: PgCluster): number =>
    primary?.peers.filter(({ isComplete }) => isComplete).length ?? 0;

  async function afterBackfill() {
    const move = await withRemap();
    await move.cluster.until("two finished backfills", () => completeCount(move.cluster) === 2);
    return move;
  }

  const readCopies = (cluster: PgCluster, osds: readonly OsdId[], object: string) =>
    Promise.all(osds.map((osd) => cluster.dataOn(osd, object)));

  test("backfill copies all other objects, but the acting set does not change", async () => {
    const { cluster, survivor, targets } = await afterBackfill();
    await cluster.put("o7", "new");
    await cluster.advance(5_000);
    for (const name of NAMES) {
      const data = name === "o7" ? "new" : "one";
      expect(await readCopies(cluster, targets, name)).toEqual([data, data]);
    }
    expect([cluster.acting, cluster.isClean]).toEqual([[survivor], false]);
    expect(await cluster.get("a")).toBe("UNFOUND");
  });

  test("recovering the object from a returning OSD takes priority over backfill", async () => {
    const { cluster, failed } = await withRemap();
    cluster.admit = () => new Promise((resolve) => cluster.scheduler.after(500, resolve));
    await cluster.restart(failed);
    await cluster.until("the object to be found", () => cluster.primary?.unfoundCount === 0);
    expect(completeCount(cluster)).toBe(0);
  });

  test("backfill limits the number of missing objects per message", async () => {
    const lost = Array.from({ length: 600 }, (_, index) => `new${index}`);
    const { cluster, targets } = await withRemap(lost);
    const counts: number[] = [];
    cluster.shouldDrop = (message) => {
      if (message.type === "backfillProgress") counts.push(message.missing.length);
      return false;
    };
    await cluster.until("two finished backfills", () => completeCount(cluster) === 2);
    expect(Math.max(...counts)).toBeLessThanOrEqual(256);
    for (const osd of targets) {
      const { local } = assertDefined(cluster.osds.get(osd)?.pgs.get(cluster.pg), "the PG");
      expect(local.missing.size).toBe(lost.length);
    }
  });

  const nothing = async (): Promise<void> => {};
  const restartPrimary = async (cluster: PgCluster): Promise<void> => {
    const [primary] = cluster.acting as TwoOsds;
    cluster.stop(primary);
    await cluster.restart(primary);
  };
  const INTERRUPTIONS = [
    ["", nothing],
    [", even after an interval change", restartPrimary],
  ] as const;

  describe.each(INTERRUPTIONS)("the PG becomes clean%s", (_, interrupt) => {
    test("when the object is found", async () => {
      const { cluster, failed, targets } = await afterBackfill();
      await interrupt(cluster);
      await cluster.restart(failed);
      await cluster.untilClean();
      expect([...cluster.acting].sort()).toEqual([...targets].sort());
      expect(await readCopies(cluster, targets, "a")).toEqual(["two", "two"]);
    });

    test.each<readonly [PgCommand, string | undefined]>([
      ["revert-unfound", "one"],
      ["delete-unfound", undefined],
    ])("after %s, which is permanent", async (command, data) => {
      const { cluster, failed, targets } = await afterBackfill();
      await interrupt(cluster);
      await cluster.until("an unfound object", () => cluster.primary?.unfoundCount === 1);
      await cluster.waitFor(assertDefined(cluster.primary, "the primary").runCommand(command));
      await cluster.untilClean();
      await cluster.restart(failed);
      cluster.setWeight(failed, WEIGHT_ONE);
      await cluster.advance(100);
      await cluster.untilClean();
      expect(cluster.acting).toContain(failed);
      expect(await readCopies(cluster, cluster.acting, "a")).toEqual([data, data]);
      expect(await readCopies(cluster, targets, "o7")).toContain("one");
    });
  });

  const { KELP_LONG } = process.env;
  const SEEDS = KELP_LONG ? 300 : 5;

  test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
    "the object is never replaced by an older version under random OSD failures (seed %i)",
    async (seed) => {
      const prng = createPrng(seed);
      const { cluster, failed, survivor } = await withRemap();
      const reads: Promise<OperationResponse>[] = [];
      const stopped = new Set<OsdId>();
      const others = [...cluster.osds.keys()];
      const isSlow = randomChance(prng, 0.5);
      if (isSlow)
        cluster.admit = () => new Promise((resolve) => cluster.scheduler.after(50, resolve));
      for (let steps = randomBetween(prng, 3, 12); steps > 0; steps--) {
        const osd = randomPick(prng, others);
        if (stopped.delete(osd)) await cluster.restart(osd);
        else if (randomChance(prng, 0.5)) {
          stopped.add(osd);
          cluster.stop(osd);
        } else cluster.setWeight(osd, randomChance(prng, 0.5) ? 0 : WEIGHT_ONE);
        reads.push(cluster.operate("a", READ));
        void cluster.operate("o7", [{ type: "writeFull", length: 3 }], { data: "new" });
        await cluster.advance(randomPick(prng, [1, 5, 20, 100, 1_500]));
      }
      for (const osd of [...stopped, failed]) await cluster.restart(osd);
      for (const osd of [failed, survivor])
        cluster.setWeight(osd, randomChance(prng, 0.5) ? 0 : WEIGHT_ONE);
      for (const osd of others) if (osd !== survivor) cluster.setWeight(osd, WEIGHT_ONE);
      for (const response of await cluster.waitFor(Promise.all(reads))) {
        expect(response.type === "failed" ? response.code : response.text).toMatch(
          /^(UNFOUND|two)$/,
        );
      }
      await cluster.untilClean();
      expect(await readCopies(cluster, cluster.acting, "a")).toEqual(["two", "two"]);
      expect(await readCopies(cluster, cluster.acting, "o8")).toEqual(["one", "one"]);
    },
  );
});
