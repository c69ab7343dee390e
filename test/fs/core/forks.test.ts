/** Writes that fork an extent (invariant F24). */
import { beforeEach, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { measureReleased } from "../../../fs/core/snapshot-changes.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ROOT } from "./fixture.ts";
import { A, BLOCK, ForkFixture, failWith, HOME, type Send, SIZE } from "./fork-fixture.ts";
import { findDamage } from "./snapshot-fixture.ts";

let f: ForkFixture;

beforeEach(async () => {
  f = await ForkFixture.create();
});

/** Returns a function that executes the write late. */
async function timeOutWrite(block: number): Promise<Send> {
  const pending: Send[] = [];
  f.intercepts.set("write", (send) => {
    pending.push(send);
    return Promise.reject(new ClusterError("TIMEOUT", "no response"));
  });
  await expectRejection(f.write(block), "TIMEOUT");
  return pending[0] as Send;
}

test("snapshots retain only the changed blocks, and thinning returns them", async () => {
  const first = await f.take();
  for (const block of [0, 1, 1]) await f.write(block);
  await f.expectRetained(2 * BLOCK);
  const second = await f.take();
  for (const block of [1, 2, 3]) await f.write(block, 100);
  await f.expectRetained(5 * BLOCK);
  const { source } = await f.fs.snapshots.open(second.id);
  expect(await measureReleased(source, [second], 5 * BLOCK)).toBe(2 * BLOCK);
  const third = await f.take();
  await f.write(1);
  for (const snapshot of [second, third]) await f.drop(snapshot);
  await f.expectRetained(4 * BLOCK);
  expect(f.operations.flat()).not.toContain("read");
  await f.drop(first);
  await f.expectRetained(0);
  await f.audit();
});

test("a punched hole retains only its blocks", async () => {
  await f.take();
  for (const offset of [BLOCK, 3 * BLOCK]) {
    await f.fs.deallocate(ROOT, A, { offset, length: 10 });
    f.data.fill(0, offset, offset + 10);
  }
  await f.expectRetained(2 * BLOCK);
  await f.audit();
});

test("a write of the whole extent starts a new object", async () => {
  await f.take();
  await f.write(0, SIZE);
  expect(f.forks).toHaveLength(1);
  await f.expectRetained(SIZE);
});

test("a fork does not expose the truncated bytes of its source", async () => {
  await f.take();
  await f.write(0);
  await f.take();
  await f.fs.setAttributes(ROOT, A, { size: 3 * BLOCK + 1 });
  f.data.fill(0, 3 * BLOCK + 1);
  await f.write(15);
  await f.audit();
});

test("a truncated fork outlives the snapshot that has its full length", async () => {
  await f.take();
  await f.write(0);
  const snapshot = await f.take();
  await f.fs.setAttributes(ROOT, A, { size: BLOCK });
  f.data = f.data.subarray(0, BLOCK);
  await f.drop(snapshot);
  await f.audit();
});

test("a fork does not pad a source that has lost data", async () => {
  await f.take();
  await f.client.operate(HOME, [{ type: "truncate", size: BLOCK }]);
  await expectRejection(f.write(0), "IO");
});

test("a write copies an object that has no room for a fork", async () => {
  await f.take();
  f.intercepts.set("createFork", failWith("FORK_LIMIT"));
  await f.write(0);
  await f.expectRetained(SIZE);
  await f.audit();
});

test("a copy for an overwrite without room includes the running overwrites", async () => {
  await f.take();
  await f.write(0);
  const refused = new Latch();
  f.intercepts.set("write", async (send) => {
    f.intercepts.set("write", () => failWith("FORK_LIMIT")().finally(() => refused.release()));
    await refused.released;
    for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate);
    return await send();
  });
  f.intercepts.set("createFork", failWith("FORK_LIMIT"));
  await Promise.all([f.write(1), f.write(2)]);
  await f.expectRetained(SIZE);
  await f.audit();
});

test("a late fork harms no other, and the next server deletes it", async () => {
  await f.take();
  const executeLate = await timeOutWrite(0);
  await f.write(1);
  await f.take();
  await executeLate();
  expect(f.forks).toHaveLength(3);
  expect(await findDamage(f.client)).toEqual([]);
  // The failure makes the server fence its client before the next open.
  await expectRejection(f.fs.close(), "TIMEOUT");
  await f.start();
  await f.expectRetained(BLOCK);
  await f.audit();
});

test("a late overwrite of a fork does not enter a snapshot", async () => {
  await f.take();
  await f.write(0);
  const executeLate = await timeOutWrite(1);
  await f.take();
  await executeLate();
  await f.audit();
});

test("the collector names the original fork, so that an unfound object keeps the others", async () => {
  const snapshot = await f.take();
  await f.write(0);
  await f.drop(snapshot);
  expect(f.operations.filter((steps) => steps.includes("remove"))).toEqual([["useFork", "remove"]]);
});
