import { expect, test, vi } from "vitest";
import { removeBackupSnapshots } from "../../../admin/backup/subjects/volume-images.ts";
import { DATA_POOL } from "../../gateway/store/fake-cluster.ts";
import { DamageFixture, summarize } from "./fixture.ts";

/** The volume "a" reads "xyc", and its snapshots "abc" and "xbc". It has only three data objects. */
async function setUp() {
  const fixture = new DamageFixture();
  const { volumes, cluster } = fixture;
  const id = await fixture.create("a", "abc");
  await volumes.snapshot("a", "one");
  await fixture.patch("a", "x");
  await volumes.snapshot("a", "two");
  await fixture.patch("a", " y");
  const nameOf = (index: number, layer = 1) => `data.${id}.${index}.${layer}`;
  const forksOf = (index: number) => cluster.objects.forksOf(DATA_POOL, nameOf(index));
  /** Refuses the matching operations until the returned function is called. */
  const refuse = (matches: (object: string, types: string[]) => boolean) => {
    const operate = cluster.objects.operate.bind(cluster.objects);
    const spy = vi.spyOn(cluster.objects, "operate");
    spy.mockImplementation(async (address, steps, data) => {
      const types = steps.map(({ type }) => type);
      if (!matches(address.object, types)) return await operate(address, steps, data);
      return { type: "failed", failure: { code: "UNFOUND", step: 0, detail: "unfound" } };
    });
    return () => spy.mockRestore();
  };
  const interrupt = async (write: () => Promise<unknown>) => {
    const resume = refuse((name, types) => /^map/.test(name) && types.includes("removeOmapKeys"));
    await expect(write()).rejects.toMatchObject({ code: "IO" });
    resume();
  };
  return { fixture, volumes, page: `map.${id}.0`, nameOf, forksOf, refuse, interrupt };
}

const VIEWS = { a: "xyc...", "a@one": "abc...", "a@two": "xbc..." };

test.for([false, true])("a lost page is rebuilt from the forks (catalog: %s)", async (both) => {
  const { fixture, page, forksOf } = await setUp();
  expect([0, 1, 2].map(forksOf)).toEqual([[2, 0], [3, 0], [0]]);
  await fixture.backUp();
  await fixture.lose(page, ...(both ? ["catalog"] : []));
  await fixture.repair();
  expect(await fixture.readAll()).toEqual(VIEWS);
  expect(await fixture.remove("a")).toEqual([]);
});

test("a restored record covers the layers of newer forks", async () => {
  const { fixture, volumes, page } = await setUp();
  await fixture.backUp();
  await volumes.snapshot("a", "three");
  await fixture.patch("a", "  z");
  await fixture.lose(page, "catalog");
  await fixture.repair();
  expect(await fixture.read("a")).toBe("xyz...");
});

test("a fork that a reverted page lacks is neither hidden nor overwritten", async () => {
  const { fixture, page } = await setUp();
  const revert = fixture.save(page);
  await fixture.patch("a", "z");
  revert();
  expect(await fixture.read("a")).toBe("!!!!..");
  await expect(fixture.patch("a", "w")).rejects.toMatchObject({ code: "IO" });
  await fixture.repair();
  expect(await fixture.readAll()).toEqual({ ...VIEWS, a: "zyc..." });
});

test("a fork that a reverted object lacks is lost, until it is overwritten whole", async () => {
  const { fixture, nameOf } = await setUp();
  const revert = fixture.save(nameOf(2));
  await fixture.patch("a", "  z");
  revert();
  expect(await fixture.readAll()).toEqual({ ...VIEWS, a: "xy!..." });
  expect(summarize(await fixture.check())).toEqual(["damaged a 2+1"]);
  await expect(fixture.patch("a", "  w")).rejects.toMatchObject({ code: "IO" });
  await fixture.write("a", "  w");
  expect(await fixture.readAll()).toEqual({ ...VIEWS, a: "xyw..." });
});

test("an unfound object delays neither its replacement nor the expiry of others", async () => {
  const { fixture, volumes, nameOf, forksOf, refuse } = await setUp();
  const find = refuse((object) => object === nameOf(1));
  await fixture.write("a", " w");
  const removed = volumes.removeSnapshot("a", "one");
  await fixture.finish(removed);
  expect(forksOf(0)).toEqual([2]);
  find();
  await fixture.finish(removed);
  expect(forksOf(1)).toEqual([0]);
  expect(await fixture.readAll()).toEqual({ a: "xwc...", "a@two": "xbc..." });
});

