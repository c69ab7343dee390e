import { expect, test } from "vitest";
import type { RestoreInput } from "../../../admin/history/provider.ts";
import { maintainVolume } from "../../../admin/history/volume-schedule.ts";
import { VolumeHistory } from "../../../admin/history/volumes.ts";
import { timelineOf } from "../../../block/volume/history.ts";
import { PAGE_OBJECTS } from "../../../block/volume/object-map.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { DamageFixture, OBJECT, SIZE } from "../../block/check/fixture.ts";

const PERIOD_MS = 60_000;
const TARGET = { name: "a", path: "" };

/** Volume a has "abc.e." at time 1,000, and "A.c.e." from time 2,000. */
async function setUp() {
  const site = new DamageFixture();
  const { volumes } = site;
  const setTime = (wallMs: number) => {
    site.cluster.objects.readTime = () => ({ wallMs, earliestMs: wallMs, isConfirmed: true });
  };
  const history = new VolumeHistory(volumes);
  const ref = { name: "a", id: await site.create("a", "abc e") };
  setTime(1_000);
  await history.setPeriod("a", PERIOD_MS, () => expect.unreachable());
  setTime(2_000);
  await site.write("a", "A.");
  const restore = (atMs: number, more?: Partial<RestoreInput>) =>
    history.restore({ ...TARGET, atMs, deletesNewer: false, isDryRun: false, ...more });
  const runAt = async (runningMs: number) => {
    setTime(runningMs);
    const historyClock = { runningMs, steps: [{ runningMs: 0, wallMs: 0 }] };
    const { signal } = new AbortController();
    await maintainVolume(volumes, realClock, ref, { historyClock, signal, isNearlyFull: false });
    const volume = await volumes.catalog.find(ref);
    return volume && timelineOf(volume).points.map(({ atMs }) => atMs);
  };
  return { site, volumes, history, ref, restore, runAt };
}

test("only a changed volume gets a snapshot", async () => {
  const { site, volumes, runAt } = await setUp();
  await site.withDisk("a", async (disk) => {
    expect(await runAt(10_000)).toEqual([1_000, 10_000]);
    await disk.read({ offset: 0, length: 1 });
    expect(await runAt(20_000)).toHaveLength(2);
    await disk.discard({ offset: 0, length: OBJECT });
    expect(await runAt(30_000)).toHaveLength(3);
  });
  await volumes.resize("a", OBJECT);
  expect(await runAt(40_000)).toHaveLength(4);
});

test("a restore in place can be previewed, repeated and undone", async () => {
  const { site, volumes, restore } = await setUp();
  await expect(restore(999)).rejects.toMatchObject({ reason: "BEFORE_HISTORY" });
  await restore(1_500, { isDryRun: true });
  expect(await site.readAll()).toEqual({ a: "A.c.e." });
  await site.finish(volumes.resize("a", SIZE / 2));
  expect(await restore(1_500)).toMatchObject({ restored: 1, usedMs: 1_000, undoMs: 2_000 });
  expect(await site.readAll()).toEqual({ a: "abc.e." });
  expect(await restore(1_500)).toMatchObject({ restored: 0, unchanged: 1 });
  await restore(2_000);
  await volumes.resize("a", SIZE);
  expect(await site.readAll()).toEqual({ a: "A.c..." });
});

test.each(["shrink", "rollback"])("a %s retains the latest writes", async (command) => {
  const { site, volumes, restore } = await setUp();
  await volumes.snapshot("a", "s");
  await site.write("a", "  X");
  await site.finish(
    command === "shrink" ? volumes.resize("a", OBJECT) : volumes.rollback("a", "s"),
  );
  await restore(2_000);
  expect(await site.read("a")).toBe("A.X.e.");
});

test("a purge keeps the snapshot that stands for later times", async () => {
  const { history, restore, runAt } = await setUp();
  await history.purge(TARGET, 1_500);
  expect(await runAt(10_000)).toEqual([1_000, 10_000]);
  await history.purge(TARGET, 1_500);
  expect(await restore(1_600, { isDryRun: true })).toMatchObject({ usedMs: 1_000 });
  await history.purge(TARGET, 10_000);
  expect(await runAt(20_000)).toEqual([10_000]);
});

test("the preview of a purge has the erased times, and the space that only they use", async () => {
  const { site, history, runAt } = await setUp();
  expect(await history.previewPurge(TARGET, 5_000)).toEqual([]);
  await runAt(10_000);
  await site.write("a", "  X");
  const first = { fromMs: 1_000, untilMs: 9_999, bytes: 2 * OBJECT };
  expect(await history.previewPurge(TARGET, 10_000)).toEqual([first]);
  await site.remove("a");
  const all = { fromMs: 1_000, untilMs: Infinity, removedAtMs: 10_000, bytes: 6 * OBJECT };
  expect(await history.previewPurge(TARGET, Infinity)).toEqual([all]);
});

