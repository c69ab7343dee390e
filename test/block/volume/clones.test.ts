/** Clones of live volumes, removal in any order, and automatic flattening. */
import { describe, expect, test } from "vitest";
import { PendingWorkSweep, SWEEP_INTERVAL_MS } from "../../../block/daemon/sweep.ts";
import { Exports } from "../../../block/nbd/exports.ts";
import { FLATTEN_HIDDEN_SNAPSHOTS, FLATTEN_LINEAGE } from "../../../block/volume/clone.ts";
import {
  hiddenSnapshotName,
  MAX_LINEAGE,
  type VolumeRecord,
  type VolumeRef,
} from "../../../block/volume/record.ts";
import { countClones, freezeLayer } from "../../../block/volume/snapshots.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { DamageFixture, OBJECT, SIZE, summarize } from "../check/fixture.ts";
import { joinParts } from "./memory-cluster.ts";

const NOT_FOUND = { code: "NOT_FOUND" };

async function setUp() {
  const site = new DamageFixture();
  const { volumes } = site;
  const a = { name: "a", id: await site.create("a", "abc e") };
  const clone = (source: string, name: string, size?: number) =>
    volumes.clone(source, undefined, name, { size });
  const countData = () =>
    site.cluster.listObjects().filter((name) => name.startsWith("data.")).length;
  const listRecords = async () => {
    const names: string[] = [];
    for await (const { name } of volumes.catalog.list()) names.push(name);
    return names;
  };
  return { site, volumes, a, clone, countData, listRecords };
}

describe("removal", () => {
  test.each(["abc", "acb", "bac", "bca", "cab", "cba"])("works in any order: %s", async (order) => {
    const { site, volumes, clone, listRecords } = await setUp();
    await volumes.snapshot("a", "s");
    await volumes.clone("a", "s", "b");
    await site.write("a", "A");
    await site.write("b", " B");
    await clone("b", "c");
    await site.write("b", " X");
    await site.finish(volumes.removeSnapshot("a", "s"));
    const views: Record<string, string> = { a: "Abc.e.", b: "aXc.e.", c: "aBc.e." };
    for (const name of order) {
      expect(await site.readAll()).toEqual(views);
      expect(await site.check()).toEqual([]);
      await site.remove(name);
      delete views[name];
    }
    expect([site.cluster.listObjects(), await listRecords()]).toEqual([[], []]);
  });

  test("frees the name, and the data that no clone sees, at once", async () => {
    const { site, volumes, a, clone, countData } = await setUp();
    await clone("a", "b");
    await site.write("a", "AB");
    await volumes.snapshot("a", "s");
    await site.write("a", "X");
    const usage = await volumes.measure(await volumes.catalog.require(a));
    expect(usage).toMatchObject({ retainedBytes: 2 * OBJECT, views: [{ snapshot: "s" }, {}] });
    await site.remove("a");
    expect(countData()).toBe(4);
    await site.create("a", "new");
    expect(await site.readAll()).toEqual({ a: "new...", b: "abc.e." });
  });

  test("continues undisturbed if a new volume takes the name", async () => {
    const { site, volumes, countData, listRecords } = await setUp();
    const removed = await volumes.remove("a");
    await volumes.changeLocked(
      removed,
      (volume) => ({ ...volume }),
      async () => void (await site.create("a", "n")),
    );
    await volumes.finishPendingWork(removed);
    expect([countData(), await listRecords(), site.cluster.blocklist.size]).toEqual([1, ["a"], 0]);
  });

  test("leaves hidden records that cannot be addressed", async () => {
    const { volumes, clone } = await setUp();
    const snapshot = `${(await clone("a", "b")).parent?.snapshot}`;
    const listExports = async () =>
      (await new Exports(volumes, SILENT_LOG).list(undefined, new AbortController().signal).next())
        .value;
    await expect(volumes.attach({ name: "a", snapshot })).rejects.toMatchObject(NOT_FOUND);
    await expect(volumes.rollback("a", snapshot)).rejects.toMatchObject(NOT_FOUND);
    expect(await listExports()).toEqual(["a", "b"]);
    await volumes.setGrant("a", "guest", "write");
    const hidden = await volumes.remove("a");
    expect(hidden.grants.size).toBe(0);
    await expect(volumes.attach(hidden)).rejects.toMatchObject(NOT_FOUND);
    await expect(volumes.clone(hidden, undefined, "c")).rejects.toMatchObject(NOT_FOUND);
    await expect(volumes.setGrant(hidden.name, "guest", "read")).rejects.toMatchObject(NOT_FOUND);
    expect(await listExports()).toEqual(["b"]);
  });

  test.each(["at once", "in a later sweep"])(
    "frees an attached parent %s after a server has flattened its clone",
    async (when) => {
      const { site, volumes, clone, countData } = await setUp();
      const clock = new FakeClock();
      const sweeper = when === "at once" ? volumes : site.cluster.connect("another server");
      const sweep = new PendingWorkSweep({
        volumes: sweeper,
        jobs: createJobRunner(clock),
        log: SILENT_LOG,
      });
      const b = await clone("a", "b");
      await volumes.flatten("b");
      await site.withDisk("a", async (parent) => {
        await parent.write(0, Buffer.from("A"));
        await site.withDisk("b", async (disk) => {
          await disk.read({ offset: 0, length: 1 });
          await expect.poll(async () => (await volumes.catalog.require(b)).parent).toBeUndefined();
        });
        const step = () => {
          clock.advance(sweeper === volumes ? 0 : SWEEP_INTERVAL_MS);
          return countData();
        };
        await expect.poll(step).toBe(8);
        await parent.write(OBJECT, Buffer.from("B"));
      });
      await sweep.stop();
      expect(await site.readAll()).toEqual({ a: "ABc.e.", b: "abc.e." });
    },
  );
});

