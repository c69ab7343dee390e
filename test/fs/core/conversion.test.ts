/** Erasure-coded files: what converts, what it costs, and the races of a conversion. */
import { randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";
import { ALLOW_WHEN_FULL } from "../../../client/class/space.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { ClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { openStore } from "../../../fs/check/repair.ts";
import { MIN_WAITING_BYTES } from "../../../fs/core/bulk-pool.ts";
import { COOLING_MS, MAX_CONCURRENT_CONVERSIONS } from "../../../fs/core/conversion.ts";
import { releaseExtents } from "../../../fs/core/extents.ts";
import { MAX_REPLACED_OBJECTS } from "../../../fs/core/object-allocator.ts";
import { listChangedShards } from "../../../fs/core/snapshot-changes.ts";
import { MIN_CODED_BYTES } from "../../../fs/store/conversion-marks.ts";
import {
  END_KEY,
  extentTable,
  MAX_BORROWERS,
  MAX_SNAPSHOTS,
  shardAddress,
  versionTable,
} from "../../../fs/store/schema.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import {
  BLOCK,
  CODED,
  ConversionFixture,
  hasStep,
  MIB,
  OTHER_CODED,
  REPLICAS,
} from "./conversion-fixture.ts";
import { LAYOUT, ROOT, skipToNextShard } from "./fixture.ts";
import { failWith } from "./fork-fixture.ts";
import { findDamage, openDirectly, readFile } from "./snapshot-fixture.ts";

const HALF = MIB / 2;
const A = 2;

/** Returns a file system whose file `a` has one extent, in replicas or in `pool`. */
async function createWithFile(pool?: typeof CODED) {
  const f = await ConversionFixture.create(pool);
  await f.write("a", 0, randomBytes(MIB));
  return f;
}

/** Holds the next operation on `pool` that has this step, just before it is sent. */
function holdNext(f: ConversionFixture, type: ObjectStep["type"], pool = REPLICAS) {
  const [reached, resumed] = [new Latch(), new Latch()];
  f.intercept = async (address, steps, send) => {
    if (address.pool === pool && hasStep(steps, type) && !reached.isReleased) {
      reached.release();
      await resumed.released;
    }
    return await send();
  };
  return { isReached: () => reached.isReleased, resume: resumed.release };
}

/** Starts converting to `pool`, and holds the copy after it has been read. */
async function startCopy(f: ConversionFixture, pool = CODED) {
  const { isReached, resume } = holdNext(f, "writeFull", pool);
  await f.choose(pool);
  await f.run(COOLING_MS, isReached);
  expect(isReached()).toBe(true);
  return resume;
}

