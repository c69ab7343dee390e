import { expect, test } from "vitest";
import type { PartReplica } from "../../../admin/recovery/osd-extract.ts";
import { selectSnapshot } from "../../../admin/recovery/select-snapshot.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { KEY, OTHER_KEY, snapshotFileOf } from "../../monitor/backup/snapshot-fixture.ts";
import { withSession } from "../../monitor/tree/tree-fixture.ts";

/** Returns the two parts of a snapshot whose zxid grows with `id`. */
async function partsOf(id: number, createdMs = id): Promise<[PartReplica, PartReplica]> {
  const { fixture, client } = withSession();
  for (let count = 0; count < id; count++) fixture.create(client, `/${count}`);
  const file = await snapshotFileOf(fixture.tree, { createdMs });
  const manifest = { zxid: fixture.zxid, mapEpoch: epoch(1), partCount: 2, size: file.length };
  return [
    { label: { id, createdMs, manifest }, index: 0, read: async () => file.subarray(0, 200) },
    { label: { id, createdMs }, index: 1, read: async () => file.subarray(200) },
  ];
}

async function select(parts: PartReplica[], key = KEY) {
  const { snapshot, skipped } = await selectSnapshot(parts, key);
  return [snapshot?.createdMs, ...skipped.map(({ createdMs, reason }) => `${createdMs} ${reason}`)];
}

const corrupt = (part: PartReplica): PartReplica => ({ ...part, read: async () => undefined });

test("chooses the highest zxid, regardless of clocks and of stale replicas", async () => {
  const [stale, newest] = [await partsOf(1, 900), await partsOf(2, 5)];
  expect(await select([...stale, ...stale, ...newest, ...stale])).toEqual([5]);
});

test("assembles a snapshot from the intact replicas of its parts", async () => {
  const [first, second] = await partsOf(1);
  expect(await select([corrupt(second), first, corrupt(first), second])).toEqual([1]);
});

test("falls back to an older snapshot, and says why", async () => {
  const [damaged, forged, headless] = [await partsOf(2), await partsOf(3), await partsOf(4)];
  const parts = [
    ...(await partsOf(1)),
    damaged[0],
    corrupt(damaged[1]),
    forged[0],
    { ...forged[1], read: damaged[1].read },
    headless[1],
  ];
  expect(await select(parts)).toEqual([
    1,
    expect.stringMatching(/^3 .*(?:corrupt|truncated)/),
    "2 part 1 has no intact replica",
    "4 it is incomplete",
  ]);
});

test("rejects an old snapshot under a newer label, and the wrong key", async () => {
  const [old, newer] = [await partsOf(1), await partsOf(2)];
  const relabelled = [
    { ...newer[0], read: old[0].read },
    { ...newer[1], read: old[1].read },
  ];
  expect(await select(relabelled)).toEqual([undefined, "2 its zxid differs from its label"]);
  expect(await select(old, OTHER_KEY)).toEqual([undefined, expect.stringContaining("key")]);
});
