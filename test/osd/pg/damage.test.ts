/** How PGs contain and repair damage to one OSD's disk (invariants O10 to O13). */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { type OsdId, peerName } from "../../../cluster/base/ids.ts";
import { trustRecords } from "../../../cluster/kv/guarded-store.ts";
import { withLostPgs } from "../../../cluster/map/lost-pgs.ts";
import type { PgCommand } from "../../../cluster/message/osd-op.ts";
import { withoutOsd } from "../../../controller/commands/osd-lifecycle.ts";
import { PgKeys } from "../../../osd/pg/state/pg-keys.ts";
import { callerKey, kindRange } from "../../../osd/store/meta-keys.ts";
import { positionsOfPg } from "../../../osd/store/position.ts";
import { v } from "./entries.ts";
import {
  APPEND,
  PgCluster,
  type PgClusterOptions,
  pgStatus,
  type ThreeOsds,
  withOsd,
} from "./pg-cluster.ts";
import { changeOf } from "./stored-objects.ts";

const REMOVE = [{ type: "remove" }] as const;
/** Large enough to be stored in an extent. */
const LARGE = "one,".repeat(10_000);

/** Starts a cluster in which "a" exists and "gone" has been deleted. */
async function start({
  isLogged = true,
  ...options
}: PgClusterOptions & { isLogged?: boolean } = {}) {
  const cluster = await PgCluster.start({ osds: 3, logEntries: 10, ...options });
  cluster.hasInjectedDamage = true;
  await cluster.putAll(["a", "gone"], "one");
  await cluster.execute("gone", REMOVE);
  if (!isLogged) await cluster.overflowLog();
  return { cluster, osds: cluster.acting as ThreeOsds };
}

/** Hides a copy, or replaces it with an old version, in a way that the store cannot detect. */
async function falsify(cluster: PgCluster, osd: OsdId, name: string, data?: string) {
  const { store } = cluster.osd(osd);
  const object = await cluster.waitFor(store.open(cluster.keyOf(name)));
  const payload = Buffer.from(data ?? "");
  const change = { ...changeOf({ data: payload, version: v("1'1") }), exists: data !== undefined };
  await cluster.waitFor(
    store.commit({ sequencer: "test", changes: [{ object, change, payload }] }),
  );
  object.close();
}

async function restart(cluster: PgCluster, osds: readonly OsdId[]) {
  cluster.stopAtOnce(osds);
  for (const osd of osds) await cluster.restart(osd);
  await cluster.advance(100);
}

async function scrub(cluster: PgCluster, command: PgCommand) {
  await cluster.runCommand(command);
  await cluster.until("a scrub", () => cluster.primary?.scrubScheduler?.isRequested === false);
}

async function untilHealthy(cluster: PgCluster) {
  await cluster.until(
    "a healthy PG",
    () => cluster.isClean && pgStatus(cluster).states === "active+clean",
  );
}

describe.each([true, false])("O10: a write, with its object in the log: %s", (isLogged) => {
  test.each([0, 1, 2])(
    "repairs hidden, stale and resurfaced copies on member %i",
    async (index) => {
      const { cluster, osds } = await start();
      const damaged = osds[index] as OsdId;
      await cluster.putAll(["b", "c"], "one");
      if (!isLogged) await cluster.overflowLog();
      for (const name of ["a", "c"]) await falsify(cluster, damaged, name);
      for (const name of ["b", "gone"]) await falsify(cluster, damaged, name, "old");
      for (const [name, expected] of Object.entries({ a: "one!", b: "one!", gone: "!" })) {
        await cluster.execute(name, APPEND, { data: "!" });
        expect(await cluster.copiesOf(name)).toEqual(Array(3).fill(expected));
      }
      expect((await cluster.execute("c", REMOVE)).type).toBe("operationResult");
      expect(osds.map((osd) => cluster.osd(osd).repairs.count)).toEqual(
        osds.map((osd) => (osd === damaged ? 4 : 0)),
      );
    },
  );
});

