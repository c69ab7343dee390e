import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, type OsdId, peerName } from "../../../cluster/base/ids.ts";
import { call } from "../../../cluster/client/class/class-method.ts";
import { counterClass } from "../class/fixtures/counter.ts";
import { PgCluster } from "../pg/pg-cluster.ts";

const CREATE = [{ type: "create", isExclusive: false }] as const;
const CLIENT = peerName("client.a");
const NOTHING = new Uint8Array(0);

describe("an operation", () => {
  test("gets a retarget response from a replica, or if it predates the interval", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, second] = cluster.acting as [OsdId, OsdId];
    cluster.stop(second);
    await cluster.restart(second);
    await cluster.untilClean();
    expect(await cluster.waitFor(cluster.sendOnce(second, "a", CREATE))).toMatchObject({
      type: "retarget",
      epoch: cluster.map.epoch,
    });
    const message = {
      type: "operate",
      pg: cluster.pg,
      epoch: epoch(1),
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    const response = await cluster.waitFor(
      cluster.request(CLIENT, first, { message, payload: NOTHING }, 1_000),
    );
    expect(response?.message.type).toBe("retarget");
  });

  test("from a newer epoch waits for that map", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as [OsdId];
    const { epoch: next } = cluster.map;
    const message = {
      type: "operate",
      pg: cluster.pg,
      epoch: epoch(next + 1),
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    let isSettled = false;
    const response = cluster.request(CLIENT, first, { message, payload: NOTHING }, 5_000);
    void response.then(() => {
      isSettled = true;
    });
    await cluster.advance(500);
    expect(isSettled).toBe(false);
    cluster.publish((map) => ({ ...map, flags: new Set(["noout"]) }));
    expect((await cluster.waitFor(response))?.message.type).toBe("operated");
  });

  test("counts the input and output of class methods in the statistics", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const { activity } = assertDefined(cluster.osds.get(cluster.acting[0] as OsdId), "the primary");
    const add = call(counterClass.add, { changes: [{ name: "n", by: 7 }] });
    const get = call(counterClass.get, { names: ["n"] });
    await cluster.waitFor(cluster.operate("a", [add]));
    const read = await cluster.waitFor(cluster.operate("a", [get]));
    const [output] = read.type === "operated" ? read.results : [];
    expect(activity.counts).toMatchObject({
      writtenBytes: add.input.byteLength,
      readBytes: output?.type === "output" ? output.output.byteLength : 0,
    });
  });

  test("fails if it names the wrong PG or its client is blocklisted", async () => {
    const cluster = await PgCluster.start({ osds: 3, pgNum: 8 });
    const pg = cluster.pgOf("a");
    const wrong = { ...pg, seed: (pg.seed + 1) % 8 };
    await cluster.advance(10);
    const [first] = [...cluster.osds.keys()] as [OsdId];
    const message = {
      type: "operate",
      pg: wrong,
      epoch: cluster.map.epoch,
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    const response = await cluster.waitFor(
      cluster.request(CLIENT, first, { message, payload: NOTHING }, 1_000),
    );
    expect(response?.message).toMatchObject({ type: "failed", code: "INVALID" });
    cluster.publish((map) => ({ ...map, blocklist: new Map([[CLIENT, 1]]) }));
    await cluster.advance(10);
    expect(await cluster.waitFor(cluster.operate("a", CREATE))).toMatchObject({
      type: "failed",
      code: "BLOCKED",
    });
  });

  test("that waits for an inactive PG ends when its request is aborted", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, second, third] = cluster.acting as [OsdId, OsdId, OsdId];
    cluster.stop(second);
    cluster.stop(third);
    await cluster.until("a peered PG", () => cluster.primary?.phase === "peered");
    const pg = cluster.pg;
    const message = {
      type: "operate",
      pg,
      epoch: cluster.map.epoch,
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    const controller = new AbortController();
    const context = { signal: controller.signal, deadlineMs: Number.POSITIVE_INFINITY };
    let isSettled = false;
    const { dispatcher } = cluster.osds.get(first) ?? {};
    void dispatcher
      ?.handleRequest({ from: CLIENT, message, payload: NOTHING }, context)
      .then(() => {
        isSettled = true;
      });
    await cluster.advance(5_000);
    expect(isSettled).toBe(false);
    controller.abort();
    await cluster.advance(10);
    expect(isSettled).toBe(true);
  });
});

test("an operation that is aborted while it waits for a map never executes", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [first] = cluster.acting as [OsdId];
  const message = {
    type: "operate",
    pg: cluster.pg,
    epoch: epoch(cluster.map.epoch + 1),
    object: "a",
    number: 1,
    unanswered: 1,
    steps: CREATE,
  } as const;
  const controller = new AbortController();
  const context = { signal: controller.signal, deadlineMs: Number.POSITIVE_INFINITY };
  const { dispatcher } = assertDefined(cluster.osds.get(first), "a running OSD");
  const response = dispatcher.handleRequest({ from: CLIENT, message, payload: NOTHING }, context);
  await cluster.advance(1_000);
  controller.abort();
  await expect(cluster.waitFor(response)).rejects.toMatchObject({ code: "CANCELLED" });
  cluster.publish((map) => ({ ...map, flags: new Set(["noout"]) }));
  expect(await cluster.get("a")).toBe("NOT_FOUND");
});

test("a restarted OSD grants no lease until the map shows it up (C5)", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [first, second] = cluster.acting as [OsdId, OsdId];
  const { peers } = assertDefined(cluster.osds.get(first), "a running OSD");
  const lease = async () => {
    await cluster.advance(10);
    const { sender } = peers;
    const request = { message: { type: "lease", sender } as const, payload: NOTHING };
    const response = cluster.request(peerName(`osd.${first}`), second, request, 1_000);
    return (await cluster.waitFor(response))?.message.type;
  };
  expect(await lease()).toBe("leased");
  const before = cluster.map.osds.get(second)?.nonce ?? 0;
  cluster.stop(second);
  await cluster.restart(second);
  cluster.markUp(second, { nonce: before });
  expect(await lease()).toBe("staleInterval");
  cluster.markUp(second);
  expect(await lease()).toBe("leased");
});

test("an OSD without the PG responds to info requests from OSDs only", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  const other = [...cluster.osds.keys()].find((osd) => !cluster.acting.includes(osd)) as OsdId;
  const [first] = cluster.acting as [OsdId];
  const sender = cluster.osds.get(first)?.peers.sender ?? { nonce: 0, epoch: epoch(0) };
  const header = { sender, pg: cluster.pg, since: epoch(1) };
  const requestInfo = async (from: string) => {
    const message = { type: "queryInfo", ...header } as const;
    return (
      await cluster.waitFor(
        cluster.request(peerName(from), other, { message, payload: NOTHING }, 1_000),
      )
    )?.message;
  };
  expect(await requestInfo(`osd.${first}`)).toEqual({
    type: "info",
    info: undefined,
    leaseLeftMs: 0,
  });
  expect(await requestInfo("client.a")).toMatchObject({ type: "staleInterval" });
});