test("a lost object can be discarded, and is deleted with its last version", async () => {
  const { fixture, volumes, nameOf, forksOf, refuse } = await setUp();
  refuse((name, [type]) => name === nameOf(1) && type !== "removeForks" && forksOf(1).length > 0);
  await fixture.write("a", " .");
  expect(await fixture.read("a")).toBe("x.c...");
  expect(forksOf(1)).toEqual([3, 0]);
  await volumes.removeSnapshot("a", "one");
  await fixture.finish(volumes.removeSnapshot("a", "two"));
  expect(forksOf(1)).toEqual([]);
});

test("a lost object that only snapshots need does not fail a backup", async () => {
  const { fixture, volumes, nameOf, refuse } = await setUp();
  refuse((name) => name === nameOf(1));
  await fixture.write("a", " w");
  await removeBackupSnapshots(volumes, await volumes.snapshot("a", "kelp-backup-1.tmp"));
  expect((await volumes.catalog.require({ name: "a" })).snapshots).toHaveLength(2);
});

test("a lost object that only snapshots need does not stop a flatten", async () => {
  const { fixture, volumes, refuse } = await setUp();
  const { id } = await volumes.clone("a", "one", "b");
  await fixture.write("b", "x");
  await volumes.snapshot("b", "one");
  await fixture.patch("b", "y");
  refuse((name) => name === `data.${id}.0.1`);
  await fixture.write("b", "z");
  await fixture.finish(volumes.flatten("b"));
  const { parent, collectFrom } = await volumes.catalog.require({ name: "b" });
  expect([parent, collectFrom, await fixture.read("b")]).toEqual([undefined, 0, "zbc..."]);
});

test("the fork of an interrupted write is invisible, and does not outlive its base", async () => {
  const { fixture, volumes, forksOf, interrupt } = await setUp();
  await interrupt(() => fixture.patch("a", "  z"));
  expect(forksOf(2)).toEqual([3, 0]);
  expect(await fixture.readAll()).toEqual(VIEWS);
  await fixture.write("a", "  w");
  for (const name of ["one", "two"]) await fixture.finish(volumes.removeSnapshot("a", name));
  expect([0, 1, 2].map(forksOf)).toEqual([[2], [3], []]);
});

test.for([false, true])("a repair ignores a fork that was replaced (lost: %s)", async (isLost) => {
  const { fixture, page, nameOf, interrupt } = await setUp();
  await interrupt(() => fixture.patch("a", "  z"));
  await fixture.write("a", "  w");
  await fixture.lose(page, ...(isLost ? [nameOf(2, 3)] : []));
  await fixture.repair();
  expect(await fixture.read("a")).toBe(isLost ? "xy!..." : "xyw...");
});

test("a repair does not prefer an interrupted write to a later one", async () => {
  const { fixture, page, interrupt } = await setUp();
  await fixture.withDisk("a", async (disk) => {
    await interrupt(() => disk.write(0, Buffer.alloc(disk.volume.objectSize, "z")));
    await disk.write(0, Buffer.from("w"));
  });
  await fixture.lose(page);
  await fixture.repair();
  expect(await fixture.read("a")).toBe("wyc...");
});

test("a write during a flatten is not lost with the base layer", async () => {
  const { fixture, volumes } = await setUp();
  const { id, parent } = await volumes.clone("a", "one", "b");
  await fixture.finish(volumes.flatten("b"));
  await volumes.catalog.update({ name: "b" }, (volume) => ({ ...volume, parent }));
  await fixture.patch("b", "w");
  await fixture.lose(`map.${id}.0`, `data.${id}.0.0`);
  await fixture.repair();
  expect(await fixture.read("b")).toBe("wbc...");
});

test("a discard spares the forks that a reverted page lacks", async () => {
  const { fixture, volumes, page, forksOf } = await setUp();
  const revert = fixture.save(page);
  await fixture.patch("a", "z");
  await volumes.snapshot("a", "three");
  await volumes.rollback("a", "one");
  revert();
  await fixture.patch("a", "w");
  await fixture.write("a", ".");
  expect(forksOf(0)).toEqual([3, 2, 0]);
});