test.each([
  { name: "a", isNewName: false, isHidden: true, repairs: 1 },
  { name: "gone", isNewName: true, isHidden: false, repairs: 1 },
  { name: "a", isNewName: true, isHidden: true, repairs: 0 },
])("O10: only the absence of a new name goes unconfirmed: %j", async (each) => {
  const { name, isNewName, isHidden, repairs } = each;
  const { cluster, osds } = await start({ isLogged: false });
  await falsify(cluster, osds[0], name, isHidden ? undefined : "old");
  await cluster.execute(name, [{ type: "writeFull", length: 3, isNewName }], { data: "two" });
  expect(cluster.osd(osds[0]).repairs.count).toBe(repairs);
  expect(await cluster.copiesOf(name)).toEqual(["two", "two", "two"]);
});

test("at unfound-max, corrupt copies fail operations without being recorded", async () => {
  const { cluster, osds } = await start();
  await cluster.putAll(["b", "c"], "one");
  for (const osd of osds) {
    await falsify(cluster, osd, "a");
    await cluster.flushJournal(osd);
    await cluster.corruptMetadata(osd, "b");
  }
  await restart(cluster, osds);
  await falsify(cluster, osds[0], "c", "old");
  const { settings } = cluster.osd(osds[0]);
  Object.assign(settings, { unfoundMax: 1 });
  for (const name of ["a", "b", "c"]) expect(await cluster.get(name)).toBe("UNFOUND");
  const listing = assertDefined(cluster.primary, "the primary").list(
    positionsOfPg(cluster.pg, 1),
    9,
  );
  expect((await cluster.waitFor(listing)).objects).toHaveLength(3);
  expect(cluster.pgOn(osds[0])?.local.missing.size).toBe(1);
  Object.assign(settings, { unfoundMax: 2 });
  expect(await cluster.get("c")).toBe("one");
});

describe("O11: absence", () => {
  test.each([
    ["a", undefined, "one"],
    ["gone", "old", undefined],
  ])("ties with one copy of %s until a third member votes", async (name, wrong, right) => {
    const { cluster, osds } = await start({ isLogged: false });
    cluster.stop(osds[2]);
    await falsify(cluster, osds[0], name, wrong);
    expect(await cluster.execute(name, APPEND, { data: "!" })).toMatchObject({ code: "UNFOUND" });
    expect(await cluster.copiesOf(name)).toEqual([wrong, right]);
    await cluster.restart(osds[2]);
    await untilHealthy(cluster);
    expect(await cluster.copiesOf(name)).toEqual([right, right, right]);
  });

  test("does not win a vote against a corrupt copy", async () => {
    const { cluster, osds } = await start({ size: 2, isLogged: false });
    await falsify(cluster, osds[1], "a");
    await cluster.flushJournal(osds[0]);
    await cluster.corruptMetadata(osds[0], "a");
    await restart(cluster, [osds[0]]);
    expect(await cluster.get("a")).toBe("UNFOUND");
  });

  test("loses to the log in a scrub, even with a majority", async () => {
    const { cluster, osds } = await start();
    for (const osd of osds.slice(0, 2)) await falsify(cluster, osd, "a");
    await scrub(cluster, "scrub");
    expect(await cluster.copiesOf("a")).toEqual(["one", "one", "one"]);
  });

  test("on the primary does not win pg repair", async () => {
    const { cluster, osds } = await start({ size: 2, isLogged: false });
    await falsify(cluster, osds[0], "a");
    await scrub(cluster, "repair");
    expect(await cluster.copiesOf("a")).toEqual(["one", "one"]);
  });

  test("is not copied by backfill", async () => {
    const { cluster, osds } = await start({ osds: 4, isLogged: false });
    await falsify(cluster, osds[0], "a");
    await falsify(cluster, osds[0], "gone", "old");
    cluster.publish((map) => ({ ...map, flags: new Set(["noscrub"]) }));
    cluster.setWeight(osds[2], 0);
    await cluster.untilClean();
    expect(await cluster.copiesOf("a")).toEqual(["one", "one", "one"]);
    expect(await cluster.copiesOf("gone")).toEqual([undefined, undefined, undefined]);
  });

  test.each(["read", "listing", "scrub", "backfill"])(
    "on a majority removes the corrupt head of a deleted object in a %s",
    async (action) => {
      const { cluster, osds } = await start({ osds: 4, isLogged: false });
      await falsify(cluster, osds[0], "gone", "old");
      await cluster.flushJournal(osds[0]);
      for (const name of ["a", "gone"]) await cluster.corruptMetadata(osds[0], name);
      await restart(cluster, [osds[0]]);
      if (action === "read") expect(await cluster.get("gone")).toBe("NOT_FOUND");
      if (action === "scrub") await scrub(cluster, "scrub");
      if (action === "backfill") cluster.setWeight(osds[2], 0);
      if (action === "listing") {
        const listing = assertDefined(cluster.primary, "the primary").list(
          positionsOfPg(cluster.pg, 1),
          9,
        );
        const { objects } = await cluster.waitFor(listing);
        expect(objects.map(({ name }) => name).sort()).toEqual(["a", "busy"]);
      }
      await untilHealthy(cluster);
      expect(await cluster.copiesOf("gone")).toEqual([undefined, undefined, undefined]);
      expect(await cluster.copiesOf("a")).toEqual(["one", "one", "one"]);
    },
  );
});

