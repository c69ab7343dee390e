import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { type OsdId, osdId, peerName } from "../../../../cluster/base/ids.ts";
import { withLostPgs } from "../../../../cluster/map/lost-pgs.ts";
import type { PgCommand } from "../../../../cluster/message/osd-op.ts";
import { WEIGHT_ONE } from "../../../../crush/map/weight.ts";
import { IntervalEnded } from "../../../../osd/pg/backend/interval.ts";
import { MAX_OVERLAYS_PER_CHUNK } from "../../../../osd/store/object-data.ts";
import { APPEND, PgCluster, type ThreeOsds, type TwoOsds } from "../pg-cluster.ts";

/** Longer than the time for which operations wait for an unfound object. */
const PAST_GRACE_MS = 16_000;
/** Request ID of the lost write. */
const LOST_WRITE = { client: "client.b", sequence: 5 };

/** Sets up a PG in which only a stopped OSD has the latest version of `a`. */
async function withUnfound(oldData = "one") {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1 });
  const [first, second] = cluster.acting as TwoOsds;
  await cluster.put("a", oldData);
  cluster.stop(second);
  await cluster.put("a", "two", LOST_WRITE);
  await cluster.put("new", "two");
  await cluster.restartWithoutRecovery([second]);
  cluster.stop(first);
  cluster.setWeight(first, 0);
  cluster.shouldDrop = () => false;
  await cluster.untilUnfound(2);
  return { cluster, failed: first, survivor: second };
}

test("operations on an unfound object wait for a restarting OSD instead of failing", async () => {
  const { cluster, failed } = await withUnfound();

  const written = cluster.operate("a", APPEND, { data: "!" });
  await cluster.advance(PAST_GRACE_MS / 2);
  await cluster.restart(failed);
  expect(await cluster.waitFor(written)).toMatchObject({ type: "operationResult" });
  expect(await cluster.get("a")).toBe("two!");
});

test("a client whose map predates a loss never sees the reverted object", async () => {
  const { cluster } = await withUnfound();
  const { pg, map: old } = cluster;
  const stat = async ({ epoch }: typeof old) => {
    const header = { pg, epoch, object: "a", sequence: 1, oldestInFlight: 1 };
    const message = { type: "operate", ...header, steps: [{ type: "stat" }] } as const;
    const [client, primary] = [peerName("client.c"), cluster.acting[0] as OsdId];
    const response = cluster.request(client, primary, { message, payload: EMPTY_BYTES }, 60_000);
    return (await response)?.message.type;
  };
  cluster.publish((map) => withLostPgs(map, [pg]));
  await cluster.advance(10);
  await cluster.runCommand("revert-unfound");
  expect(await cluster.waitFor(stat(old))).toBe("retarget");
  expect(await cluster.waitFor(stat(cluster.map))).toBe("operationResult");
});

test.each<readonly [PgCommand, string]>([
  ["revert-unfound", "one"],
  ["delete-unfound", "NOT_FOUND"],
])("%s is permanent, even if the lost OSD returns", async (command, expected) => {
  const { cluster, failed } = await withUnfound();
  expect(await cluster.get("a")).toBe("UNFOUND");
  await cluster.runCommand(command);
  expect([await cluster.get("a"), await cluster.get("new")]).toEqual([expected, "NOT_FOUND"]);
  await cluster.untilClean();
  await cluster.restart(failed);
  cluster.setWeight(failed, WEIGHT_ONE);
  await cluster.advance(100);
  await cluster.untilClean();
  expect([await cluster.get("a"), await cluster.get("new")]).toEqual([expected, "NOT_FOUND"]);
});

test("revert deletes the object if its older version is corrupt", async () => {
  // Large enough to be stored in an extent.
  const { cluster, survivor } = await withUnfound("one".repeat(10_000));
  await cluster.corruptExtents(survivor);
  await cluster.runCommand("revert-unfound");
  expect(await cluster.get("a")).toBe("NOT_FOUND");
  await cluster.untilClean();
});

test("delete-unfound keeps an object that has been found, but does not fit", async () => {
  const { cluster, failed, survivor } = await withUnfound();
  cluster.remap([survivor, failed]);
  await cluster.osd(survivor).setFreeBytes(-1);
  await cluster.restart(failed);
  await cluster.advance(3_000);
  await cluster.runCommand("delete-unfound");
  await cluster.osd(survivor).setFreeBytes(1e6);
  expect(await cluster.get("a")).toBe("two");
});

