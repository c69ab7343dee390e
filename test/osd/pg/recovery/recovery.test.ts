import { describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import type { OsdMessage } from "../../../../osd/pg/message/peer-messages.ts";
import { MAX_OVERLAYS_PER_CHUNK } from "../../../../osd/store/object-data.ts";
import { positionsOfPg } from "../../../../osd/store/position.ts";
import { PgCluster, type ThreeOsds, type TwoOsds } from "../pg-cluster.ts";

/** A write that is too large for an overlay on a 200 kB object, so it has to read the old data. */
const mergedData = "two,".repeat(40_000);
const mergingWrite = [{ type: "write", offset: 0, length: mergedData.length }] as const;

describe("a missing object", () => {
  test("is recovered before the next write to it", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    cluster.stop(third);
    await cluster.put("a", "two");
    await cluster.restart(third);
    await cluster.execute("a", [{ type: "append", length: 1 }], { data: "!" });
    await cluster.untilClean();
    expect(await cluster.dataOn(third, "a")).toBe("two!");
  });

  test("is recovered by its changed omap entries if nothing else changed (O7)", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    const set = (key: string, value: string) =>
      cluster.execute("index", [
        { type: "setOmapValues", entries: [{ key: Buffer.from(key), value: Buffer.from(value) }] },
      ]);
    for (let key = 0; key < 20; key++) await set(`${key}`, "old");
    cluster.stop(third);
    await set("7", "new");
    const pushed: OsdMessage[] = [];
    cluster.shouldDrop = (message) => message.type === "push" && pushed.push(message) === 0;
    await cluster.restart(third);
    await cluster.untilClean();
    const entries = pushed.flatMap((message) =>
      message.type === "push" ? message.chunk.change.omapEntries : [],
    );
    expect(entries.map(({ key }) => Buffer.from(key).toString())).toEqual(["7"]);
  });
});

test.each([
  [1, "recovery"],
  [2, "critical"],
])("with %i of three copies stale, recovery waits for a turn of kind %s", async (count, kind) => {
  const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
  const stale = cluster.acting.slice(-count) as OsdId[];
  cluster.stopAtOnce(stale);
  await cluster.put("a", "one");
  const admit = vi.spyOn(cluster, "admit").mockReturnValue(new Promise(() => {}));
  for (const osd of stale) await cluster.restart(osd);
  await cluster.advance(5_000);
  expect(admit).toHaveBeenLastCalledWith(kind);
  for (const osd of stale) expect(await cluster.dataOn(osd, "a")).toBeUndefined();
});

test("recovery to a full OSD resumes when it has space", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [first, second, third] = cluster.acting as ThreeOsds;
  const names = ["a", "b", "c"];
  cluster.stop(third);
  for (const name of names) await cluster.put(name, "two");
  cluster.setFullness(third, "full");
  await cluster.restart(third);
  await cluster.until("recovery_toofull", () => cluster.primary?.isRecoveryTooFull === true);
  await cluster.advance(5_000);
  const stored = () => Promise.all(names.map((name) => cluster.dataOn(third, name)));
  expect(await stored()).toEqual([undefined, undefined, undefined]);
  // Deletes are not blocked.
  await cluster.execute("a", [{ type: "remove" }]);
  expect(await cluster.dataOn(third, "a")).toBeUndefined();
  cluster.setFullness(third, "ok");
  await cluster.untilClean();
  expect(await stored()).toEqual([undefined, "two", "two"]);
  expect(cluster.acting).toEqual([first, second, third]);
});

test("a full OSD does not block recovery to another OSD", async () => {
  const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
  const [, second, third] = cluster.acting as ThreeOsds;
  for (const osd of [second, third]) cluster.stop(osd);
  await cluster.put("a", "two");
  cluster.setFullness(third, "full");
  for (const osd of [second, third]) await cluster.restart(osd);
  await cluster.until("recovery_toofull", () => cluster.primary?.isRecoveryTooFull === true);
  await cluster.advance(5_000);
  expect(await cluster.dataOn(second, "a")).toBe("two");
  expect(await cluster.dataOn(third, "a")).toBeUndefined();
  expect(cluster.isClean).toBe(false);
  cluster.setFullness(third, "ok");
  await cluster.untilClean();
  expect(await cluster.dataOn(third, "a")).toBe("two");
});