/** Leaves the OSD killed. */
async function damageLog(cluster: PgCluster, osd: OsdId, kind = "corrupt info") {
  const keys = new PgKeys(cluster.pg);
  const key = kind.endsWith("info") ? keys.info : Uint8Array.from(keys.entry(2));
  if (kind.startsWith("missing")) {
    await cluster.waitFor(
      cluster.osd(osd).store.commit({ sequencer: "test", records: [{ type: "delete", key }] }),
    );
  }
  await cluster.flushJournal(osd);
  cluster.kill(osd);
  if (kind.startsWith("missing")) return;
  const { meta } = assertDefined(cluster.disks.get(osd), "a disk");
  await cluster.waitFor(meta.batch([{ type: "put", key: callerKey(key), value: EMPTY_BYTES }]));
}

describe.each(["corrupt info", "missing info", "corrupt log entry", "missing log entry"])(
  "O12: a copy with a %s",
  (kind) => {
    const damage = (cluster: PgCluster, osd: OsdId) => damageLog(cluster, osd, kind);

    test.each([0, 2])("is backfilled (member %i)", async (index) => {
      const { cluster, osds } = await start();
      const damaged = osds[index] as OsdId;
      await damage(cluster, damaged);
      cluster.markDown(damaged);
      await cluster.put("a", "two");
      await cluster.restart(damaged);
      await untilHealthy(cluster);
      expect(await cluster.copiesOf("a", osds)).toEqual(["two", "two", "two"]);
    });

    test.each([0, 1])("does not vouch for an outdated replica (member %i)", async (index) => {
      const { cluster, osds } = await start({ minSize: 1 });
      const [damaged, outdated, current] = [osds[index], osds[1 - index], osds[2]] as ThreeOsds;
      cluster.shouldDrop = ({ type }) => type === "history";
      cluster.stop(outdated);
      await cluster.put("a", "two");
      await damage(cluster, damaged);
      cluster.stopAtOnce([damaged, current]);
      for (const osd of [damaged, outdated]) await cluster.restart(osd);
      await cluster.advance(5_000);
      expect(pgStatus(cluster).states).toBe("peering+down");
      await cluster.restart(current);
      await untilHealthy(cluster);
      expect(await cluster.copiesOf("a")).toEqual(["two", "two", "two"]);
    });

    // A missing record leaves the same state as a corrupt one, so the remaining tests skip it.
    if (kind.startsWith("missing")) return;

    test.each([false, true])(
      "is given up only after the down OSDs, and yields to them (down on their return: %s)",
      async (isDown) => {
        const { cluster, osds } = await start();
        const [damaged, ...others] = osds;
        cluster.stop(damaged);
        await cluster.put("a", "two");
        cluster.stopAtOnce(others);
        await cluster.restart(damaged);
        await cluster.advance(100);
        await damage(cluster, damaged);
        await restart(cluster, [damaged]);
        expect(cluster.primary?.blockingLostLogs).toEqual([]);
        for (const osd of others) cluster.markLost(osd);
        await cluster.until("a lost log", () => cluster.primary?.blockingLostLogs.length === 1);
        await cluster.waitFor(assertDefined(cluster.primary, "the primary").acceptLostLogs());
        await cluster.until("a peered PG", () => cluster.primary?.phase === "peered");
        if (isDown) cluster.stop(damaged);
        for (const osd of others) await cluster.restart(osd);
        if (isDown) {
          await cluster.put("b", "new");
          await cluster.restart(damaged);
        }
        await untilHealthy(cluster);
        expect(await cluster.copiesOf("a")).toEqual(["two", "two", "two"]);
      },
    );

    test.each([false, true])(
      "is used at an operator's request if it is the last (remapped: %s)",
      async (isRemapped) => {
        const { cluster, osds } = await start({ size: 1 });
        await damage(cluster, osds[0]);
        if (isRemapped) cluster.setWeight(osds[0], 0);
        await restart(cluster, osds);
        expect(cluster.primary?.blocker).toEqual({ type: "down", blockedBy: new Set(osds) });
        const { pg, map, acting } = cluster;
        const message = {
          type: "pgCommand",
          pg,
          epoch: map.epoch,
          command: "revert-unfound",
        } as const;
        void cluster.request(
          peerName("client.a"),
          acting[0] as OsdId,
          { message, payload: EMPTY_BYTES },
          1_000,
        );
        await cluster.execute("a", APPEND, { data: "!" });
        await untilHealthy(cluster);
        expect(await cluster.get("a")).toBe("one!");
        await cluster.until("a recount", () => pgStatus(cluster).objects === 1);
      },
    );
  },
);

