import { describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import type { OsdMessage } from "../../../osd/pg/message/peer-messages.ts";
import { APPEND, PgCluster, type ThreeOsds } from "./pg-cluster.ts";

/** Delivers the last request of the given type again, as a delayed duplicate. */
async function redeliver(cluster: PgCluster, type: OsdMessage["type"]): Promise<void> {
  const { calls } = vi.mocked(cluster.request).mock;
  const call = calls.findLast(([, , { message }]) => message.type === type);
  await cluster.waitFor(cluster.request(...assertDefined(call, "a request of that type")));
}

describe("a delayed duplicate", () => {
  test.each<readonly [ObjectStep["type"], ObjectStep, string | undefined]>([
    ["append", { type: "append", length: 1 }, "two!"],
    ["remove", { type: "remove" }, undefined],
  ])("of a push does not undo a later %s", async (_, step, expected) => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    cluster.stop(third);
    await cluster.put("a", "two");
    vi.spyOn(cluster, "request");
    await cluster.restart(third);
    await cluster.untilClean();
    const data = step.type === "append" ? "!" : "";
    await cluster.execute("a", [step], { data });
    await redeliver(cluster, "push");
    expect(await cluster.dataOn(third, "a")).toBe(expected);
  });

  test("of a batch does not undo a later write to one of its objects", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    cluster.stop(third);
    await cluster.putAll(["a", "b", "c", "d"], "one");
    vi.spyOn(cluster, "request");
    await cluster.restart(third);
    await cluster.untilClean();
    await cluster.put("c", "two");
    await redeliver(cluster, "pushBatch");
    expect(await cluster.dataOn(third, "c")).toBe("two");
  });

  test("of a backfill update does not remove an object that was created again", async () => {
    const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
    const [, , third] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    cluster.stop(third);
    await cluster.execute("a", [{ type: "remove" }]);
    await cluster.overflowLog();
    vi.spyOn(cluster, "request");
    // Keep pg_temp in place, so that the backfill interval continues.
    const requestPgTemp = cluster.requestPgTemp.bind(cluster);
    cluster.requestPgTemp = (pg, osds) => osds.length > 0 && requestPgTemp(pg, osds);
    await cluster.restart(third);
    const target = () => cluster.primary?.peers.find(({ osd }) => osd === third);
    await cluster.until("backfill to finish", () => target()?.isComplete === true);
    await cluster.put("a", "two");
    await redeliver(cluster, "backfillProgress");
    expect(await cluster.dataOn(third, "a")).toBe("two");
    expect(cluster.pgOn(third)?.local.info.lastBackfill).toBeUndefined();
  });
});

/** Concurrently sets one omap entry of object "a" per key. */
function setOmapValues(cluster: PgCluster, keys: string, client = "client.a"): Promise<unknown> {
  const writes = Array.from(keys, (key, index) => {
    const entries = [{ key: utf8(key), value: utf8(key) }];
    return cluster.operate("a", [{ type: "setOmapValues", entries }], {
      client,
      sequence: 100 + index,
    });
  });
  return Promise.all(writes);
}

async function omapKeysOn(cluster: PgCluster, osd: OsdId): Promise<string> {
  const { store } = cluster.osd(osd);
  const object = await cluster.waitFor(store.open(cluster.keyOf("a")));
  const records = await cluster.waitFor(store.getRange(object, { from: EMPTY_BYTES, limit: 99 }));
  object.close();
  return Buffer.concat(records.map(({ key }) => key)).toString();
}