describe("new data", () => {
  test("whole extents go directly to the pool, and the rest follows once it has cooled", async () => {
    const f = await ConversionFixture.create(CODED);
    await f.write("a", 0, randomBytes(2 * MIB + HALF));
    await f.write("small", 0, randomBytes(MIN_CODED_BYTES - 1));
    await f.run(COOLING_MS - 1_000);
    expect(f.bytes).toEqual([HALF + MIN_CODED_BYTES - 1, 2 * MIB, 0]);
    await f.settle();
    expect(f.bytes).toEqual([MIN_CODED_BYTES - 1, 2 * MIB + HALF, 0]);
    expect(f.fs.usage.baseBytes).toEqual(new Map([[CODED, 2 * MIB + HALF]]));
    await f.audit();
  });

  test("an extent that keeps changing stays replicated", async () => {
    const f = await ConversionFixture.create(CODED);
    await f.write("a", 0, randomBytes(HALF));
    await f.write("a", MIB, randomBytes(HALF));
    for (let round = 0; round < 8; round++) {
      await f.write("a", 0, randomBytes(BLOCK));
      await f.run(COOLING_MS / 2, undefined, 500);
    }
    expect(f.bytes).toEqual([HALF, HALF, 0]);
  });

  test.each([
    ["read-only", () => Promise.reject(new ClusterError("PG_READ_ONLY", "a host is down"))],
    ["unavailable", () => Promise.reject(new PgUnavailableError("down", async () => {}))],
    ["over its quota", failWith("FULL")],
    ["deleted", () => Promise.reject(new ClusterError("POOL_MISSING", "deleted"))],
  ])("writes continue while the pool is %s, and convert afterwards", async (_, fail) => {
    const f = await ConversionFixture.create(CODED);
    let attemptCount = 0;
    f.intercept = ({ pool }, steps, send) => {
      attemptCount += Number(hasStep(steps, "writeFull"));
      return pool === CODED ? fail() : send();
    };
    await f.write("a", 0, randomBytes(3 * MIB));
    expect([attemptCount, f.bytes]).toEqual([1, [3 * MIB, 0, 0]]);
    await f.run(5 * COOLING_MS, undefined, 1_000);
    f.intercept = (_address, _steps, send) => send();
    await f.settle();
    expect(f.bytes).toEqual([0, 3 * MIB, 0]);
    await f.audit();
  });

  test("the job ends if its pool is deleted", async () => {
    const f = await ConversionFixture.create(CODED);
    const missing = () => Promise.reject(new ClusterError("POOL_MISSING", "deleted"));
    f.intercept = ({ pool }, _, send) => (pool === CODED ? missing() : send());
    await f.write("a", 0, randomBytes(MIB));
    f.chosenPool = REPLICAS;
    await f.settle();
    expect([f.fs.isIdle, f.fs.usage.conversion?.pool]).toEqual([true, REPLICAS]);
  });

  test("a former pool can be given to another application", async () => {
    const f = await createWithFile(CODED);
    await f.choose(REPLICAS);
    await f.settle();
    const forbidden = () => Promise.reject(new ClusterError("FORBIDDEN", "no access"));
    f.intercept = ({ pool }, _, send) => (pool === CODED ? forbidden() : send());
    await f.crash();
    await f.settle();
    await f.audit();
  });

  test("a pool that denies access fails the reads of its bases, which are not damaged", async () => {
    const f = await createWithFile(CODED);
    const forbidden = () => Promise.reject(new ClusterError("FORBIDDEN", "no access"));
    f.intercept = ({ pool }, _, send) => (pool === CODED ? forbidden() : send());
    await expect(readFile(f.fs, A)).rejects.toMatchObject({ code: "IO" });
    await f.write("b", 0, randomBytes(MIB));
    f.intercept = (_address, _steps, send) => send();
    await f.audit();
  });

  test("the next server deletes a base whose creation has timed out", async () => {
    const f = await ConversionFixture.create(CODED);
    f.client.dropResponseTo((steps) => hasStep(steps, "writeFull"));
    await f.write("a", 0, randomBytes(MIB));
    expect(f.bytes).toEqual([MIB, MIB, 0]);
    await f.crash();
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.audit();
  });
});

