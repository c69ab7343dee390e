import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { digestId, OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ServerFixture, type TestClient, withClient } from "./server-fixture.ts";

const createPacket = (client: TestClient, path: string, flags = 0) =>
  client.packet("create", { path, data: undefined, acl: OPEN_ACL, flags });

describe("watch events and responses of one batch", () => {
  test("follow the order of its entries", () => {
    const fixture = new ServerFixture();
    const [one, two] = [fixture.session(), fixture.session()];
    one.request("addWatch", { path: "/", mode: 1 });
    one.send(createPacket(one, "/a"));
    two.send(createPacket(two, "/b"));
    one.send(createPacket(one, "/c"));
    fixture.apply(fixture.forwarded.splice(0));
    expect(one.take()).toEqual([
      "xid=1 error=0",
      "/a nodeCreated",
      "xid=2 error=0",
      "/b nodeCreated",
      "/c nodeCreated",
      "xid=3 error=0",
    ]);
  });

  test("carry the zxid of their entry", () => {
    const { fixture, client } = withClient();
    client.request("addWatch", { path: "/", mode: 1 });
    client.take();
    client.send(createPacket(client, "/a"), createPacket(client, "/b"));
    fixture.apply(fixture.forwarded.splice(0));
    const zxids = client.received.flatMap(({ kind, zxid }) => (kind === "event" ? [zxid] : []));
    expect(zxids).toEqual([fixture.zxid - 1, fixture.zxid]);
  });

  test("a multi's events precede its response", () => {
    const { fixture, client } = withClient();
    client.request("getChildren", { path: "/", watch: true });
    client.request("multi", [
      { type: "create", path: "/a", data: undefined, acl: OPEN_ACL, flags: 0 },
      { type: "create", path: "/b", data: undefined, acl: OPEN_ACL, flags: 0 },
    ]);
    fixture.commit();
    expect(client.take()).toEqual(["xid=1 error=0", "/ nodeChildrenChanged", "xid=2 error=0"]);
  });
});

test("session expiry fires watches on its ephemeral znodes", () => {
  const fixture = new ServerFixture();
  const [owner, watcher] = [fixture.session(), fixture.session()];
  owner.send(createPacket(owner, "/e", 1));
  fixture.commit();
  watcher.request("getData", { path: "/e", watch: true });
  watcher.request("getChildren", { path: "/", watch: true });
  watcher.take();
  fixture.apply([{ type: "expireSession", session: Number(owner.session) }]);
  expect(watcher.take()).toEqual(["/e nodeDeleted", "/ nodeChildrenChanged"]);
});

describe("a request that is applied after its session has moved", () => {
  /** A second client takes over the session, and the owner reconnects just before `send`. */
  function raceWithReconnect(send: (intruder: TestClient) => void) {
    const { fixture, client: owner } = withClient();
    owner.send(createPacket(owner, "/e", 1));
    fixture.commit();
    const credentials = { sessionId: owner.session, passwd: owner.connected?.passwd };
    const intruder = fixture.session(credentials);
    const reconnected = fixture.open();
    reconnected.connect(credentials);
    send(intruder);
    fixture.commit();
    return { state: reconnected.state, hasEphemeral: fixture.tree.ephemeralCount > 0 };
  }

  test("ends the session if it is closeSession", () => {
    const result = raceWithReconnect((intruder) => intruder.request("closeSession", {}));
    expect(result).toEqual({ state: "destroyed", hasEphemeral: false });
  });

  test("has no effect otherwise", () => {
    const result = raceWithReconnect((intruder) =>
      intruder.request("delete", { path: "/e", version: -1 }),
    );
    expect(result).toEqual({ state: "open", hasEphemeral: true });
  });
});

test("requests from another server's clients are not answered here", () => {
  const fixture = new ServerFixture();
  const watcher = fixture.session();
  watcher.request("exists", { path: "/a", watch: true });
  watcher.take();
  const remote = { serverId: 5, connection: watcher.id };
  const password = new Uint8Array(16);
  fixture.apply([{ type: "createSession", ...remote, timeoutMs: 5000, password }]);
  const session = fixture.zxid;
  watcher.send(createPacket(watcher, "/x"));
  const [forwardedWrite] = fixture.forwarded;
  if (forwardedWrite?.type !== "request") throw new Error("no write was forwarded");
  const { body } = forwardedWrite;
  fixture.apply([
    { type: "request", session, ...remote, sequence: 1, identities: [], op: 1, body },
    { type: "request", session, ...remote, sequence: 2, identities: [], op: -11, body },
  ]);
  expect([watcher.take(), watcher.state]).toEqual([[], "open"]);
  fixture.commit();
  expect(watcher.take()).toEqual(["xid=2 error=-110"]);
});

test("a request applied twice is answered once", () => {
  const { fixture, client } = withClient();
  client.send(createPacket(client, "/a"));
  const entries = fixture.forwarded.splice(0);
  fixture.apply(entries);
  fixture.apply(entries);
  expect([client.take(), client.state]).toEqual([["xid=1 error=0"], "open"]);
});

test("a watch on an unreadable znode is consumed without an event", () => {
  const fixture = new ServerFixture();
  const [outsider, owner] = [fixture.session(), fixture.session()];
  owner.request("auth", { type: 0, scheme: "digest", auth: utf8("a:b") }, -4);
  const acl = [{ perms: 31, id: { scheme: "digest", id: digestId("a:b") } }];
  for (const client of [outsider, owner]) {
    client.request("exists", { path: "/a", watch: true });
    client.request("addWatch", { path: "/", mode: 1 });
    client.take();
  }
  owner.request("create", { path: "/a", data: undefined, acl, flags: 0 });
  fixture.commit();
  expect(owner.take()).toEqual(["/a nodeCreated", "xid=3 error=0"]);
  expect(outsider.take()).toEqual([]);
  owner.request("setACL", { path: "/a", acl: OPEN_ACL, version: -1 });
  owner.request("setData", { path: "/a", data: undefined, version: -1 });
  fixture.commit();
  expect(outsider.take()).toEqual(["/a nodeDataChanged"]);
});
