/** A full OSD frees the space of deleted and outdated objects (invariant O25). */
import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import { ALL_FEATURES } from "../../../../cluster/map/features.ts";
import { withLostPgs } from "../../../../cluster/map/lost-pgs.ts";
import type { Fullness } from "../../../../cluster/map/osd-info.ts";
import { VERSION_ZERO } from "../../../../cluster/message/object-version.ts";
import { removalChange } from "../../../../osd/pg/backend/pg-writer.ts";
import type { OsdMessage } from "../../../../osd/pg/message/peer-messages.ts";
import { PgCluster, type PgClusterOptions, type ThreeOsds } from "../pg-cluster.ts";

const REMOVE = [{ type: "remove" }] as const;
const NAMES = ["kept", "changed", "deleted", "new"];

/** Returns once the member at `position` has missed a change, a delete and a create. */
async function missWrites(position: number, options: PgClusterOptions = {}) {
  const cluster = await PgCluster.start({ osds: 3, logEntries: 50, ...options });
  const full = cluster.acting[position] as OsdId;
  const others = cluster.acting.filter((osd) => osd !== full);
  await cluster.putAll(["kept", "changed", "deleted"], "one");
  cluster.stop(full);
  await cluster.putAll(["changed", "new"], "2");
  await cluster.execute("deleted", REMOVE);
  const restart = async ({ isAtFailsafe = false, fullness = "full" as Fullness } = {}) => {
    cluster.setFullness(full, fullness);
    await cluster.restart(full);
    for (const osd of isAtFailsafe ? cluster.osds.values() : []) osd.failsafeFullOsds.add(full);
    await cluster.advance(10_000);
  };
  const stored = () => Promise.all(NAMES.map((name) => cluster.dataOn(full, name)));
  const expectToHeal = async () => {
    cluster.setFullness(full, "ok");
    for (const osd of cluster.osds.values()) osd.failsafeFullOsds.clear();
    await cluster.untilClean();
    expect(await stored()).toEqual(["one", "2", undefined, "2"]);
  };
  return { cluster, full, others, restart, stored, expectToHeal };
}

describe.each([
  ["primary", 0],
  ["replica", 2],
])("a full %s", (_, position) => {
  test("replaces old versions from the log, but takes no new object", async () => {
    const { cluster, restart, stored, expectToHeal } = await missWrites(position);
    await restart();
    expect(await stored()).toEqual(["one", "2", undefined, undefined]);
    expect(cluster.primary?.isRecoveryTooFull).toBe(true);
    await expectToHeal();
  });

  test("discards old versions at its failsafe limit", async () => {
    const { restart, stored, expectToHeal } = await missWrites(position);
    await restart({ isAtFailsafe: true });
    expect(await stored()).toEqual(["one", undefined, undefined, undefined]);
    await expectToHeal();
  });

  test("does not take an object for a write that is refused", async () => {
    const { cluster, restart, stored, expectToHeal } = await missWrites(position);
    await restart({ isAtFailsafe: true, fullness: "ok" });
    const result = await cluster.execute("new", [{ type: "append", length: 1 }], { data: "3" });
    expect(result).toMatchObject({ code: "FULL" });
    expect(await stored()).toEqual(["one", undefined, undefined, undefined]);
    await expectToHeal();
  });

  test("discards deleted and outdated objects while it waits for backfill", async () => {
    const { cluster, restart, stored, expectToHeal } = await missWrites(position);
    await cluster.overflowLog();
    await restart();
    expect(await stored()).toEqual(["one", undefined, undefined, undefined]);
    expect(cluster.primary?.isBackfillTooFull).toBe(true);
    await expectToHeal();
  });
});

test("a waiting backfill target also frees what clients delete later, without another listing", async () => {
  const { cluster, full, restart } = await missWrites(2);
  await cluster.overflowLog();
  await restart();
  let scanCount = 0;
  cluster.shouldDrop = ({ type }) => type === "scan" && ++scanCount === 0;
  await cluster.execute("kept", REMOVE);
  await cluster.advance(3_000);
  expect([await cluster.dataOn(full, "kept"), scanCount]).toEqual([undefined, 0]);
});