describe("space", () => {
  test("a small write to converted data costs its blocks, also in history", async () => {
    const f = await createWithFile(CODED);
    await f.take();
    await f.write("a", 5 * BLOCK, randomBytes(BLOCK));
    await f.take();
    await f.write("a", 200 * BLOCK + 1, randomBytes(10));
    await f.write("a", 5 * BLOCK, randomBytes(BLOCK));
    await f.settle();
    expect([f.bytes, f.fs.usage.snapshotBytes]).toEqual([[3 * BLOCK, MIB, 0], 3 * BLOCK]);
    await f.audit();
  });

  test("snapshots see no change, and keep no replica", async () => {
    const f = await createWithFile();
    await f.write("removed", 0, randomBytes(MIB));
    await f.take();
    await f.remove("removed");
    await f.truncate("a", HALF);
    await f.settle();
    const latest = await f.take();
    const [before, { snapshotBytes }] = [await f.fs.getAttributes(A), f.fs.usage];
    await f.choose(CODED);
    await f.settle();
    expect([f.bytes, f.fs.usage.snapshotBytes]).toEqual([[0, 2 * MIB, 0], snapshotBytes]);
    expect(await f.fs.getAttributes(A)).toEqual(before);
    const { source } = await f.fs.snapshots.open(latest.id);
    expect(await Array.fromAsync(listChangedShards(source, latest))).toEqual([]);
    await f.audit();
  });

  test("forks stay replicated until only one is left", async () => {
    const f = await createWithFile();
    const snapshot = await f.take();
    await f.write("a", 0, randomBytes(BLOCK));
    await f.choose(CODED);
    await f.settle();
    expect(f.bytes).toEqual([MIB + BLOCK, 0, 0]);
    await f.drop(snapshot);
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.audit();
  });

  test("a fork that a restore has given another file delays the conversion of both", async () => {
    const f = await createWithFile();
    const snapshot = await f.take();
    await f.restore(snapshot, "a", "b");
    await f.choose(CODED);
    await f.settle();
    expect(f.bytes).toEqual([MIB, 0, 0]);
    await f.drop(snapshot);
    await f.remove("a");
    await f.crash();
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.audit();
  });

  test("holes take no space in either direction", async () => {
    const f = await ConversionFixture.create(CODED);
    await f.write("sparse", MIB - BLOCK, randomBytes(BLOCK));
    await f.write("a", HALF, randomBytes(HALF));
    await f.settle();
    expect(f.bytesIn(CODED)).toBe(HALF);
    const writtenLengths: number[] = [];
    f.intercept = (_, steps, send) => {
      for (const step of steps) if (step.type === "write") writtenLengths.push(step.length);
      return send();
    };
    await f.choose(REPLICAS);
    await f.settle();
    expect([f.bytesIn(CODED), writtenLengths]).toEqual([0, [HALF]]);
    await f.audit();
  });

  test("a trim of converted data writes nothing, and frees its blocks later", async () => {
    const f = await createWithFile(CODED);
    await f.deallocate("a", BLOCK, MIB - 2 * BLOCK);
    await f.write("b", 0, randomBytes(MIB));
    await f.deallocate("b", 0, HALF);
    await f.write("c", 0, randomBytes(MIB));
    await f.truncate("c", 100);
    expect(f.bytes).toEqual([0, 3 * MIB, 0]);
    await f.settle();
    expect(f.bytesIn(CODED)).toBe(HALF);
    await f.audit();
  });

  test("an extent that is rewritten block by block never exceeds its replicas", async () => {
    const fixtures = [await createWithFile(), await createWithFile(CODED)];
    const ratios: number[] = [];
    for (let round = 0; round < 24; round++) {
      for (const f of fixtures) {
        for (let at = 0; at < 16; at++)
          await f.write("a", ((37 * (16 * round + at)) % 256) * BLOCK, randomBytes(BLOCK));
        await f.take();
        for (const old of [...f.snapshots.keys()].slice(0, -2)) await f.drop(old);
        await f.settle();
      }
      const [replicated, coded] = fixtures.map((f) => f.rawBytes) as [number, number];
      ratios.push(coded / replicated);
    }
    expect(Math.max(...ratios)).toBeLessThanOrEqual(1.05);
    await fixtures[1]?.audit();
  });

  test("truncated bytes of a base or a patch do not reappear", async () => {
    const f = await createWithFile(CODED);
    await f.write("a", 4 * BLOCK, randomBytes(BLOCK));
    await f.truncate("a", BLOCK + 100);
    await f.write("a", 8 * BLOCK + 1, randomBytes(1));
    await f.audit();
  });

  test("a large patch is merged once history has expired", async () => {
    const f = await createWithFile(CODED);
    await f.write("a", HALF, randomBytes(MIB / 4));
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.audit();
  });

  test("the most versions of the largest patches fit into the journal", async () => {
    const f = await ConversionFixture.create(CODED);
    await f.inoOf("a");
    for (let count = 0; count < MAX_SNAPSHOTS; count++) await f.fs.snapshots.create(`_${count}`);
    await f.fs.close();
    const store = await openStore({ clock: f.clock, log: SILENT_LOG }, f.client, LAYOUT);
    const base = { pool: CODED, object: 1, size: MIB, owner: A, blocks: 1n };
    const layers = { base, patch: "x".repeat(MIB / BLOCK), holes: 1n };
    const item = { object: 2, length: MIB, home: 1, changes: 1n, lender: A, layers };
    const versions = Array.from({ length: MAX_SNAPSHOTS - 1 }, () => ({ item, end: 1 }));
    for (let index = 0; index < 24; index++)
      await store.transact((transaction) => {
        transaction.keepsStamps = true;
        transaction.counters.usedBytes += MIB;
        transaction.put(extentTable(A), index, item);
        transaction.put(versionTable(extentTable(A)), index, { versions });
      });
    const { releasedBytes } = await store.transact((each) => releaseExtents(each, A, 0));
    expect(releasedBytes).toBeGreaterThan(0);
    await store.close();
  });
});

