/** Reads from the replica on the client's host, with real PGs (invariant O20). */

import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { MAX_HEDGE_BURST } from "../../client/fragment-requests.ts";
import { LocalReader } from "../../client/local-reader.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { epoch, osdId, peerName, poolId } from "../../cluster/base/ids.ts";
import type { Principal } from "../../cluster/base/principal.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ClientMessage } from "../../cluster/message/osd-op.ts";
import type { Transport } from "../../cluster/net/transport.ts";
import { MAX_DISK_WAIT_MS } from "../../osd/daemon/replica-reads.ts";
import { v } from "../osd/pg/entries.ts";
import { PgCluster, pgStatus } from "../osd/pg/pg-cluster.ts";
import { changeOf } from "../osd/pg/stored-objects.ts";

const [PRIMARY, LOCAL, OTHER] = [osdId(0), osdId(1), osdId(2)];
const CLIENT = peerName("client.local");
const DATA = "0123456789".repeat(4_000);

async function start(isLocalHost = (host: string) => host === `host${LOCAL}`) {
  const upmap = [PRIMARY, LOCAL, OTHER];
  const cluster = await PgCluster.start({ osds: 3, upmap, logEntries: 10 });
  await cluster.put("stripe", DATA);
  const link: { delay?: () => Promise<void>; principal?: Principal } = {};
  const request = vi.fn<Transport<ClientMessage>["request"]>(async (peer, { message }) => {
    await link.delay?.();
    const received = { from: CLIENT, message, payload: EMPTY_BYTES, principal: link.principal };
    const context = { signal: new AbortController().signal, deadlineMs: Infinity };
    const response = await cluster.osd(LOCAL).handleRequest(received, context);
    expect(peer).toBe(`osd.${LOCAL}`);
    return { from: peer, message: response.message as ClientMessage, payload: response.payload };
  });
  const routes = { resolvePeer: (osd: number) => peerName(`osd.${osd}`) };
  const options = { transport: { request }, routes, clock: cluster.clock };
  const reader = new LocalReader(options, ({ host }) => isLocalHost(host));
  const startRead = async (object = "stripe", size = DATA.length) => {
    reader.onMap(cluster.map);
    const query = { pool: cluster.pg.pool, object, deadlineMs: Infinity };
    const data = await reader.read(query, { offset: 2, length: 3, size });
    return data === undefined ? "primary" : Buffer.from(data).toString();
  };
  const read = (...args: Parameters<typeof startRead>) => cluster.waitFor(startRead(...args));
  return { cluster, link, request, reader, startRead, read };
}

test("reads a local copy only if it has the full size", async () => {
  const { read } = await start();
  expect(await read()).toBe("234");
  expect(await read("stripe", DATA.length + 1)).toBe("primary");
  expect(await read("absent")).toBe("primary");
});

test.each([true, false])("sends nothing if every OSD is local: %s", async (isLocal) => {
  const { read, request } = await start(() => isLocal);
  expect([await read(), request.mock.calls]).toEqual(["primary", []]);
});

test.each<[string, Partial<OsdMap>]>([
  ["while I/O is paused", { flags: new Set(["pause"] as const) }],
  ["to a slow OSD", { slowOsds: new Set([LOCAL]) }],
])("sends nothing %s", async (_, change) => {
  const { cluster, read, request } = await start();
  expect(await read()).toBe("234");
  cluster.publish((map) => ({ ...map, ...change }));
  expect([await read(), request.mock.calls.length]).toEqual(["primary", 1]);
});

test("a replica checks the pool's permissions and the blocklist", async () => {
  const { cluster, link, read } = await start();
  link.principal = { role: "client", name: "local", pools: [], keyId: "", isSelfIssued: false };
  expect(await read()).toBe("primary");
  link.principal = { ...link.principal, pools: [cluster.pg.pool] };
  await read();
  await cluster.advance(100);
  expect(await read()).toBe("234");
  cluster.publish((map) => ({ ...map, blocklist: new Map([[CLIENT, 1e15]]) }));
  expect(await read()).toBe("primary");
});

test("a replica that missed a write declines until it has recovered", async () => {
  const { cluster, read } = await start();
  cluster.stop(LOCAL);
  await cluster.put("stripe", "x".repeat(DATA.length));
  cluster.shouldDrop = ({ type }) => type === "activate";
  await cluster.restart(LOCAL);
  await cluster.advance(100);
  expect(await read()).toBe("primary");
  cluster.shouldDrop = ({ type }) => type === "push" || type === "pushBatch";
  await cluster.until("activation", () => cluster.primary?.phase === "active");
  expect(await read()).toBe("primary");
  cluster.shouldDrop = () => false;
  await cluster.untilClean();
  expect(await read()).toBe("xxx");
});