test("the comparison covers several pages", async () => {
  const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
  const [, , full] = cluster.acting as ThreeOsds;
  const names = Array.from({ length: 1_100 }, (_, index) => `o${index}`);
  const [changed, kept] = [names.slice(0, 100), names.slice(100)];
  await cluster.putAll(names, "one");
  cluster.stop(full);
  await cluster.putAll([...changed, ...changed.map((name) => `new ${name}`)], "two");
  await cluster.overflowLog();
  cluster.setFullness(full, "backfillfull");
  await cluster.restart(full);
  await cluster.advance(10_000);
  const left = await cluster.waitFor(cluster.osd(full).store.list({ ...cluster.pg, limit: 2_000 }));
  expect(left.map(({ key }) => key.name).sort()).toEqual(kept.sort());
});

test.each([0, 2])(
  "a full target discards deleted fragments, with %i suspect copies",
  async (count) => {
    const cluster = await PgCluster.start({ osds: 4, erasure: { k: 2, m: 2 }, logEntries: 10 });
    const full = cluster.acting[3] as OsdId;
    await cluster.putAll(["kept", "deleted"], "data");
    cluster.stop(full);
    await cluster.execute("deleted", REMOVE);
    for (let index = 0; index < 100; index++) await cluster.put(`o${index}`, "data");
    for (const osd of cluster.acting.slice(0, count)) cluster.pgOn(osd)?.noteCorruptCopy();
    cluster.setFullness(full, "full");
    await cluster.restart(full);
    await cluster.advance(10_000);
    expect(await cluster.dataOn(full, "deleted")).toBeUndefined();
    expect(await cluster.dataOn(full, "kept")).toBeDefined();
  },
);

describe.each(["recovery", "backfill"])("before %s, an old version is kept", (kind) => {
  async function start(options?: PgClusterOptions) {
    const scene = await missWrites(1, options);
    if (kind === "backfill") await scene.cluster.overflowLog();
    return scene;
  }

  test("while a loss is unchecked", async () => {
    const { cluster, full, restart } = await start();
    cluster.publish((map) => withLostPgs(map, [cluster.pg]));
    await restart({ isAtFailsafe: true });
    expect(await cluster.dataOn(full, "changed")).toBe("one");
  });

  test("if the current version is corrupt on the other OSDs", async () => {
    const { cluster, full, others, restart } = await start();
    for (const osd of others) await cluster.flushJournal(osd);
    cluster.stopAtOnce(others);
    for (const osd of others) await cluster.corruptMetadata(osd, "changed");
    for (const osd of others) await cluster.restart(osd);
    await restart({ isAtFailsafe: true });
    expect(await cluster.dataOn(full, "changed")).toBe("one");
  });

  test("if the only current copy has corrupt data", async () => {
    const { cluster, full, others, restart } = await start({ osds: 2, size: 2, minSize: 1 });
    await cluster.put("changed", "x".repeat(200_000));
    await cluster.corruptExtents(others[0] as OsdId);
    await restart({ isAtFailsafe: true });
    expect(await cluster.dataOn(full, "changed")).toBe("one");
    expect(await cluster.dataOn(full, "deleted")).toBeUndefined();
  });

  test("until the feature is enabled", async () => {
    const features = new Set([...ALL_FEATURES].filter((name) => name !== "release-0-4"));
    const { cluster, full, restart } = await start({ features });
    await restart({ isAtFailsafe: true });
    expect(await cluster.dataOn(full, "changed")).toBe("one");
  });
});

test("an object that one source has lost is kept", async () => {
  const { cluster, full, others, restart } = await missWrites(2);
  await cluster.overflowLog();
  const { store } = cluster.osd(others[0] as OsdId);
  const object = await cluster.waitFor(store.open(cluster.keyOf("kept")));
  const removal = { object, change: removalChange(VERSION_ZERO), payload: new Uint8Array() };
  await cluster.waitFor(store.commit({ sequencer: "damage", changes: [removal] }));
  object.close();
  await restart();
  expect(await cluster.dataOn(full, "kept")).toBe("one");
});

test("a late discard does not remove an object that has been recovered since", async () => {
  const { cluster, full, restart, stored, expectToHeal } = await missWrites(2);
  const discards: OsdMessage[] = [];
  cluster.shouldDrop = (message) => message.type === "discard" && discards.push(message) === 0;
  await restart({ isAtFailsafe: true });
  await expectToHeal();
  const [discard] = discards;
  if (discard?.type !== "discard") throw new Error("no discard was sent");
  await cluster.waitFor(
    Promise.resolve(cluster.pgOn(full)?.replica?.discard({ ...discard, sequence: 99 })),
  );
  expect(await stored()).toEqual(["one", "2", undefined, "2"]);
});

