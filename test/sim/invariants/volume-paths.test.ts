/** Directed tests of multipath and revocation, on the in-memory cluster. The model checks all reads. */
import { describe, expect, test, vi } from "vitest";
import { MAX_LOCK_CLIENTS } from "../../../block/volume/lock-clients.ts";
import type { PathEvents } from "../../../block/volume/paths.ts";
import type { VolumeRef } from "../../../block/volume/record.ts";
import { RECORDS_END } from "../../../client/record-catalog.ts";
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { Disk, OBJECT_SIZE } from "../volumes/actor.ts";
import type { MemoryBackend, Request } from "../volumes/memory-backend.ts";
import { runInMemory, type Stage } from "../volumes/script.ts";

const FIRST = { offset: 0, length: OBJECT_SIZE };
const DETACHED = { code: "DETACHED" };
const HOST = "iqn.2026-01.test:host";
const GRANT = { access: "write", newSecret: "0123456789ab" } as const;

async function startServer({ start }: Stage<MemoryBackend>, name: string) {
  const { actor, node } = await start(`client.${name}`);
  const paths = actor.volumes.createPaths(`${name}:3260`);
  const open = async (volume: VolumeRef, events?: PathEvents) => {
    const activation = new Latch();
    const path = await paths.open(volume, { ...events, onActive: () => activation.release() });
    return { path, disk: new Disk(actor, path.attachment), activated: activation.released };
  };
  return { node, open };
}

async function setUp(stage: Stage<MemoryBackend>, events?: PathEvents) {
  const { actor: operator } = await stage.start("client.operator");
  const volume = await operator.create("a");
  await operator.volumes.grantInitiator("a", HOST, GRANT);
  const [first, second] = [await startServer(stage, "one"), await startServer(stage, "two")];
  const active = await first.open(volume, events);
  await active.disk.write(FIRST);
  return { operator, volume, first, second, active, standby: await second.open(volume) };
}

function holdNextWrite(backend: MemoryBackend): Promise<Request> {
  return new Promise((resolve) => {
    backend.route = (request) => {
      if (!request.object.startsWith("data.")) return request.deliver();
      backend.route = (next) => next.deliver();
      resolve(request);
    };
  });
}

