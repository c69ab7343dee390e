/** Removed file systems that are kept for their history (invariant H10). */
import { expect, test, vi } from "vitest";
import { mergeRecord } from "../../../fs/check/catalog.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { readFile } from "../core/snapshot-fixture.ts";
import { startServing } from "../server/fixture.ts";

async function start() {
  const setup = await startServing();
  const { fixture, fileSystems, record } = setup;
  vi.spyOn(fileSystems.catalog, "readTime").mockResolvedValue({ wallMs: 1, earliestMs: 1 });
  await fileSystems.grant("home", "host", ["10.0.0.1"]);
  await fileSystems.catalog.update(record, (each) => ({ ...each, historyMs: 60_000 }));
  const removed = await fileSystems.startRemoval("home");
  await fixture.until(fileSystems.finishRemoval(removed));
  return { ...setup, removed };
}

test("a removed file system is not exported, and returns without its clients", async () => {
  const { fixture, fileSystems, first, removed, ino } = await start();
  expect(await fixture.find(first, removed.name)).toBeUndefined();
  expect(await fileSystems.list()).toEqual([]);
  const revived = await fileSystems.revive(removed);
  expect([...revived.secret]).not.toEqual([...removed.secret]);
  expect((await fixture.find(first))?.options.clients).toEqual([]);
  await expectRejection(fileSystems.erase(removed), "NOT_FOUND");
  expect([...(await fixture.until(readFile(await fixture.open(first), ino)))]).toEqual([1, 2, 3]);
});

test("a successor keeps the name, and a full cluster erases the removed file system", async () => {
  const { fixture, fileSystems, cluster, removed } = await start();
  const { id } = await fileSystems.create("home");
  await expectRejection(fileSystems.revive(removed), "BUSY");
  cluster.objects.isFull = true;
  await fixture.until(fileSystems.erase(removed));
  expect(cluster.objects.namesIn(removed.dataPool)).toEqual([]);
  expect(await fileSystems.catalog.readAll()).toMatchObject([{ id }]);
});

test("the repair of a reverted revival leaves one record", async () => {
  const { fileSystems, record, removed } = await start();
  await mergeRecord(fileSystems.catalog, { ...record, revision: removed.revision + 1 });
  await mergeRecord(fileSystems.catalog, removed);
  expect(await fileSystems.catalog.readAll()).toMatchObject([{ name: "home" }]);
});