describe("restores by reference", () => {
  test("a restored file shares the base, through conversions and the removal of the original", async () => {
    const f = await createWithFile(CODED);
    const snapshot = await f.take();
    await f.restore(snapshot, "a", "b");
    await f.write("b", 0, randomBytes(BLOCK));
    expect(f.bytes).toEqual([BLOCK, MIB, 0]);
    await f.choose(OTHER_CODED);
    await f.settle();
    expect(f.bytes).toEqual([BLOCK, 0, MIB]);
    await f.choose(REPLICAS);
    await f.settle();
    expect(f.bytes).toEqual([MIB + BLOCK, 0, 0]);
    await f.drop(snapshot);
    await f.remove("a");
    await f.settle();
    await f.audit();
  });

  test("a base outlives its owner", async () => {
    const f = await createWithFile(CODED);
    const snapshot = await f.take();
    await f.remove("a");
    await f.restore(snapshot, "a");
    expect(f.fs.usage.snapshotBytes).toBe(0);
    await f.drop(snapshot);
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.audit();
  });

  test("a base with too many borrowers is copied", async () => {
    const f = await createWithFile(CODED);
    const snapshot = await f.take();
    for (let count = 0; count <= MAX_BORROWERS; count++) {
      expect(f.bytes).toEqual([0, MIB, 0]);
      await f.restore(snapshot, "a", `copy${count}`);
    }
    expect(f.bytes).toEqual([0, 2 * MIB, 0]);
    await f.audit();
  });

  test.each([
    ["replicas", undefined],
    ["another pool", OTHER_CODED],
  ])("a restore follows a source that has moved from %s", async (_, pool) => {
    const f = await createWithFile(pool);
    const { id: snapshotId } = await f.take();
    const extent = assertDefined(await f.fs.findExtent(A, 0), "the extent");
    await f.choose(CODED);
    await f.settle();
    const source = { snapshotId, ino: A, index: 0, extent };
    expect(await f.fs.restoreExtent(await f.inoOf("b"), source)).toBe(true);
    f.files.set("b", f.files.get("a") as Buffer);
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.audit();
  });

  test("a file that borrows the base during its copy is not left behind", async () => {
    const f = await createWithFile(OTHER_CODED);
    const snapshot = await f.take();
    await f.restore(snapshot, "a", "b");
    // The pass converts the base for both files at the same time, so both copies must be held.
    const [reached, resumed] = [new Latch(), new Latch()];
    f.intercept = async ({ pool }, _steps, send) => {
      if (pool !== CODED) return await send();
      reached.release();
      return await resumed.released.then(send);
    };
    await f.choose(CODED);
    await f.run(COOLING_MS, () => reached.isReleased);
    await f.restore(snapshot, "a", "c");
    resumed.release();
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.audit();
  });
});

