/**
 * Random clients run against one server core while forwarded entries are lost and duplicated. Each
 * client must still observe ZooKeeper's ordering and watch guarantees, which are checked against a
 * per-client model.
 */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createPrng, type Prng, randomInt } from "../../../cluster/base/prng.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import {
  getDataResponse,
  setDataResponse,
  XIDS,
} from "../../../cluster/zookeeper/protocol/records.ts";
import type { Entry } from "../../../monitor/tree/batch.ts";
import { type Received, ServerFixture, type TestClient } from "./server-fixture.ts";

const NODES = ["/a", "/b", "/c"];
const CLIENTS = 4;

interface SentRequest {
  readonly xid: number;
  readonly kind: "set" | "get" | "ping" | "sync";
  readonly path: string;
  readonly watch: boolean;
}

interface ClientModel {
  client: TestClient;
  readonly password: Uint8Array;
  pending: SentRequest[];
  /** The latest mzxid observed for each path. */
  readonly latestMzxids: Map<string, number>;
  /** Watched paths, with their mzxid when the watch was set. */
  readonly watching: Map<string, number>;
  /** The latest zxid in a reply header. */
  lastZxid: number;
}

/** Takes the forwarded entries, randomly duplicating or dropping some. */
function takeWithFaults(fixture: ServerFixture, prng: Prng): Entry[] {
  const entries = fixture.forwarded.splice(0);
  const roll = randomInt(prng, 6);
  if (roll === 0) return [...entries, ...entries];
  if (roll !== 1) return entries;
  // The leader fails and loses a suffix. The server resends to its successor.
  const survivors = entries.slice(0, randomInt(prng, entries.length + 1));
  fixture.step({ type: "leaderChanged" });
  return survivors;
}

function start(fixture: ServerFixture): ClientModel[] {
  const first = fixture.session();
  for (const path of NODES)
    first.request("create", { path, data: new Uint8Array(8), acl: OPEN_ACL, flags: 0 });
  fixture.commit();
  return Array.from({ length: CLIENTS }, () => {
    const client = fixture.session();
    return {
      client,
      password: new Uint8Array(16).fill(client.id),
      pending: [],
      latestMzxids: new Map(),
      watching: new Map(),
      lastZxid: 0,
    };
  });
}

function sendRandomRequests(model: ClientModel, prng: Prng): void {
  const { client } = model;
  const packets: Uint8Array[] = [];
  for (let count = 1 + randomInt(prng, 4); count > 0; count--) {
    const path = NODES[randomInt(prng, NODES.length)] as string;
    const kind = (["set", "get", "get", "ping", "sync"] as const)[randomInt(prng, 5)] ?? "get";
    const xid = client.nextXid();
    const watch = randomInt(prng, 2) === 0;
    model.pending.push({ xid: kind === "ping" ? XIDS.ping : xid, kind, path, watch });
    if (kind === "set") {
      const data = new Uint8Array(8);
      new DataView(data.buffer).setUint32(0, client.id);
      new DataView(data.buffer).setUint32(4, xid);
      packets.push(client.packet("setData", { path, data, version: -1 }, xid));
    } else if (kind === "get") packets.push(client.packet("getData", { path, watch }, xid));
    else if (kind === "ping") packets.push(client.packet("ping", {}, xid));
    else packets.push(client.packet("sync", { path }, xid));
  }
  client.send(...packets);
}

/** Checks the received packets against the pending requests, in order. */
function check(fixture: ServerFixture, model: ClientModel): void {
  for (const packet of model.client.received.splice(0)) {
    if (packet.kind === "event") checkEvent(model, packet.path, packet.type);
    else checkReply(fixture, model, packet);
  }
}

function checkEvent(model: ClientModel, path: string, type: string): void {
  expect(type).toBe("nodeDataChanged");
  expect(model.watching.has(path), `${path} is watched`).toBe(true);
  model.watching.delete(path);
}

