import { describe, expect, test, vi } from "vitest";
import { SurvivorSearch } from "../../../block/check/rebuild.ts";
import { UnrecordedObjects } from "../../../block/check/unrecorded.ts";
import { withExport } from "../../../block/transfer/export.ts";
import { encodeKey, INTENT_TAG } from "../../../block/volume/object-map.ts";
import { ALLOW_WHEN_FULL } from "../../../client/class/space.ts";
import type { CheckContext } from "../../../client/damage.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { DamageFixture, OBJECT, SIZE, summarize } from "./fixture.ts";

const IO = { code: "IO" };
const INTACT = { a: "Ab..e.", "a@s": "abc.e.", b: ".Xc.e." };

/** Creates volume a, and a clone b of its snapshot. Both have whiteouts. */
async function setUp() {
  const site = new DamageFixture();
  const { volumes } = site;
  const a = await site.create("a", "abc e");
  await volumes.snapshot("a", "s");
  const { id: b } = await volumes.clone("a", "s", "b");
  await site.write("a", "A .");
  await site.write("b", ".X");
  return { site, volumes, a, b };
}

/** Runs `around` in place of the checker's requests for one object. */
function intercept(
  site: DamageFixture,
  object: string,
  around: <T>(send: () => Promise<T>) => Promise<T>,
) {
  const { client } = createCheckContext(site.client);
  const operate: CheckContext["client"]["operate"] = (address, steps) => {
    const send = () => client.operate(address, steps);
    return address.object === object ? around(send) : send();
  };
  return { client: { ...client, operate } };
}

const unavailable = () => Promise.reject(new ClusterError("UNAVAILABLE", "the PG is down"));

describe("a lost page", () => {
  test("fails reads and exports, and is reported", async () => {
    const { site, volumes, a } = await setUp();
    await site.lose(`map.${a}.0`);
    expect(await site.readAll()).toEqual({ a: "!!!!e.", "a@s": "!!!!e.", b: "!!!!e." });
    expect(summarize(await site.check())).toEqual([
      "damaged a 0+1024",
      "damaged a@s 0+1024",
      "damaged b 0+1024",
    ]);
    const exporting = withExport(volumes, { name: "a" }, { clock: realClock }, (source) =>
      source.readImage().next(),
    );
    await expect(exporting).rejects.toMatchObject(IO);
    await expect(
      volumes.measure(await volumes.catalog.require({ name: "a" })),
    ).rejects.toMatchObject(IO);
    expect(site.cluster.damageReports).toContainEqual({ kind: "volume", name: "a" });
  });

  test("is not recreated by a server that has it cached, and is repaired under that server", async () => {
    const { site, a } = await setUp();
    await site.withDisk("a", async (disk) => {
      await disk.read({ offset: 0, length: 1 });
      await site.lose(`map.${a}.0`);
      await expect(disk.write(3 * OBJECT, Buffer.from("D"))).rejects.toMatchObject(IO);
      await expect(disk.discard({ offset: 0, length: OBJECT })).rejects.toMatchObject(IO);
      expect(site.cluster.listObjects()).not.toContain(`map.${a}.0`);
      await site.repair();
      await disk.write(3 * OBJECT, Buffer.from("D"));
    });
    expect(await site.read("a")).toBe("Ab.De.");
  });

  test("stops flattening and removal until it is repaired", async () => {
    const { site, volumes, a, b } = await setUp();
    await site.lose(`map.${a}.1`);
    await expect(site.finish(volumes.flatten("b"))).rejects.toMatchObject(IO);
    await site.lose(`map.${b}.0`, `data.${b}.2.0`);
    await site.repair();
    await site.finish(volumes.flatten("b"));
    await site.lose(`map.${a}.0`);
    await expect(site.remove("a")).rejects.toMatchObject(IO);
    expect(await site.read("a")).toBe("!!!!e.");
    await site.repair();
    await site.remove("a");
    expect(await site.readAll()).toEqual({ b: INTACT.b });
    expect(await site.remove("b")).toEqual([]);
  });

  test("is rebuilt with its whiteouts, from one listing for all volumes", async () => {
    const { site, a, b } = await setUp();
    const list = vi.spyOn(site.client, "list");
    await site.lose(`map.${a}.0`, `map.${a}.1`, `map.${b}.0`);
    await site.repair();
    expect(await site.readAll()).toEqual(INTACT);
    expect(await site.check({ isLost: () => false })).toEqual([]);
    expect(list).toHaveBeenCalledTimes(1);
  });

  test("does not reveal zeros or older data where an object was lost with it", async () => {
    const { site, a } = await setUp();
    await site.lose(`map.${a}.0`, `data.${a}.0.2`, `data.${a}.1.1`, `data.${a}.2.2`);
    await site.repair();
    expect(await site.readAll()).toEqual({ a: "!!!.e.", "a@s": "a!c.e.", b: INTACT.b });
    expect(summarize(await site.check())).toEqual(["damaged a 0+3", "damaged a@s 1+1"]);
    expect(await site.remove("b", "a")).toEqual([]);
  });

  test("keeps the ranges of an earlier, checked loss unreadable", async () => {
    const { site, a } = await setUp();
    await site.lose(`data.${a}.0.2`, `data.${a}.1.1`, `map.${a}.0`);
    await site.repair({ isLost: (_, object) => object === `map.${a}.0` });
    expect(await site.read("a")).toBe("!!..e.");
  });

  test("is detected and rebuilt in a volume from before pages were recorded", async () => {
    const { site, volumes, a } = await setUp();
    await site.operate(`data.${a}.2.2`, { type: "remove" });
    const old = await volumes.catalog.update({ name: "a" }, (volume) => ({
      ...volume,
      pages: undefined,
    }));
    expect(await site.check()).toEqual([]);
    expect(await site.readAll()).toEqual(INTACT);
    await volumes.finishPendingWork(old);
    await site.lose(`map.${a}.0`);
    expect(await site.read("a")).toBe("!!!!e.");
    await site.repair();
    expect(await site.readAll()).toEqual(INTACT);
  });
});