describe("O12: a copy that inherits a lost history", () => {
  /** Leaves an empty copy on the primary. Both former members are down, and `intact` has the data. */
  async function startWithEmptyCopy({ hasLaterInterval = false } = {}) {
    const { cluster, osds } = await start({ size: 2, minSize: 1 });
    const [damaged, intact] = osds;
    const spare = [...cluster.osds.keys()].find((osd) => !osds.includes(osd)) as OsdId;
    await damageLog(cluster, damaged);
    cluster.stop(intact);
    await restart(cluster, [damaged]);
    cluster.remap([spare, damaged]);
    await cluster.until("a copy on the spare OSD", () => cluster.pgOn(spare) !== undefined);
    // Any other PG of the primary can advance its up_thru.
    if (hasLaterInterval) cluster.publish((map) => withOsd(map, spare, { upThru: map.epoch }));
    cluster.stop(damaged);
    await cluster.advance(100);
    return { cluster, damaged, intact };
  }

  const recordLoss = (cluster: PgCluster) =>
    cluster.publish((map) => withLostPgs(map, [cluster.pg]));
  const untilActive = (cluster: PgCluster) =>
    cluster.until("an active PG", () => cluster.primary?.phase === "active");

  test.each([false, true])(
    "continues once all down OSDs are lost (with a later interval: %s)",
    async (hasLaterInterval) => {
      const { cluster, damaged, intact } = await startWithEmptyCopy({ hasLaterInterval });
      recordLoss(cluster);
      cluster.markLost(damaged);
      await cluster.advance(5_000);
      expect(cluster.primary?.phase).toBe("peering");
      cluster.markLost(intact);
      await untilActive(cluster);
    },
  );

  test("continues once all down OSDs are purged", async () => {
    const { cluster, damaged, intact } = await startWithEmptyCopy();
    recordLoss(cluster);
    cluster.publish((map) => withoutOsd(withoutOsd(map, damaged), intact));
    await untilActive(cluster);
  });

  test("waits until its own loss is recorded", async () => {
    const { cluster, damaged, intact } = await startWithEmptyCopy();
    for (const osd of [damaged, intact]) cluster.markLost(osd);
    await cluster.advance(5_000);
    expect(pgStatus(cluster).states).toBe("peering+incomplete");
  });

  test("reports that any OSD may hold its data", async () => {
    const { cluster } = await startWithEmptyCopy();
    expect(pgStatus(cluster)).toMatchObject({ states: "peering+incomplete", holders: undefined });
  });
});

test("O12: a scrub finds the objects that a partial copy lacks if the lost OSD returns", async () => {
  const { cluster, osds } = await start({ size: 2, minSize: 1 });
  const [lost, partial] = osds;
  cluster.stop(partial);
  await cluster.put("b", "two");
  await cluster.overflowLog();
  cluster.publish((map) => ({ ...map, flags: new Set(["nobackfill"]) }));
  await cluster.restart(partial);
  await cluster.until("a backfill target", () => cluster.primary?.peers[0]?.isComplete === false);
  cluster.stop(lost);
  cluster.markLost(lost);
  expect(await cluster.get("b")).toBe("NOT_FOUND");
  await cluster.restart(lost);
  await cluster.untilClean();
  await scrub(cluster, "scrub");
  expect(pgStatus(cluster).states).toContain("inconsistent");
  await scrub(cluster, "repair");
  expect(await cluster.copiesOf("b")).toEqual(["two", "two"]);
});