function checkReply(
  fixture: ServerFixture,
  model: ClientModel,
  reply: Extract<Received, { kind: "reply" }>,
): void {
  const request = model.pending.shift();
  expect(reply.xid, "responses follow request order").toBe(request?.xid);
  expect(reply.err).toBe(0);
  expect(reply.zxid, "zxids are monotonic").toBeGreaterThanOrEqual(model.lastZxid);
  model.lastZxid = reply.zxid;
  if (request?.kind === "set") {
    observe(model, request.path, decode(setDataResponse, reply.body).stat.mzxid);
    return;
  }
  if (request?.kind !== "get") return;
  const { data, stat } = decode(getDataResponse, reply.body);
  observe(model, request.path, stat.mzxid);
  if (
    data !== undefined &&
    new DataView(data.buffer, data.byteOffset).getUint32(0) === model.client.id
  ) {
    const writtenBy = new DataView(data.buffer, data.byteOffset).getUint32(4);
    expect(writtenBy, "a read does not see a later write").toBeLessThan(request.xid);
  }
  if (request.watch) model.watching.set(request.path, stat.mzxid);
  expect(fixture.tree.znodes.find(request.path)).toBeDefined();
}

/** Records an observed change. Any watch on the path must have fired already. */
function observe(model: ClientModel, path: string, mzxid: number): void {
  const previousMzxid = model.latestMzxids.get(path) ?? 0;
  expect(mzxid, "reads are monotonic").toBeGreaterThanOrEqual(previousMzxid);
  model.latestMzxids.set(path, mzxid);
  const watchedAt = model.watching.get(path);
  if (watchedAt === undefined) return;
  expect(mzxid, "the watch event precedes the response that shows the change").toBe(watchedAt);
}

/** Breaks the connection, then reattaches the session and restores its watches. */
function reconnect(fixture: ServerFixture, model: ClientModel): void {
  const { client, password } = model;
  const isLost = client.state !== "open";
  client.close();
  check(fixture, { ...model, pending: [...model.pending] });
  const next = fixture.open();
  next.connect({ sessionId: client.session, passwd: password });
  fixture.commit();
  if (!isLost) expect(next.session).toBe(client.session);
  model.client = next;
  model.pending = [];
  const relativeZxid = model.lastZxid;
  const dataWatches = [...model.watching.keys()];
  next.request("setWatches", { relativeZxid, dataWatches, existWatches: [], childWatches: [] }, -8);
  const received = next.received.splice(0);
  expect(received.pop()).toMatchObject({ xid: -8, err: 0 });
  for (const packet of received)
    if (packet.kind === "event") checkEvent(model, packet.path, packet.type);
}

test("ordering and watch guarantees hold under lost and duplicated entries", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 2 ** 31 }), (seed) => {
      const prng = createPrng(seed);
      const fixture = new ServerFixture({
        limits: {
          requestsPerConnection: 5,
          requests: 9,
          forwardedBytes: 900,
          throttleBytes: 4_000,
        },
      });
      const models = start(fixture);
      for (let round = 0; round < 60; round++) {
        const model = models[randomInt(prng, models.length)] as ClientModel;
        const roll = randomInt(prng, 12);
        if (roll < 7) sendRandomRequests(model, prng);
        else if (roll < 10) fixture.apply(takeWithFaults(fixture, prng));
        else if (roll === 10) fixture.finishSyncs();
        else reconnect(fixture, model);
        fixture.tick(40);
        for (const each of models) check(fixture, each);
      }
      for (let round = 0; round < 20; round++) {
        fixture.apply(fixture.forwarded.splice(0));
        fixture.finishSyncs();
        fixture.tick(200);
      }
      for (const model of models) {
        check(fixture, model);
        expect(model.pending, "all requests complete").toEqual([]);
        expect(model.client.state).toBe("open");
        // A watch that has not fired must have missed no change.
        for (const [path, mzxid] of model.watching) {
          model.client.request("getData", { path, watch: false });
          expect(decode(getDataResponse, model.client.lastReply().body).stat.mzxid).toBe(mzxid);
        }
      }
      expect(fixture.server.outstanding).toBe(0);
      expect(fixture.server.backloggedClients.size).toBe(0);
    }),
    { numRuns: 150 },
  );
});
