import { expect, test, vi } from "vitest";
import { formatBytes } from "../../../cluster/base/format.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { readAnnouncements } from "../../../cluster/coordination/announcements.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { readRebuildLimit } from "../../../cluster/coordination/rebuild-limit.ts";
import { currentLeader } from "../../../cluster/zookeeper/recipe/leader-election.ts";
import { FaultyCluster, skipTime } from "../../controller/health/faulty-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";

const GIB = 2 ** 30;

test("the rebuild limit is shown, and announced once", async () => {
  const cluster = await FaultyCluster.start(4);
  const { run, client, osds } = cluster;
  await run("pool create data 1 --size 3 --yes");
  await run("pool set data application test");
  await cluster.operate("data", "sparse", [
    { type: "create", isExclusive: false },
    { type: "truncate", size: 1 << 20 },
  ]);
  /** Leaves this much space below the nearfull ratio, and counts the announcements. */
  const leave = async (freeBytes: number) => {
    for (const osd of osds) osd.usedPercent = 85 - freeBytes / GIB;
    await waitFor("the limit is updated", async () => {
      await skipTime(5_000);
      const { bytes = 0 } = await readRebuildLimit(client);
      return Math.abs(bytes / (freeBytes + 0.75 * 2 ** 20) - 1) < 0.01;
    });
    return (await readAnnouncements(client)).entries.filter(({ topic }) => topic === "capacity")
      .length;
  };
  expect(await leave(50 * GIB)).toBe(0);
  expect(await run("status")).toContain(formatBytes(50 * GIB));
  expect(await leave(1 << 16)).toBe(1);
  const status = JSON.parse(await run("status --json"));
  expect(status.rebuildLimitBytes).toBeLessThan(status.storedBytes);
  expect(status.incidents).toEqual([]);
  expect([await leave(GIB), await leave(1 << 16)]).toEqual([1, 1]);

  const takeover = cluster.startController("b");
  await waitFor(
    "both are candidates",
    async () => (await client.exists(PATHS.controller))?.numChildren === 2,
  );
  await client.delete((await currentLeader(client, PATHS.controller))?.path ?? "");
  await takeover;
  expect(await leave(1 << 17)).toBe(1);

  await leave(GIB);
  vi.setSystemTime(Date.now() + 32 * DAY_MS);
  expect([await leave(2 * GIB), await leave(1 << 16)]).toEqual([1, 2]);
});

test("the status names the hosts that limit the space, until they no longer do", async () => {
  const cluster = await FaultyCluster.start(3);
  await cluster.run("pool create data 8 --size 3 --yes");
  const waitForLimit = (isLimited: boolean) =>
    waitFor("the limit is updated", async () => {
      await skipTime(5_000);
      const { spaceLimit } = JSON.parse(await cluster.run("status --json"));
      return (spaceLimit !== undefined) === isLimited;
    });
  await cluster.addOsd("h0");
  await waitForLimit(true);
  expect(await cluster.run("status")).toMatch(/h1 and h2\b.* 100 GiB/);
  await cluster.addOsd("h1");
  await cluster.addOsd("h2");
  await waitForLimit(false);
});