test.each([0, 2])(
  "a full OSD with missing objects can be drained (acting position %i)",
  async (position) => {
    const cluster = await PgCluster.start({ osds: 4 });
    const leaving = cluster.acting[position] as OsdId;
    await cluster.put("b", "one");
    cluster.stop(leaving);
    await cluster.put("a", "two");
    cluster.setFullness(leaving, "full");
    await cluster.restart(leaving);
    await cluster.until("recovery_toofull", () => cluster.primary?.isRecoveryTooFull === true);
    cluster.setWeight(leaving, 0);
    await cluster.untilClean();
    expect(cluster.acting).not.toContain(leaving);
    expect(await cluster.copiesOf("a")).toEqual(["two", "two", "two"]);
  },
);

describe("repair of an object that a write finds corrupt", () => {
  const append = [{ type: "append", length: 4 }] as const;

  /** Corrupts the object's metadata on the last replica, which has not noticed yet. */
  async function withCorruptReplica(data: string): Promise<PgCluster> {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    await cluster.put("a", data);
    await cluster.flushJournal(third);
    cluster.stop(third);
    await cluster.corruptMetadata(third, "a");
    await cluster.restart(third);
    await cluster.untilClean();
    return cluster;
  }

  test.each([5, 6, 7])(
    "includes writes that are planned during the repair (%i ms)",
    async (planningMs) => {
      const cluster = await withCorruptReplica("one,");
      const { store } = cluster.osd(cluster.acting[0] as OsdId);
      const getRange = store.getRange.bind(store);
      vi.spyOn(store, "getRange").mockImplementationOnce(async (...args) => {
        await cluster.sleep(planningMs);
        return getRange(...args);
      });
      const readOmap = { type: "getRange", from: new Uint8Array(0), limit: 1 } as const;
      const first = cluster.operate("a", append, { data: "two," });
      const second = cluster.operate("a", [readOmap, ...append], { data: "six," });
      await cluster.waitFor(Promise.all([first, second]));
      const third = cluster.pgOn(cluster.acting[2] as OsdId);
      expect(third?.local.missing.size).toBe(0);
      const data = "one,two,six,";
      expect(await cluster.copiesOf("a")).toEqual([data, data, data]);
    },
  );

  test("completes if the ack after the repair is lost", async () => {
    const cluster = await withCorruptReplica("one,");
    let [isPushed, isLost] = [false, false];
    cluster.shouldDrop = (message) => {
      isPushed ||= message.type === "push";
      const shouldDrop =
        isPushed && !isLost && message.type === "replicated" && !message.corrupt.length;
      isLost ||= shouldDrop;
      return shouldDrop;
    };
    await cluster.execute("a", append, { data: "two," });
    expect(isLost).toBe(true);
    expect(await cluster.copiesOf("a")).toEqual(Array(3).fill("one,two,"));
  });

  test("completes if large writes fill the window between two writes to the object", async () => {
    const cluster = await withCorruptReplica("one,");
    const large = "x".repeat(6 << 20);
    const writeFull = [{ type: "writeFull", length: large.length }] as const;
    const writes = [
      cluster.operate("a", append, { data: "two," }),
      ...["b", "c", "d", "e"].map((name) => cluster.operate(name, writeFull, { data: large })),
      cluster.operate("a", append, { data: "six," }),
    ];
    await cluster.waitFor(Promise.all(writes));
    expect(await cluster.copiesOf("a")).toEqual(Array(3).fill("one,two,six,"));
  });

  test("completes if the primary's copy is also corrupt", async () => {
    const data = "one,".repeat(150_000);
    const cluster = await withCorruptReplica(data);
    await cluster.corruptExtents(cluster.acting[0] as OsdId);
    await cluster.execute("a", append, { data: "two," });
    expect(await cluster.get("a")).toBe(`${data}two,`);
  });

  test("completes if the only good copy receives the write late", async () => {
    const data = "one,".repeat(50_000);
    const cluster = await withCorruptReplica(data);
    const [first, second] = cluster.acting as ThreeOsds;
    await cluster.corruptExtents(first);
    cluster.shouldDrop = ({ type }, _, to) => type === "replicate" && to === second;
    const response = cluster.operate("a", append, { data: "two," });
    await cluster.untilUnfound(1);
    cluster.shouldDrop = () => false;
    expect(await cluster.waitFor(response)).toMatchObject({ type: "operationResult" });
    expect(await cluster.copiesOf("a")).toEqual(Array(3).fill(`${data}two,`));
  });

  test("completes if the next write removes the object", async () => {
    const cluster = await withCorruptReplica("one,");
    const writes = [
      cluster.operate("a", append, { data: "two," }),
      cluster.operate("a", [{ type: "remove" }]),
    ];
    await cluster.waitFor(Promise.all(writes));
    await cluster.advance(1_000);
    expect(await cluster.copiesOf("a")).toEqual([undefined, undefined, undefined]);
  });

  test("does not lose writes if the object is removed and created again", async () => {
    const cluster = await withCorruptReplica("one,");
    const [, , third] = cluster.acting as ThreeOsds;
    const { meta } = assertDefined(cluster.disks.get(third), "a disk");
    const get = meta.get.bind(meta);
    vi.spyOn(meta, "get").mockImplementation(async (key) => {
      await cluster.sleep(2);
      return get(key);
    });
    // Keep the disk busy, so that the writes are committed in one batch.
    const { store } = cluster.osd(third);
    const entry = { type: "put", key: Buffer.from("x"), value: Buffer.from("x") } as const;
    for (let ms = 0; ms < 12; ms++) {
      cluster.scheduler.after(
        ms,
        () => void store.commit({ sequencer: "other", records: [entry] }),
      );
    }
    const writes = [
      cluster.operate("a", append, { data: "two," }),
      cluster.operate("a", [{ type: "remove" }]),
      cluster.operate("a", append, { data: "six," }),
    ];
    await cluster.waitFor(Promise.all(writes));
    await cluster.execute("a", append, { data: "ten," });
    expect(await cluster.copiesOf("a")).toEqual(Array(3).fill("six,ten,"));
  });

  test("turns a partial push into a full one, even across an interval change", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    const entry = { key: Buffer.from("k"), value: Buffer.from("v") };
    await cluster.put("a", "one,");
    await cluster.flushJournal(third);
    cluster.stop(third);
    await cluster.execute("a", [{ type: "setOmapValues", entries: [entry] }]);
    await cluster.corruptMetadata(third, "a");
    cluster.shouldDrop = (message) => message.type === "push" && !message.chunk.isPartial;
    await cluster.restart(third);
    await cluster.advance(1_000);
    cluster.markDown(third);
    await cluster.advance(50);
    cluster.shouldDrop = () => false;
    cluster.markUp(third);
    await cluster.untilClean();
    expect(await cluster.copiesOf("a")).toEqual(Array(3).fill("one,"));
  });

  test("completes after a crash loses the newest write to the object", async () => {
    const cluster = await withCorruptReplica("one,");
    await cluster.advance(50);
    const [first, second, third] = cluster.acting as ThreeOsds;
    const { meta, journal } = assertDefined(cluster.disks.get(third), "a disk");
    const get = meta.get.bind(meta);
    const reading = vi.spyOn(meta, "get").mockImplementation(async (key) => {
      await cluster.sleep(2);
      return get(key);
    });
    const batch = journal.batch.bind(journal);
    const writing = vi
      .spyOn(journal, "batch")
      .mockImplementationOnce(batch)
      .mockImplementation(() => new Promise(() => {}));
    cluster.shouldDrop = (message, _, to) =>
      message.type === "replicate" &&
      to === second &&
      message.writes.some(({ entry }) => entry.version.number === 3);
    const writes = [
      cluster.operate("a", append, { data: "two," }),
      cluster.operate("a", append, { data: "six," }),
    ];
    await cluster.advance(20);
    expect(writing.mock.calls.length).toBe(2);
    cluster.stopAtOnce([first, third]);
    for (const spy of [reading, writing]) spy.mockRestore();
    cluster.shouldDrop = () => false;
    await cluster.restart(third);
    await cluster.waitFor(Promise.all(writes));
    expect(await cluster.dataOn(second, "a")).toBe("one,two,six,");
    expect(await cluster.dataOn(third, "a")).toBe("one,two,six,");
  });

  test.each([0, 2])(
    "finishes before the ack when a write merges a corrupt extent (member %i)",
    async (member) => {
      const cluster = await PgCluster.start({ osds: 3 });
      const data = "one,".repeat(50_000);
      await cluster.put("a", data);
      await cluster.corruptExtents(cluster.acting[member] as OsdId);
      await cluster.execute("a", mergingWrite, { data: mergedData });
      const expected = mergedData + data.slice(mergedData.length);
      expect(await cluster.copiesOf("a")).toEqual(Array(3).fill(expected));
    },
  );

  test("finishes before the ack when only the corrupt replica merges", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, , third] = cluster.acting as ThreeOsds;
    const overwrite = (index: number) =>
      cluster.execute("a", [{ type: "write", offset: 4 * index, length: 4 }], { data: "two," });
    await cluster.put("a", "one,".repeat(50_000));
    for (let index = 0; index < MAX_OVERLAYS_PER_CHUNK; index++) await overwrite(index);
    // The repair leaves the primary with one extent, while the replicas keep their overlays.
    await cluster.corruptExtents(first);
    await cluster.get("a");
    await cluster.corruptExtents(third);
    await overwrite(MAX_OVERLAYS_PER_CHUNK);
    const count = MAX_OVERLAYS_PER_CHUNK + 1;
    const expected = "two,".repeat(count) + "one,".repeat(50_000 - count);
    expect(await cluster.copiesOf("a")).toEqual(Array(3).fill(expected));
  });

  test.each([1, 3])(
    "does not block other objects when every copy is corrupt (size %i)",
    async (size) => {
      const cluster = await PgCluster.start({ osds: 3, size, minSize: 1 });
      await cluster.put("a", "one,".repeat(50_000));
      for (const osd of cluster.acting) await cluster.corruptExtents(osd);
      const response = cluster.operate("a", mergingWrite, { data: mergedData });
      await cluster.advance(1_000);
      await cluster.put("b", "one");
      expect(await cluster.waitFor(response)).toMatchObject({ type: "failed", code: "UNFOUND" });
    },
  );
});

test("an unfound object is recovered from a stray that comes back", async () => {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1 });
  const [first, second] = cluster.acting as TwoOsds;
  cluster.stop(second);
  await cluster.put("a", "two");
  await cluster.restartWithoutRecovery([second]);
  cluster.stop(first);
  cluster.setWeight(first, 0);
  cluster.shouldDrop = () => false;
  await cluster.untilUnfound(1);
  expect(await cluster.get("a")).toBe("UNFOUND");
  const { from, until } = positionsOfPg(cluster.pg, 1);
  const primary = assertDefined(cluster.primary, "the primary");
  const { objects } = await cluster.waitFor(primary.list({ from, until }, 10));
  expect(objects.map(({ name }) => name)).toEqual(["a"]);
  await cluster.restart(first);
  await cluster.untilClean();
  expect(cluster.acting).not.toContain(first);
  expect(await cluster.get("a")).toBe("two");
});
