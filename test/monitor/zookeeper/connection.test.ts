import { describe, expect, test } from "vitest";
import { toHex } from "../../../cluster/base/bytes.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ROLE_SCHEME } from "../../../monitor/tree/quota.ts";
import {
  encodeEvent,
  flushOutputs,
  isOutputFull,
  writeEvent,
  writeReply,
} from "../../../monitor/zookeeper/output.ts";
import { takeTouchedSessions } from "../../../monitor/zookeeper/server-core.ts";
import { connectPacket, ServerFixture, type TestClient, withClient } from "./server-fixture.ts";

/** Sends one create request per data size, all in one read. */
function sendCreates(client: TestClient, ...sizes: number[]): void {
  const create = (size: number) => ({ path: "/a", data: new Uint8Array(size), acl: [], flags: 0 });
  client.send(...sizes.map((size) => client.packet("create", create(size))));
}

test("pending requests are limited by bytes, but one is always allowed", () => {
  const { fixture, client } = withClient({ limits: { requestBytesPerConnection: 5_000 } });
  sendCreates(client, 9_000, 10, 10);
  expect([fixture.forwarded.length, client.isPaused]).toEqual([1, true]);
  fixture.apply(fixture.forwarded.splice(0));
  expect([fixture.forwarded.length, client.isPaused]).toEqual([2, false]);
});

test("closing a connection releases its share of the request limit", () => {
  const fixture = new ServerFixture({ limits: { requests: 2 } });
  const [one, two] = [fixture.session(), fixture.session()];
  sendCreates(one, 1, 2);
  sendCreates(two, 1, 2);
  expect([fixture.forwarded.length, two.isPaused, fixture.server.outstanding]).toEqual([
    3,
    true,
    3,
  ]);
  one.close();
  expect([fixture.forwarded.length, two.isPaused, fixture.server.outstanding]).toEqual([
    4,
    false,
    2,
  ]);
});

test("backlogged clients are resumed round-robin, a limited number per step", () => {
  const fixture = new ServerFixture({ limits: { requests: 1 } });
  const clients = Array.from({ length: 600 }, () => fixture.session());
  for (const client of clients) sendCreates(client, 1, 2);
  expect(fixture.server.backloggedClients.size).toBe(600);
  fixture.apply(fixture.forwarded.splice(0));
  expect(fixture.server.backloggedClients.size).toBe(600 - 256);
  fixture.tick(50);
  fixture.tick(50);
  expect(fixture.server.backloggedClients.size).toBe(0);
  fixture.commit();
  expect(clients.every((client) => client.take().length === 2 && !client.isPaused)).toBe(true);
});

/** A client that is paused because it has not read its responses. */
function withPausedClient(limits = {}) {
  const fixture = new ServerFixture({ limits: { pauseOutputBytes: 1_000, ...limits } });
  const client = fixture.session({ timeOut: 5_000 });
  const large = { path: "/a", data: new Uint8Array(2_000), acl: OPEN_ACL, flags: 0 };
  client.send(client.packet("create", large));
  fixture.commit();
  client.drain();
  const reads = Array.from({ length: 10 }, () =>
    client.packet("getData", { path: "/a", watch: false }),
  );
  client.send(...reads);
  expect(client.isPaused).toBe(true);
  takeTouchedSessions(fixture.server);
  return { fixture, client };
}

test("a paused client stays alive while it reads its responses", () => {
  const { fixture, client } = withPausedClient();
  for (const queuedBytes of [1_500, 1_200, 0, 1_500, 0]) {
    fixture.tick(4_000);
    expect(takeTouchedSessions(fixture.server)).toEqual([]);
    client.drain(queuedBytes);
    expect(takeTouchedSessions(fixture.server)).toEqual([Number(client.session)]);
  }
  expect(client.state).toBe("open");
});

test("a paused client that reads nothing times out", () => {
  const { fixture, client } = withPausedClient();
  for (let second = 0; second < 7; second++) fixture.tick(1_000);
  expect([takeTouchedSessions(fixture.server), client.state]).toEqual([[], "destroyed"]);
});