describe("races", () => {
  test.each([
    ["an overwrite", (f: ConversionFixture) => f.write("a", 7, randomBytes(9))],
    ["a trim", (f: ConversionFixture) => f.deallocate("a", BLOCK, BLOCK)],
    ["a truncation", (f: ConversionFixture) => f.truncate("a", HALF)],
    ["a removal", (f: ConversionFixture) => f.remove("a")],
  ])("%s neither waits for a copy nor is undone by it", async (_, change) => {
    const f = await createWithFile();
    const resume = await startCopy(f);
    await change(f);
    resume();
    await f.settle();
    expect(f.bytesIn(REPLICAS)).toBe(0);
    await f.audit();
  });

  test("a copy waits for an overwrite that is in flight", async () => {
    const f = await createWithFile();
    const { isReached, resume } = holdNext(f, "write");
    const writing = f.write("a", 0, randomBytes(BLOCK));
    await f.run(1_000, isReached);
    await f.choose(CODED);
    await f.run(5_000);
    resume();
    await writing;
    await f.settle();
    await f.audit();
  });

  test("a base moves while a write to its patch is in flight", async () => {
    const f = await createWithFile(OTHER_CODED);
    await f.take();
    await f.write("a", 0, randomBytes(BLOCK));
    const resumeCopy = await startCopy(f);
    const { isReached, resume } = holdNext(f, "write");
    const writing = f.write("a", BLOCK, randomBytes(BLOCK));
    await f.run(1_000, isReached);
    resumeCopy();
    await f.run(5_000);
    resume();
    await writing;
    await f.settle();
    expect(f.bytes).toEqual([2 * BLOCK, MIB, 0]);
    await f.audit();
  });

  test("a block that enters the patch keeps a concurrent overwrite of its neighbour", async () => {
    const f = await createWithFile(CODED);
    await f.write("a", 0, randomBytes(BLOCK));
    const { isReached, resume } = holdNext(f, "write");
    const overwrite = f.write("a", 0, randomBytes(10));
    await f.run(1_000, isReached);
    f.intercept = async (_, steps, send) => {
      // The second write has read the block by now, unless it has waited for the first.
      if (hasStep(steps, "write")) await overwrite;
      return await send();
    };
    const spanning = f.write("a", BLOCK - 10, randomBytes(20));
    await f.run(1_000);
    resume();
    await spanning;
    await f.audit();
  });

  test("a read that has looked up its extent follows the conversion", async () => {
    const f = await createWithFile(OTHER_CODED);
    await f.take();
    await f.write("a", 0, randomBytes(BLOCK));
    const { isReached, resume } = holdNext(f, "read");
    const reading = readFile(f.fs, A);
    await f.run(1_000, isReached);
    await f.choose(CODED);
    await f.run(10_000, () => f.bytesIn(OTHER_CODED) === 0);
    expect(f.bytesIn(OTHER_CODED)).toBe(0);
    resume();
    expect((await reading).equals(f.files.get("a") as Buffer)).toBe(true);
  });

  test("readers of a snapshot resolve a missing object again", async () => {
    const f = await createWithFile();
    // The extent is still in the journal, of which a direct reader keeps a copy.
    const snapshot = await f.take();
    const views = [await f.fs.snapshots.open(snapshot.id), await openDirectly(f, snapshot)];
    const backup = await openDirectly(f, snapshot);
    const extent = assertDefined(await backup.findExtent(A, 0), "the extent");
    for (const view of views) await f.expectFiles(view);
    await f.choose(CODED);
    await f.settle();
    expect(f.bytesIn(REPLICAS)).toBe(0);
    for (const view of views) await f.expectFiles(view);
    const data = await backup.readExtent({ ino: A, index: 0 }, extent);
    expect([f.files.get("a")?.equals(data), f.damage]).toEqual([true, []]);
  });

  test("a direct reader treats a base in a deleted pool as damage to its file", async () => {
    const f = await createWithFile(CODED);
    const view = await openDirectly(f, await f.take(), {
      operate: (address, ...rest) =>
        address.pool === CODED
          ? Promise.reject(new ClusterError("POOL_MISSING", "deleted"))
          : f.client.operate(address, ...rest),
    });
    await expect(readFile(view, A)).rejects.toMatchObject({ code: "IO" });
  });

  test("a check does not report the source of a concurrent conversion", async () => {
    const f = await createWithFile();
    await f.take();
    await f.remove("a");
    const list: typeof f.client.list = async (...parameters) => {
      await f.choose(CODED);
      await f.settle();
      return await f.client.list(...parameters);
    };
    expect(await findDamage({ operate: (...all) => f.client.operate(...all), list })).toEqual([]);
    expect(f.bytes).toEqual([0, MIB, 0]);
  });
});