test("the objects that a reverted page lacks are kept until a repair records them", async () => {
  const { site, volumes, a } = await setUp();
  const intent = { key: encodeKey(INTENT_TAG, { index: 3, layer: 2 }), value: Uint8Array.of() };
  await site.operate(`map.${a}.0`, { type: "setOmapValues", entries: [intent] });
  const revert = site.save(`map.${a}.0`);
  await site.write("a", " .CD");
  revert();
  const collect = () =>
    site.finish(volumes.catalog.update({ name: "a" }, (old) => ({ ...old, collectFrom: 0 })));
  await expect(collect()).rejects.toMatchObject(IO);
  await expect(site.write("a", "   x")).rejects.toMatchObject(IO);
  expect(summarize(await site.check())).toEqual([1, 2, 3].map((at) => `damaged a ${at}+1`));
  await site.repair();
  expect(await site.check()).toEqual([]);
  site.cluster.objects.lost.clear();
  await collect();
  expect(await site.readAll()).toEqual({ ...INTACT, a: "A.CDe." });
});

test.each([
  [100, 1],
  [6, 2],
  [1, 4],
])("with room for %i objects, %i listings find all unrecorded ones", async (room, listings) => {
  const site = new DamageFixture();
  for (const name of ["a", "b"]) {
    const id = await site.create(name, "a   e");
    const reverts = [0, 1].map((page) => site.save(`map.${id}.${page}`));
    await site.write(name, " b   f");
    for (const revert of reverts) revert();
  }
  const context = createCheckContext(site.client, { isLost: () => true });
  const list = vi.spyOn(context.client, "list");
  const unrecorded = new UnrecordedObjects(room);
  for await (const volume of site.volumes.catalog.listVisible())
    await unrecorded.report(context, volume);
  expect(summarize(context.findings)).toEqual(
    ["a 1", "a 1025", "b 1", "b 1025"].map((at) => `damaged ${at}+1`),
  );
  expect(list.mock.calls.filter(([, options]) => !options?.cursor)).toHaveLength(listings);
});

test.each([
  [8, 1],
  [6, 2],
  [1, 4],
])("with room for %i objects, %i listings find all survivors", async (room, listings) => {
  const site = new DamageFixture();
  for (const name of ["a", "b"]) await site.create(name, "ab  ef");
  const context = createCheckContext(site.client, {});
  const list = vi.spyOn(context.client, "list");
  const search = new SurvivorSearch(room);
  const { catalog } = site.volumes;
  for await (const volume of catalog.listVisible()) search.setMissingPages(volume, new Set([0, 1]));
  const pages: number[][] = [];
  for await (const volume of catalog.listVisible())
    for await (const batch of search.take(context, volume))
      for (const objects of batch.values()) pages.push(objects.map(({ index }) => index).sort());
  expect(pages).toEqual([0, 1_024, 0, 1_024].map((first) => [first, first + 1]));
  expect(list.mock.calls.filter(([, options]) => !options?.cursor)).toHaveLength(listings);
});

