/** Recovery does not fill a disk, and clients can still free space (invariant D10). */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import { ALL_FEATURES } from "../../../../cluster/map/features.ts";
import { IntervalEnded } from "../../../../osd/pg/backend/interval.ts";
import { positionsOfPg } from "../../../../osd/store/position.ts";
import { PgCluster, type PgClusterOptions } from "../pg-cluster.ts";

const REMOVE = [{ type: "remove" }] as const;
const NAMES = ["a", "b", "c", "d", "e", "f"];
const DATA = "x".repeat(1_000);

interface SceneOptions extends PgClusterOptions {
  /** Trims the log first, so that a new member needs backfill. */
  readonly trimsLog?: boolean;
}

/** Returns once the member at `position` has restarted and lacks NAMES. Recovery is paused. */
async function missWrites(position: number, { trimsLog, ...options }: SceneOptions = {}) {
  const cluster = await PgCluster.start({ osds: 3, ...options });
  const full = cluster.acting[position] as OsdId;
  await cluster.put("stored", DATA);
  if (trimsLog) await cluster.overflowLog();
  cluster.stop(full);
  await cluster.putAll(NAMES, DATA);
  const setFlags = (...flags: "norecover"[]) =>
    cluster.publish((map) => ({ ...map, flags: new Set(flags) }));
  setFlags("norecover");
  await cluster.restart(full);
  await cluster.advance(5_000);
  const resumeRecovery = async () => {
    setFlags();
    await cluster.advance(10_000);
  };
  const countRecovered = async () =>
    (await Promise.all(NAMES.map((name) => cluster.dataOn(full, name)))).filter(Boolean).length;
  return { cluster, full, resumeRecovery, countRecovered };
}

describe.each([
  ["primary", 0, {}],
  ["replica", 2, {}],
  ["member of an erasure-coded PG", 2, { osds: 4, erasure: { k: 2, m: 2 } }],
])("a %s at its capacity", (_, position, options) => {
  test("takes only one of several concurrent objects, and the rest once it has room", async () => {
    const { cluster, full, resumeRecovery, countRecovered } = await missWrites(position, options);
    await cluster.osd(full).setFreeBytes(1);
    await resumeRecovery();
    expect(await countRecovered()).toBe(1);
    expect(cluster.primary?.unfound).toEqual([]);
    await cluster.osd(full).setFreeBytes(1e6);
    await cluster.untilClean();
    expect(await countRecovered()).toBe(NAMES.length);
    expect([...cluster.osds.values()].filter(({ repairs }) => repairs.count > 0)).toEqual([]);
  });

  test("deletes the objects that it stores", async () => {
    const { cluster, full } = await missWrites(position, options);
    await cluster.osd(full).setFreeBytes(-1);
    expect(await cluster.execute("stored", REMOVE)).toMatchObject({ type: "operationResult" });
    expect(await cluster.dataOn(full, "stored")).toBeUndefined();
  });
});

test("a primary at its capacity pulls nothing for clients, and has them retry", async () => {
  const { cluster, full, countRecovered } = await missWrites(0);
  await cluster.osd(full).setFreeBytes(-1);
  for (const steps of [[{ type: "stat" }] as const, REMOVE]) {
    const response = await cluster.waitFor(cluster.sendOnce(full, "a", steps, { sequence: 99 }));
    expect(response?.type).toBe("retarget");
  }
  const listing = assertDefined(cluster.primary, "a primary").list(positionsOfPg(cluster.pg, 1), 9);
  await expect(cluster.waitFor(listing)).rejects.toBeInstanceOf(IntervalEnded);
  expect(await countRecovered()).toBe(0);
  await cluster.osd(full).setFreeBytes(1e6);
  expect(await cluster.get("a")).toBe(DATA);
});

describe("a primary at its failsafe limit that lacks objects", () => {
  async function start(options?: PgClusterOptions, fullness: "ok" | "full" = "full") {
    const scene = await missWrites(0, options);
    scene.cluster.setFullness(scene.full, fullness);
    for (const osd of scene.cluster.osds.values()) osd.failsafeFullOsds.add(scene.full);
    const { epoch } = scene.cluster.map;
    await scene.resumeRecovery();
    return { epochCount: scene.cluster.map.epoch - epoch, ...scene };
  }

  test("hands the PG over, so that reads and deletes write nothing to it", async () => {
    const { cluster, full, epochCount, countRecovered } = await start();
    expect(cluster.acting.slice(1)).toContain(full);
    // Resuming recovery, pg_temp, and the up_thru of the members.
    expect(epochCount).toBeLessThanOrEqual(4);
    for (const name of NAMES) expect(await cluster.get(name)).toBe(DATA);
    expect(await countRecovered()).toBe(0);
    expect(await cluster.execute("a", REMOVE)).toMatchObject({ type: "operationResult" });
    cluster.setFullness(full, "ok");
    for (const osd of cluster.osds.values()) osd.failsafeFullOsds.clear();
    await cluster.untilClean();
    expect([cluster.acting[0], await countRecovered()]).toEqual([full, NAMES.length - 1]);
  });

  test("hands the PG over without waiting for a backfill", async () => {
    const options = { osds: 4, logEntries: 50, trimsLog: true };
    const { cluster, full, resumeRecovery } = await missWrites(0, options);
    const [target] = [...cluster.osds.keys()].filter((osd) => !cluster.acting.includes(osd));
    await cluster.osd(full).setFreeBytes(-1);
    cluster.shouldDrop = ({ type }) => type === "scan";
    cluster.remap(cluster.acting.with(2, target as OsdId));
    cluster.setFullness(full, "full");
    for (const osd of cluster.osds.values()) osd.failsafeFullOsds.add(full);
    await resumeRecovery();
    expect(cluster.acting.slice(1)).toContain(full);
  });

  test("takes the PG back once it lacks nothing, although it is still full", async () => {
    const { cluster, full } = await start();
    for (const name of NAMES) await cluster.execute(name, REMOVE);
    await cluster.untilClean();
    expect(cluster.acting[0]).toBe(full);
  });

  test("keeps the PG while another OSD would give it back", async () => {
    const features = new Set([...ALL_FEATURES].filter((name) => name !== "release-0-4"));
    for (const { cluster, full, epochCount } of [await start({ features }), await start({}, "ok")])
      expect([cluster.acting[0], epochCount]).toEqual([full, 1]);
  });
});