describe("crashes and damage", () => {
  test.each([false, true])(
    "a source stays until the shards have the new pointer; crash: %s",
    async (crashes) => {
      const f = await ConversionFixture.create();
      await f.fs.close();
      await skipToNextShard(f.client, LAYOUT);
      await f.start();
      await f.write("a", 0, randomBytes(MIB));
      await f.settle();
      await f.run(10_000);
      const stall = () => Promise.reject(new PgUnavailableError("down", async () => {}));
      f.intercept = ({ object }, steps, send) =>
        object === shardAddress(LAYOUT, 1).object && hasStep(steps, "setOmapValues")
          ? stall()
          : send();
      await f.choose(CODED);
      await f.run(COOLING_MS, () => f.fs.usage.baseBytes !== undefined);
      if (crashes) await f.run(200).then(() => f.crash());
      await f.run(COOLING_MS);
      expect(f.bytes).toEqual([MIB, MIB, 0]);
      f.intercept = (_address, _steps, send) => send();
      await f.settle();
      expect(f.bytes).toEqual([0, MIB, 0]);
    },
  );

  test("nothing converts while metadata may have reverted", async () => {
    const f = await createWithFile();
    const metadata = { mayHaveReverted: () => true, nextMap: () => new Promise<void>(() => {}) };
    f.options = { jobs: createJobRunner(f.clock, { metadata }) };
    await f.crash();
    await f.choose(CODED);
    await f.run(3 * COOLING_MS, undefined, 1_000);
    expect(f.bytes).toEqual([MIB, 0, 0]);
  });

  test("the next server converts the extents that were cooling", async () => {
    const f = await ConversionFixture.create(CODED);
    await f.settle();
    await f.write("a", 0, randomBytes(HALF));
    await f.crash();
    await f.settle();
    expect(f.bytes).toEqual([0, HALF, 0]);
    await f.audit();
  });

  test("a pass continues after a crash, in the shard that it had reached", async () => {
    const f = await createWithFile();
    await f.fs.close();
    await skipToNextShard(f.client, LAYOUT);
    await f.start();
    await f.write("b", 0, randomBytes(MIB));
    await f.choose(CODED);
    await f.run(COOLING_MS, () => f.bytesIn(CODED) > 0);
    const { isReached } = holdNext(f, "writeFull", CODED);
    await f.run(COOLING_MS, isReached);
    await f.crash();
    expect(f.fs.usage.conversion?.nextIno).toBe(await f.inoOf("b"));
    await f.settle();
    expect([f.bytes, f.fs.usage.conversion?.nextIno]).toEqual([[0, 2 * MIB, 0], END_KEY]);
    await f.audit();
  });

  test("a lost source is reported, and holds up no other extent", async () => {
    const f = await createWithFile();
    await f.write("b", 0, randomBytes(MIB));
    await f.client.operate({ pool: REPLICAS, object: "test.data.0" }, [{ type: "remove" }]);
    await f.choose(CODED);
    await f.settle();
    expect([f.bytes, await findDamage(f.client)]).toEqual([[0, MIB, 0], ["/a"]]);
    expect(f.damage).not.toEqual([]);
  });

  test("a lost base fails reads and partial writes, and a check names its files", async () => {
    const f = await createWithFile(CODED);
    await f.restore(await f.take(), "a", "b");
    await f.write("a", 0, randomBytes(BLOCK));
    for (const object of f.cluster.namesIn(CODED))
      await f.client.operate({ pool: CODED, object }, [{ type: "remove" }]);
    const failure = { code: "IO" };
    await expect(f.fs.read(ROOT, A, { offset: 0, length: 2 * BLOCK })).rejects.toMatchObject(
      failure,
    );
    await expect(f.fs.write(ROOT, A, BLOCK, randomBytes(1))).rejects.toMatchObject(failure);
    expect(await findDamage(f.client)).toEqual([
      expect.stringMatching(/^\/\.snapshot\/.*\/a$/),
      "/a",
      "/b",
    ]);
  });
});

