/** Directed tests of the volume invariants, on the in-memory cluster. The model checks all reads. */
import { describe, expect, test } from "vitest";
import { PendingWorkSweep, SWEEP_INTERVAL_MS } from "../../../block/daemon/sweep.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { MAX_SIZE, OBJECT_SIZE } from "../volumes/actor.ts";
import type { MemoryBackend, Request } from "../volumes/memory-backend.ts";
import { runInMemory, type Stage } from "../volumes/script.ts";

const FIRST = { offset: 0, length: OBJECT_SIZE };
const SECTOR = { offset: 512, length: 512 };
const DETACHED = { code: "DETACHED" };

/** Returns a volume whose first object has data, and the server that holds its lock. */
async function setUp({ start }: Stage<MemoryBackend>) {
  const { actor: server, node } = await start("client.server");
  const { actor: other } = await start("client.other");
  const volume = await other.create("a");
  const disk = await server.attach("a");
  await disk.write(FIRST);
  return { server, node, other, volume, disk };
}

/** Resolves with the next matching request, and does not deliver it. */
function intercept(backend: MemoryBackend, matches: (request: Request) => boolean) {
  return new Promise<Request>((resolve) => {
    backend.route = (request) => {
      if (!matches(request)) return request.deliver();
      backend.route = (next) => next.deliver();
      resolve(request);
    };
  });
}

const isData = ({ object }: Request) => object.startsWith("data.");

describe("B1: writes are durable, and frozen layers never change", () => {
  test("a write to a new object waits for its map entry", () =>
    runInMemory(async (stage) => {
      const { disk } = await setUp(stage);
      const held = intercept(stage.backend, isData);
      const writing = disk.write({ offset: OBJECT_SIZE, length: 512 }).then(() => "acknowledged");
      (await held).deliver();
      const commit = await intercept(stage.backend, ({ object }) => object.startsWith("map."));
      expect(await Promise.race([writing, stage.sleep(1_000)])).toBeUndefined();
      commit.deliver();
      await writing;
    }));

  test("a write to a new fork waits for its commit, and survives a collection", () =>
    runInMemory(async (stage) => {
      const { other, disk } = await setUp(stage);
      await other.volumes.snapshot("a", "old");
      await disk.write(SECTOR);
      await other.snapshot("a");
      await other.volumes.removeSnapshot("a", "old");
      const removing = intercept(stage.backend, (each) => isData(each) && each.isMutation);
      await disk.read(SECTOR);
      const removal = await removing;
      const committing = intercept(stage.backend, ({ object }) => object.startsWith("map."));
      const writing = disk.write(SECTOR).then(() => "acknowledged");
      const commit = await committing;
      removal.deliver();
      expect(await Promise.race([writing, stage.sleep(1_000)])).toBeUndefined();
      commit.deliver();
      await writing;
    }));

  test("a snapshot waits for the writes in flight", () =>
    runInMemory(async (stage) => {
      const { other, disk } = await setUp(stage);
      const held = intercept(stage.backend, isData);
      const writing = disk.write(SECTOR);
      const request = await held;
      const snapshot = other.snapshot("a");
      expect(await Promise.race([snapshot, stage.sleep(20_000)])).toBeUndefined();
      request.deliver();
      await Promise.all([writing, snapshot]);
      await disk.write(SECTOR);
      expect(stage.backend.evictionCount).toBe(0);
    }));
});

