/** A restore uses a newer backup only while it fits, and reports the time of its data (invariant H15). */
import { runBackups } from "../../../admin/backup/run.ts";
import { listHistoryEntries, restore } from "../../../admin/restore/operations.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { MINUTE_MS } from "../../../cluster/base/units.ts";
import { withClient } from "./clients.ts";
import { TOLERANCE_MS } from "./drills.ts";
import { check } from "./violation.ts";
import type { Subject, World } from "./world.ts";

export async function restoreWithoutRoom(world: World): Promise<void> {
  await world.start();
  const { site, time, volume, share } = world;
  await world.work();
  // The next snapshots follow these by 15 minutes, and so they are later than the backup.
  for (const subject of [volume, share])
    while (!(await hasHistory(world, subject))) await time.skip(MINUTE_MS);
  await world.work();
  await withClient(site, share.target, (client) => world.change(share, client, "new", 10_000));
  await time.skip(3 * TOLERANCE_MS);
  await site.run(runBackups, {});
  const atMs = world.nowMs + 1_000;
  const restoreCopy = async (to: string, foreignRatio: number): Promise<number> => {
    for (const disk of site.disks) disk.foreignBytes = foreignRatio * disk.totalBytes;
    await time.skip(MINUTE_MS);
    const { usedMs } = await site.run(restore, { target: volume.target, atMs, to, confirm: true });
    await world.expectContents(volume, usedMs - TOLERANCE_MS, usedMs + TOLERANCE_MS, to);
    return usedMs;
  };
  const expectRefusal = async (code: "UNCONFIRMED" | "FULL", target: string, options = {}) => {
    const outcome = await site.run(restore, { target, atMs, ...options }).catch((error) => error);
    check(isOperationError(outcome, code), `the restore of ${target} does not fail with ${code}`);
  };
  const snapshotMs = await restoreCopy("volume:older", 0.96);
  await expectRefusal("UNCONFIRMED", volume.target);
  await world.expectContents(volume, world.nowMs);
  // Only the backup has this file, so "not found" would be untrue.
  await expectRefusal("FULL", "fs:share/new", { to: "fs:share/copy", confirm: true });
  const backupMs = await restoreCopy("volume:newer", 0);
  check(backupMs > snapshotMs + TOLERANCE_MS, "the restore ignores a newer backup that fits");
}

async function hasHistory({ site }: World, { target }: Subject): Promise<boolean> {
  let isFound = false;
  await site.run(listHistoryEntries, { target }, async (entries) => {
    for await (const _ of entries) isFound = true;
  });
  return isFound;
}