describe("a replica", () => {
  test("receives concurrent omap writes in one message and commits them together", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, second] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    const batchSizes: number[] = [];
    cluster.shouldDrop = (message, _, to) => {
      if (message.type === "replicate" && to === second) batchSizes.push(message.writes.length);
      return false;
    };
    const commit = vi.spyOn(cluster.osd(second).store, "commit");
    await cluster.waitFor(setOmapValues(cluster, "abcde"));
    expect([batchSizes, commit.mock.calls.length]).toEqual([[5], 1]);
    cluster.stop(second);
    await cluster.restart(second);
    expect(await omapKeysOn(cluster, second)).toBe("abcde");
  });

  test("applies the new writes of a resent batch that overlaps its log", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, second] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    const received: number[][] = [];
    cluster.shouldDrop = (message, _, to) => {
      // A replica that has not yet synced the first batch reports the gap like this.
      if (message.type === "replicated" && message.hasGap)
        Object.assign(message, { appliedUpTo: 1, loggedUpTo: 1 });
      if (message.type === "replicated") return !message.hasGap;
      if (message.type !== "replicate" || to !== second) return false;
      const numbers = message.writes.map(({ entry }) => entry.version.number);
      if (numbers[0] === 2) received.push(numbers);
      return numbers[0] !== 2;
    };
    const first = setOmapValues(cluster, "ab");
    await cluster.advance(10);
    const later = setOmapValues(cluster, "cd", "client.b");
    await cluster.until("a resend", () => received.length === 2);
    await cluster.advance(10);
    expect(received).toEqual([
      [2, 3],
      [2, 3, 4, 5],
    ]);
    expect(await omapKeysOn(cluster, second)).toBe("abcd");
    cluster.shouldDrop = () => false;
    await cluster.waitFor(Promise.all([first, later]));
  });

  test.each([
    ["replicated", 1],
    ["replicate", 2],
  ])("after losing the last %s message, is sent the write %i times", async (lost, count) => {
    const cluster = await PgCluster.start({ osds: 3 });
    await cluster.put("a", "one");
    const [, second] = cluster.acting as ThreeOsds;
    const types: string[] = [];
    cluster.shouldDrop = ({ type }, from, to) => {
      if (from !== `osd.${second}` && to !== second) return false;
      const isLost = type === lost && !types.includes(lost);
      types.push(type);
      return isLost;
    };
    await cluster.waitFor(cluster.operate("a", APPEND, { data: "!" }));
    expect(await cluster.dataOn(second, "a")).toBe("one!");
    expect(types.filter((type) => type === "replicate")).toHaveLength(count);
  });

  test("applies every write in order despite lost messages", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    let count = 0;
    cluster.shouldDrop = ({ type }) =>
      (type === "replicate" || type === "replicated") && ++count % 3 === 0;
    const letters = "abcdefghijkl";
    const writes = Array.from(letters, (data, index) =>
      cluster.operate("a", APPEND, { data, sequence: index + 1 }),
    );
    await cluster.waitFor(Promise.all(writes));
    cluster.shouldDrop = () => false;
    for (const osd of cluster.acting) expect(await cluster.dataOn(osd, "a")).toBe(letters);
  });

  test("abandons activation when the interval ends, and activates in the next", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, second, third] = cluster.acting as ThreeOsds;
    cluster.stop(third);
    await cluster.put("a", "one");
    let isLogRequested = false;
    cluster.shouldDrop = ({ type }) => {
      isLogRequested ||= type === "log";
      return type === "log";
    };
    await cluster.restart(third);
    await cluster.until("a log request", () => isLogRequested);
    cluster.stop(second);
    cluster.shouldDrop = () => false;
    await cluster.restart(second);
    await cluster.untilClean();
    expect(await cluster.dataOn(third, "a")).toBe("one");
  });

  test("detects retried requests after being backfilled from scratch (O4)", async () => {
    const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
    const options = { data: "x", client: "client.b", sequence: 5 };
    const [first, second] = cluster.acting as ThreeOsds;
    // The client misses the response and retries after the PG has moved.
    await cluster.execute("a", APPEND, options);
    for (const osd of [first, second]) cluster.setWeight(osd, 0);
    await cluster.untilClean();
    expect(cluster.acting).not.toEqual(expect.arrayContaining([first]));
    expect((await cluster.execute("a", APPEND, options)).type).toBe("operationResult");
    expect(await cluster.get("a")).toBe("x");
  });
});
