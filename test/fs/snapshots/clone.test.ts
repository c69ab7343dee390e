/** The active server's copy of a snapshot to a new file system (invariant F22). */
import { expect, onTestFinished, test, vi } from "vitest";
import { writeRecordCopy } from "../../../fs/catalog/record-copy.ts";
import { mergeRecord } from "../../../fs/check/catalog.ts";
import { checkFileSystem } from "../../../fs/check/check.ts";
import { SharedListing } from "../../../fs/check/shared-listing.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import { DirectSource } from "../../../fs/core/snapshot-source.ts";
import type { NewFile } from "../../../fs/core/types.ts";
import { resolvePath } from "../../../fs/snapshots/files.ts";
import { OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { DATA_POOL, FakeClient } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ROOT } from "../core/fixture.ts";
import { type Server, startServing } from "../server/fixture.ts";
import { describeTree } from "./restore-fixture.ts";

const at = (name: string, directory = ROOT_INO) => ({ directory, name });

async function start() {
  const setup = await startServing();
  const { fixture, fileSystems, cluster, first, record, ino } = setup;
  const home = await fixture.open(first);
  const create = async (name: string, file: Partial<NewFile> = {}) =>
    (await home.create(ROOT, at(name), { type: "file", attributes: {}, ...file })).value;
  const fill = async () => {
    await home.snapshots.create("earlier");
    const attributes = { uid: 5, gid: 6, mode: 0o2750, mtimeNs: 7n };
    await home.link(ROOT, ino, at("\xff", await create("dir", { type: "directory", attributes })));
    await create("symlink", { type: "symlink", target: "/etc" });
    await home.write(ROOT, ino, 2 * OBJECT_SIZE + 1, Uint8Array.of(4));
    await home.changeXattr(ROOT, ino, { name: "a", value: "b" });
    const add = async (n: number) => home.write(ROOT, await create(`${n}`), 0, Uint8Array.of(n));
    await Promise.all(Array.from({ length: 70 }, (_, n) => add(n)));
    return await home.snapshots.create("monday");
  };
  const snapshot = await fixture.until(fill());
  const describe = (files: FileReader) => fixture.until(describeTree(files));
  const expected = await describe(home);
  await fixture.until(home.remove(ROOT, at("symlink")));
  const client = new FakeClient(cluster.objects);
  const clone = await fileSystems.create("copy", { source: { record, snapshot } });
  return {
    ...setup,
    home,
    snapshot,
    client,
    clone,
    expected,
    /** Runs `action` before the copy writes its nth data object. */
    interrupt(nth: number, action: () => Promise<unknown>) {
      const operate = first.objects.operate.bind(first.objects);
      let count = 0;
      vi.spyOn(first.objects, "operate").mockImplementation(async (address, ...rest) => {
        if (address.object.startsWith(`${clone.id}.data`) && ++count === nth) await action();
        return await operate(address, ...rest);
      });
      return fixture.untilTrue(() => count >= nth);
    },
    async readClone(server: Server) {
      await fixture.untilTrue(() => server.member.exports?.list().length === 2);
      const tree = await describe(await fixture.open(server, "copy"));
      const context = createCheckContext(client);
      await checkFileSystem(await fileSystems.require("copy"), context, new SharedListing());
      expect(context.findings).toEqual([]);
      return tree;
    },
    async expectFailure() {
      await fixture.untilTrue(() => first.member.exports?.listFailedIds().length === 1);
      expect(await fixture.find(first, "copy")).toBeUndefined();
      await fixture.until(fileSystems.finishRemoval(await fileSystems.startRemoval("copy")));
      expect(cluster.objects.namesIn(clone.dataPool).join()).not.toContain(`${clone.id}.`);
    },
  };
}

