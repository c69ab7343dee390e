import { expect, test, vi } from "vitest";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { listReminders } from "../../../admin/doctor/reminders.ts";
import { createLayoutCheck } from "../../../admin/space/layout-check.ts";
import { DAY_MS, HOUR_MS } from "../../../cluster/base/units.ts";
import { readAnnouncements } from "../../../cluster/coordination/announcements.ts";
import { LAYOUT_NOTICE_PATH } from "../../../cluster/coordination/paths.ts";
import type { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { countPgKinds } from "../../../cluster/map/pg-state.ts";
import type { Plan } from "../../../cluster/plan/plan.ts";
import { FaultyCluster, skipTime } from "../../controller/health/faulty-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";

/** Starts hosts with one disk each, and runs the check on a clock of its own. */
async function start(hostCount: number, layout = "--size 3") {
  const cluster = await FaultyCluster.start(hostCount);
  const { client, keyring, machine, run } = cluster;
  await run(`pool create gateway.data 8 ${layout} --yes`);
  await run("pool set gateway.data application s3");
  const closers: (() => Promise<void>)[] = [];
  const onClose = (close: () => Promise<void>) => closers.push(close);
  const session = { client, keyring, machine, label: "test", onClose } as unknown as Session;
  await cluster.startService("checker", async ({ shutdown }) => {
    const close = async () => void (await Promise.all(closers.map((each) => each())));
    shutdown.register({ name: "session", phase: "drain", close });
  });
  const context = new OperationContext(session, { role: "admin", author: "ann" });
  let elapsedMs = 0;
  const wallMs = () => Date.now() + elapsedMs;
  const clock = { ...client.clock, nowMs: () => elapsedMs, wallMs };
  vi.spyOn(context, "clock", "get").mockReturnValue(clock);
  let job = createLayoutCheck(context);
  return {
    cluster,
    failOver: () => {
      job = createLayoutCheck(context);
    },
    /** The OSDs report a new epoch with a delay, so one clean status proves nothing. */
    waitUntilClean() {
      let cleanEpoch: number | undefined;
      return waitFor("all PGs stay clean", async () => {
        await skipTime(1_000);
        const { status } = await context.request({ type: "queryStatus" }, "status");
        const { df } = await context.request({ type: "queryOsdDf" }, "osdDf");
        const isClean = countPgKinds(status.pgStates).clean === status.pgCount;
        const wasClean = cleanEpoch === status.epoch;
        cleanEpoch = isClean && df.rows.every(({ isHeard }) => isHeard) ? status.epoch : undefined;
        return wasClean && cleanEpoch !== undefined;
      });
    },
    /** Runs the check before and after the time passes, and returns the number of announcements. */
    async pass(durationMs: number): Promise<number> {
      for (const stepMs of [0, durationMs]) {
        elapsedMs += stepMs;
        await job.run(new AbortController().signal, {} as JobAlerts);
      }
      const { entries } = await readAnnouncements(client);
      return entries.filter(({ topic }) => topic === "capacity").length;
    },
    isReminded: async () =>
      (await listReminders.run(context, {})).some(({ code }) => code === "BETTER_LAYOUT"),
  };
}

test("a better layout is announced once for each inventory, after it has settled", async () => {
  const { cluster, pass, waitUntilClean, failOver, isReminded } = await start(3);
  await waitUntilClean();
  expect([await pass(HOUR_MS), await isReminded()]).toEqual([0, false]);

  await cluster.addOsd();
  await waitUntilClean();
  expect(await pass(HOUR_MS - 1)).toBe(0);
  await cluster.addOsd();
  await waitUntilClean();
  expect(await pass(HOUR_MS - 1)).toBe(0);
  expect([await pass(1), await isReminded()]).toEqual([1, true]);
  expect(JSON.parse(await cluster.run("status --json")).incidents).toEqual([]);
  failOver();
  expect([await pass(DAY_MS), await isReminded()]).toEqual([1, true]);

  // Another layout ends the reminder, and gets no announcement on the same hardware.
  await cluster.run("pool set gateway.data size 4");
  await waitUntilClean();
  expect([await isReminded(), await pass(DAY_MS)]).toEqual([false, 1]);

  await cluster.addOsd();
  await waitUntilClean();
  expect([await pass(HOUR_MS), await isReminded()]).toEqual([2, true]);
  expect([await pass(15 * DAY_MS), await isReminded()]).toEqual([2, false]);

  await cluster.client.setData(LAYOUT_NOTICE_PATH, Uint8Array.of(9));
  expect([await pass(HOUR_MS), await pass(HOUR_MS)]).toEqual([3, 3]);
});

test("nothing is announced while an OSD is drained or down, or OSDs share a disk", async () => {
  const { cluster, pass, waitUntilClean } = await start(5);
  await cluster.run("osd out 4");
  await waitUntilClean();
  expect(await pass(DAY_MS)).toBe(0);
  await cluster.run("osd in 4");
  await cluster.osd(4).kill();
  await waitFor("the OSD is down", async () => {
    await skipTime(1_000);
    return JSON.parse(await cluster.run("status --json")).osds.up === 4;
  });
  expect(await pass(DAY_MS)).toBe(0);

  await cluster.osd(4).start();
  for (const osd of cluster.osds) osd.diskId = "shared";
  await skipTime(10_000);
  await waitUntilClean();
  expect(await pass(DAY_MS)).toBe(0);

  for (const osd of cluster.osds) osd.diskId = undefined;
  await skipTime(10_000);
  expect(await pass(DAY_MS)).toBe(1);
});

test("the owner's choice of a layout is not questioned until the hardware changes", async () => {
  const { cluster, pass, waitUntilClean } = await start(4, "--erasure 2+2");
  await waitUntilClean();
  expect(await pass(HOUR_MS)).toBe(0);
  await cluster.run("pool create chosen 8 --size 3 --yes");
  await cluster.run("pool set chosen application s3");
  await cluster.operate("chosen", "sparse", [
    { type: "create", isExclusive: false },
    { type: "truncate", size: 32 << 20 },
  ]);
  await waitFor("the replicas count as the current layout", async () => {
    await skipTime(1_000);
    const { options }: Plan = JSON.parse(await cluster.run("plan --json"));
    return options.some(({ isCurrent, layout }) => isCurrent && layout.k === 1);
  });
  await waitUntilClean();
  expect(await pass(HOUR_MS)).toBe(0);
  await cluster.addOsd();
  await waitUntilClean();
  expect(await pass(HOUR_MS)).toBe(1);
});
