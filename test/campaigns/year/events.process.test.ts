/** Single events of the simulated year, which are short enough to kill mutants. */
import { expect, test, vi } from "vitest";
import { runOperation } from "../../../admin/core/operation.ts";
import { restore } from "../../../admin/restore/operations.ts";
import { formatInstant } from "../../../admin/view/history.ts";
import { MINUTE_MS } from "../../../cluster/base/units.ts";
import { withClient } from "./clients.ts";
import { TOLERANCE_MS } from "./drills.ts";
import { World } from "./world.ts";
import { Year } from "./year.ts";

vi.setConfig({ testTimeout: 600_000 });

test("history stays current and expires while the cluster is nearly full", async () => {
  await (await Year.start(1)).happen("growth");
});

test("the alerts lead from a lost shard to the keys in the backup", async () => {
  await (await Year.start(1)).happen("lost shard");
});

test("a restore uses a newer backup only while it fits, and reports the time of its data", async () => {
  const world = new World(1);
  await world.start();
  const { site, time, volume, share } = world;
  await world.work();
  // The next snapshots follow these by 15 minutes, and so they are later than the backup.
  for (const { target } of [volume, share])
    while ((await site.json(`history ${target}`)).length === 0) await time.skip(MINUTE_MS);
  await world.work();
  await withClient(site, share.target, (client) => world.change(share, client, "new", 10_000));
  await time.skip(3 * TOLERANCE_MS);
  await site.run("backup run");
  const atMs = Date.now() + 1_000;
  const restoreCopy = async (copy: string, foreignRatio: number): Promise<number> => {
    for (const disk of site.disks) disk.foreignBytes = foreignRatio * disk.totalBytes;
    await time.skip(MINUTE_MS);
    const { usedMs } = await site.json(
      `restore volume:db --at ${formatInstant(atMs)} --to ${copy} --yes`,
    );
    await world.expectContents(volume, usedMs - TOLERANCE_MS, usedMs + TOLERANCE_MS, copy);
    return usedMs;
  };
  const attempt = (target: string, options = {}) =>
    site.withContext((context) => runOperation(context, restore, { target, atMs, ...options }));
  const snapshotMs = await restoreCopy("volume:older", 0.96);
  await expect(attempt("volume:db")).rejects.toMatchObject({ code: "UNCONFIRMED" });
  await world.expectContents(volume, Date.now());
  // Only the backup has this file, so "not found" would be untrue.
  const options = { to: "fs:share/copy", confirm: true };
  await expect(attempt("fs:share/new", options)).rejects.toMatchObject({ code: "FULL" });
  expect(await restoreCopy("volume:newer", 0)).toBeGreaterThan(snapshotMs + TOLERANCE_MS);
});