test("a volume is not written under a record that has reverted to before a snapshot", async () => {
  const { site, volumes } = await setUp();
  const revert = site.save("catalog");
  await volumes.snapshot("a", "t");
  await site.write("a", " B");
  revert();
  await expect(site.write("a", "xx")).rejects.toThrow();
  expect(await site.read("b")).toBe(INTACT.b);
  await site.repair();
  expect(await site.readAll()).toEqual({ ...INTACT, a: "AB..e.", "a@t": INTACT.a });
});

describe("hidden data", () => {
  test("of a reverted page fails only the views that see it, until a repair", async () => {
    const { site, volumes, a } = await setUp();
    const revert = site.save(`map.${a}.0`);
    await site.write("a", " B D");
    await volumes.snapshot("a", "t");
    await volumes.clone("a", "t", "c");
    const views = await site.readAll();
    revert();
    expect(await site.readAll()).toEqual({ ...INTACT, a: "!!!!e.", "a@t": "!!!!e.", c: "!!!!e." });
    for (const pattern of [" .", "   x"])
      await expect(site.write("a", pattern)).rejects.toMatchObject(IO);
    await expect(site.finish(volumes.flatten("c"))).rejects.toMatchObject(IO);
    await site.repair();
    expect(await site.readAll()).toEqual(views);
  });

  test("is assumed in a suspect page of a view with too many layers to probe", async () => {
    const { site, volumes, a } = await setUp();
    await volumes.catalog.update({ name: "a" }, (volume) => ({ ...volume, layer: 100 }));
    site.save(`map.${a}.0`)();
    expect(await site.read("a")).toBe("!!!!e.");
  });

  test("in a page that a reverted catalog lacks is not read as zeros", async () => {
    const site = new DamageFixture();
    await site.create("a", "a");
    const revert = site.save("catalog");
    await site.write("a", "    e");
    revert();
    expect(await site.read("a")).toBe("a...!!");
    await expect(site.write("a", "    x")).rejects.toMatchObject(IO);
    await site.repair();
    expect(await site.read("a")).toBe("a...e.");
  });

  test("beyond the size in a reverted catalog is restored", async () => {
    const site = new DamageFixture();
    await site.volumes.create("a", { size: OBJECT, objectSize: OBJECT });
    await site.write("a", "a");
    const revert = site.save("catalog");
    await site.volumes.resize("a", SIZE);
    await site.write("a", " b");
    revert();
    await site.repair();
    expect(await site.read("a")).toBe("ab....");
  });

  test("does not return if a server with a cached page has discarded it", async () => {
    const site = new DamageFixture();
    const revert = site.save(`map.${await site.create("a", "a")}.0`);
    await site.withDisk("a", async (disk) => {
      await disk.write(OBJECT, Buffer.from("b"));
      revert();
      await disk.writeZeroes({ offset: OBJECT, length: OBJECT });
    });
    await site.repair();
    expect(await site.read("a")).toBe("a.....");
  });
});

test("a removed snapshot that a reverted catalog still has is not read as zeros", async () => {
  const site = new DamageFixture();
  await site.create("a", "a");
  await site.volumes.snapshot("a", "s");
  await site.write("a", "A");
  const revert = site.save("catalog");
  await site.finish(site.volumes.removeSnapshot("a", "s"));
  revert();
  expect(await site.readAll()).toEqual({ a: "A.....", "a@s": "!!!!.." });
});

test("a clone reports the data that its removed parent has lost with a page", async () => {
  const { site, a } = await setUp();
  await site.remove("a");
  await site.lose(`map.${a}.0`, `data.${a}.2.1`);
  await site.repair();
  expect(await site.readAll()).toEqual({ b: ".X!.e." });
  expect(summarize(await site.check())).toEqual(["damaged b 2+1"]);
});

