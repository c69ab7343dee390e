/** Single events of the simulated year, which are short enough to kill mutants. */
import { expect, test, vi } from "vitest";
import { formatInstant } from "../../../admin/view/history.ts";
import { HOUR_MS, MINUTE_MS } from "../../../cluster/base/units.ts";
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
  const { site, time, volume } = world;
  await world.work();
  await time.skip(HOUR_MS);
  await world.work();
  await time.skip(3 * TOLERANCE_MS);
  await site.run("backup run");
  const at = formatInstant(Date.now() + 1_000);
  const restore = async (copy: string, foreignRatio: number): Promise<number> => {
    for (const disk of site.disks) disk.foreignBytes = foreignRatio * disk.totalBytes;
    await time.skip(MINUTE_MS);
    const { usedMs } = await site.json(`restore volume:db --at ${at} --to ${copy} --yes`);
    await world.expectContents(volume, usedMs - TOLERANCE_MS, usedMs + TOLERANCE_MS, copy);
    return usedMs;
  };
  const snapshotMs = await restore("volume:older", 0.96);
  expect((await site.attempt(`restore volume:db --at ${at}`)).err).toContain("--yes");
  await world.expectContents(volume, Date.now());
  expect(await restore("volume:newer", 0)).toBeGreaterThan(snapshotMs + TOLERANCE_MS);
});