test("a forged discard does not remove a current object", async () => {
  const { cluster, full, restart, stored, expectToHeal } = await missWrites(2);
  const discards: OsdMessage[] = [];
  cluster.shouldDrop = (message) => message.type === "discard" && discards.push(message) === 0;
  await restart({ isAtFailsafe: true });
  await expectToHeal();
  const [discard] = discards;
  if (discard?.type !== "discard") throw new Error("no discard was sent");
  const hashes = discard.objects.map(({ hash }) => hash);
  const objectRef = fc.record({
    object: fc.oneof(fc.constantFrom(...NAMES), fc.string({ unit: "binary" })),
    hash: fc.oneof(fc.constantFrom(...hashes), fc.nat(2 ** 32 - 1)),
  });
  let { sequence } = discard;
  const property = fc.property(fc.array(objectRef), async (objects) => {
    sequence += 1;
    const forged = { ...discard, sequence, objects };
    const response = Promise.resolve(cluster.pgOn(full)?.replica?.discard(forged));
    expect(await cluster.waitFor(response)).toEqual({ type: "done" });
    expect(await stored()).toEqual(["one", "2", undefined, "2"]);
  });
  await fc.assert(property, { numRuns: 200 });
});

test("a duplicate discard does not remove an object that backfill has pushed ahead", async () => {
  const { cluster, full, restart } = await missWrites(2);
  await cluster.overflowLog();
  const discards: OsdMessage[] = [];
  cluster.shouldDrop = (message) => message.type === "discard" && discards.push(message) === 0;
  await restart();
  cluster.shouldDrop = ({ type }) => type === "backfillProgress";
  cluster.setFullness(full, "ok");
  await cluster.advance(3_000);
  const [discard] = discards;
  if (discard?.type !== "discard") throw new Error("no discard was sent");
  await cluster.waitFor(Promise.resolve(cluster.pgOn(full)?.replica?.discard(discard)));
  expect(await cluster.dataOn(full, "changed")).toBe("2");
});

describe("a waiting target costs little", () => {
  async function start() {
    const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
    const [, , full] = cluster.acting as ThreeOsds;
    await cluster.putAll(
      Array.from({ length: 100 }, (_, index) => `o${index}`),
      "one",
    );
    cluster.stop(full);
    await cluster.overflowLog();
    cluster.publish((map) => ({ ...map, ratios: { ...map.ratios, nearfull: 0, backfillfull: 0 } }));
    await cluster.restart(full);
    await cluster.advance(10_000);
    expect(cluster.primary?.isBackfillTooFull).toBe(true);
    return { cluster, list: vi.spyOn(cluster.osd(full).store, "list") };
  }

  test("if one object changes all the time", async () => {
    const { cluster, list } = await start();
    for (let second = 0; second < 10; second++) {
      await cluster.put("o1", "two");
      await cluster.advance(1_000);
    }
    expect(list).not.toHaveBeenCalled();
  });

  test("if the log is trimmed faster than listings are compared", async () => {
    const { cluster, list } = await start();
    const names = Array.from({ length: 60 }, (_, index) => `o${index % 2}`);
    cluster.admit = () => cluster.sleep(2_000);
    for (let round = 0; round < 24; round++) {
      await cluster.putAll(names, "two");
      await cluster.advance(500);
    }
    expect(list.mock.calls.length).toBeLessThanOrEqual(2);
  });
});

describe("a write that frees space", () => {
  const TRUNCATE = [{ type: "truncate", size: 0 }] as const;

  test("is only logged by a replica at its failsafe limit that lacks the object", async () => {
    const { cluster, full, restart } = await missWrites(2);
    await restart({ isAtFailsafe: true });
    expect(await cluster.execute("new", TRUNCATE)).toMatchObject({ type: "operationResult" });
    expect(await cluster.execute("changed", REMOVE)).toMatchObject({ type: "operationResult" });
    expect(await cluster.dataOn(full, "new")).toBeUndefined();
    cluster.setFullness(full, "ok");
    for (const osd of cluster.osds.values()) osd.failsafeFullOsds.clear();
    await cluster.untilClean();
    expect(await cluster.copiesOf("new")).toEqual(["", "", ""]);
    expect(await cluster.dataOn(full, "changed")).toBeUndefined();
  });

  test("reaches that replica if min_size needs it", async () => {
    const { cluster, full, others, restart } = await missWrites(2);
    await restart({ isAtFailsafe: true });
    cluster.stop(others[1] as OsdId);
    expect(await cluster.execute("new", TRUNCATE)).toMatchObject({ type: "operationResult" });
    expect(await cluster.dataOn(full, "new")).toBe("");
  });
});
