/**
 * Directed tests of the peering invariants. Each test stages the sequence of events that loses an
 * acknowledged write without the invariant; test/mutants/ checks that it then fails.
 */
import { describe, expect, test } from "vitest";
import { present } from "../../cluster/base/assert.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdInfo } from "../../cluster/map/osd-info.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { PgWorld, READ, type Three, type Two } from "../osd/pg/pg-world.ts";
import { afterLateRemoval } from "./osd-scenes.ts";

/** What somebody reads who has asked already when the last holder of the newest version comes back. */
async function readBefore(world: PgWorld, holder: OsdId): Promise<string> {
  const reading = world.operate("a", READ);
  await world.pass(5_000);
  await world.restart(holder);
  const answer = await world.result(reading);
  return answer.type === "failed" ? answer.code : answer.text;
}

describe("C5: an OSD that starts again is another one", () => {
  /**
   * The primary crashes after sending a removal and before persisting it. The delayed message is
   * given the current interval, so that only the nonce check can reject it.
   */
  const removeLate = (hasOwnNonce: boolean): Promise<string> =>
    afterLateRemoval({
      claimsCurrentInterval: true,
      whenTold: (world, primary) => world.kill(primary),
      meanwhile: async (world, primary) => {
        const { nonce } = world.map.osds.get(primary) as OsdInfo;
        await world.restart(primary, hasOwnNonce ? {} : { nonce });
      },
    });

  test("what the process before said is dropped", async () => {
    expect(await removeLate(true)).toBe("new");
  });

  test("without a nonce of its own, that takes the place of a write that was acknowledged", async () => {
    expect(await removeLate(false)).toBe("NOT_FOUND");
  });

  /** Whether a PG takes a write after a replica has started again so quickly that it was never seen down. */
  async function writesAfterQuickRestart(isNewInterval: boolean): Promise<boolean> {
    const world = await PgWorld.start({ osds: 3 });
    const [, , third] = world.acting as Three;
    const { upFrom } = world.map.osds.get(third) as OsdInfo;
    world.kill(third);
    await world.restart(third, isNewInterval ? {} : { upFrom });
    let isDone = false;
    void world.operate("a", [{ type: "create", isExclusive: false }]).then(() => {
      isDone = true;
    });
    await world.pass(10_000);
    return isDone;
  }

  test("its PGs begin an interval, and agree with it on their log", async () => {
    expect(await writesAfterQuickRestart(true)).toBe(true);
  });

  test("if the map shows no change, they wait for ever for what the process before was to say", async () => {
    expect(await writesAfterQuickRestart(false)).toBe(false);
  });
});

describe("C6: an OSD that lost its disk is no survivor", () => {
  /** Two members take a write that the third misses, and die. One of them returns empty, and the third as it was. */
  async function returnEmpty(): Promise<string> {
    const world = await PgWorld.start({ osds: 3, minSize: 1 });
    const [first, second, third] = world.acting as Three;
    await world.put("a", "old");
    world.stop(third);
    await world.put("a", "new");
    world.stopAtOnce([first, second]);
    await world.restart(first, { isEmpty: true });
    await world.restart(third);
    return await readBefore(world, second);
  }

  test("its PGs wait for one that has what was acknowledged", async () => {
    expect(await returnEmpty()).toBe("new");
  });
});

describe("C7: nobody begins a PG anew, or leads it by half of its history", () => {
  /** The whole PG moves to OSDs that never heard of it while those that have it are down. */
  async function moveToStrangers(): Promise<string> {
    const world = await PgWorld.start({ osds: 6, minSize: 1 });
    await world.put("a", "acknowledged");
    const holders = world.acting as Three;
    world.stopAtOnce(holders);
    for (const osd of holders) world.setWeight(osd, 0);
    expect(world.acting).toHaveLength(3);
    return await readBefore(world, holders[0]);
  }

  test("three OSDs that do not know the PG wait for who has it", async () => {
    expect(await moveToStrangers()).toBe("acknowledged");
  });

  /** An OSD was away while the PG lived elsewhere, and the map's history does not go back that far any more. */
  async function returnLate(): Promise<string> {
    const world = await PgWorld.start({ osds: 3, size: 2, minSize: 1 });
    const [away, second] = world.acting as Two;
    await world.put("a", "old");
    world.stop(away);
    world.setWeight(away, 0);
    await world.untilClean();
    await world.put("a", "new");
    world.trimMaps();
    world.stopAtOnce(world.acting);
    world.setWeight(away, WEIGHT_ONE);
    await world.restart(away);
    return await readBefore(world, second);
  }

  test("an OSD for which epochs are missing leads a PG by what others know of it", async () => {
    expect(await returnLate()).toBe("new");
  });
});

describe("peering hears a survivor of every interval that may have taken writes", () => {
  async function returnWithoutLast(): Promise<string> {
    const world = await PgWorld.start({ osds: 3, minSize: 1 });
    const [first, second, third] = world.acting as Three;
    await world.put("a", "old");
    world.stop(second);
    world.stop(third);
    await world.put("a", "new");
    world.stop(first);
    await world.restart(second);
    await world.restart(third);
    return await readBefore(world, first);
  }

  test("the PG waits for the one OSD that has the last write", async () => {
    expect(await returnWithoutLast()).toBe("new");
  });
});

describe("what a copy misses it knows also when its log has forgotten it", () => {
  /** A member misses a write for longer than the log reaches back, and then it leads. */
  async function leadWithGap(): Promise<string> {
    const world = await PgWorld.start({ osds: 3, logEntries: 50 });
    const [first, second] = world.acting as Two;
    await world.put("a", "old");
    world.publish((map) => ({ ...map, flags: new Set(["norecover"]) }));
    world.stop(second);
    await world.put("a", "new");
    await world.restart(second);
    await world.outgrowLog();
    const { log } = present(world.osds.get(second)?.pgs.get(world.pg), "its copy").copy;
    expect(log.newestOf("a")).toBeUndefined();
    world.stop(first);
    expect(world.acting[0]).toBe(second);
    return await world.get("a");
  }

  test("it gets the object from another before it answers", async () => {
    expect(await leadWithGap()).toBe("new");
  });
});