test("processing a client's backlog counts as session activity", () => {
  const fixture = new ServerFixture({ limits: { requestsPerConnection: 1 } });
  const client = fixture.session({ timeOut: 5_000 });
  sendCreates(client, 1, 2, 3);
  takeTouchedSessions(fixture.server);
  for (const expected of [[Number(client.session)], [Number(client.session)], []]) {
    fixture.tick(4_000);
    fixture.apply(fixture.forwarded.splice(0));
    expect(takeTouchedSessions(fixture.server)).toEqual(expected);
  }
});

describe("admission control", () => {
  const [ATTACKER, OTHER] = ["10.0.0.66:1", "10.0.0.2:1"];
  const MIB = 1 << 20;

  function openSession(fixture: ServerFixture, address: string, role?: string): TestClient {
    const client = fixture.open(address);
    const identities = role === undefined ? [] : [{ scheme: ROLE_SCHEME, id: role }];
    fixture.step({ type: "clientCertified", client: client.id, identities });
    client.send(connectPacket());
    fixture.commit();
    client.take();
    return client;
  }

  const count = (client: TestClient) =>
    client.packet("getAllChildrenNumber", { path: "/zookeeper" });

  /** Queues large requests behind expensive reads, of which one completes per tick. */
  function attack(fixture: ServerFixture, address = ATTACKER): TestClient {
    const client = openSession(fixture, address);
    const padded = Buffer.concat([client.packet("exists", { path: "/", watch: false })], MIB);
    client.send(...Array.from({ length: 980 }, () => count(client)), ...Array(7).fill(padded));
    return client;
  }

  test.each([
    ["another address", OTHER, undefined],
    ["a daemon at the same address", ATTACKER, "gateway"],
  ])("requests behind expensive reads do not delay %s", (_, address, role) => {
    const fixture = new ServerFixture({ limits: { visitsPerTick: 1 } });
    const victim = openSession(fixture, address, role);
    const attackers = Array.from({ length: 12 }, () => attack(fixture));
    expect(attackers.at(-1)?.isPaused).toBe(true);
    victim.send(count(victim));
    sendCreates(victim, 10, 10);
    expect([victim.take(), fixture.forwarded.length, victim.isPaused]).toEqual([
      ["xid=1 error=0"],
      2,
      false,
    ]);
    for (const client of [victim, ...attackers]) client.close();
    expect(fixture.server.memory.used).toBe(0);
  });

  test("principals take turns at expensive reads, and daemons do not wait for them", () => {
    const fixture = new ServerFixture({ limits: { visitsPerTick: 1 } });
    for (let index = 0; index < 20; index++) attack(fixture, `10.0.1.${index % 2}:1`);
    const clients = [openSession(fixture, OTHER), openSession(fixture, OTHER, "osd")];
    for (const client of clients) client.send(count(client));
    expect(clients.map((client) => client.take().length)).toEqual([0, 1]);
    fixture.tick(50);
    fixture.tick(50);
    expect(clients[0]?.take()).toHaveLength(1);
  });

  test("evicts from the principal with the most memory, not the largest connection", () => {
    const fixture = new ServerFixture({ limits: { maxClientBytes: 50_000 } });
    const victim = openSession(fixture, OTHER);
    const attackers = Array.from({ length: 5 }, () => openSession(fixture, ATTACKER));
    for (const client of attackers) sendCreates(client, 9_000);
    sendCreates(victim, 15_000);
    expect(victim.state).toBe("open");
    expect(attackers.filter(({ state }) => state === "open")).toHaveLength(3);
  });

  test("a throttled client is paused until its write completes, and keeps its session", () => {
    const { fixture, client } = withClient({ limits: { throttleBytes: 20_000 } });
    sendCreates(client, 100_000);
    takeTouchedSessions(fixture.server);
    fixture.tick(1_000);
    expect([client.isPaused, takeTouchedSessions(fixture.server)]).toEqual([
      true,
      [Number(client.session)],
    ]);
    fixture.commit();
    expect(client.isPaused).toBe(false);
  });

  test("a small write overtakes the queued writes of a heavy principal", () => {
    const fixture = new ServerFixture();
    const [victim, attacker] = [openSession(fixture, OTHER), openSession(fixture, ATTACKER)];
    sendCreates(attacker, ...Array(8).fill(1_000_000));
    sendCreates(victim, 10);
    expect(fixture.server.throttledWriters.size).toBe(1);
    expect(fixture.forwarded.at(-1)).toMatchObject({ connection: victim.id });
  });
});