describe.each(["lost", "trimmed"])("O12: with no shared entry because a log was %s", (cause) => {
  test.each([
    [0, "returned"],
    [2, "forced"],
  ])("member %i is forced active, and the %s side writes last and wins", async (index, winner) => {
    const { cluster, osds } = await start({ minSize: 1 });
    const forced = osds[index] as OsdId;
    const others = osds.filter((osd) => osd !== forced);
    const switchSides = async (lost: OsdId[], started: OsdId[]) => {
      cluster.stopAtOnce(lost);
      for (const osd of started) await cluster.restart(osd);
      for (const osd of lost) cluster.markLost(osd);
    };
    cluster.stop(forced);
    await cluster.put("a", "two");
    await switchSides(others, [forced]);
    if (cause === "lost") {
      await damageLog(cluster, forced);
      await restart(cluster, [forced]);
      await cluster.until("a lost log", () => cluster.primary?.blockingLostLogs.length === 1);
      await cluster.waitFor(assertDefined(cluster.primary, "the primary").acceptLostLogs());
    } else await cluster.overflowLog();
    await cluster.putAll(["a", "forced"], "forced");
    await switchSides([forced], others);
    await cluster.putAll(["a", "returned"], "returned");
    if (winner === "forced") {
      await switchSides(others, [forced]);
      await cluster.put("a", "forced");
    }
    for (const osd of winner === "forced" ? others : [forced]) await cluster.restart(osd);
    await untilHealthy(cluster);
    for (const name of ["a", "forced", "returned"]) {
      const expected = name === "a" || name === winner ? winner : undefined;
      expect(await cluster.copiesOf(name)).toEqual(Array(3).fill(expected));
    }
  });
});

describe("O13: an object that is corrupt on every replica", () => {
  async function withLostObject(options: PgClusterOptions = {}) {
    const { cluster, osds } = await start({ osds: 4, ...options });
    await cluster.put("a", LARGE);
    for (const osd of osds) await cluster.corruptExtents(osd);
    await scrub(cluster, "deep-scrub");
    return { cluster, osds };
  }

  test.each([true, false])("can be given up before any read (logged: %s)", async (isLogged) => {
    const { cluster } = await withLostObject();
    if (!isLogged) await cluster.overflowLog();
    await cluster.runCommand("revert-unfound");
    expect(await cluster.copiesOf("a")).toEqual([undefined, undefined, undefined]);
    await untilHealthy(cluster);
  });

  test("is not given up once it has been replaced", async () => {
    const { cluster } = await withLostObject({ size: 1, minSize: 1 });
    await cluster.advance(1_000);
    await cluster.put("a", "new");
    expect(pgStatus(cluster).scrubErrors).toBe(1);
    await cluster.runCommand("delete-unfound");
    expect(await cluster.get("a")).toBe("new");
  });

  test("does not lose its omap to a full write", async () => {
    const { cluster } = await withLostObject();
    const key = Uint8Array.of(1);
    await cluster.execute("a", [{ type: "setOmapValues", entries: [{ key, value: key }] }]);
    await cluster.get("a");
    const response = await cluster.execute("a", [{ type: "writeFull", length: 0 }]);
    expect(response).toMatchObject({ code: "UNFOUND" });
  });

  test("stays reported across shallow scrubs, restarts, primaries and splits", async () => {
    const { cluster, osds } = await withLostObject();
    await scrub(cluster, "scrub");
    await restart(cluster, osds);
    await cluster.advance(6_000);
    cluster.stop(osds[0]);
    await cluster.advance(100);
    expect(pgStatus(cluster).scrubErrors).toBe(1);
    cluster.split(4);
    await cluster.advance(100);
    const inconsistent = [...cluster.osd(osds[1]).pgs].filter(
      ({ local }) => local.damage.scrubErrors.listed.length > 0,
    );
    expect(inconsistent.map(({ local }) => local.pg)).toEqual([cluster.pgOf("a")]);
  });

  test.each([
    ["new", false],
    ["new", true],
    [undefined, false],
    [undefined, true],
  ])("can be set to %s, which clears the error (after a failed read: %s)", async (data, isRead) => {
    const { cluster, osds } = await withLostObject();
    if (isRead) {
      const { nowMs } = cluster.scheduler;
      expect(await cluster.get("a")).toBe("UNFOUND");
      expect(cluster.scheduler.nowMs - nowMs).toBeLessThan(1_000);
      await scrub(cluster, "deep-scrub");
      // The object is now missing on a replica as well.
      cluster.stop(osds[0]);
      expect(await cluster.get("a")).toBe("UNFOUND");
      await cluster.restart(osds[0]);
    }
    await cluster.advance(6_000);
    expect(pgStatus(cluster).scrubErrors).toBe(1);
    if (data !== undefined) await cluster.put("a", data);
    else expect((await cluster.execute("a", REMOVE)).type).toBe("operationResult");
    expect(await cluster.copiesOf("a")).toEqual([data, data, data]);
    await untilHealthy(cluster);
    expect(pgStatus(cluster)).toMatchObject({ objects: data ? 1 : 0, bytes: data?.length ?? 0 });
  });
});