test("an object that has been found is readable, although a replica has no room for it", async () => {
  const cluster = await PgCluster.start({ osds: 4, minSize: 1, upmap: [0, 1, 2].map(osdId) });
  const [first, ...others] = cluster.acting as ThreeOsds;
  cluster.stopAtOnce(others);
  await cluster.put("a", "data");
  await cluster.restartWithoutRecovery(others);
  cluster.stop(first);
  cluster.remap(others);
  cluster.shouldDrop = () => false;
  await cluster.untilUnfound(1);
  const [primary, full] = others;
  await cluster.osd(full).setFreeBytes(-1);
  await cluster.restart(first);
  await cluster.advance(10_000);
  expect([await cluster.dataOn(primary, "a"), cluster.primary?.unfound]).toEqual(["data", []]);
  expect(await cluster.get("a")).toBe("data");
});

test.each([false, true])(
  "revert pulls the older version from a replica if the primary's is corrupt (full at first: %s)",
  async (isFull) => {
    const cluster = await PgCluster.start({ osds: 3, size: 3, minSize: 1 });
    const [first, ...others] = cluster.acting;
    const one = "one".repeat(10_000);
    await cluster.put("a", one);
    for (const osd of others) cluster.stop(osd);
    await cluster.put("a", "two", LOST_WRITE);
    await cluster.restartWithoutRecovery(others);
    cluster.stop(first as OsdId);
    cluster.shouldDrop = () => false;
    await cluster.untilUnfound(1);
    await cluster.corruptExtents(cluster.acting[0] as OsdId);
    const primary = cluster.osd(cluster.acting[0] as OsdId);
    if (isFull) {
      await primary.setFreeBytes(-1);
      const { pg, map, acting } = cluster;
      const command = "revert-unfound";
      const message = { type: "pgCommand", pg, epoch: map.epoch, command } as const;
      const request = { message, payload: EMPTY_BYTES };
      const pending = cluster.request(peerName("client.a"), acting[0] as OsdId, request, 60_000);
      const response = await cluster.waitFor(pending);
      expect(response?.message).toMatchObject({ type: "failed", code: "FULL" });
      expect(cluster.primary?.unfound).toEqual(["a"]);
      await primary.setFreeBytes(1e6);
    }
    await cluster.runCommand("revert-unfound");
    expect(await cluster.get("a")).toBe(one);
  },
);

test("delete-unfound has no effect if its interval ends first", async () => {
  const { cluster, failed, survivor } = await withUnfound();
  const { store, pgs } = cluster.osd(survivor);
  const open = store.open.bind(store);
  store.open = async (key) => {
    await cluster.sleep(10);
    return open(key);
  };
  const running = assertDefined(cluster.primary, "the primary").runCommand("delete-unfound");
  await cluster.advance(5);
  cluster.stop([...cluster.osds.keys()].find((osd) => osd !== survivor) as OsdId);
  await expect(cluster.waitFor(running)).rejects.toBeInstanceOf(IntervalEnded);
  await cluster.advance(100);
  expect(pgs.get(cluster.pg)?.local.log.latestVersionOf("a")).toBeDefined();
  await cluster.restart(failed);
  cluster.setWeight(failed, WEIGHT_ONE);
  expect(await cluster.get("a")).toBe("two");
});

