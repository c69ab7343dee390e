import { describe, expect, test, vi } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { call } from "../../../client/class/class-method.ts";
import { ALLOW_WHEN_FULL, spaceClass } from "../../../client/class/space.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { encodeMark, MARK_XATTRS } from "../../../cluster/message/object-mark.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { removalChange } from "../../../osd/pg/backend/pg-writer.ts";
import { positionsOfPg } from "../../../osd/store/position.ts";
import {
  AUTHORIZED,
  BUCKET,
  CURRENT,
  HEADER,
  inline,
  NO_DETAILS,
  summaryOf,
} from "../class/bucket-index/index-fixture.ts";
import { APPEND, PgCluster, primaryPg, READ, type ThreeOsds } from "./pg-cluster.ts";

const CREATE_EXCLUSIVE = [{ type: "create", isExclusive: true }] as const;

function tryCreate(key: string): ObjectStep {
  const content = { summary: summaryOf("e", 1), details: NO_DETAILS, data: inline("1") };
  const condition = { ifNoneMatch: { etags: undefined } };
  const input = { ...AUTHORIZED, ...content, bucket: BUCKET, key, condition };
  return { ...call(indexClass.put, input), type: "tryCall" };
}

test("operations on one object execute in order, and each sees the previous ones", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const startMs = cluster.scheduler.nowMs;
  const letters = "abcdefghij";
  const all = Array.from(letters, (data, index) =>
    cluster.operate("a", APPEND, { data, sequence: index + 1 }),
  );
  const read = cluster.operate("a", READ);
  await cluster.waitFor(Promise.all(all));
  expect((await cluster.waitFor(read)).text).toBe(letters);
  // The writes are pipelined. In sequence they would take ten times as long.
  expect(cluster.scheduler.nowMs - startMs).toBeLessThan(20);
});

describe("a retried request gets its original response and does not execute twice (O4)", () => {
  const options = { data: "x", client: "client.b", sequence: 5 };

  test("while the first attempt is in flight, and afterwards", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const both = [cluster.operate("a", APPEND, options), cluster.operate("a", APPEND, options)];
    const [first, second] = await cluster.waitFor(Promise.all(both));
    expect(second).toEqual(first);
    expect(await cluster.execute("a", APPEND, options)).toEqual(first);
    expect(await cluster.get("a")).toBe("x");
  });

  test("after the primary fails over", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    await cluster.execute("a", APPEND, options);
    cluster.stop((cluster.acting as ThreeOsds)[0]);
    await cluster.execute("a", APPEND, options);
    expect(await cluster.get("a")).toBe("x");
  });

  test("with the result of every call of a batch, after the primary fails over", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    await cluster.execute("index", [call(indexClass.create, { header: HEADER })]);
    const batch = [..."aab"].map(tryCreate);
    const first = await cluster.execute("index", batch, { ...options, data: "" });
    const results = ["output", "refused", "output"].map((type) => ({ type }));
    expect(first).toMatchObject({ results });
    cluster.stop((cluster.acting as ThreeOsds)[0]);
    const retry = await cluster.execute("index", batch, { ...options, data: "" });
    expect(retry).toEqual(first);
  });
});

test("a batch whose calls are all refused is not logged", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const { head } = primaryPg(cluster).local.log;
  expect(await cluster.execute("index", [..."ab"].map(tryCreate))).toMatchObject({
    results: [{ type: "refused" }, { type: "refused" }],
  });
  expect(primaryPg(cluster).local.log.head).toEqual(head);
});

describe("the primary withholds", () => {
  test("an error that depends on an uncommitted write (O3)", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as ThreeOsds;
    cluster.shouldDrop = ({ type }) => type === "replicate";
    void cluster.sendOnce(first, "a", CREATE_EXCLUSIVE, { sequence: 1 });
    const second = cluster.sendOnce(first, "a", CREATE_EXCLUSIVE, {
      sequence: 2,
      client: "client.b",
    });
    await cluster.advance(100);
    cluster.stop(first);
    cluster.shouldDrop = () => false;
    expect(await cluster.waitFor(second)).toBeUndefined();
    // The write was lost, so the exclusive create succeeds.
    expect((await cluster.execute("a", CREATE_EXCLUSIVE)).type).toBe("operationResult");
  });

  test("read results without a lease (O2)", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    await cluster.put("a", "one");
    const [first] = cluster.acting as ThreeOsds;
    await cluster.advance(200);
    cluster.shouldDrop = ({ type }) => type === "lease";
    await cluster.advance(1_000);
    expect((await cluster.waitFor(cluster.sendOnce(first, "a", READ)))?.text).toBe("one");
    await cluster.advance(1_500);
    expect(await cluster.waitFor(cluster.sendOnce(first, "a", READ))).toBeUndefined();
    cluster.shouldDrop = () => false;
    expect(await cluster.get("a")).toBe("one");
  });
});