test("a replica declines a copy that contradicts its log", async () => {
  const { cluster, read } = await start();
  const { store } = cluster.osd(LOCAL);
  const object = await cluster.waitFor(store.open(cluster.keyOf("stripe")));
  const payload = Buffer.alloc(DATA.length);
  const changes = [{ object, change: changeOf({ data: payload, version: v("1'1") }), payload }];
  await cluster.waitFor(store.commit({ sequencer: "test", changes }));
  object.close();
  expect(await read()).toBe("primary");
});

test("a corrupt local copy is reported once and repaired", async () => {
  const { cluster, read } = await start();
  await cluster.corruptExtents(LOCAL);
  const readParts = vi.spyOn(cluster.osd(LOCAL).store, "readParts");
  expect([await read(), await read()]).toEqual(["primary", "primary"]);
  expect(readParts).toHaveBeenCalledOnce();
  await cluster.advance(5_000);
  expect([await read(), pgStatus(cluster).states]).toEqual(["234", "active+clean"]);
  expect(cluster.osd(LOCAL).repairs.count).toBe(1);
});

test("a hung OSD delays one read, and is used again once it responds", async () => {
  const { cluster, link, read, request } = await start();
  const latch = new Latch();
  link.delay = () => latch.released;
  const startMs = cluster.clock.nowMs();
  for (let count = 0; count < 20; count++) expect(await read()).toBe("primary");
  expect(cluster.clock.nowMs() - startMs).toBeLessThan(500);
  expect(request).toHaveBeenCalledOnce();
  latch.release();
  await cluster.advance(100);
  expect(await read()).toBe("234");
});

test("few of the reads that a busy OSD answers late are repeated", async () => {
  const { cluster, link, request, startRead } = await start();
  link.delay = () => cluster.sleep(request.mock.calls.length % 2 === 0 ? 900 : 10);
  const results = await cluster.waitFor(Promise.all(Array.from({ length: 60 }, () => startRead())));
  expect(results.filter((each) => each === "primary")).toHaveLength(MAX_HEDGE_BURST);
});

test("a replica declines without reading while its disk has a backlog", async () => {
  const { cluster, read, startRead } = await start();
  const latch = new Latch();
  const readParts = vi.spyOn(cluster.osd(LOCAL).store, "readParts");
  readParts.mockReturnValueOnce(latch.released.then(() => [Buffer.from("234")]));
  const first = startRead();
  await cluster.advance(MAX_DISK_WAIT_MS + 1);
  expect([await read(), readParts.mock.calls.length]).toEqual(["primary", 1]);
  latch.release();
  expect([await cluster.waitFor(first), await read()]).toEqual(["234", "234"]);
});

test("a replica answers arbitrary requests with the right bytes or none, and reports no damage", async () => {
  const { cluster, request } = await start();
  const mostly = <T>(valid: T, other: fc.Arbitrary<T>) =>
    fc.oneof({ arbitrary: fc.constant(valid), weight: 4 }, other);
  const number = fc.oneof(fc.nat(DATA.length + 1), fc.maxSafeNat());
  const name = fc.oneof(fc.string({ unit: "binary" }), fc.constant("x".repeat(70_000)));
  const bodies = fc.record({
    pg: fc.record({ pool: mostly(cluster.pg.pool, fc.nat(9).map(poolId)), seed: fc.nat() }),
    epoch: fc.nat(cluster.map.epoch).map(epoch),
    object: mostly("stripe", name),
    offset: number,
    length: number,
    size: mostly(DATA.length, number),
  });
  let servedBytes = 0;
  const property = fc.property(bodies, async (body) => {
    const outbound = { message: { type: "readReplica", ...body } } as const;
    const sending = request(peerName(`osd.${LOCAL}`), outbound, { timeoutMs: 1_000 });
    const { message, payload } = await cluster.waitFor(sending);
    if (message.type === "retarget") return;
    expect(body).toMatchObject({
      pg: { pool: cluster.pg.pool },
      object: "stripe",
      size: DATA.length,
    });
    expect(`${Buffer.from(payload)}`).toBe(DATA.slice(body.offset, body.offset + body.length));
    servedBytes += payload.byteLength;
  });
  await fc.assert(property, { numRuns: 200 });
  expect(servedBytes).toBeGreaterThan(0);
  expect(cluster.osd(LOCAL).repairs.count).toBe(0);
});