test("closing a connection drops its watches and requests but keeps its session", () => {
  const { fixture, client } = withClient();
  client.request("exists", { path: "/a", watch: true });
  client.request("create", { path: "/a", data: undefined, acl: [], flags: 0 });
  client.close();
  const { clients, clientsBySession, watches, outstanding } = fixture.server;
  expect([clients.size, clientsBySession.size, watches.size, outstanding]).toEqual([0, 0, 0, 0]);
  expect(fixture.tree.sessions.count).toBe(1);
  fixture.commit();
  expect(client.take()).toEqual(["xid=1 error=-101"]);
});

test("output is sent before the connection closes", () => {
  const { fixture, client } = withClient();
  client.request("closeSession", {});
  const statesAtReceive: string[] = [];
  const receive = client.receive.bind(client);
  client.receive = (chunks) => {
    statesAtReceive.push(client.state);
    receive(chunks);
  };
  fixture.commit();
  expect([statesAtReceive, client.state, client.take()]).toEqual([
    ["open"],
    "ended",
    ["xid=1 error=0"],
  ]);
});

test("closing a connection is logged once", () => {
  const { fixture, client } = withClient();
  fixture.logs = [];
  client.send(new Uint8Array(3));
  client.send(new Uint8Array(3));
  expect(fixture.logs).toEqual([expect.stringContaining("request header")]);
  expect(client.state).toBe("destroyed");
});

describe("connection output", () => {
  test("a watch event is encoded as in ZooKeeper", () => {
    expect(toHex(encodeEvent("nodeDataChanged", "/a", 0x1_0000_0005))).toBe(
      "0000001e" +
        "ffffffff" +
        "0000000100000005" +
        "00000000" +
        "00000003" +
        "00000003" +
        "000000022f61",
    );
  });

  function writeReplies(sizes: readonly number[]): {
    fixture: ServerFixture;
    chunks: Uint8Array[];
  } {
    const { fixture, client } = withClient();
    const state = fixture.server;
    const serverClient = state.clients.get(client.id);
    if (serverClient === undefined) throw new Error("the client is missing");
    const event = encodeEvent("nodeCreated", "/e", -1);
    for (const [index, size] of sizes.entries()) {
      const response = size < 0 ? undefined : new Uint8Array(size).fill(index);
      writeReply(state, serverClient, { xid: index, zxid: 0x1_0000_0005, error: -4, response });
    }
    writeEvent(state, serverClient, event);
    writeReply(state, serverClient, { xid: -2, zxid: -1, error: 0, response: undefined });
    flushOutputs(state);
    const write = state.effects.find((effect) => effect.type === "write");
    if (write?.type !== "write") throw new Error("nothing was written");
    expect(write.chunks).toContain(event);
    fixture.perform([write]);
    expect(client.received.map((one) => (one.kind === "reply" ? one.body.byteLength : -1))).toEqual(
      [...sizes.map((size) => Math.max(size, 0)), -1, 0],
    );
    expect(client.received[0]).toMatchObject({ xid: 0, zxid: 0x1_0000_0005, err: -4 });
    expect(client.received.at(-1)).toMatchObject({ zxid: -1 });
    return { fixture, chunks: [...write.chunks] };
  }

  test("small replies share a chunk, and an event is shared, not copied", () => {
    expect(writeReplies([-1, 0, 10, 300]).chunks).toHaveLength(3);
  });

  test("large bodies are sent without copying", () => {
    const { chunks } = writeReplies([1 << 20, 5]);
    expect(chunks.map((chunk) => chunk.byteLength)).toEqual([20, 1 << 20, 25, 34, 20]);
  });

  test("isOutputFull counts both unsent and buffered bytes", () => {
    const fixture = new ServerFixture({ limits: { pauseOutputBytes: 100 } });
    const client = fixture.server.clients.get(fixture.session().id);
    if (client === undefined) throw new Error("the client is missing");
    client.unsentBytes = 60;
    expect(isOutputFull(fixture.server, client)).toBe(false);
    writeReply(fixture.server, client, { xid: 1, zxid: 1, error: 0, response: new Uint8Array(20) });
    expect(isOutputFull(fixture.server, client)).toBe(true);
  });
});