test.each([1, 30, 70])("a successor continues a copy that stopped at object %i", async (nth) => {
  const { fixture, fileSystems, record, first, clone, ...setup } = await start();
  await setup.interrupt(nth, () => first.objects.pauseAfter(0));
  await expectRejection(fileSystems.checkNotCopied(record, setup.snapshot.id), "BUSY");
  await first.disconnect();
  fixture.server.expire(first.zookeeper.sessionId);
  const second = await fixture.addServer("b");
  const { calls } = vi.spyOn(second.objects, "operate").mock;
  expect(await setup.readClone(second)).toEqual(setup.expected);
  const writes = calls.filter(([, steps]) => steps[0]?.type === "write");
  if (nth === 70) expect(writes.length).toBeLessThan(20);
  expect((await fileSystems.measure(clone)).usedBytes).toBe(setup.snapshot.usedBytes);
  await fileSystems.checkNotCopied(record);
});

test("a copy that an earlier build started is never exported", async () => {
  const { fixture, first, client, clone, interrupt } = await start();
  await interrupt(30, () => first.objects.pauseAfter(0));
  await writeRecordCopy(client, clone);
  await first.disconnect();
  fixture.server.expire(first.zookeeper.sessionId);
  const second = await fixture.addServer("b");
  await fixture.untilTrue(() => second.member.exports?.listFailedIds().length === 1);
  expect(await fixture.find(second, "copy")).toBeUndefined();
});

test("a reverted record does not undo changes to a finished clone", async () => {
  const { fixture, fileSystems, first, clone, readClone } = await start();
  await readClone(first);
  const copy = await fixture.open(first, "copy");
  await fixture.until(copy.create(ROOT, at("new"), { type: "file", attributes: {} }));
  const { ino } = await fixture.until(resolvePath(copy, "file", "file"));
  await fixture.until(copy.write(ROOT, ino, OBJECT_SIZE, Uint8Array.of(9)));
  const changed = await readClone(first);
  await fileSystems.catalog.update(clone, (record) => ({ ...record, isCloning: true }));
  await fixture.find(first, "copy");
  expect(await readClone(first)).toEqual(changed);
});

test("the clone of a damaged snapshot is never exported, and can be removed", async () => {
  const { cluster, client, expectFailure } = await start();
  const object = cluster.objects.namesIn(DATA_POOL).at(-1) ?? "";
  await client.operate({ pool: DATA_POOL, object }, [{ type: "remove" }]);
  await expectFailure();
});

test("the clone of a snapshot that a repair has marked as incomplete is never exported", async () => {
  const { snapshot, expectFailure } = await start();
  const list = DirectSource.prototype.listSnapshots;
  const spy = vi.spyOn(DirectSource.prototype, "listSnapshots");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(async function (this: DirectSource) {
    await list.call(this);
    return [{ ...snapshot, isIncomplete: true }];
  });
  await expectFailure();
});

test("a copy fails if its snapshot is deleted meanwhile", async () => {
  const { home, snapshot, interrupt, expectFailure } = await start();
  await interrupt(70, () => home.snapshots.delete(snapshot.id));
  await expectFailure();
});

test("a copy without file data waits while the cluster is full", async () => {
  const { fixture, fileSystems, cluster, first, record, ino } = await startServing();
  const home = await fixture.open(first);
  await fixture.until(home.setAttributes(ROOT, ino, { size: 0 }));
  const snapshot = await fixture.until(home.snapshots.create("monday"));
  const clone = await fileSystems.create("copy", { source: { record, snapshot } });
  cluster.objects.isFull = true;
  await fixture.untilTrue(() => first.member.exports?.listFailedIds().length === 1);
  expect((await fileSystems.measure(clone)).inodeCount).toBe(1);
  cluster.objects.isFull = false;
  await fixture.untilTrue(() => first.member.exports?.list().length === 2);
});

test("the repair of a reverted catalog restores the end of a copy, so that checks cover it", async () => {
  const { fileSystems, first, clone, readClone } = await start();
  await readClone(first);
  const { catalog } = fileSystems;
  const reverted = await catalog.update(clone, (record) => ({ ...record, isCloning: true }));
  await mergeRecord(catalog, {
    ...reverted,
    revision: reverted.revision + 1,
    isCloning: undefined,
  });
  expect((await fileSystems.require("copy")).isCloning).toBeUndefined();
});
