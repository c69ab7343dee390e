import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { connectionOf, connectPacket, ServerFixture, type TestClient } from "./server-fixture.ts";

const passwordOf = ({ id }: TestClient): Uint8Array => new Uint8Array(16).fill(id);

describe("a new session", () => {
  test.each([
    [1, 4_000],
    [-1, 4_000],
    [4_001, 4_001],
    [30_000, 30_000],
    [2_000_000_000, 40_000],
  ])("that requests a timeout of %i ms gets %i", (timeOut, granted) => {
    const fixture = new ServerFixture();
    const client = fixture.session({ timeOut });
    expect(client.connected).toEqual({
      protocolVersion: 0,
      timeOut: granted,
      sessionId: BigInt(fixture.zxid),
      passwd: passwordOf(client),
      readOnly: false,
    });
    expect(fixture.tree.sessions.find(fixture.zxid)?.timeoutMs).toBe(granted);
  });

  test("is confirmed only once applied, and then its queued packets are processed", () => {
    const fixture = new ServerFixture();
    const client = fixture.open();
    const connect = connectPacket({ timeOut: 5000 });
    client.send(connect, client.packet("exists", { path: "/", watch: false }));
    client.request("ping", {}, -2);
    expect([client.connected, client.isPaused]).toEqual([undefined, true]);
    fixture.commit();
    expect(client.connected?.timeOut).toBe(5000);
    expect([client.take(), client.isPaused]).toEqual([["xid=1 error=0", "xid=-2 error=0"], false]);
  });

  test("of a pre-3.4 client gets a response without the readOnly byte", () => {
    const fixture = new ServerFixture();
    expect(fixture.session({ readOnly: undefined }).connected?.readOnly).toBeUndefined();
    expect(fixture.session({ readOnly: true }).connected?.readOnly).toBe(false);
  });
});

describe("reattaching a session", () => {
  test("moves it to the new connection and closes the old one", () => {
    const fixture = new ServerFixture();
    const oldClient = fixture.session();
    const newClient = fixture.session({
      sessionId: oldClient.session,
      passwd: passwordOf(oldClient),
    });
    expect(newClient.connected).toMatchObject({
      sessionId: oldClient.session,
      passwd: passwordOf(oldClient),
      timeOut: 10_000,
    });
    expect([oldClient.state, newClient.state]).toEqual(["destroyed", "open"]);
    oldClient.close();
    newClient.request("create", { path: "/a", data: undefined, acl: [], flags: 0 });
    fixture.commit();
    expect(newClient.take()).toEqual(["xid=1 error=-114"]);
  });

  test("fails with a wrong password and leaves the session alone", () => {
    const fixture = new ServerFixture();
    const oldClient = fixture.session();
    const intruder = fixture.session({ sessionId: oldClient.session, passwd: new Uint8Array(16) });
    expect(intruder.connected).toMatchObject({ sessionId: 0n, timeOut: 0 });
    expect([oldClient.state, intruder.state]).toEqual(["open", "ended"]);
  });

  test.each([
    ["an unknown id", 12_345n, 16],
    ["an id from Apache ZooKeeper", 0x7000_0cb4_4a00_0001n, 16],
    ["a negative id", -5n, 16],
    ["a password that is too short", 1n, 3],
    ["an empty password", 1n, 0],
  ])("fails with %s", (_, sessionId, size) => {
    const fixture = new ServerFixture();
    const client = fixture.session({ sessionId, passwd: new Uint8Array(size) });
    expect(client.connected).toMatchObject({ timeOut: 0, sessionId: 0n });
    expect(client.connected?.passwd).toEqual(new Uint8Array(16));
    expect(client.state).toBe("ended");
    client.request("exists", { path: "/", watch: false });
    expect(client.take()).toEqual([]);
  });

  test("is not undone by a delayed earlier attach", () => {
    const fixture = new ServerFixture();
    const oldClient = fixture.session();
    const slowClient = fixture.open();
    slowClient.connect({ sessionId: oldClient.session, passwd: passwordOf(oldClient) });
    const attachment = fixture.forwarded.splice(0);
    slowClient.close();
    const newClient = fixture.session({
      sessionId: oldClient.session,
      passwd: passwordOf(oldClient),
    });
    fixture.apply(attachment);
    expect([newClient.state, fixture.forwarded]).toEqual(["open", []]);
    newClient.request("create", { path: "/a", data: undefined, acl: [], flags: 0 });
    fixture.commit();
    expect(newClient.take()).toEqual(["xid=1 error=-114"]);
  });

  test("is retried if this member's view of the session was stale", () => {
    const fixture = new ServerFixture();
    const oldClient = fixture.session();
    const client = fixture.open();
    client.connect({ sessionId: oldClient.session, passwd: passwordOf(oldClient) });
    const [attachment] = fixture.forwarded;
    const session = Number(oldClient.session);
    const remote = {
      serverId: 5,
      connection: 1,
      timeoutMs: 5_000,
      password: passwordOf(oldClient),
    };
    fixture.apply([{ type: "attachSession", session, ...remote, from: connectionOf(oldClient) }]);
    // A duplicate of the skipped entry causes no second retry.
    fixture.apply([
      ...fixture.forwarded.splice(0),
      assertDefined(attachment, "the forwarded entry"),
    ]);
    expect(fixture.forwarded).toMatchObject([{ from: { serverId: 5, connection: 1 } }]);
    fixture.commit();
    expect([client.state, client.connected?.sessionId]).toEqual(["open", oldClient.session]);
  });

  test("fails after it has expired", () => {
    const fixture = new ServerFixture();
    const oldClient = fixture.session();
    fixture.apply([{ type: "expireSession", session: Number(oldClient.session) }]);
    const newClient = fixture.session({
      sessionId: oldClient.session,
      passwd: passwordOf(oldClient),
    });
    expect([newClient.connected?.sessionId, newClient.state]).toEqual([0n, "ended"]);
  });
});

test("a client that has seen a later zxid than this server is disconnected", () => {
  const fixture = new ServerFixture();
  const client = fixture.open();
  client.connect({ lastZxidSeen: fixture.zxid + 1 });
  expect([client.connected, client.state]).toEqual([undefined, "destroyed"]);
  expect(fixture.logs.at(-1)).toContain("must try another");
  const upToDate = fixture.session({ lastZxidSeen: fixture.zxid });
  expect(upToDate.state).toBe("open");
});

test("a first packet that is not a connect request closes the connection", () => {
  const fixture = new ServerFixture();
  const client = fixture.open();
  client.send(new Uint8Array(10));
  expect([client.connected, client.state, fixture.forwarded]).toEqual([undefined, "destroyed", []]);
});

test("a connection that closes during the handshake is not bound to its session", () => {
  const fixture = new ServerFixture();
  const client = fixture.open();
  client.connect();
  client.close();
  fixture.commit();
  expect([client.connected, fixture.server.clientsBySession.size]).toEqual([undefined, 0]);
  expect(fixture.tree.sessions.count).toBe(1);
});

test("above the session count threshold, new sessions get the minimum timeout and old ones keep theirs", () => {
  const fixture = new ServerFixture({ limits: { minTimeoutSessionCount: 1 } });
  const clients = [fixture.session({ timeOut: 30_000 }), fixture.session({ timeOut: 30_000 })];
  const reattached = clients.map((client) =>
    fixture.session({ timeOut: 40_000, sessionId: client.session, passwd: passwordOf(client) }),
  );
  const timeouts = [...clients, ...reattached].map(({ connected }) => connected?.timeOut);
  expect(timeouts).toEqual([30_000, 4_000, 30_000, 4_000]);
});