describe("a clone of a volume", () => {
  test("shares one snapshot with other clones until its source changes", async () => {
    const { site, clone } = await setUp();
    const { parent } = await clone("a", "b");
    expect(await clone("a", "c")).toMatchObject({ parent, origin: "a" });
    expect(await clone("b", "d")).toMatchObject({ parent, origin: "b" });
    await site.write("a", ".");
    await site.write("b", "     F");
    await clone("a", "e");
    await clone("b", "f");
    expect(await site.readAll()).toMatchObject({
      c: "abc.e.",
      d: "abc.e.",
      e: ".bc.e.",
      f: "abc.eF",
    });
  });

  test("does not share a snapshot of another size", async () => {
    const { site, volumes, clone } = await setUp();
    await volumes.snapshot("a", "s");
    await volumes.resize("a", OBJECT);
    await clone("a", "small", SIZE);
    await volumes.rollback("a", "s");
    await clone("a", "b");
    expect(await site.read("b")).toBe("abc.e.");
    await volumes.resize("b", 2 * OBJECT);
    await clone("b", "c", SIZE);
    expect([await site.read("small"), await site.read("c")]).toEqual(["a.....", "ab...."]);
  });

  test.each(["nothing", "a copy-up", "a flatten"])(
    "a larger clone has zeros after %s",
    async (step) => {
      const { site, volumes, clone } = await setUp();
      await volumes.resize("a", 512);
      await clone("a", "b", SIZE);
      if (step === "a flatten") await site.finish(volumes.flatten("b"));
      await site.withDisk("b", async (disk) => {
        if (step === "a copy-up") await disk.write(0, Buffer.from("a"));
        const data = joinParts(await disk.read({ offset: 0, length: 2 * OBJECT }));
        expect(data.toString()).toBe("a".repeat(512).padEnd(2 * OBJECT, "\0"));
      });
    },
  );

  test("an invalid or repeated request leaves the source untouched", async () => {
    const { volumes, a, clone } = await setUp();
    const before = await volumes.catalog.require(a);
    await expect(clone("a", "a")).rejects.toMatchObject({ code: "EXISTS" });
    await expect(clone("a", "b", OBJECT)).rejects.toMatchObject({ code: "INVALID" });
    await volumes.resize("a", SIZE);
    await volumes.flatten("a");
    expect(await volumes.catalog.require(a)).toEqual(before);
  });
});

