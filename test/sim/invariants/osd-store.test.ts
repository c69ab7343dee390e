/**
 * Directed tests of the OSD's disk and clock invariants (D3 to R6). Randomized crash tests and the
 * handling of each kind of corruption are in test/osd/store.
 */

import { describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../../cluster/base/error.ts";
import { type OsdId, poolId } from "../../../cluster/base/ids.ts";
import { keyOf, patternOf, writeFull } from "../../harness/conformance/object-store-suite.ts";
import { PgCluster, READ, type ThreeOsds, type TwoOsds } from "../../osd/pg/pg-cluster.ts";
import { SimStoreHost } from "../../osd/store/sim-object-store.ts";

describe("D3: extents are durable before metadata refers to them", () => {
  const LARGE = patternOf(300_000, 1);

  /** Power fails at a seed-dependent point in a large write. */
  async function afterPowerFailure(seed: number): Promise<string> {
    const machine = new SimStoreHost(seed, { writeMsMean: 1, syncMsMean: 1 });
    const before = await machine.open();
    const object = await machine.waitFor(before.open(keyOf("a")));
    void writeFull(before, object, LARGE);
    const delayMs = (seed % 20) / 5;
    await machine.scheduler.run(() => false, machine.scheduler.nowMs + delayMs);
    machine.disk.crash();
    const store = await machine.open();
    const found = await machine.waitFor(store.open(keyOf("a")));
    if (found.head === undefined) return "absent";
    const data = await machine.waitFor(store.read(found, 0, LARGE.byteLength));
    return data === "corrupt" ? data : "complete";
  }

  test("a power failure leaves the entire object or none of it", async () => {
    const seeds = Array.from({ length: 60 }, (_, seed) => seed);
    const outcomes = await Promise.all(seeds.map((seed) => afterPowerFailure(seed)));
    expect(new Set(outcomes)).toEqual(new Set(["absent", "complete"]));
  });
});

describe("D4: everything read from disk is verified", () => {
  /** Flips a bit in the only stored value that contains `text`. */
  async function flipBitIn(cluster: PgCluster, osd: OsdId, text: string): Promise<void> {
    const { meta, extents } = assertDefined(cluster.disks.get(osd), "a disk");
    let count = 0;
    for (const store of [meta, extents]) {
      for await (const [key, value] of store.iterate({})) {
        const at = Buffer.from(value).indexOf(text);
        if (at === -1) continue;
        value[at] = (value[at] as number) ^ 1;
        await cluster.waitFor(store.batch([{ type: "put", key, value }]));
        count += 1;
      }
    }
    expect(count).toBe(1);
  }

  const LOCATIONS = [
    ["a small object's inline data", 10],
    ["a large object's extent", 200_000],
  ] as const;

  test.each(LOCATIONS)("if %s is corrupt, the object is read from another OSD", async (_, size) => {
    // The primary restarts first, so that it has no cached copy of the object.
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as ThreeOsds;
    await cluster.put("a", "right".padEnd(size, "."));
    await cluster.restart(first);
    await cluster.untilClean();
    await flipBitIn(cluster, first, "right");
    cluster.hasInjectedDamage = true;
    expect((await cluster.get("a")).slice(0, 5)).toBe("right");
  });

  /**
   * Corrupts a record in the database's log, which makes it skip a batch. Returns the surviving
   * entries.
   */
  async function entriesAfterLostRecord(seed: number): Promise<string> {
    const machine = new SimStoreHost(seed);
    const before = await machine.open();
    for (const entry of ["1", "2", "3"]) {
      const record = { type: "put", key: utf8(entry), value: utf8("an entry") } as const;
      await machine.waitFor(before.commit({ sequencer: "a PG", records: [record] }));
      // For even seeds, flush the journal so that the database has the batches too.
      if (seed % 2 === 0) await machine.waitFor(before.list({ pool: poolId(1), limit: 1 }));
    }
    expect(machine.disk.corruptRecord()).toBe(true);
    machine.disk.crash();
    const found: string[] = [];
    const read = async (): Promise<void> => {
      const store = await machine.startOpen();
      for await (const [key, value] of store.scanRecords({ gte: utf8("1") }))
        found.push(value === undefined ? "corrupt" : decodeUtf8(key));
    };
    const outcome = await machine.waitFor(read().catch((error: unknown) => error));
    return isClusterError(outcome) ? outcome.code : found.join(" ");
  }

  test("a store that lost a batch from the middle fails to open, so no PG log has a hole", async () => {
    const seeds = Array.from({ length: 50 }, (_, seed) => seed);
    const outcomes = await Promise.all(seeds.map(entriesAfterLostRecord));
    expect(new Set(outcomes)).toEqual(new Set(["STORE_CORRUPT", "1 2", "1 2 3"]));
  });
});

describe("R5: a failed write is never acknowledged", () => {
  /** One of two members fails to write, and the other goes down after the write is acknowledged. */
  async function afterFailedWrite(failing: 0 | 1, reportsFailure: boolean): Promise<string> {
    const cluster = await PgCluster.start({ osds: 2, size: 2, minSize: 1 });
    const members = cluster.acting as TwoOsds;
    const [failingOsd, other] = [members[failing] as OsdId, members[1 - failing] as OsdId];
    await cluster.put("a", "old");
    const { store } = assertDefined(cluster.osds.get(failingOsd), "a running OSD");
    const commit = vi.spyOn(store, "commit");
    if (reportsFailure)
      commit.mockRejectedValue(new ClusterError("STORE_FULL", "the disk is full"));
    else commit.mockResolvedValue();
    // A real OSD would exit here.
    vi.spyOn(cluster, "fail").mockImplementation(() => cluster.stop(failingOsd));
    await cluster.put("a", "new");
    cluster.stop(failingOsd);
    cluster.stop(other);
    await cluster.restart(failingOsd);
    const reading = cluster.operate("a", READ);
    await cluster.advance(5_000);
    await cluster.restart(other);
    return (await cluster.waitFor(reading)).text;
  }

  const FAILING = [
    ["primary", 0],
    ["replica", 1],
  ] as const;

  test.each(FAILING)(
    "a %s that cannot write exits, and the other member continues",
    async (_, failing) => {
      expect(await afterFailedWrite(failing, true)).toBe("new");
    },
  );

  test.each(FAILING)(
    "if a %s ignores the failure, an acknowledged write is lost",
    async (_, failing) => {
      expect(await afterFailedWrite(failing, false)).toBe("old");
    },
  );
});

describe("R6: a lease expires while its holder is paused", () => {
  /**
   * A primary is paused for 6 s and replaced. On resuming, it sees a read before it sees the new
   * map.
   */
  async function readAfterPause(keepsLeaseDeadline: boolean): Promise<string | undefined> {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, ...others] = cluster.acting as ThreeOsds;
    const { incarnation, leases, map } = assertDefined(cluster.osds.get(first), "a running OSD");
    await cluster.put("a", "old");
    await cluster.advance(200);
    incarnation.stop();
    cluster.isolate(first);
    await cluster.advance(5_000);
    cluster.markDown(first);
    await cluster.put("a", "new");
    const reading = cluster.sendOnce(first, "a", READ);
    await cluster.advance(1_000);
    if (!keepsLeaseDeadline) {
      const { epoch } = map;
      for (const osd of others)
        leases.recordLease(osd, incarnation.nowMs(), { epoch, persistedEpoch: epoch });
    }
    incarnation.resume();
    return (await cluster.waitFor(reading))?.text;
  }

  test("a read queued during the pause is not served", async () => {
    expect(await readAfterPause(true)).toBeUndefined();
  });

  test("if the lease were extended by the pause, the read would return stale data", async () => {
    expect(await readAfterPause(false)).toBe("old");
  });
});