test.each([
  ["a lost catalog", ["a", "b"]],
  ["an undecodable record", ["a"]],
])("the repair of %s lists exactly the grants that it drops", async (damage, dropped) => {
  const { site, volumes } = await setUp();
  const initiatorOf = (name: string) => `iqn.2026-01.test:${name}`;
  for (const name of "ab")
    await volumes.grantInitiator(name, initiatorOf(name), { access: "write", newSecret: "CHAP" });
  await site.backUp();
  const entries = [{ key: Buffer.from("a"), value: Uint8Array.of(99) }];
  if (damage === "a lost catalog") await site.lose("catalog");
  else await site.operate("catalog", { type: "setOmapValues", entries });
  const report = JSON.stringify(await site.check());
  expect(report).not.toContain("CHAP");
  await site.repair();
  for (const name of "ab") {
    const { initiators } = await volumes.catalog.require({ name });
    expect(report.includes(initiatorOf(name))).toBe(dropped.includes(name));
    expect(initiators === undefined).toBe(dropped.includes(name));
  }
  expect(await site.readAll()).toEqual(INTACT);
  expect(await site.check()).toEqual([]);
});

test("a check covers the volumes of a lost catalog", async () => {
  const { site, a } = await setUp();
  await site.lose("catalog", `data.${a}.1.1`);
  expect(summarize(await site.check())).toEqual([
    "damaged a 1+1",
    "damaged a@s 1+1",
    "damaged volumes",
  ]);
});

test("lost data fails until its whole object is overwritten", async () => {
  const { site, a } = await setUp();
  await site.lose(`data.${a}.0.2`, `data.${a}.1.1`, `data.${a}.1024.1`);
  await site.withDisk("a", async (disk) => {
    for (const offset of [0, OBJECT])
      await expect(disk.write(offset, Buffer.from("x"))).rejects.toMatchObject(IO);
  });
  expect(await site.read("a")).toBe("!!..!.");
  await site.write("a", "YZ  .");
  expect(await site.readAll()).toEqual({ a: "YZ....", "a@s": "a!c.!.", b: ".Xc.!." });
  expect(summarize(await site.check())).toEqual([
    "damaged a@s 1+1",
    "damaged a@s 1024+1",
    "damaged b 1024+1",
  ]);
});

describe("the check", () => {
  test("names what depends on a PG, or is unavailable", async () => {
    const { site, a, b } = await setUp();
    const selected = ["catalog", `data.${a}.2.1`, `map.${b}.1`];
    const findings = await site.check({
      ...intercept(site, `map.${a}.1`, unavailable),
      isSelected: (_, object) => selected.includes(object),
    });
    expect(summarize(findings)).toEqual([
      "dependent a@s 2+1",
      "dependent b 2+1",
      "dependent volumes",
      "unavailable a 1024+2",
      "unavailable a@s 1024+2",
      "unavailable b 1024+2",
    ]);
    expect(findings.filter(({ repair }) => repair)).toEqual([]);
    expect(summarize(await site.check(intercept(site, "catalog", unavailable)))).toEqual([
      "unavailable volumes",
    ]);
  });

  test("ignores an object that is discarded and rewritten meanwhile", async () => {
    const site = new DamageFixture();
    const id = await site.create("a", "a");
    let count = 0;
    const racing = intercept(site, `data.${id}.0.1`, async (send) => {
      if (count++ < 2) await site.write("a", ".");
      return await send().finally(() => site.write("a", "b"));
    });
    expect(await site.check(racing)).toEqual([]);
  });

  test("ignores a parent that is removed meanwhile", async () => {
    const { site, volumes, b } = await setUp();
    const racing = intercept(site, `map.${b}.0`, async (send) => {
      const result = await send();
      if ((await volumes.catalog.read("a")) === undefined) return result;
      await site.finish(volumes.flatten("b"));
      await site.remove("a");
      return result;
    });
    expect(await site.check(racing)).toEqual([]);
  });
});

