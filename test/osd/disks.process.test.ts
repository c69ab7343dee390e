/**
 * Full, corrupt, lost and new disks under load. Takes minutes, so it runs only with KELP_LONG=1.
 */

import { rm, statfs, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, test } from "vitest";
import { assertDefined } from "../../cluster/base/assert.ts";
import { osdId } from "../../cluster/base/ids.ts";
import { deepScrub } from "../harness/cluster/scrub.ts";
import type { TestCluster } from "../harness/cluster/test-cluster.ts";
import { canMountTmpfs, SmallDisk } from "../monitor/process/small-disk.ts";
import { type Corruption, corruptTable } from "./process/corrupt-table.ts";
import { type LoadedCluster, underLoad } from "./process/under-load.ts";

const TIMEOUT_MS = 1_200_000;
const { KELP_LONG } = process.env;
const DISK_BYTES = 512 << 20;
/** Low thresholds, so that writes in flight still fit on a small disk after it is marked full. */
const RATIOS = { nearfull: 0.5, backfillfull: 0.55, full: 0.6 };
const FULL_SHARE = 0.65;
const FULL_OSD = osdId(1);

describe.runIf(KELP_LONG === "1")("an OSD under load", () => {
  test("joins the cluster without client errors", { timeout: TIMEOUT_MS }, () =>
    underLoad({ osds: 3 }, async ({ cluster, load }) => {
      await cluster.addOsd();
      await load.untilAcknowledged(100);
      await cluster.addOsd();
      await load.untilAcknowledged(100);
      await cluster.activeAndClean(TIMEOUT_MS);
    }),
  );

  test.each<readonly [Corruption["store"], Corruption["part"]]>([
    ["partitions", "object records"],
    ["partitions", "index"],
    ["meta", "object records"],
    ["meta", "OSD metadata"],
    ["meta", "index"],
  ])(
    "repairs its %s store after corruption of a file's %s",
    { timeout: TIMEOUT_MS },
    (store, part) =>
      underLoad({ osds: 4 }, async (fixture) => {
        await corruptWhileDown(fixture, { store, part });
        await fixture.cluster.osd(1).start();
        await fixture.load.untilAcknowledged(100);
        await fixture.load.end();
        await fixture.cluster.activeAndClean(TIMEOUT_MS);
        await deepScrub(fixture.client, fixture.load.pool);
      }),
  );
});

describe.runIf(KELP_LONG === "1" && canMountTmpfs())("with a full disk (needs root)", () => {
  test("writes are rejected until space is freed", { timeout: TIMEOUT_MS }, () =>
    onSmallDisks(async ({ cluster, load }, disk) => {
      await cluster.runCommand({ type: "ratiosSet", ...RATIOS });
      const ballast = join(disk.directory, "almost-all");
      await writeFile(ballast, Buffer.alloc(DISK_BYTES * FULL_SHARE - (await usedBytes(disk))));
      await load.until("a rejected write", () => load.rejectedCount > 0);
      await load.untilAcknowledged(50);
      await rm(ballast);
      await cluster.until(
        "the OSD is no longer full",
        ({ osds }) => osds.get(FULL_OSD)?.fullness === "ok",
      );
      await load.untilAcknowledged(100);
    }),
  );

  test("the OSD starts again without a free byte", { timeout: TIMEOUT_MS }, () =>
    onSmallDisks(async ({ cluster, load }, disk) => {
      const osd = cluster.osd(FULL_OSD);
      await osd.kill("SIGKILL");
      disk.fill();
      await cluster.until("the OSD is down", ({ osds }) => osds.get(FULL_OSD)?.up === false);
      await load.untilAcknowledged(100);
      await osd.start();
      disk.free();
      await load.untilAcknowledged(100);
    }),
  );
});

/**
 * Gives every OSD a small disk, so that their weights are equal. `scenario` gets the disk of
 * FULL_OSD.
 */
async function onSmallDisks(
  scenario: (fixture: LoadedCluster, disk: SmallDisk) => Promise<void>,
): Promise<void> {
  const disks: SmallDisk[] = [];
  const prepare = async (cluster: TestCluster): Promise<void> => {
    for (let id = 0; id < 4; id++) {
      const disk = SmallDisk.mount(DISK_BYTES);
      disks.push(disk);
      await symlink(disk.directory, join(cluster.directory, `osd.${id}`));
      await cluster.addOsd();
    }
  };
  try {
    await underLoad({ osds: 0, prepare, load: { mayBeFull: true } }, (fixture) =>
      scenario(fixture, assertDefined(disks[FULL_OSD], "a disk")),
    );
  } finally {
    for (const disk of disks) disk.unmount();
  }
}

async function usedBytes({ directory }: SmallDisk): Promise<number> {
  const { blocks, bfree, bsize } = await statfs(directory);
  return (blocks - bfree) * bsize;
}

/**
 * Restarts osd.1 so that LevelDB writes tables, then kills it and corrupts one while writes
 * continue.
 */
async function corruptWhileDown(
  { cluster, load }: LoadedCluster,
  corruption: Corruption,
): Promise<void> {
  const osd = cluster.osd(1);
  await load.untilAcknowledged(200);
  await osd.kill("SIGKILL");
  await osd.start();
  await load.untilAcknowledged(50);
  await osd.kill("SIGKILL");
  await corruptTable(osd, corruption);
  await load.untilAcknowledged(50);
}
