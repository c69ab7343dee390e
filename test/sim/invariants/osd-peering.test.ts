/**
 * Directed tests of the peering invariants. Each test stages the sequence of events that loses an
 * acknowledged write without the invariant; test/campaigns/mutants/ checks that it then fails.
 */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { PgCluster, READ, type ThreeOsds, type TwoOsds } from "../../osd/pg/pg-cluster.ts";
import { afterLateRemoval } from "./osd-late-removal.ts";

/**
 * Starts a read, restarts the only OSD with the latest version 5 s later, and returns what was
 * read.
 */
async function readAcrossRestart(cluster: PgCluster, holder: OsdId): Promise<string> {
  const reading = cluster.operate("a", READ);
  await cluster.advance(5_000);
  await cluster.restart(holder);
  const response = await cluster.waitFor(reading);
  return response.type === "failed" ? response.code : response.text;
}

describe("C5: a restarted OSD is a new incarnation", () => {
  /**
   * The primary crashes after sending a removal and before persisting it. The delayed message is
   * given the current interval, so that only the nonce check can reject it.
   */
  const removeLate = (hasNewNonce: boolean): Promise<string> =>
    afterLateRemoval({
      claimsCurrentInterval: true,
      onReplicate: (cluster, primary) => cluster.kill(primary),
      interrupt: async (cluster, primary) => {
        const { nonce } = cluster.map.osds.get(primary) as OsdInfo;
        await cluster.restart(primary, hasNewNonce ? {} : { nonce });
      },
    });

  test("messages from the previous incarnation are dropped", async () => {
    expect(await removeLate(true)).toBe("new");
  });

  test("with a reused nonce, such a message replaces an acknowledged write", async () => {
    expect(await removeLate(false)).toBe("NOT_FOUND");
  });

  /** Whether the PG accepts a write after a replica restarts without being marked down. */
  async function writesAfterQuickRestart(isNewInterval: boolean): Promise<boolean> {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    const { upFrom } = cluster.map.osds.get(third) as OsdInfo;
    cluster.kill(third);
    await cluster.restart(third, isNewInterval ? {} : { upFrom });
    let isDone = false;
    void cluster.operate("a", [{ type: "create", isExclusive: false }]).then(() => {
      isDone = true;
    });
    await cluster.advance(10_000);
    return isDone;
  }

  test("its PGs start a new interval and peer with it", async () => {
    expect(await writesAfterQuickRestart(true)).toBe(true);
  });

  test("without a new interval, writes wait forever for its ack", async () => {
    expect(await writesAfterQuickRestart(false)).toBe(false);
  });
});

describe("O28: an OSD that lost its disk does not count as a survivor of past intervals", () => {
  test("its PGs wait for an OSD that has the acknowledged write", async () => {
    // Two members commit a write that the third misses, then both fail. One of them returns with an
    // empty disk, and the third returns intact.
    const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
    const [first, second, third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "old");
    cluster.stop(third);
    await cluster.put("a", "new");
    cluster.stopAtOnce([first, second]);
    await cluster.restart(first, { isEmpty: true });
    await cluster.restart(third);
    expect(await readAcrossRestart(cluster, second)).toBe("new");
  });
});

describe("O29: a PG is never created again or peered from a partial history", () => {
  test("three new OSDs wait for an OSD that has the PG", async () => {
    // The PG is remapped to OSDs that have never had it, while all its members are down.
    const cluster = await PgCluster.start({ osds: 6, minSize: 1 });
    await cluster.put("a", "acknowledged");
    const holders = cluster.acting as ThreeOsds;
    cluster.stopAtOnce(holders);
    for (const osd of holders) cluster.setWeight(osd, 0);
    expect(cluster.acting).toHaveLength(3);
    expect(await readAcrossRestart(cluster, holders[0])).toBe("acknowledged");
  });

  test("a primary with a map gap uses the history of other OSDs", async () => {
    // The PG moves while one OSD is down, and the maps of that period are then trimmed.
    const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1 });
    const [stale, second] = cluster.acting as TwoOsds;
    await cluster.put("a", "old");
    cluster.stop(stale);
    cluster.setWeight(stale, 0);
    await cluster.untilClean();
    await cluster.put("a", "new");
    cluster.trimMaps();
    cluster.stopAtOnce(cluster.acting);
    cluster.setWeight(stale, WEIGHT_ONE);
    await cluster.restart(stale);
    expect(await readAcrossRestart(cluster, second)).toBe("new");
  });
});

describe("peering queries a survivor of every interval that may have accepted writes", () => {
  test("the PG waits for the one OSD that has the last write", async () => {
    const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
    const [first, second, third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "old");
    cluster.stop(second);
    cluster.stop(third);
    await cluster.put("a", "new");
    cluster.stop(first);
    await cluster.restart(second);
    await cluster.restart(third);
    expect(await readAcrossRestart(cluster, first)).toBe("new");
  });
});

test("O29: the PG waits for a survivor that fails while it is being queried", async () => {
  const cluster = await PgCluster.start({ osds: 2, size: 2, minSize: 1 });
  const [stale, holder] = cluster.acting as TwoOsds;
  await cluster.put("a", "old");
  cluster.stop(stale);
  await cluster.put("a", "new");
  // The holder becomes a stray, so its failure does not end the next interval.
  cluster.shouldDrop = (_, from, to) => to === holder || from === `osd.${holder}`;
  cluster.setWeight(holder, 0);
  await cluster.restart(stale);
  await cluster.advance(500);
  cluster.stop(holder);
  cluster.shouldDrop = () => false;
  // Let the dropped query time out.
  await cluster.advance(16_000);
  expect(await readAcrossRestart(cluster, holder)).toBe("new");
});

describe("the missing set outlives log trimming", () => {
  test("the new primary pulls the object before it responds", async () => {
    // A replica misses a write, the entry is trimmed, and the replica then becomes primary.
    const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
    const [first, second] = cluster.acting as TwoOsds;
    await cluster.put("a", "old");
    cluster.publish((map) => ({ ...map, flags: new Set(["norecover"]) }));
    cluster.stop(second);
    await cluster.put("a", "new");
    await cluster.restart(second);
    await cluster.overflowLog();
    const { log } = assertDefined(
      cluster.osds.get(second)?.pgs.get(cluster.pg),
      "the replica's PG",
    ).local;
    expect(log.latestVersionOf("a")).toBeUndefined();
    cluster.stop(first);
    expect(cluster.acting[0]).toBe(second);
    expect(await cluster.get("a")).toBe("new");
  });
});
