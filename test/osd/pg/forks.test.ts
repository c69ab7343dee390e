import { expect, test } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { FORK_BLOCK_SIZE as BLOCK } from "../../../cluster/message/fork-index.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { PgCluster } from "./pg-cluster.ts";

test("removing one fork does not delete a lost object", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const run = (...steps: ObjectStep[]) => cluster.waitFor(cluster.operate("a", steps));
  await cluster.put("a", "one,".repeat(10_000));
  await run({ type: "createFork", id: 1, source: 0 });
  await cluster.advance(16_000);
  for (const osd of cluster.acting) await cluster.corruptExtents(osd);
  expect(await cluster.get("a")).toBe("UNFOUND");
  for (const first of [[], [{ type: "useFork", id: 1 }]] as const)
    expect(await run(...first, { type: "remove" })).toMatchObject({ code: "UNFOUND" });
  await run({ type: "removeForks" });
  expect(await cluster.get("a")).toBe("NOT_FOUND");
});

test("removing a fork frees the extents of a nearly full replica", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const replica = cluster.acting[2] as OsdId;
  const countStoredBlocks = async () => {
    await cluster.flushJournal(replica);
    await cluster.waitFor(cluster.osd(replica).store.sweep());
    let bytes = 0;
    for await (const [, value] of cluster.diskOf(replica).extents.iterate({}))
      bytes += value.byteLength;
    return bytes / BLOCK;
  };
  await cluster.put("a", "x".repeat(64 * BLOCK));
  for (const id of [1, 2]) {
    const write = { type: "write", offset: id * 8 * BLOCK, length: 4 * BLOCK } as const;
    const data = `${id}`.repeat(write.length);
    await cluster.execute("a", [{ type: "createFork", id, source: id - 1 }, write], { data });
  }
  expect(await countStoredBlocks()).toBe(64 + 8);
  cluster.setFullness(replica, "nearfull");
  await cluster.execute("a", [{ type: "remove" }]);
  expect(await countStoredBlocks()).toBe(64 + 4);
});