describe("automatic flattening", () => {
  test.each([
    ["is done", FLATTEN_LINEAGE],
    ["is never started", MAX_LINEAGE],
  ])("keeps a bounded depth and size if pending work %s", async (work, maxLength) => {
    const { site, volumes, clone, countData, listRecords } = await setUp();
    for (let round = 0; round < MAX_LINEAGE + 4; round++) {
      const [source, name] = round % 2 === 0 ? ["a", "b"] : ["b", "a"];
      await clone(source, name);
      await site.write(name, `${round % 10}`);
      const removed = await volumes.remove(source);
      if (work === "is done") await volumes.finishPendingWork(removed);
      expect(await site.read(name)).toBe(`${round % 10}bc.e.`);
      expect((await listRecords()).length).toBeLessThanOrEqual(maxLength);
      expect(countData()).toBeLessThanOrEqual(3 + maxLength);
    }
    expect([await site.remove("a"), await listRecords()]).toEqual([[], []]);
  });

  test("asks for a retry while the queue has not shortened a full chain", async () => {
    const { site, volumes, clone } = await setUp();
    const queued: VolumeRef[] = [];
    volumes.setWorkQueue((volume) => queued.push(volume));
    let last = "a";
    for (let length = 1; length < MAX_LINEAGE; length++) {
      last = (await clone(last, `v${length}`)).name;
      await site.write(last, "x");
    }
    queued.length = 0;
    await expect(clone(last, "b")).rejects.toMatchObject({ code: "OVERLOADED" });
    for (const volume of queued) await volumes.finishPendingWork(volume);
    await clone(last, "b");
    expect(await site.read("b")).toBe("xbc.e.");
  });

  test("bounds the hidden snapshots of a volume that keeps changing", async () => {
    const { site, volumes, a, clone } = await setUp();
    const freeze = (volume: VolumeRecord) =>
      countClones(freezeLayer(volume, hiddenSnapshotName(volume.layer), 0), volume.layer, 1);
    await volumes.changeLocked(a, (volume) =>
      Array.from({ length: FLATTEN_HIDDEN_SNAPSHOTS - 1 }).reduce(freeze, volume),
    );
    for (const name of "xyz") {
      await site.write("a", name);
      await site.finish(clone("a", name));
    }
    const { snapshots } = await volumes.snapshot("a", "s");
    expect(snapshots).toHaveLength(FLATTEN_HIDDEN_SNAPSHOTS + 1);
    expect(await site.readAll()).toMatchObject({ x: "xbc.e.", y: "ybc.e.", z: "zbc.e." });
  });
});

describe("after a loss", () => {
  test("a hidden parent is restored and repaired, and only its clone is damaged", async () => {
    const { site, a, clone } = await setUp();
    await clone("a", "b");
    await site.write("b", "B");
    await site.backUp();
    await site.remove("a");
    await site.create("a", "new");
    await site.lose("catalog");
    await site.repair();
    await site.lose(`map.${a.id}.1`, `data.${a.id}.1.1`);
    await site.repair();
    expect(await site.readAll()).toEqual({ a: "new...", b: "B!c.e." });
    expect(summarize(await site.check())).toEqual(["damaged b 1+1"]);
    expect(await site.remove("a", "b")).toEqual([]);
  });

  test("an unwritten clone that is newer than the backup returns under a new name", async () => {
    const { site, clone } = await setUp();
    await clone("a", "b");
    await site.remove("a");
    await site.lose("catalog");
    await site.repair();
    const views = await site.readAll();
    expect(Object.entries(views)).toEqual([[expect.stringContaining("recovered-"), "abc.e."]]);
    expect(await site.remove(...Object.keys(views))).toEqual([]);
  });

  test.each(["volume", "snapshot"])(
    "a reverted catalog does not free a removed %s",
    async (kind) => {
      const { site, volumes } = await setUp();
      await volumes.snapshot("a", "s");
      const revert = site.save("catalog");
      await volumes.clone("a", "s", "b");
      await site.write("b", "B");
      revert();
      const removal = kind === "volume" ? volumes.remove("a") : volumes.removeSnapshot("a", "s");
      await expect(site.finish(removal)).rejects.toMatchObject({ code: "IO" });
      await site.repair();
      expect(await site.read("b")).toBe("Bbc.e.");
    },
  );
});