describe("B2: one writer, fenced", () => {
  test("a holder that was paused does not read from its cache", () =>
    runInMemory(async (stage) => {
      const { node, other, disk } = await setUp(stage);
      const hole = { offset: OBJECT_SIZE, length: OBJECT_SIZE };
      node.stop();
      await (await other.attach("a")).write(hole);
      node.resume();
      await expect(disk.read(hole)).rejects.toMatchObject(DETACHED);
    }));

  test("a write that timed out cannot land after the successor's", () =>
    runInMemory(async (stage) => {
      const { other, disk } = await setUp(stage);
      const held = intercept(stage.backend, isData);
      const writing = disk.write(SECTOR);
      const request = await held;
      request.timeOut();
      await expect(writing).rejects.toMatchObject(DETACHED);
      await expect(disk.write(SECTOR)).rejects.toMatchObject(DETACHED);
      await (await other.attach("a")).write(SECTOR);
      request.deliver();
      await stage.sleep(100);
    }));

  test("a late write cannot change a snapshot that has been read", () =>
    runInMemory(async (stage) => {
      const { node, other, disk } = await setUp(stage);
      const held = intercept(stage.backend, isData);
      const writing = disk.write(SECTOR);
      const request = await held;
      node.stop();
      await (await other.attach("a", await other.snapshot("a"))).read(FIRST);
      request.deliver();
      node.resume();
      await Promise.allSettled([writing]);
    }));

  test("busy servers and an operator all get the lock, without an eviction", () =>
    runInMemory(async (stage) => {
      const { other, disk } = await setUp(stage);
      const { actor: second } = await stage.start("client.second");
      const counts = [0, 0];
      const done = new Latch();
      const writers = [disk, await second.attach("a")].map(async (each, position) => {
        for (; !done.isReleased; counts[position] = (counts[position] ?? 0) + 1)
          await each.write(SECTOR);
      });
      await stage.sleep(300);
      const taken = await Promise.race([other.snapshot("a"), stage.sleep(5_000)]);
      done.release();
      await Promise.all(writers);
      expect(taken).toBeDefined();
      expect(Math.min(...counts)).toBeGreaterThan(3);
      expect(stage.backend.evictionCount).toBe(0);
    }));

  test("a request that waits for the lock is cancelled at once", () =>
    runInMemory(async (stage) => {
      const { node, other } = await setUp(stage);
      node.stop();
      const { attachment } = await other.attach("a");
      const controller = new AbortController();
      const reads = [1, 2].map(() => attachment.read(FIRST, controller).catch(String));
      await stage.sleep(100);
      controller.abort("cancelled");
      const results = await Promise.race([Promise.all(reads), stage.sleep(1)]);
      expect(results).toEqual(["cancelled", "cancelled"]);
      node.resume();
    }));
});

describe("B3: a map page is valid only if its lineage still exists", () => {
  test("a clone is flattened, and its parent removed, while a page is being read", () =>
    runInMemory(async (stage) => {
      const { server, other, volume, disk } = await setUp(stage);
      await disk.close();
      await other.clone(volume, await other.snapshot("a"), "b");
      const frozen = await server.attach("b", await other.snapshot("b"));
      const held = intercept(stage.backend, ({ object }) => object === `map.${volume.id}.0`);
      const reading = frozen.read(FIRST);
      const request = await held;
      await stage.sleep(100);
      await other.finish(await other.flatten("b"));
      await other.finish(await other.remove("a"));
      request.deliver();
      expect(await reading).not.toContain(0);
    }));
});

describe("B4: only versions that no view sees are deleted", () => {
  test("a discard hides the data of a snapshot and of a parent", () =>
    runInMemory(async (stage) => {
      const { server, other, volume, disk } = await setUp(stage);
      await other.clone(volume, await other.snapshot("a"), "b");
      await disk.discard(FIRST);
      await (await server.attach("b")).discard(FIRST);
    }));

  test("snapshots survive rollbacks, and a volume that grows has zeros", () =>
    runInMemory(async (stage) => {
      const { other, volume, disk } = await setUp(stage);
      const first = await other.snapshot("a");
      await disk.write({ offset: 512, length: 2 * OBJECT_SIZE });
      await other.snapshot("a");
      await disk.close();
      await other.finish(await other.rollback(volume, first));
      await other.snapshot("a");
      await other.finish(await other.resize(volume, 512));
      await other.resize(volume, MAX_SIZE);
    }));
});

describe("B5: every data object has a version entry or an intent", () => {
  const THIRD = { offset: 2 * OBJECT_SIZE, length: 512 };

  test("a crash before the commit of a new object leaks nothing", () =>
    runInMemory(async (stage) => {
      const { node, disk } = await setUp(stage);
      const held = intercept(stage.backend, isData);
      void disk.write(THIRD);
      (await held).deliver();
      node.crash("silence");
      node.start();
    }));

  test("an unfound object that interrupts a discard leaks nothing", () =>
    runInMemory(async (stage) => {
      const { disk } = await setUp(stage);
      const refuse = async () => (await intercept(stage.backend, isData)).refuse("UNFOUND");
      // The second request would remove the object with all its forks.
      void refuse().then(refuse);
      await expect(disk.discard(FIRST)).rejects.toMatchObject({ code: "IO" });
    }));

  test("a full cluster refuses writes, but lets the user free space", () =>
    runInMemory(async (stage) => {
      const { other, disk } = await setUp(stage);
      const snapshot = await other.snapshot("a");
      for (const omap of [false, true]) {
        stage.backend.setFull({ data: true, omap });
        await expect(disk.write(THIRD)).rejects.toMatchObject({ code: "FULL" });
      }
      await disk.discard(FIRST);
      await disk.close();
      await other.finish(await other.removeSnapshot("a", snapshot));
    }));
});