describe("B16: a volume has one active path", () => {
  test("a standby refuses requests while the active server lives", () =>
    runInMemory(async (stage) => {
      const { active, standby } = await setUp(stage);
      await expect(standby.disk.write(FIRST)).rejects.toMatchObject({ code: "BUSY" });
      await expect(standby.disk.read(FIRST)).rejects.toMatchObject({ code: "BUSY" });
      await stage.sleep(15_000);
      expect([active.path.isActive, standby.path.isActive]).toEqual([true, false]);
    }));

  test("a queued write of the old path cannot take the lock back", () =>
    runInMemory(async (stage) => {
      const { operator, first, active, standby } = await setUp(stage);
      // After a snapshot the path does not hold the lock, so it is not blocklisted.
      await operator.snapshot("a");
      first.node.stop();
      const queued = active.disk.write(FIRST).catch((error: unknown) => error);
      await standby.activated;
      await standby.disk.write(FIRST);
      const data = await standby.disk.read(FIRST);
      const { lockSequence } = await operator.volumes.catalog.require({ name: "a" });
      first.node.resume();
      expect(await queued).toMatchObject(DETACHED);
      expect(await standby.disk.read(FIRST)).toEqual(data);
      expect(await operator.volumes.catalog.require({ name: "a" })).toMatchObject({ lockSequence });
    }));

  test("a failover fences a write in flight, within 13 s", () =>
    runInMemory(async (stage) => {
      const { first, active, standby } = await setUp(stage);
      const held = holdNextWrite(stage.backend);
      const outcome = active.disk.write(FIRST).catch((error: unknown) => error);
      const late = await held;
      first.node.stop();
      const written = standby.activated.then(() => standby.disk.write(FIRST)).then(() => true);
      expect(await Promise.race([written, stage.sleep(13_000)])).toBe(true);
      const data = await standby.disk.read(FIRST);
      late.deliver();
      first.node.resume();
      expect(await outcome).toMatchObject(DETACHED);
      expect(await standby.disk.read(FIRST)).toEqual(data);
    }));

  test("a server that has been slow before gets more time (R16)", () =>
    runInMemory(async (stage) => {
      const { first, active, standby } = await setUp(stage);
      for (const pauseMs of [2_300, 2_300, 2_300, 2_300, 4_500]) {
        await stage.sleep(2_700);
        first.node.stop();
        await stage.sleep(pauseMs);
        first.node.resume();
      }
      await stage.sleep(15_000);
      expect([active.path.isActive, standby.path.isActive]).toEqual([true, false]);
    }));

  test("only one of two standbys succeeds a path that closes", () =>
    runInMemory(async (stage) => {
      const { volume, active, standby } = await setUp(stage);
      const third = await (await startServer(stage, "three")).open(volume);
      await active.path.close();
      await stage.sleep(200);
      expect([standby.path.isActive, third.path.isActive].toSorted()).toEqual([false, true]);
      expect(stage.backend.evictionCount).toBe(0);
    }));

  test("a restarted server never appears as a standby, and removes its old heartbeat", () =>
    runInMemory(async (stage) => {
      const { operator, volume, first, standby } = await setUp(stage);
      await standby.path.close();
      first.node.stop();
      const { path, disk } = await (await startServer(stage, "again")).open(volume);
      expect(path.isActive).toBe(true);
      await disk.read(FIRST);
      const from = concatBytes(RECORDS_END, utf8("heartbeat/"));
      const range = { from, until: concatBytes(from, RECORDS_END) };
      let heartbeatCount = 0;
      for await (const _ of operator.volumes.catalog.scan(range)) heartbeatCount += 1;
      expect(heartbeatCount).toBe(1);
      first.node.resume();
    }));

  test("snapshots, a paused standby and an unavailable catalog cause no failover", () =>
    runInMemory(async (stage) => {
      const { operator, second, active, standby } = await setUp(stage);
      await operator.snapshot("a");
      second.node.stop();
      await stage.sleep(10_000);
      second.node.resume();
      const outage = stage.sleep(10_000);
      stage.backend.route = (request) => void outage.then(() => request.deliver());
      await stage.sleep(15_000);
      await active.disk.write(FIRST);
      expect(standby.path.isActive).toBe(false);
    }));

  test("volumes share lock clients, but not one with an unknown outcome", () =>
    runInMemory(async (stage) => {
      const { operator, volume, first, active, standby } = await setUp(stage);
      await standby.path.close();
      for (let count = 1; count < 2 * MAX_LOCK_CLIENTS; count++)
        await (await first.open(await operator.create(`v${count}`))).disk.write(FIRST);
      const holders = (await operator.listVolumes()).map(({ lock }) => lock?.holder.client);
      expect(new Set(holders).size).toBe(MAX_LOCK_CLIENTS);
      const held = holdNextWrite(stage.backend);
      const outcome = active.disk.write(FIRST).catch((error: unknown) => error);
      const late = await held;
      late.timeOut();
      expect(await outcome).toMatchObject(DETACHED);
      await active.path.close();
      const { disk } = await first.open(volume);
      await disk.write(FIRST);
      const data = await disk.read(FIRST);
      late.deliver();
      await stage.sleep(100);
      expect(await disk.read(FIRST)).toEqual(data);
    }));
});

describe("B17: revoking access fences the initiator", () => {
  test.each(["revocation", "downgrade"])("a %s waits for the writes in flight", (kind) =>
    runInMemory(async (stage) => {
      const onRecord = vi.fn();
      const { operator, active } = await setUp(stage, { onRecord });
      const held = holdNextWrite(stage.backend);
      const writing = active.disk.write(FIRST);
      const late = await held;
      const fencing =
        kind === "revocation"
          ? operator.volumes.revokeInitiator("a", HOST)
          : operator.volumes.grantInitiator("a", HOST, { ...GRANT, access: "read" });
      expect(await Promise.race([fencing, stage.sleep(10_000)])).toBeUndefined();
      const seen = active.path.attachment.withReader(
        FIRST,
        async () => onRecord.mock.lastCall?.[0],
      );
      late.deliver();
      await writing;
      expect((await seen).initiators).toEqual((await fencing).initiators);
    }),
  );

  test("a revocation blocklists a server that does not respond", () =>
    runInMemory(async (stage) => {
      const { operator, first, standby } = await setUp(stage);
      await standby.path.close();
      first.node.stop();
      await operator.volumes.revokeInitiator("a", HOST);
      expect(stage.backend.evictionCount).toBe(1);
      first.node.resume();
    }));
});