test.each([0, 2])(
  "O13: a file repair on member %i leaves the PG unverified until a deep scrub",
  async (index) => {
    const { cluster, osds } = await start();
    const damaged = osds[index] as OsdId;
    await cluster.put("a", LARGE);
    await cluster.corruptExtents(damaged);
    assertDefined(cluster.disks.get(damaged), "a disk").fileRepairCount += 1;
    cluster.publish((map) => ({ ...map, flags: new Set(["nodeep-scrub"]) }));
    for (let round = 0; round < 2; round++) await restart(cluster, osds);
    await scrub(cluster, "scrub");
    expect(pgStatus(cluster).states).toContain("unverified");
    expect(pgStatus(cluster).unverified).toEqual([damaged]);
    cluster.publish((map) => ({ ...map, flags: new Set() }));
    await untilHealthy(cluster);
    expect(await cluster.dataOn(damaged, "a")).toBe(LARGE);
    await restart(cluster, osds);
    expect(cluster.osd(damaged).repairs.count).toBe(2);
  },
);

test.each([0, 2])("omap records that a file repair drops on member %i return", async (index) => {
  const { cluster, osds } = await start();
  const damaged = osds[index] as OsdId;
  const disk = assertDefined(cluster.disks.get(damaged), "a disk");
  const key = Uint8Array.of(1);
  await cluster.execute("a", [{ type: "setOmapValues", entries: [{ key, value: key }] }]);
  await cluster.flushJournal(damaged);
  const records = await disk.meta.getRange(kindRange("r"));
  expect(records).toHaveLength(1);
  await cluster.waitFor(disk.meta.batch(records.map(([key]) => ({ type: "delete", key }))));
  disk.fileRepairCount += 1;
  await restart(cluster, osds);
  await untilHealthy(cluster);
  await cluster.flushJournal(damaged);
  expect(await disk.meta.getRange(kindRange("r"))).toHaveLength(1);
  expect(cluster.osd(damaged).repairs.count).toBe(2);
});

test.each([true, false])("the only copy survives lost guards (logged: %s)", async (isLogged) => {
  const { cluster, osds } = await start({ size: 1, isLogged });
  const { meta, guards } = assertDefined(cluster.disks.get(osds[0]), "a disk");
  await cluster.flushJournal(osds[0]);
  const heads = await guards.getRange(kindRange("o"));
  await cluster.waitFor(guards.batch(heads.map(([key]) => ({ type: "delete", key }))));
  await restart(cluster, osds);
  expect(await cluster.get("a")).toBe("UNFOUND");
  cluster.stop(osds[0]);
  await cluster.waitFor(trustRecords(meta, guards));
  await restart(cluster, osds);
  await cluster.runCommand("revert-unfound");
  expect(await cluster.get("a")).toBe("one");
  await untilHealthy(cluster);
});

test("recovery repairs a replica that it found corrupt while pulling", async () => {
  const { cluster, osds } = await start();
  cluster.stop(osds[0]);
  await cluster.put("a", LARGE);
  await cluster.corruptExtents(osds[1]);
  await cluster.restart(osds[0]);
  await untilHealthy(cluster);
  expect(await cluster.copiesOf("a")).toEqual([LARGE, LARGE, LARGE]);
});
