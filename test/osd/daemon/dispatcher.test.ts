import { describe, expect, test, vi } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { call } from "../../../client/class/class-method.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, fenceableName, type OsdId, peerName } from "../../../cluster/base/ids.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { HEADER } from "../class/bucket-index/index-fixture.ts";
import { APPEND, CREATE, PgCluster, type ThreeOsds, type TwoOsds } from "../pg/pg-cluster.ts";

const CLIENT = peerName("client.a");

/** Builds a request that creates object "a". */
function createRequest(pg: PgId, clientEpoch: number) {
  const header = { pg, epoch: epoch(clientEpoch), object: "a", sequence: 1, oldestInFlight: 1 };
  const message = { type: "operate", ...header, steps: CREATE } as const;
  return { from: CLIENT, message, payload: EMPTY_BYTES };
}

async function waitForPg(cluster: PgCluster, osd: OsdId) {
  const message = { type: "waitForPg", pg: cluster.pg, epoch: cluster.map.epoch } as const;
  const response = cluster.request(CLIENT, osd, { message, payload: EMPTY_BYTES }, 5_000);
  return (await cluster.waitFor(response))?.message;
}

describe("an operation", () => {
  test("gets a retarget response from a replica, or if it predates the interval", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, second] = cluster.acting as TwoOsds;
    cluster.stop(second);
    await cluster.restart(second);
    await cluster.untilClean();
    expect(await cluster.waitFor(cluster.sendOnce(second, "a", CREATE))).toMatchObject({
      type: "retarget",
      epoch: cluster.map.epoch,
    });
    const request = createRequest(cluster.pg, 1);
    const response = await cluster.waitFor(cluster.request(CLIENT, first, request, 1_000));
    expect(response?.message.type).toBe("retarget");
  });

  test("gets a backoff while its PG peers, and waitForPg reports the activation", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, , third] = cluster.acting as ThreeOsds;
    const previous = cluster.primary;
    cluster.stop(third);
    await cluster.until("a new interval", () => ![previous, undefined].includes(cluster.primary));
    const context = { signal: new AbortController().signal, deadlineMs: Number.POSITIVE_INFINITY };
    const request = createRequest(cluster.pg, cluster.map.epoch);
    const { message } = await cluster.osd(first).handleRequest(request, context);
    expect(message).toEqual({ type: "backoff", isUnavailable: false });
    expect(await waitForPg(cluster, first)).toEqual({ type: "pgActive" });
    expect(await cluster.get("a")).toBe("NOT_FOUND");
  });

  test("from a newer epoch waits for that map", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as [OsdId];

    const request = createRequest(cluster.pg, cluster.map.epoch + 1);
    const onSettled = vi.fn();
    const response = cluster.request(CLIENT, first, request, 5_000);
    void response.then(onSettled);
    await cluster.advance(500);
    expect(onSettled).not.toHaveBeenCalled();
    cluster.publish((map) => ({ ...map, flags: new Set(["noout"]) }));
    expect((await cluster.waitFor(response))?.message.type).toBe("operationResult");
  });

  test("counts the input and output of class methods in the statistics", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const { activity } = cluster.osd(cluster.acting[0] as OsdId);
    const create = call(indexClass.create, { header: HEADER });
    await cluster.execute("a", [create]);
    const read = await cluster.execute("a", [call(indexClass.header, {})]);
    const [output] = read.type === "operationResult" ? read.results : [];
    expect(activity.counts).toMatchObject({
      writtenBytes: create.input.byteLength,
      readBytes: output?.type === "output" ? output.output.byteLength : 0,
    });
  });

  test("fails if it names the wrong PG or its client is blocklisted", async () => {
    const cluster = await PgCluster.start({ osds: 3, pgNum: 8 });
    const pg = cluster.pgOf("a");
    const wrong = { ...pg, seed: (pg.seed + 1) % 8 };
    await cluster.advance(10);
    const [first] = [...cluster.osds.keys()] as [OsdId];
    const request = createRequest(wrong, cluster.map.epoch);
    const response = await cluster.waitFor(cluster.request(CLIENT, first, request, 1_000));
    expect(response?.message).toMatchObject({ type: "failed", code: "INVALID" });
    cluster.publish((map) => ({ ...map, blocklist: new Map([[CLIENT, 1]]) }));
    await cluster.advance(10);
    expect(await cluster.execute("a", CREATE)).toMatchObject({
      type: "failed",
      code: "BLOCKED",
    });
  });

  test("of a lock holder is refused if a blocklist entry was removed since its epoch", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const holder = fenceableName("1");
    const oldEpoch = cluster.map.epoch;
    cluster.publish((map) => ({ ...map, blocklist: new Map([[holder, 1]]) }));
    cluster.publish((map) => ({ ...map, blocklist: new Map() }));
    await cluster.advance(10);
    const append = async (from: typeof CLIENT, clientEpoch: number) => {
      const message = { ...createRequest(cluster.pg, clientEpoch).message, steps: APPEND };
      const request = { message, payload: utf8("x") };
      const response = cluster.request(from, cluster.acting[0] as OsdId, request, 1_000);
      return (await cluster.waitFor(response))?.message.type;
    };
    expect(await append(holder, oldEpoch)).toBe("retarget");
    expect(await append(CLIENT, oldEpoch)).toBe("operationResult");
    expect(await append(fenceableName("2"), cluster.map.epoch)).toBe("operationResult");
    expect(await cluster.get("a")).toBe("xx");
  });

  test("does not wait at the OSD if its PG is below min_size", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, second, third] = cluster.acting as ThreeOsds;
    cluster.stop(second);
    cluster.stop(third);
    await cluster.until("a peered PG", () => cluster.primary?.phase === "peered");
    const backoff = { type: "backoff", isUnavailable: true };
    expect(await cluster.waitFor(cluster.sendOnce(first, "a", CREATE))).toMatchObject(backoff);
    expect(await waitForPg(cluster, first)).toEqual(backoff);
  });
});

test("an operation that is aborted while it waits for a map never executes", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [first] = cluster.acting as [OsdId];
  const request = createRequest(cluster.pg, cluster.map.epoch + 1);
  const controller = new AbortController();
  const context = { signal: controller.signal, deadlineMs: Number.POSITIVE_INFINITY };
  const { dispatcher } = cluster.osd(first);
  const response = dispatcher.handleRequest(request, context);
  await cluster.advance(1_000);
  controller.abort();
  await expect(cluster.waitFor(response)).rejects.toMatchObject({ code: "CANCELLED" });
  cluster.publish((map) => ({ ...map, flags: new Set(["noout"]) }));
  expect(await cluster.get("a")).toBe("NOT_FOUND");
});

test("a restarted OSD grants no lease until the map shows it up (C5)", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [first, second] = cluster.acting as TwoOsds;
  const { peers } = cluster.osd(first);
  const lease = async () => {
    await cluster.advance(10);
    const { sender } = peers;
    const request = { message: { type: "lease", sender } as const, payload: EMPTY_BYTES };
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
  const { sender } = cluster.osd(first).peers;
  const header = { sender, pg: cluster.pg, since: epoch(1) };
  const requestInfo = async (from: string) => {
    const message = { type: "queryInfo", ...header } as const;
    const response = cluster.request(
      peerName(from),
      other,
      { message, payload: EMPTY_BYTES },
      1_000,
    );
    return (await cluster.waitFor(response))?.message;
  };
  expect(await requestInfo(`osd.${first}`)).toEqual({
    type: "info",
    info: undefined,
    leaseRemainingMs: 0,
  });
  expect(await requestInfo("client.a")).toMatchObject({ type: "staleInterval" });
});
