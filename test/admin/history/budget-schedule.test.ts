/** Budgets and the snapshot schedule in a real controller, with skipped time. */
import { expect, test, vi } from "vitest";
import { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { HistoryBudgets } from "../../../admin/history/budgets.ts";
import { setHistory } from "../../../admin/restore/operations.ts";
import { withVolumes } from "../../../cli/commands/volume/session.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { FaultyCluster, skipTime } from "../../controller/health/faulty-cluster.ts";
import { followAdvice, waitForCheck } from "../../harness/health-advice.ts";

const MIB = 2 ** 20;
const POLL = { timeout: 60_000 };
const LONG = { timeout: 120_000 };

/** Volume vm has 1 MiB, and gets a snapshot about every five seconds. */
async function setUp() {
  const cluster = await FaultyCluster.start(1);
  await cluster.run("pool create volumes 1 --size 1 --yes");
  await cluster.run("volume create vm --size 1M");
  await cluster.run("volume set vm --history 1h");
  const query = async (line: string) => {
    await skipTime(2_000);
    return JSON.parse(await cluster.run(`${line} --json`));
  };
  const write = (length: number) =>
    withVolumes({}, async ({ volumes }) => {
      const disk = await volumes.attach({ name: "vm" });
      await disk.write(0, Buffer.alloc(length, `${Date.now()}`)).finally(() => disk.close());
    });
  /** Writes, and returns the number of snapshots that the next three usual intervals add. */
  const countNewSnapshots = async (length = 4_096) => {
    const before = await query("history volume:vm");
    await write(length);
    await skipTime(16_000);
    const after: { fromMs: number }[] = await query("history volume:vm");
    return after.filter(({ fromMs }) => fromMs > before.at(-1).fromMs).length;
  };
  await expect.poll(() => query("history"), POLL).toMatchObject([{ budgetBytes: MIB }]);
  return { cluster, query, countNewSnapshots };
}

test("a volume over its budget gets fewer snapshots until that is raised", LONG, async () => {
  const { cluster, query, countNewSnapshots } = await setUp();
  for (let round = 0; round < 3; round++) await countNewSnapshots(MIB);
  await waitForCheck(cluster.kelp, "HISTORY_OVER_BUDGET");
  expect(await query("history")).toMatchObject([{ bytes: 2 * MIB, intervalMs: 514_286 }]);
  const df = await query("df");
  expect(df).toMatchObject({ historyBytes: 2 * MIB, isHistoryPartial: false });
  expect(df.storedBytes / MIB).toBeCloseTo(1, 0);
  expect(await countNewSnapshots()).toBe(0);
  await skipTime(30_000);
  expect((await query("restore volume:vm --at now --dry-run")).warnings).toHaveLength(1);

  const fix = "kelp volume set vm --history-budget 4.0MiB";
  await followAdvice(cluster.kelp, "HISTORY_OVER_BUDGET", { shows: "volume:vm", fix });
  expect(await countNewSnapshots()).toBeGreaterThan(0);

  await cluster.run("volume rm vm --yes");
  const readHistoryMib = async () => (await query("df")).historyBytes / MIB;
  await expect.poll(readHistoryMib, POLL).toBeCloseTo(3, 1);
  await cluster.run("restore volume:vm --at now");
  expect(await query("history")).toContainEqual(expect.objectContaining({ budgetBytes: 4 * MIB }));
});

test("purged history no longer counts, even before it is measured again", LONG, async () => {
  const { cluster, query, countNewSnapshots } = await setUp();
  for (let round = 0; round < 2; round++) await countNewSnapshots(MIB);
  await expect.poll(() => query("history"), POLL).toMatchObject([{ bytes: MIB }]);
  vi.spyOn(HistoryBudgets.prototype, "measureNext").mockResolvedValue();
  await cluster.run("history purge volume:vm --yes");
  expect(await query("history")).toMatchObject([{ bytes: 0 }]);
});

test("a disk at the limit of rebuilds keeps the usual interval", LONG, async () => {
  const { cluster, query, countNewSnapshots } = await setUp();
  cluster.osd(0).usedPercent = 90;
  await waitForCheck(cluster.kelp, "OSD_BACKFILLFULL");
  expect(await countNewSnapshots()).toBe(1);
  cluster.osd(0).usedPercent = 92;
  await expect.poll(() => query("history"), POLL).toMatchObject([{ intervalMs: 514_286 }]);
  expect(await countNewSnapshots()).toBe(0);
});

test("the admin API can only raise a budget", LONG, async () => {
  const { cluster, query } = await setUp();
  const set = (settings: object) =>
    withContext({}, ({ session, caller }) => {
      const context = new OperationContext(session, { ...caller, role: "apiAdmin" });
      return runOperation(context, setHistory, { target: "volume:vm", ...settings });
    });
  const denied = { code: "DENIED" };
  await expect(set({ budgetBytes: MIB - 1 })).rejects.toMatchObject(denied);
  await set({ budgetBytes: 3 * MIB });
  for (const budgetBytes of [0, 2 * MIB])
    await expect(set({ budgetBytes, periodMs: DAY_MS })).rejects.toMatchObject(denied);
  await expect(set({ budgetBytes: 9 * MIB, periodMs: 0 })).rejects.toMatchObject(denied);
  expect(await query("history")).toMatchObject([{ budgetBytes: 3 * MIB, periodMs: 3_600_000 }]);

  await cluster.run("volume create plain --size 1M");
  await expect(set({ target: "volume:plain", budgetBytes: 1 })).rejects.toMatchObject(denied);
  await cluster.run("volume set vm --history-budget default");
  expect(await query("history")).toMatchObject([{ budgetBytes: MIB }]);
});