test.each<PgCommand>(["revert-unfound", "delete-unfound"])(
  "%s is rolled back if it was never replicated",
  async (command) => {
    const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
    const [first, second, third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    for (const osd of [second, third]) cluster.stop(osd);
    await cluster.put("a", "two", LOST_WRITE);
    await cluster.restartWithoutRecovery([second, third]);
    cluster.stop(first);
    await cluster.untilUnfound(1);
    const [oldPrimary, other] = cluster.acting as TwoOsds;
    cluster.shouldDrop = ({ type }) => type === "replicate";
    const running = assertDefined(cluster.primary, "the primary").runCommand(command);
    running.catch(() => {});
    await cluster.advance(100);
    cluster.stop(oldPrimary);
    cluster.shouldDrop = () => false;
    await cluster.put("b", "one");
    expect(cluster.acting).toEqual([other]);
    await cluster.restart(oldPrimary);
    await cluster.until("an acting set of two", () => cluster.primary?.peers.length === 1);
    await cluster.advance(100);
    expect(await cluster.get("a")).toBe("UNFOUND");
    await cluster.restart(first);
    await cluster.untilClean();
    expect(await cluster.get("a")).toBe("two");
  },
);

test("a retry of the write whose data is unfound gets neither a success nor a failure", async () => {
  const { cluster, survivor } = await withUnfound();
  const two = [{ type: "writeFull", length: 3 }] as const;
  await cluster.advance(PAST_GRACE_MS);
  const again = cluster.sendOnce(survivor, "a", two, { ...LOST_WRITE, data: "two" });
  expect(await cluster.waitFor(again)).toMatchObject({ type: "retarget" });
  const other = cluster.sendOnce(survivor, "a", two, {
    client: "client.c",
    sequence: 1,
    data: "two",
  });
  expect(await cluster.waitFor(other)).toMatchObject({ type: "failed", code: "UNFOUND" });
});

describe("a write that finds every copy corrupt after it is logged", () => {
  const OVERWRITE = [{ type: "write", offset: 0, length: 4 }] as const;

  /** The next overwrite of `a` is an overlay on the primary, but a merge on the replicas. */
  async function withCorruptCopies() {
    const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
    const [primary] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one,".repeat(50_000));
    for (let index = 1; index <= MAX_OVERLAYS_PER_CHUNK; index++) {
      await cluster.execute("a", [{ ...OVERWRITE[0], offset: 4 * index }], { data: "two," });
    }
    // The deep scrub that follows a repair would cache the extents.
    cluster.publish((map) => ({ ...map, flags: new Set(["noscrub"]) }));
    // The repair leaves the primary with one extent, while the replicas keep their overlays.
    await cluster.corruptExtents(primary);
    await cluster.get("a");
    await cluster.advance(PAST_GRACE_MS);
    for (const osd of cluster.acting) await cluster.corruptExtents(osd);
    const sendWrite = () =>
      cluster.sendOnce(primary, "a", OVERWRITE, { ...LOST_WRITE, data: "six," });
    return { cluster, primary, sendWrite };
  }

  test("does not block other objects", async () => {
    const { cluster, sendWrite } = await withCorruptCopies();
    void sendWrite();
    await cluster.advance(10);
    await cluster.put("b", "one");
    expect(cluster.primary?.unfound).toEqual(["a"]);
    expect(await cluster.get("a")).toBe("UNFOUND");
  });

  test("is not revealed by its response, a retry or a read (O8)", async () => {
    const { cluster, primary, sendWrite } = await withCorruptCopies();
    const sendRead = () => cluster.sendOnce(primary, "a", [{ type: "stat" }]);
    const responses = await cluster.waitFor(Promise.all([sendWrite(), sendRead(), sendWrite()]));
    responses.push(await cluster.waitFor(sendWrite()));
    expect(responses.map((response) => response?.type)).toEqual(Array(4).fill("retarget"));
  });

  test("is no longer reported by the replicas once it is trimmed from the log", async () => {
    const { cluster, sendWrite } = await withCorruptCopies();
    await cluster.waitFor(sendWrite());
    await cluster.overflowLog();
    const counts: number[] = [];
    cluster.shouldDrop = (message) => {
      if (message.type === "replicated") counts.push(message.corrupt.length);
      return false;
    };
    await cluster.put("b", "one");
    expect(counts).toEqual([0, 0]);
  });

  test.each<PgCommand>(["revert-unfound", "delete-unfound"])(
    "is discarded by %s and never acknowledged (O8)",
    async (command) => {
      const { cluster, sendWrite } = await withCorruptCopies();
      await cluster.waitFor(sendWrite());
      await cluster.runCommand(command);
      await cluster.untilClean();
      expect(await cluster.get("a")).toBe("NOT_FOUND");
      expect(await cluster.waitFor(sendWrite())).toMatchObject({ type: "retarget" });
      await cluster.put("a", "new");
      expect(await cluster.copiesOf("a")).toEqual(["new", "new", "new"]);
    },
  );
});

test("a retry of a reverted write is not acknowledged, even after log trimming (O8)", async () => {
  const { cluster, survivor } = await withUnfound();
  const write = [{ type: "writeFull", length: 3 }] as const;
  const send = (request = LOST_WRITE) =>
    cluster.waitFor(cluster.sendOnce(survivor, "a", write, { ...request, data: "two" }));
  await cluster.runCommand("revert-unfound");
  await cluster.untilClean();
  expect(await send()).toMatchObject({ type: "retarget" });
  await cluster.overflowLog();
  expect(await send()).toMatchObject({ type: "retarget" });
  expect(await cluster.get("a")).toBe("one");
  // Retries of later writes are unaffected.
  const later = { client: "client.c", sequence: 1 };
  const response = await send(later);
  expect([response?.type, await send(later)]).toEqual(["operationResult", response]);
});
