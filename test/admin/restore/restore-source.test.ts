/** When a restore warns of skipped snapshots (invariant H15). */
import { expect, test } from "vitest";
import type { OperationContext } from "../../../admin/core/context.ts";
import { IdleSpans } from "../../../admin/history/idle-spans.ts";
import { maintainVolume } from "../../../admin/history/volume-schedule.ts";
import { VolumeHistory } from "../../../admin/history/volumes.ts";
import { restoreFromBackup, restoreLatest } from "../../../admin/restore/restore-source.ts";
import { RestoreWarnings } from "../../../admin/restore/warnings.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { DAY_MS, HOUR_MS } from "../../../cluster/base/units.ts";
import { BACKUP_PLAN_PATH } from "../../../cluster/coordination/paths.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { DamageFixture } from "../../block/check/fixture.ts";
import { createMemoryCoordinator } from "../history/memory-coordinator.ts";

/** Times are in hours. Volume a has a snapshot at hour 1. */
async function setUp() {
  const site = new DamageFixture();
  const { client, nodes } = createMemoryCoordinator(realClock);
  const context = { session: { client }, caller: { role: "admin" } } as OperationContext;
  const history = new VolumeHistory(site.volumes);
  const ref = { name: "a", id: await site.create("a", "abc") };
  const setHour = (hour: number) => {
    const wallMs = hour * HOUR_MS;
    site.cluster.objects.readTime = () => ({ wallMs, earliestMs: wallMs, isConfirmed: true });
  };
  setHour(1);
  await history.setPeriod("a", 7 * DAY_MS, () => {});
  const runAt = async (hour: number, isNearlyFull = false) => {
    setHour(hour);
    const historyClock = { runningMs: hour * HOUR_MS, steps: [{ runningMs: 0, wallMs: 0 }] };
    const input = { historyClock, isNearlyFull, signal: new AbortController().signal };
    const idle = await maintainVolume(site.volumes, realClock, ref, input);
    if (idle) await new IdleSpans(client, "volume").record(ref.id, idle);
  };
  const prepare = (hour: number, { isDryRun = true, confirm = false, checksData = false } = {}) => {
    const warnings = new RestoreWarnings({ isDryRun, confirm });
    const request = { name: "a", path: "", atMs: hour * HOUR_MS, deletesNewer: false };
    const input = { ...request, isDryRun, checksData, confirm: warnings.confirm };
    return { context, kind: "volume", provider: history, input, warnings } as const;
  };
  const warnsAt = async (hour: number) => {
    const restore = prepare(hour);
    await restoreLatest(restore);
    return restore.warnings.list().length > 0;
  };
  return { site, context, history, ref, nodes, setHour, runAt, prepare, warnsAt };
}

test("an old snapshot of idle data is not stale, unless the proof is damaged", async () => {
  const { site, nodes, setHour, runAt, warnsAt } = await setUp();
  setHour(50);
  expect(await warnsAt(49)).toBe(false);
  await runAt(100);
  await site.write("a", "X");
  expect(await warnsAt(99)).toBe(false);
  for (const hour of [100.25, 100.5]) await runAt(hour);
  expect([await warnsAt(99), await warnsAt(100.2)]).toEqual([false, false]);
  for (const path of nodes.keys()) nodes.set(path, Uint8Array.of(255));
  expect(await warnsAt(99)).toBe(true);
});

test.each(["full", "paused"])("a %s schedule makes later times stale", async (state) => {
  const { site, runAt, warnsAt } = await setUp();
  await runAt(5);
  await site.write("a", "X");
  if (state === "full") await runAt(10, true);
  await runAt(12);
  expect([await warnsAt(4), await warnsAt(9), await warnsAt(12)]).toEqual([false, true, false]);
});

test("a stale and damaged snapshot gets both warnings before the user is asked", async () => {
  const { site, ref, setHour, prepare } = await setUp();
  await site.write("a", "X");
  await site.lose(`data.${ref.id}.0.1`);
  setHour(9);
  const restore = prepare(9, { isDryRun: false, checksData: true });
  await expect(restoreLatest(restore)).rejects.toMatchObject({ code: "UNCONFIRMED" });
  expect(restore.warnings.list()).toHaveLength(2);
  expect(await site.read("a")).toBe("Xbc...");
});

test("a stale snapshot that is intact is restored only after a confirmation", async () => {
  const { site, setHour, prepare } = await setUp();
  await site.write("a", "X");
  setHour(9);
  const restore = (confirm: boolean) =>
    restoreLatest(prepare(9, { isDryRun: false, checksData: true, confirm }));
  await expect(restore(false)).rejects.toMatchObject({ code: "UNCONFIRMED" });
  expect(await site.read("a")).toBe("Xbc...");
  await restore(true);
  expect(await site.read("a")).toBe("abc...");
});

test("a backup's snapshot does not count as a change", async () => {
  const { site, runAt, warnsAt } = await setUp();
  await site.volumes.snapshot("a", "kelp-backup-1.tmp");
  await site.volumes.removeSnapshot("a", "kelp-backup-1.tmp");
  await runAt(10, true);
  await site.write("a", "X");
  await runAt(20, true);
  expect([await warnsAt(9), await warnsAt(19)]).toEqual([false, true]);
});

test("the last snapshot of a removed volume is never stale", async () => {
  const { site, setHour, warnsAt } = await setUp();
  await site.remove("a");
  setHour(50);
  expect(await warnsAt(50)).toBe(false);
});

test.each(["apiAdmin", "apiUser", "rgwAdmin"])("the role %s cannot use backups", async (role) => {
  const { context, nodes, prepare } = await setUp();
  Object.assign(context.caller, { role });
  // Any use of this plan would fail with another error.
  nodes.set(BACKUP_PLAN_PATH, Uint8Array.of(255));
  const result = restoreFromBackup(prepare(0), "", new OperationError("NOT_FOUND", ""));
  await expect(result).rejects.toMatchObject({ code: "NOT_FOUND" });
});
