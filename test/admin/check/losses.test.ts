/** What the S3 checker records as lost, and what a refill adds (invariants L30 and L31). */
import { expect, test, vi } from "vitest";
import type { OperationContext } from "../../../admin/core/context.ts";
import { accountForLosses } from "../../../admin/restore/losses.ts";
import { positionOfKey } from "../../../client/class/bucket-index/index-keys.ts";
import type { CheckContext } from "../../../client/damage.ts";
import { start } from "../../gateway/check/check-fixture.ts";
import { startSite } from "../backup/buckets/site-fixture.ts";

const RECORD = [
  { kind: "bucket", name: "bucket" },
  expect.any(String),
  { type: "key-range", from: "g", until: "p" },
];

test("a shard is not replaced if its loss cannot be recorded", async () => {
  const { lose, shard, repair, check, client } = await start("g", "p");
  await lose(shard(1));
  const recordLoss = vi.fn<CheckContext["recordLoss"]>().mockRejectedValue(new Error("no quorum"));
  await expect(repair(client, { recordLoss })).rejects.toThrow("no quorum");
  expect(recordLoss.mock.calls).toEqual([RECORD]);
  expect(await check()).toEqual(["damaged bucket g..p"]);
});

test("a shard that may have reverted is recorded, although the check finds nothing", async () => {
  const { shard, check, client } = await start("g", "p");
  const recordLoss = vi.fn<CheckContext["recordLoss"]>();
  expect(await check(client, { recordLoss, isLost: (_, name) => name === shard(1) })).toEqual([]);
  expect(recordLoss.mock.calls).toEqual([RECORD]);
});

test.each([false, true])(
  "a refill adds only the lost range, below newer changes (versioned: %s)",
  async (isVersioned) => {
    const { fixture, lose, shard, repair } = await start("g", "p");
    const { alice, backUp, rebuild, getSubject } = await startSite(isVersioned, fixture);
    const keys = ["a", "g", "h", "i", "p"];
    for (const key of keys) await alice.put(`/bucket/${key}`, "old");
    const reader = await backUp();
    for (const key of ["a", "p"]) await alice.delete(`/bucket/${key}`);
    await lose(shard(1));
    await repair();
    // The hold makes the shards record their history.
    await (await getSubject()).hold?.();
    for (const key of ["h", "i"]) await alice.put(`/bucket/${key}`, "new");
    await alice.delete("/bucket/i");
    const lostRange = { from: positionOfKey("g"), until: positionOfKey("p") };
    expect((await rebuild(reader, { lostRange })).failed).toBeUndefined();
    const responses = await Promise.all(keys.map((key) => alice.get(`/bucket/${key}`)));
    const served = responses.map(({ status, text }) => (status === 200 ? text : status));
    expect(served).toEqual([404, "old", "new", 404, 404]);
  },
);

test.each([
  { path: "", usedMs: 1, failed: 1 },
  { path: "g/", usedMs: 1, failed: 1 },
  { path: "h", usedMs: 1, failed: 1 },
  { path: "a/", usedMs: 1, failed: 0 },
  { path: "p", usedMs: 1, failed: 0 },
  { path: "", usedMs: 3, failed: 0 },
])(
  "a restore from history fails only if it needs the lost range: %j",
  async ({ path, usedMs, failed }) => {
    const loss = {
      target: "s3://b",
      message: "",
      range: { from: "g/1", until: "p" },
      recordedMs: 2,
    };
    const input = {
      kind: "bucket",
      name: "b",
      path,
      atMs: usedMs,
      deletesNewer: false,
      isDryRun: false,
    } as const;
    const counts = { restored: 1, unchanged: 0, deleted: 0, failed: 0, bytes: 0 };
    const report = { ...counts, usedMs, items: [], notes: [] };
    expect(await accountForLosses({} as OperationContext, [loss], input, report)).toMatchObject({
      failed,
    });
  },
);