test("B9: a delayed write does not land in the empty object of a whiteout", () =>
  runInMemory(async (stage) => {
    const { other, disk } = await setUp(stage);
    await other.snapshot("a");
    await disk.write(FIRST);
    const held = intercept(stage.backend, isData);
    const writing = disk.write(SECTOR);
    const request = await held;
    await disk.discard(FIRST);
    request.deliver();
    await writing;
    expect(await disk.read(SECTOR)).not.toEqual([0]);
  }));

describe("B10: attachments do not depend on wall clocks", () => {
  const MONTH_MS = 30 * 86_400_000;
  const BUSY = { code: "BUSY" };

  test.each([40_000, MONTH_MS])("a command that is %d ms ahead spares a volume in use", (skewMs) =>
    runInMemory(async (stage) => {
      const { node: server, volume, disk } = await setUp(stage);
      const { actor, node } = await stage.start("client.skewed");
      const snapshot = await actor.snapshot("a");
      node.jumpWallClock(skewMs);
      await expect(actor.rollback(volume, snapshot)).rejects.toMatchObject(BUSY);
      await expect(actor.resize(volume, 512)).rejects.toMatchObject(BUSY);
      server.stop();
      void stage.sleep(15_000).then(() => server.resume());
      await expect(actor.remove("a")).rejects.toMatchObject(BUSY);
      await disk.write(SECTOR);
    }),
  );

  test("a server that crashes while its clock is ahead delays a removal by under 30 s", () =>
    runInMemory(async (stage) => {
      const { node, other } = await setUp(stage);
      node.jumpWallClock(MONTH_MS);
      await stage.sleep(6_000);
      node.crash("silence");
      node.start();
      expect(await Promise.race([other.remove("a"), stage.sleep(30_000)])).toBeDefined();
    }));

  test("the sweep removes only the attachments of crashed processes", () =>
    runInMemory(async (stage) => {
      const { other, volume } = await setUp(stage);
      const { actor, node } = await stage.start("client.crashes");
      await actor.attach("a");
      node.crash("silence");
      node.start();
      const { volumes, env } = other;
      const clock = new FakeClock();
      const sweep = new PendingWorkSweep({ volumes, jobs: createJobRunner(clock), log: env.log });
      clock.advance(SWEEP_INTERVAL_MS);
      await stage.sleep(22_000);
      await sweep.stop();
      expect((await volumes.catalog.require(volume)).attachments).toMatchObject([
        { label: "client.server" },
      ]);
    }));
});

test.each([
  ["one large write", [{ offset: 0, length: 100 * OBJECT_SIZE }], 32],
  ["copy-ups", Array.from({ length: 100 }, (_, n) => ({ offset: n * OBJECT_SIZE, length: 1 })), 16],
])("the objects in flight are limited for %s", (_, ranges, limit) =>
  runInMemory(async (stage) => {
    const { other, disk } = await setUp(stage);
    const { attachment } = disk;
    stage.backend.onRequest = (steps) =>
      steps.some(({ type }) => type === "createFork") ? "FORK_LIMIT" : undefined;
    const all = { offset: 0, length: 100 * OBJECT_SIZE };
    await attachment.write(0, Buffer.alloc(all.length, 1));
    const { layer } = await other.volumes.snapshot("a", "temporary");
    await attachment.read(FIRST);
    const held: Request[] = [];
    stage.backend.route = (request) =>
      isData(request) && request.object.endsWith(`.${layer}`)
        ? held.push(request)
        : request.deliver();
    const writes = ranges.map(({ offset, length }) =>
      attachment.write(offset, Buffer.alloc(length)),
    );
    await stage.sleep(500);
    expect(held).toHaveLength(limit);
    stage.backend.route = (request) => request.deliver();
    for (const request of held) request.deliver();
    await Promise.all(writes);
    await disk.close();
    await other.finish(await other.remove("a"));
  }),
);