describe("pacing", () => {
  /** Each copy takes 100 ms. Returns the time that converting 32 extents takes. */
  async function measurePass(prepare: (f: ConversionFixture) => () => unknown): Promise<number> {
    const f = await ConversionFixture.create();
    for (let index = 0; index < 32; index++)
      await f.fs.write(ROOT, await f.inoOf("a"), index * MIB, randomBytes(MIN_CODED_BYTES));
    const duringCopy = prepare(f);
    f.intercept = async (_, steps, send) => {
      if (!hasStep(steps, "writeFull")) return await send();
      await duringCopy();
      await new Promise<void>((resolve) => f.clock.after(100, resolve));
      return await send();
    };
    const startMs = f.clock.nowMs();
    await f.choose(CODED);
    await f.run(COOLING_MS, () => f.bytesIn(CODED) === 32 * MIN_CODED_BYTES, 10);
    return f.clock.nowMs() - startMs;
  }

  test("a conversion yields to clients and to rebuilds, unless the disks are nearly full", async () => {
    const idleMs = await measurePass(() => () => {});
    const busyMs = await measurePass((f) => () => f.fs.getAttributes(A));
    const rebuildMs = await measurePass((f) => () => Object.assign(f, { isRecovering: true }));
    const urgentMs = await measurePass(
      (f) => () => Object.assign(f, { isRecovering: true, isNearlyFull: true }),
    );
    expect(Math.min(busyMs, rebuildMs)).toBeGreaterThan(5 * idleMs);
    expect(urgentMs).toBeLessThan(2 * idleMs);
  });

  test("on nearly full disks, data converts at once", async () => {
    const f = await ConversionFixture.create(CODED);
    await f.write("a", 0, randomBytes(HALF));
    f.isNearlyFull = true;
    await f.run(5_000);
    expect(f.bytes).toEqual([0, HALF, 0]);
  });

  /** Imports 48 MiB of files that pass through replicas. Returns the most that these have held. */
  async function importFiles(copy: (f: ConversionFixture) => Promise<unknown>) {
    const f = await ConversionFixture.create(CODED);
    f.freeBytes = 16 * MIN_WAITING_BYTES;
    f.intercept = async (_, steps, send) => {
      if (hasStep(steps, "writeFull")) await copy(f);
      return await send();
    };
    const [data, ino] = [randomBytes(HALF), await f.inoOf("a")];
    let [count, maxBytes] = [0, 0];
    const write = async () => {
      for (; count < 96; count++) {
        await f.fs.write(ROOT, ino, count * MIB, data);
        maxBytes = Math.max(maxBytes, count * HALF - f.bytesIn(CODED));
      }
    };
    void write();
    await f.run(COOLING_MS / 2, () => count === 96, 10);
    return { count, maxBytes };
  }

  test("an import waits while too much of it awaits conversion", async () => {
    const { count, maxBytes } = await importFiles(({ clock }) => sleep(clock, 1_000));
    expect(count).toBe(96);
    expect(maxBytes).toBeLessThanOrEqual(MIN_WAITING_BYTES + MIB);
  });

  test("an import does not wait for conversions that hang", async () => {
    expect(await importFiles(() => new Latch().released)).toMatchObject({ count: 96 });
  });

  test("on nearly full disks, conversions wait for the deletion of their sources", async () => {
    const f = await ConversionFixture.create();
    f.isNearlyFull = true;
    const [data, ino] = [randomBytes(MIN_CODED_BYTES), await f.inoOf("a")];
    for (let index = 0; index < 2 * MAX_REPLACED_OBJECTS; index++)
      await f.fs.write(ROOT, ino, index * MIB, data);
    await f.write("small", 0, randomBytes(1));
    await f.run(10_000);
    const stall = () => Promise.reject(new PgUnavailableError("down", async () => {}));
    f.intercept = ({ object }, steps, send) =>
      object.includes(".shard.") && hasStep(steps, "setOmapValues") ? stall() : send();
    await f.choose(CODED);
    await f.run(COOLING_MS);
    await f.remove("small");
    await f.run(COOLING_MS);
    expect(f.bytesIn(REPLICAS)).toBe(2 * MAX_REPLACED_OBJECTS * MIN_CODED_BYTES);
    const convertedCount = f.bytesIn(CODED) / MIN_CODED_BYTES;
    expect(convertedCount).toBeGreaterThanOrEqual(MAX_REPLACED_OBJECTS);
    expect(convertedCount).toBeLessThan(MAX_REPLACED_OBJECTS + MAX_CONCURRENT_CONVERSIONS);
  });

  test("all data leaves a read-only pool, which is emptied once it is writable", async () => {
    const f = await ConversionFixture.create(CODED);
    const count = 3 * MAX_REPLACED_OBJECTS;
    for (let at = 0; at < count; at++) await f.write(`${at}`, 0, randomBytes(MIN_CODED_BYTES));
    await f.settle();
    const stall = () => Promise.reject(new PgUnavailableError("read-only", async () => {}));
    f.intercept = ({ pool }, steps, send) =>
      pool === CODED && hasStep(steps, "remove") ? stall() : send();
    await f.choose(OTHER_CODED);
    await f.run(COOLING_MS);
    expect(f.bytes).toEqual([0, count * MIN_CODED_BYTES, count * MIN_CODED_BYTES]);
    f.intercept = (_address, _steps, send) => send();
    await f.settle();
    expect(f.bytesIn(CODED)).toBe(0);
    await f.audit();
  });

  test("a full cluster converts, but only if that frees space", async () => {
    const f = await createWithFile();
    f.isNearlyFull = true;
    f.intercept = (_, steps, send) => {
      const addsData = hasStep(steps, "write") || hasStep(steps, "writeFull");
      return addsData && !steps.includes(ALLOW_WHEN_FULL) ? failWith("FULL")() : send();
    };
    f.poolOnOtherDisks = CODED;
    await f.choose(CODED);
    await f.run(COOLING_MS, undefined, 1_000);
    expect(f.bytes).toEqual([MIB, 0, 0]);
    f.poolOnOtherDisks = undefined;
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
    await f.choose(OTHER_CODED);
    await f.settle();
    expect(f.bytes).toEqual([0, MIB, 0]);
  });

  test("a conversion that takes more space waits while the disks are nearly full", async () => {
    const f = await createWithFile(CODED);
    f.isNearlyFull = true;
    await f.choose(REPLICAS);
    await f.run(COOLING_MS, undefined, 1_000);
    expect(f.bytes).toEqual([0, MIB, 0]);
    f.isNearlyFull = false;
    await f.settle();
    expect(f.bytes).toEqual([MIB, 0, 0]);
  });
});