test("a write that waits for a scrub applies to the repaired object", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "one,");
  const [first] = cluster.acting as ThreeOsds;
  const { store } = cluster.osd(first);
  const object = await cluster.waitFor(store.open(cluster.keyOf("a")));
  const lost = { object, change: removalChange(VERSION_ZERO), payload: EMPTY_BYTES };
  await cluster.waitFor(store.commit({ sequencer: "simulated data loss", changes: [lost] }));
  object.close();
  let isComparing = false;
  cluster.shouldDrop = ({ type }) => {
    isComparing ||= type === "scrub";
    return false;
  };
  await cluster.runCommand("scrub");
  await cluster.until("a scrub", () => isComparing);
  await cluster.execute("a", [{ type: "append", length: 4 }], { data: "two," });
  expect(await cluster.copiesOf("a")).toEqual(Array(3).fill("one,two,"));
});

test("a full OSD accepts only writes that free space", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "one");
  const [, second] = cluster.acting as ThreeOsds;
  cluster.setFullness(second, "full");
  await cluster.advance(10);
  const refused = await cluster.execute("a", APPEND, { data: "x" });
  expect(refused).toMatchObject({ type: "failed", code: "FULL" });
  expect((await cluster.execute("a", [{ type: "remove" }])).type).toBe("operationResult");
});

test("a full OSD refuses a partial overwrite, unless the operation allows it", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "three");
  cluster.setFullness((cluster.acting as ThreeOsds)[1], "full");
  await cluster.advance(10);
  const execute = (data: string, ...steps: ObjectStep[]) => cluster.execute("a", steps, { data });
  const overwrite = { type: "write", offset: 1, length: 1 } as const;
  const setOmapValue = {
    type: "setOmapValues",
    entries: [{ key: Uint8Array.of(1), value: EMPTY_BYTES }],
  } as const;
  expect(await execute("x", overwrite)).toMatchObject({ code: "FULL" });
  expect(await execute("", setOmapValue)).toMatchObject({ code: "FULL" });
  const accepted = { type: "operationResult" };
  expect(await execute("", setOmapValue, ALLOW_WHEN_FULL)).toMatchObject(accepted);
  expect(await execute("", { type: "zero", offset: 3, length: 2 })).toMatchObject(accepted);
  expect(await execute("one", { type: "writeFull", length: 3 })).toMatchObject(accepted);
  expect(await execute("w", overwrite, ALLOW_WHEN_FULL)).toMatchObject(accepted);
  expect(await cluster.get("a")).toBe("owe");
});

test("an erasure-coded create that frees space is accepted up to the failsafe limit", async () => {
  const cluster = await PgCluster.start({ osds: 4, erasure: { k: 2, m: 2 } });
  const [primary, member] = cluster.acting as ThreeOsds;
  const create = (name: string, ...steps: ObjectStep[]) =>
    cluster.execute(name, [{ type: "writeFull", length: 3 }, ...steps], { data: "one" });
  cluster.setFullness(member, "full");
  await cluster.advance(10);
  expect(await create("a")).toMatchObject({ code: "FULL" });
  expect(await create("a", ALLOW_WHEN_FULL)).toMatchObject({ type: "operationResult" });
  expect(await create("b", call(spaceClass.readTime, {}))).toMatchObject({ code: "INVALID" });
  cluster.osd(primary).failsafeFullOsds.add(member);
  expect(await create("b", ALLOW_WHEN_FULL)).toMatchObject({ code: "FULL" });
});

test("a full OSD accepts bucket index removals although they write omap entries", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const target = { ...AUTHORIZED, bucket: BUCKET, key: "a" };
  const operate = (step: ObjectStep) => cluster.execute("index", [step]);
  const put = { ...target, summary: summaryOf("e", 1), details: NO_DETAILS, data: inline("1") };
  await operate(call(indexClass.create, { header: HEADER }));
  expect((await operate(call(indexClass.put, put))).type).toBe("operationResult");
  cluster.setFullness((cluster.acting as ThreeOsds)[0], "full");
  await cluster.advance(10);
  expect(await operate(call(indexClass.put, put))).toMatchObject({ code: "FULL" });
  const remove = { ...target, selector: CURRENT, condition: undefined, owner: "alice" };
  expect((await operate(call(indexClass.remove, remove))).type).toBe("operationResult");
});