test("a volume that is in use can be restored only to another name", async () => {
  const { site, volumes, ref, restore } = await setUp();
  await site.withDisk("a", () => expect(restore(1_000)).rejects.toMatchObject({ code: "BUSY" }));
  const initiators = new Map([["iqn.2026-01.test:a", { access: "write", secret: "" } as const]]);
  await volumes.catalog.update(ref, (volume) => ({ ...volume, initiators }));
  await expect(restore(1_000)).rejects.toMatchObject({ code: "BUSY" });
  const { rateLimit } = await volumes.setRateLimit("a", { requestsPerSecond: 1 });
  await restore(1_000, { to: { name: "b", path: "" } });
  expect(await volumes.catalog.require({ name: "b" })).toMatchObject({ rateLimit });
  expect(await site.readAll()).toEqual({ a: "A.c.e.", b: "abc.e." });
});

test("a removed volume frees its name, and returns without its grants", async () => {
  const { site, volumes, restore, runAt } = await setUp();
  await volumes.setGrant("a", "intruder", "write");
  await site.remove("a");
  await site.create("a", " x");
  await expect(restore(2_000)).rejects.toMatchObject({ code: "EXISTS" });
  await site.remove("a");
  await restore(2_000);
  expect(await runAt(2 * PERIOD_MS)).toEqual([]);
  expect(await site.readAll()).toEqual({ a: "A.c.e." });
  const { grants, historyMs } = await volumes.catalog.require({ name: "a" });
  expect([grants.size, historyMs]).toEqual([0, PERIOD_MS]);
});

test("a removed volume is deleted after its period", async () => {
  const { site, runAt } = await setUp();
  await site.remove("a");
  expect(await runAt(PERIOD_MS + 2_000)).toEqual([1_000, 2_000]);
  expect(await runAt(PERIOD_MS + 2_001)).toBeUndefined();
  expect(site.cluster.listObjects()).toEqual([]);
});

test("a full cluster accepts removal, purging and turning history off", async () => {
  const { site, volumes, history, ref } = await setUp();
  const measure = async () => await volumes.measure(await volumes.catalog.require(ref));
  const refuse = () => expect.unreachable("unconfirmed");
  site.cluster.objects.isFull = true;
  await expect(history.setPeriod("a", 0, refuse)).rejects.toThrow("unconfirmed");
  expect(await measure()).toMatchObject({ historyBytes: 2 * OBJECT, retainedBytes: 0 });
  await history.setPeriod("a", 0, () => {});
  expect(await measure()).toMatchObject({ historyBytes: 0, totalBytes: 3 * OBJECT });
  await history.setPeriod("a", PERIOD_MS, refuse);
  expect(await site.remove("a")).not.toEqual([]);
  await history.purge(TARGET, Infinity);
  expect(site.cluster.listObjects()).toEqual([]);
});

test("the history of a removed volume is checked, and survives the loss of the catalog", async () => {
  const { site, ref, restore } = await setUp();
  await site.remove("a");
  await site.lose("catalog");
  await site.repair();
  await site.lose(`data.${ref.id}.0.2`);
  expect(await site.check()).toMatchObject([{ state: "damaged", location: { length: OBJECT } }]);
  await restore(1_000);
  expect(await site.readAll()).toEqual({ a: "abc.e." });
});

test("H17: a restore asks before damaged data replaces the volume's own", async () => {
  const { site, ref, restore } = await setUp();
  await site.lose(`data.${ref.id}.0.1`);
  const refusal = new Error("not confirmed");
  const confirm = () => {
    throw refusal;
  };
  const restoreTo = (to: RestoreInput["to"]) => restore(1_000, { to, confirm, checksData: true });
  await expect(restoreTo(undefined)).rejects.toBe(refusal);
  await expect(restoreTo(TARGET)).rejects.toBe(refusal);
  expect(await restoreTo({ name: "b", path: "" })).toMatchObject({ failed: 1 });
  expect(await site.read("a")).toBe("A.c.e.");
});

test("the preview of a purge names the damage that prevents a measurement", async () => {
  const { site, history, ref } = await setUp();
  await site.lose(`map.${ref.id}.0`);
  const [range] = await history.previewPurge(TARGET, Infinity);
  expect(range).not.toHaveProperty("bytes");
  expect(range).toMatchObject({ problem: expect.stringContaining(ref.id) });
});

test("rebuilding a page does not visit every layer that history has added", async () => {
  const { site, volumes, ref } = await setUp();
  await volumes.catalog.update(ref, (volume) => ({ ...volume, layer: 1_000 }));
  await site.write("a", "X");
  await site.lose(`map.${ref.id}.0`);
  let count = 0;
  const wasLost = (_: unknown, object: string) => {
    count += 1;
    return object.endsWith("5");
  };
  await site.repair({ wasLost });
  expect(await site.read("a")).toBe("X!!!e.");
  expect(count).toBeLessThan(20 * PAGE_OBJECTS);
});
