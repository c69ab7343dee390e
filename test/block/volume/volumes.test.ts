import { expect, onTestFinished, test } from "vitest";
import { ObjectMap } from "../../../block/volume/object-map.ts";
import { parseSpec, type VolumeRecord } from "../../../block/volume/record.ts";
import type { Volumes } from "../../../block/volume/volumes.ts";
import { DATA_POOL, FakeClient } from "../../gateway/store/fake-cluster.ts";
import { joinParts, MemoryCluster } from "./memory-cluster.ts";

const OBJECT = 4096;

async function setUp() {
  const cluster = new MemoryCluster();
  const volumes = cluster.connect();
  await volumes.create("a", { size: 4 * OBJECT, objectSize: OBJECT });
  return { cluster, volumes };
}

async function attach(volumes: Volumes, spec: string) {
  const attachment = await volumes.attach(parseSpec(spec));
  onTestFinished(() => attachment.close());
  return attachment;
}

async function readAll(volumes: Volumes, spec: string): Promise<string> {
  const attachment = await attach(volumes, spec);
  const data = joinParts(await attachment.read({ offset: 0, length: attachment.size }));
  await attachment.close();
  return data.toString().replaceAll("\0", "");
}

test("a snapshot of an attached volume survives writes, and its clone outlives it", async () => {
  const { cluster, volumes } = await setUp();
  const disk = await attach(cluster.connect("server"), "a");
  await disk.write(OBJECT - 2, Buffer.from("hello"));
  await volumes.snapshot("a", "one");
  await disk.write(OBJECT - 2, Buffer.from("j"));
  await volumes.clone("a", "one", "b");
  expect(await readAll(volumes, "a")).toBe("jello");
  expect(await readAll(volumes, "a@one")).toBe("hello");

  await volumes.finishPendingWork(await volumes.flatten("b"));
  await expect(volumes.remove("a")).rejects.toThrow("a is attached by server");
  await disk.close();
  await volumes.finishPendingWork(await volumes.remove("a"));
  expect(await readAll(volumes, "b")).toBe("hello");
  await volumes.finishPendingWork(await volumes.remove("b"));
  expect(cluster.listObjects()).toEqual([]);
  expect(cluster.blocklist.size).toBe(0);
});

test("a new version keeps none of a crashed writer's bytes", async () => {
  const { cluster, volumes } = await setUp();
  const disk = await attach(volumes, "a");
  const address = { pool: DATA_POOL, object: `data.${disk.volume.id}.0.1` };
  await cluster.objects.operate(address, [{ type: "writeFull", length: 5 }], Buffer.from("stale"));
  await disk.write(100, Buffer.from("new"));
  expect(await readAll(volumes, "a")).toBe("new");
});

test("an advance intent is recorded again if its page may have reverted", async () => {
  const cluster = new MemoryCluster();
  const client = new FakeClient(cluster.objects);
  const volumes = cluster.connect("server", client);
  const volume = await volumes.create("a", { size: 8 * OBJECT, objectSize: OBJECT });
  const disk = await attach(volumes, "a");
  const observer = cluster.createEnvironment("test", new FakeClient(cluster.objects)).client;
  const map = new ObjectMap(observer, { ...volume, pages: undefined });
  const listIntents = async () => (await map.readPage(0)).intents.map(({ index }) => index);
  const write = (index: number) => disk.write(index * OBJECT, Buffer.alloc(OBJECT, "x"));
  await write(0);
  const page = map.pageAddress(0).object;
  const revert = cluster.objects.saveObject(DATA_POOL, page);
  await write(1);
  await write(2);
  await expect.poll(listIntents).toContain(3);
  revert();
  cluster.objects.lost.add(page);
  const paused = client.pauseAfter(1);
  const writing = write(3);
  await paused;
  const intents = await listIntents();
  client.resume();
  await writing;
  expect(intents).toEqual([3]);
});

test("a volume that grows after a shrink reads as zeros there", async () => {
  const { volumes } = await setUp();
  const disk = await attach(volumes, "a");
  await disk.write(0, Buffer.alloc(4 * OBJECT, "x"));
  await disk.close();
  await volumes.snapshot("a", "one");
  await volumes.finishPendingWork(await volumes.resize("a", OBJECT + 512));
  await volumes.resize("a", 8 * OBJECT);
  expect((await readAll(volumes, "a")).length).toBe(OBJECT + 512);
  await volumes.finishPendingWork(await volumes.rollback("a", "one"));
  expect((await readAll(volumes, "a")).length).toBe(4 * OBJECT);
});

test.each<[string, (volumes: Volumes, signal: AbortSignal) => Promise<unknown>]>([
  ["remove", (volumes, signal) => volumes.remove("a", undefined, signal)],
  ["removeSnapshot", (volumes, signal) => volumes.removeSnapshot("a", "one", undefined, signal)],
  ["rollback", (volumes, signal) => volumes.rollback("a", "one", undefined, signal)],
  ["resize", (volumes, signal) => volumes.resize("a", OBJECT, undefined, signal)],
  ["snapshot", (volumes, signal) => volumes.snapshot("a", "two", signal)],
])("%s changes nothing if it is cancelled while it waits for the lock", async (_, start) => {
  const { volumes } = await setUp();
  const { size, layer, snapshots } = await volumes.snapshot("a", "one");
  const touch = (volume: VolumeRecord) => ({ ...volume });
  const after = await volumes.changeLocked({ name: "a" }, touch, async (lock) => {
    const controller = new AbortController();
    const waiting = start(volumes, controller.signal);
    await lock.requested.released;
    controller.abort(new Error("cancelled"));
    await expect(waiting).rejects.toThrow("cancelled");
  });
  expect(after).toMatchObject({ size, layer, snapshots, isRemoving: false });
  expect(after.lock?.waiter).toBeUndefined();
});

test("a change that is cancelled after it has the lock is not committed", async () => {
  const { volumes } = await setUp();
  const controller = new AbortController();
  const confirm = ({ lock }: VolumeRecord) => lock && controller.abort(new Error("cancelled"));
  await expect(volumes.remove("a", confirm, controller.signal)).rejects.toThrow("cancelled");
  expect(await volumes.catalog.read("a")).toMatchObject({ isRemoving: false });
});

test("measuring reports progress within a volume", async () => {
  const { volumes } = await setUp();
  const volume = await volumes.create("b", { size: 4 * 2 ** 30 });
  const fractions: number[] = [];
  await volumes.measure(volume, (fraction) => fractions.push(fraction));
  expect(fractions).toEqual([0, 0.25, 0.5, 0.75]);
});

test("a provisioner's change fails if the volume is reassigned before the commit", async () => {
  const { volumes } = await setUp();
  const own = volumes.restrictTo("ann");
  const created = await own.create("b", { size: OBJECT });
  const reassign = async () => {
    await volumes.catalog.update(created, (volume) => ({ ...volume, owner: "bob" }));
  };
  const change = own.changeLocked({ name: "b" }, (volume) => ({ ...volume, size: 512 }), reassign);
  await expect(change).rejects.toMatchObject({ code: "BUSY" });
  expect(await volumes.catalog.require(created)).toMatchObject({ size: OBJECT });
});
