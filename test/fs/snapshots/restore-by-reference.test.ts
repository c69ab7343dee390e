/** Restores within one file system (invariant F25). */
import { beforeEach, expect, test } from "vitest";
import { resolvePath } from "../../../fs/snapshots/files.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ROOT } from "../core/fixture.ts";
import { A, at, BLOCK, ForkFixture, failWith, HOME, SIZE } from "../core/fork-fixture.ts";
import { describeTree, emptyDirectory } from "./restore-fixture.ts";

const DIRECTORY = { type: "directory", attributes: {} } as const;

let f: ForkFixture;

beforeEach(async () => {
  f = await ForkFixture.create();
});

test("a removed tree returns to a full cluster, without reading or writing data", async () => {
  const { fs } = f;
  await fs.link(ROOT, A, at("link", (await fs.create(ROOT, at("d"), DIRECTORY)).value));
  await fs.changeXattr(ROOT, A, { name: "x", value: "y" });
  const [snapshot, expected] = [await f.take(), await describeTree(fs)];
  await emptyDirectory(f.fs);
  await fs.create(ROOT, at("a"), { type: "file", attributes: {} });
  f.cluster.isFull = true;
  f.operations.length = 0;
  await f.restore(snapshot, { path: "" });
  expect(await f.restore(snapshot)).toEqual({ "/a": "unchanged" });
  for (const step of ["read", "write"]) expect(f.operations.flat()).not.toContain(step);
  expect(await describeTree(fs)).toEqual(expected);
  await f.restore(snapshot, { toPath: "/new/b" });
  await f.expectFile("/new/b", f.data);
  expect(f.storedBytes).toBe(SIZE);
  await expectRejection(fs.create(ROOT, at("e"), DIRECTORY), "NOSPC");
  await f.audit();
});

test("a restore undoes a write that is still buffered", async () => {
  const snapshot = await f.take();
  await f.fs.writeUnstable(ROOT, A, 0, Buffer.from("buffered"));
  await f.restore(snapshot);
  await f.audit();
});

test("restored data counts as history again once its file is removed", async () => {
  await f.take();
  await f.write(0);
  const snapshot = await f.take();
  await emptyDirectory(f.fs);
  await f.expectRetained(SIZE + BLOCK);
  await f.restore(snapshot);
  await f.expectRetained(BLOCK);
  await f.drop(snapshot);
  await f.expectRetained(BLOCK);
  await emptyDirectory(f.fs);
  await f.expectRetained(SIZE);
});

test.each([BLOCK, SIZE])("only the undo snapshot retains %i overwritten bytes", async (length) => {
  const snapshot = await f.take();
  await f.write(0, length);
  await f.take();
  await f.restore(snapshot);
  await f.expectRetained(length);
  await f.drop(snapshot);
  await f.expectRetained(length);
  await f.audit();
});

test("a restored file and its source change independently", async () => {
  const [snapshot, copy] = [await f.take(), Buffer.from(f.data)];
  await f.restore(snapshot, { toPath: "/b" });
  await f.drop(snapshot);
  await f.write(1);
  await f.fs.write(ROOT, (await resolvePath(f.fs, "/b", "file")).ino, 0, Buffer.alloc(9));
  await f.expectFile("/b", copy.fill(0, 0, 9));
  await f.audit();
});

test("a fork of a snapshot that was deleted meanwhile is discarded", async () => {
  const snapshot = await f.take();
  f.intercepts.set("createFork", async (send) => {
    await f.fs.snapshots.delete(snapshot.id);
    await f.write(0);
    return await send();
  });
  await expectRejection(f.restore(snapshot, { toPath: "/b" }), "STALE");
  expect((await f.fs.lookup(ROOT, at("b"))).inode).toBeUndefined();
  await f.expectRetained(0);
});

test("a restore copies an object that has no room for a fork", async () => {
  const snapshot = await f.take();
  await emptyDirectory(f.fs);
  f.intercepts.set("createFork", failWith("FORK_LIMIT"));
  await f.restore(snapshot);
  await f.expectRetained(SIZE);
  await f.audit();
});

test.each([{ type: "remove" }, { type: "truncate", size: BLOCK }] as const)(
  "a source that is lost by $type replaces nothing",
  async (step) => {
    const snapshot = await f.take();
    await f.write(0);
    const current = f.data;
    await f.client.operate(HOME, [step]);
    expect(await f.restore(snapshot)).toEqual({ "/a": "IO" });
    await f.expectFile("/a", current);
  },
);