test("a listing does not wait for missing objects beyond its page", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  for (const name of ["a", "b", "c"]) await cluster.put(name, "one");
  const range = { from: new Uint8Array(0), until: undefined };
  const list = (limit: number) =>
    cluster.waitFor(assertDefined(cluster.primary, "the primary").list(range, limit));
  const { objects } = await list(3);
  const [first] = cluster.acting as ThreeOsds;
  cluster.stop(first);
  for (const { name } of objects) await cluster.put(name, "four");
  cluster.shouldDrop = (message) => message.type === "pull" && message.object === objects[2]?.name;
  await cluster.restart(first);
  const isBack = () => cluster.acting[0] === first && cluster.primary?.phase === "active";
  await cluster.until("the original primary", isBack);
  const page = await list(2);
  expect(page.objects).toEqual(objects.slice(0, 2).map(({ name }) => ({ name, size: 4 })));
  expect(page.cursor).toBeDefined();
});

test("a listing includes objects that the primary is missing", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [first] = cluster.acting as ThreeOsds;
  cluster.stop(first);
  for (const name of ["a", "b", "c"]) await cluster.put(name, "one");
  await cluster.restart(first);
  const isBack = () => cluster.acting[0] === first && cluster.primary?.phase === "active";
  await cluster.until("the original primary", isBack);
  const { primary } = primaryPg(cluster);
  const range = { from: EMPTY_BYTES, until: undefined };
  const page = await cluster.waitFor(primary.list(range, 2));
  const rest = await cluster.waitFor(
    primary.list({ ...range, from: page.cursor as Uint8Array }, 2),
  );
  const names = [...page.objects, ...rest.objects].map(({ name }) => name);
  expect(names.sort()).toEqual(["a", "b", "c"]);
  expect(rest.cursor).toBeUndefined();
});

test("a listing by mark finds an object before and after the primary recovers it", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  for (const name of ["a", "b"]) await cluster.put(name, "one");
  const [first] = cluster.acting as ThreeOsds;
  cluster.stop(first);
  const attributes = new Map([[MARK_XATTRS.deletes, encodeMark(5)]]);
  await cluster.execute("a", [{ type: "setAttributes", attributes }]);
  cluster.shouldDrop = (message) => message.type === "pull";
  await cluster.restart(first);
  const isBack = () => cluster.acting[0] === first && cluster.primary?.phase === "active";
  await cluster.until("the original primary", isBack);
  const range = { from: EMPTY_BYTES, until: undefined };
  const list = () => cluster.waitFor(primaryPg(cluster).primary.list(range, 9, "deletes"));
  expect((await list()).objects).toMatchObject([{ name: "a", markMs: 0 }]);
  cluster.shouldDrop = () => false;
  await cluster.untilClean();
  expect((await list()).objects).toMatchObject([{ name: "a", markMs: 5 }]);
});

test("a write fails if its client is blocklisted while it waits", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [, , third] = cluster.acting as ThreeOsds;
  await cluster.put("a", "one");
  cluster.stop(third);
  await cluster.put("a", "two");
  await cluster.restartWithoutRecovery([third]);
  const write = [{ type: "writeFull", length: 3 }] as const;
  const waiting = cluster.operate("a", write, { client: "client.b", data: "bad" });
  await cluster.advance(50);
  cluster.publish((map) => ({
    ...map,
    blocklist: new Map([[peerName("client.b"), Number.MAX_SAFE_INTEGER]]),
  }));
  await cluster.advance(50);
  cluster.shouldDrop = () => false;
  expect(await cluster.waitFor(waiting)).toMatchObject({ type: "failed", code: "BLOCKED" });
  expect(await cluster.get("a")).toBe("two");
});

test("a listing omits a deleted object that a scrub marks for repair meanwhile", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "one");
  const osd = cluster.acting[0] as OsdId;
  const { store } = cluster.osd(osd);
  const list = store.list.bind(store);
  const listAndMark: typeof list = (range) =>
    list(range).finally(() => {
      cluster.pgOn(osd)?.local.markMissing({ object: "gone", hash: 1 }, VERSION_ZERO);
    });
  vi.spyOn(store, "list").mockImplementationOnce(listAndMark).mockImplementationOnce(listAndMark);
  const listing = cluster.primary?.list(positionsOfPg(cluster.pg, 1), 10);
  expect(await cluster.waitFor(Promise.resolve(listing))).toMatchObject({
    objects: [{ name: "a" }],
  });
});