describe("a lost catalog", () => {
  test("is restored without a backup, together with a page", async () => {
    const { site, volumes, a } = await setUp();
    await site.lose("catalog", `map.${a}.1`, `data.${a}.1024.1`);
    expect(summarize(await site.check())).toEqual(["damaged volumes"]);
    await expect(site.repair(intercept(site, `map.${a}.0`, unavailable))).rejects.toThrow();
    await site.repair();
    expect(await site.readAll()).toEqual({ a: "Ab..!.", "a@s": "abc.!.", b: ".Xc.!." });
    await site.finish(volumes.removeSnapshot("a", "s"));
    expect(await site.read("b")).toBe(".Xc.!.");
    expect(await site.remove("b", "a")).toEqual([]);
  });

  test("gets the changes that its backup lacks, and new layers and revisions", async () => {
    const { site, volumes } = await setUp();
    await site.create("reused", "old");
    await volumes.create("empty", { size: SIZE });
    await volumes.setGrant("a", "revoked", "write");
    await site.backUp();
    await volumes.setGrant("a", "revoked", undefined);
    await site.remove("reused");
    await site.create("reused", "new");
    await volumes.snapshot("a", "t");
    await site.finish(volumes.rollback("a", "s"));
    await site.write("a", "   D");
    await site.finish(volumes.flatten("b"));
    await site.finish(volumes.removeSnapshot("a", "s"));
    await volumes.snapshot("a", "u");
    const views = await site.readAll();
    const before = await volumes.catalog.require({ name: "a" });
    await site.lose("catalog");
    await site.repair();
    const after = await volumes.catalog.require(before);
    expect(after.layer).toBeGreaterThan(before.layer);
    expect(after.revision).toBeGreaterThan(before.revision);
    expect(after.grants.size).toBe(0);
    expect(await site.readAll()).toEqual(views);
    expect(await site.remove("a", "b", "reused")).toEqual([]);
  });

  test.each(["page", "layer", "volume"])(
    "is replaced if it was reverted and lacks a %s",
    async (change) => {
      const { site, volumes } = await setUp();
      const { entries } = await site.backUp();
      if (change === "volume") await site.create("c", "c");
      if (change === "layer") await volumes.snapshot("b", "t");
      await site.write("b", change === "page" ? "     F" : "Y");
      const views = await site.readAll();
      await site.lose("catalog");
      await site.operate("catalog", { type: "setOmapValues", entries });
      await site.repair();
      expect(await site.readAll()).toEqual(views);
      expect(await site.check()).toEqual([]);
    },
  );

  test("is replaced if it was reverted and only the backup has a snapshot", async () => {
    const { site, volumes } = await setUp();
    const { entries } = await site.backUp();
    await volumes.snapshot("b", "t");
    const views = await site.readAll();
    await site.backUp();
    await site.lose("catalog");
    await site.operate("catalog", { type: "setOmapValues", entries });
    await site.repair();
    expect(await site.readAll()).toEqual(views);
    expect(await site.check()).toEqual([]);
  });

  test("keeps the records of a reverted catalog if a repair is interrupted at any write", async () => {
    for (let count = 0, isDone = false; !isDone; count++) {
      const { site, volumes } = await setUp();
      await volumes.create("empty", { size: SIZE });
      await site.create("removed", "r");
      const { entries } = await site.backUp();
      await site.remove("removed");
      await site.create("c", "c");
      const views = await site.readAll();
      await site.lose("catalog");
      await site.operate("catalog", { type: "setOmapValues", entries });
      const operate = site.client.operate.bind(site.client);
      let remaining = count;
      site.client.operate = (address, steps) =>
        steps.includes(ALLOW_WHEN_FULL) && remaining-- === 0
          ? unavailable()
          : operate(address, steps);
      const noBackup = { readBackup: async () => undefined };
      await site.repair(noBackup).catch(() => site.repair(noBackup));
      isDone = remaining >= 0;
      expect(await site.readAll()).toEqual(views);
    }
  });

  test("ends the attachment of a server, and blocklists it", async () => {
    const { site, volumes } = await setUp();
    await site.withDisk("a", async (disk) => {
      await disk.write(3 * OBJECT, Buffer.from("D"));
      const { lock } = await volumes.catalog.require({ name: "a" });
      await site.lose("catalog");
      await site.repair();
      expect(site.cluster.blocklist).toContain(lock?.holder.client);
      await expect(disk.write(0, Buffer.from("x"))).rejects.toMatchObject({ code: "DETACHED" });
    });
    expect(await site.read("a")).toBe("Ab.De.");
  });

  test("gives a name to data that has lost all its metadata", async () => {
    const site = new DamageFixture();
    const { id } = await site.volumes.create("a", { size: 8 << 20 });
    await site.write("a", "abc e");
    await site.lose("catalog", `map.${id}.0`);
    await site.repair();
    expect(await site.readAll()).toEqual({ [`recovered-${id}`]: "abc.e." });
    expect(await site.remove(`recovered-${id}`)).toEqual([]);
  });
});

test("a page that is corrupt on every replica blocks its repair", async () => {
  const site = new DamageFixture();
  const id = await site.create("a", "a");
  const operate = site.client.operate.bind(site.client);
  site.client.operate = async (address, ...rest) =>
    address.object === `map.${id}.0`
      ? { type: "failed", failure: { code: "UNFOUND", step: 0, detail: "" } }
      : await operate(address, ...rest);
  expect(await site.check()).toMatchObject([{ state: "damaged", isRepairBlocked: true }]);
});
