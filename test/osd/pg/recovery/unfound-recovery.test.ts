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
import { type OperationResponse, PgCluster, READ, type TwoOsds } from "../pg-cluster.ts";

describe("while an object is unfound", () => {
  const NAMES = Array.from({ length: 40 }, (_, index) => `o${index}`);

  /**
   * Remaps a PG from its surviving OSD, which lacks the latest version of `lost`, to two new OSDs.
   */
  async function withRemap(lost: readonly string[] = ["a"], names = NAMES) {
    const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
    const [first, second] = cluster.acting as TwoOsds;

    await cluster.putAll(["a", ...names], "one");
    cluster.stop(second);
    await cluster.putAll(lost, "two");
    await cluster.restartWithoutRecovery([second]);
    cluster.stop(first);
    for (const osd of [first, second]) cluster.setWeight(osd, 0);
    cluster.shouldDrop = () => false;
    await cluster.untilUnfound(lost.length);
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

  test("backfill copies all other objects, but the acting set does not change", async () => {
    const { cluster, survivor, targets } = await afterBackfill();
    await cluster.put("o7", "new");
    await cluster.advance(5_000);
    for (const name of NAMES) {
      const data = name === "o7" ? "new" : "one";
      expect(await cluster.copiesOf(name, targets)).toEqual([data, data]);
    }
    expect([cluster.acting, cluster.isClean]).toEqual([[survivor], false]);
    expect(await cluster.get("a")).toBe("UNFOUND");
  });

  test("recovering the object from a returning OSD takes priority over backfill", async () => {
    const names = Array.from({ length: 600 }, (_, index) => `o${index}`);
    const { cluster, failed } = await withRemap(["a"], names);
    cluster.admit = () => cluster.sleep(500);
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
      const { local } = assertDefined(cluster.pgOn(osd), "the PG");
      expect(local.missing.size).toBe(lost.length);
    }
  });

  const restartPrimary = async (cluster: PgCluster): Promise<void> => {
    const [primary] = cluster.acting as TwoOsds;
    cluster.stop(primary);
    await cluster.restart(primary);
  };
  const INTERRUPTIONS = [
    ["", async () => {}],
    [", even after an interval change", restartPrimary],
  ] as const;

  describe.each(INTERRUPTIONS)("the PG becomes clean%s", (_, interrupt) => {
    test("when the object is found", async () => {
      const { cluster, failed, targets } = await afterBackfill();
      await interrupt(cluster);
      await cluster.restart(failed);
      await cluster.untilClean();
      expect([...cluster.acting].sort()).toEqual([...targets].sort());
      expect(await cluster.copiesOf("a", targets)).toEqual(["two", "two"]);
    });

    test.each<readonly [PgCommand, string | undefined]>([
      ["revert-unfound", "one"],
      ["delete-unfound", undefined],
    ])("after %s, which is permanent", async (command, data) => {
      const { cluster, failed, targets } = await afterBackfill();
      await interrupt(cluster);
      await cluster.untilUnfound(1);
      await cluster.runCommand(command);
      await cluster.untilClean();
      await cluster.restart(failed);
      cluster.setWeight(failed, WEIGHT_ONE);
      await cluster.advance(100);
      await cluster.untilClean();
      expect(cluster.acting).toContain(failed);
      expect(await cluster.copiesOf("a")).toEqual([data, data]);
      expect(await cluster.copiesOf("o7", targets)).toContain("one");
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
      if (isSlow) cluster.admit = () => cluster.sleep(50);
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
      expect(await cluster.copiesOf("a")).toEqual(["two", "two"]);
      expect(await cluster.copiesOf("o8")).toEqual(["one", "one"]);
    },
  );
});
