import { describe, expect, test } from "vitest";
import { EMPTY_BYTES, toHex, utf8 } from "../../../../cluster/base/bytes.ts";
import { toError, type WatchEvent } from "../../../../cluster/zookeeper/client/client.ts";
import { Chroot, parseConnectString } from "../../../../cluster/zookeeper/client/connect-string.ts";
import type { Outcome } from "../../../../cluster/zookeeper/client/session-state.ts";
import {
  StatusFeed,
  type StatusListener,
} from "../../../../cluster/zookeeper/client/status-feed.ts";
import {
  type CreateMode,
  createOp,
  isSequential,
  MultiTransaction,
} from "../../../../cluster/zookeeper/client/transaction.ts";
import { OPEN_ACL, PERMS } from "../../../../cluster/zookeeper/protocol/acl.ts";
import type { MultiOp } from "../../../../cluster/zookeeper/protocol/multi-records.ts";
import { expectRejection } from "../../../harness/expect-rejection.ts";
import { ADDRESSES, ClientFixture, connectedClient } from "./client-fixture.ts";

const [A, B] = ADDRESSES;

describe("a client", () => {
  test("executes pipelined requests in call order", async () => {
    const { fixture, client } = await connectedClient();
    const all = Promise.all([
      client.create("/a", utf8("1")),
      client.setData("/a", utf8("2"), 0),
      client.getData("/a"),
      client.exists("/missing"),
      client.getChildren("/"),
      client.sync("/a"),
      client.delete("/a"),
      client.exists("/a"),
    ]);
    const [created, changed, read, missing, children, , , gone] = await fixture.until(all);
    expect(created.path).toBe("/a");
    expect(changed.version).toBe(1);
    expect(toHex(read.data)).toBe("32");
    expect(read.stat.version).toBe(1);
    expect(missing).toBeUndefined();
    expect(children.children).toEqual(["a"]);
    expect(gone).toBeUndefined();
    expect(client.lastZxid).toBe(fixture.server.zxid);
  });

  test("accepts requests before it is connected", async () => {
    const fixture = new ClientFixture();
    await fixture.start(B);
    const client = fixture.client();
    const created = client.create("/a");
    expect((await fixture.until(created)).path).toBe("/a");
  });

  test("reports errors with the path, code and description", async () => {
    const { fixture, client } = await connectedClient();
    await expect(fixture.until(client.getData("/a/b"))).rejects.toMatchObject({
      name: "ZooKeeperError",
      code: "NONODE",
      path: "/a/b",
      operation: "getData",
      message: "getData /a/b: NONODE: the node or its parent does not exist",
    });
  });

  test.each(["", "a", "/a/", "/a//b", "/.."])(
    "rejects the path %j without sending it",
    async (path) => {
      const { fixture, client } = await connectedClient();
      await expectRejection(fixture.until(client.getData(path)), "BADARGUMENTS");
      await expect(
        fixture.until(client.multi([{ type: "check", path, version: 0 }])),
      ).rejects.toThrow();
      expect(fixture.server.log).toEqual([]);
    },
  );

  test("applies its chroot to paths, results and events", async () => {
    const fixture = new ClientFixture();
    await fixture.start(A);
    fixture.server.change("/app", utf8(""));
    const client = fixture.client({ servers: `${A}/app` });
    const events: WatchEvent[] = [];
    await fixture.until(client.exists("/x", { watch: (event) => events.push(event) }));
    await fixture.until(client.getChildren("/", { watch: (event) => events.push(event) }));
    const created = await fixture.until(
      client.create("/x-", utf8(""), { mode: "EPHEMERAL_SEQUENTIAL" }),
    );
    expect(created.path).toBe("/x-0000000000");
    const [result] = await fixture.until(client.transaction().create("/x").check("/").commit());
    expect(result).toEqual({ type: "create", path: "/x" });
    expect(fixture.server.children("/app")).toEqual(["x", "x-0000000000"]);
    expect(events).toEqual([
      { type: "nodeChildrenChanged", path: "/" },
      { type: "nodeCreated", path: "/x" },
    ]);
  });

  test("creates nodes with its default ACL unless another is given", async () => {
    const acl = [{ perms: PERMS.ALL, id: { scheme: "digest", id: "kelp:x" } }];
    const { fixture, client } = await connectedClient({ aclFor: () => acl });
    await fixture.until(client.create("/a"));
    await fixture.until(client.create("/b", undefined, { acl: OPEN_ACL }));
    await fixture.until(client.transaction().create("/c").commit());
    const acls = ["/a", "/b", "/c"].map((path) => fixture.server.nodes.get(path)?.acl);
    expect(acls).toEqual([acl, OPEN_ACL, acl]);
  });

  test("reports the first failed operation of a multi", async () => {
    const { fixture, client } = await connectedClient();
    const commit = client.transaction().create("/a").delete("/b").check("/").commit();
    await expect(fixture.until(commit)).rejects.toMatchObject({
      code: "NONODE",
      path: "/b",
      failed: { index: 1 },
      message: expect.stringMatching(/^multi \/b \(op 1\): NONODE/),
    });
    expect(fixture.server.children("/")).toEqual([]);
  });

  test("closes its session after all earlier requests", async () => {
    const { fixture, client } = await connectedClient();
    const created = client.create("/a", utf8(""), { mode: "EPHEMERAL" });
    const closed = client.close();
    const late = expect(client.getData("/")).rejects.toMatchObject({ code: "SESSIONEXPIRED" });
    await fixture.until(closed);
    expect((await created).path).toBe("/a");
    await late;
    expect(client.status).toBe("closed");
    expect(fixture.server.sessionIds).toEqual([]);
    expect(fixture.server.children("/")).toEqual([]);
    await client.close();
  });

  test("leaves no timers after close", async () => {
    const { fixture, client } = await connectedClient();
    await fixture.until(client.close());
    await fixture.advanceClock(1);
    const { eventCount } = fixture.scheduler;
    await fixture.advanceClock(60_000);
    expect(fixture.scheduler.eventCount).toBe(eventCount);
  });

  test("closes even if no server is reachable", async () => {
    const { fixture, client } = await connectedClient();
    for (const address of ADDRESSES) await fixture.kill(address);
    await fixture.untilTrue(() => client.status === "disconnected");
    await fixture.until(client.close(), 6000);
    expect(client.status).toBe("closed");
  });
});

describe("responses and watch events", () => {
  test("are delivered in arrival order", async () => {
    const { fixture, client } = await connectedClient();
    fixture.server.change("/a", utf8("1"));
    const events: string[] = [];
    const read = async (): Promise<void> => {
      const { data } = await client.getData("/a", { watch: ({ type }) => events.push(type) });
      await Promise.resolve();
      events.push(`read ${toHex(data)}`);
    };
    const write = client.setData("/a", utf8("2")).then(() => events.push("written"));
    await fixture.until(Promise.all([write, read()]));
    const again = client.setData("/a", utf8("3")).then(() => events.push("written again"));
    await fixture.until(again);
    expect(events).toEqual(["written", "read 32", "nodeDataChanged", "written again"]);
  });

  test("a listener registered twice fires only once", async () => {
    const { fixture, client } = await connectedClient();
    const events: string[] = [];
    const watch = ({ type, path }: WatchEvent) => events.push(`${type} ${path}`);
    await fixture.until(
      Promise.all([client.exists("/a", { watch }), client.exists("/a", { watch })]),
    );
    await fixture.until(client.create("/a"));
    await fixture.until(client.setData("/a", utf8("")));
    expect(events).toEqual(["nodeCreated /a"]);
  });
});

describe("when its server dies", () => {
  test("the session moves to another server and keeps its ephemeral nodes", async () => {
    const { fixture, client } = await connectedClient();
    const { sessionId } = client;
    await fixture.until(client.create("/a", utf8(""), { mode: "EPHEMERAL" }));
    const [before = ""] = fixture.server.connected;
    await fixture.kill(before);
    await fixture.untilTrue(() => client.status === "disconnected");
    expect((await fixture.until(client.exists("/a")))?.ephemeralOwner).toBe(sessionId);
    expect(client.sessionId).toBe(sessionId);
    expect(fixture.server.connected).not.toContain(before);
  });

  test("in-flight requests fail and are not resent", async () => {
    const { fixture, client } = await connectedClient();
    fixture.server.losesReply = ({ op }) => op === "create2";
    const created = client.create("/a");
    const queuedBehind = client.setData("/a", utf8(""));
    const outcomes = await fixture.until(Promise.allSettled([created, queuedBehind]));
    expect(outcomes).toMatchObject([
      { reason: { code: "CONNECTION_LOST" } },
      { reason: { code: "CONNECTION_LOST" } },
    ]);
    fixture.server.losesReply = () => false;
    await fixture.until(client.sync());
    expect(fixture.server.log).toEqual(["create2 /a", "sync /"]);
  });

  test("watches fire for exactly the changes that were missed", async () => {
    const { fixture, client } = await connectedClient();
    for (const path of ["/same", "/changed", "/gone", "/parent"]) {
      fixture.server.change(path, utf8("1"));
    }
    const events: string[] = [];
    const watch = ({ type, path }: WatchEvent) => events.push(`${type} ${path}`);
    const watched = [
      ...["/same", "/changed", "/gone"].map((path) => client.getData(path, { watch })),
      client.exists("/new", { watch }),
      client.exists("/never", { watch }),
      client.getChildren("/parent", { watch }),
      client.getChildren("/same", { watch }),
    ];
    await fixture.until(Promise.all(watched));
    fixture.server.rejectsSessions = true;
    fixture.server.dropConnections();
    await fixture.advanceClock(500);
    fixture.server.change("/changed", utf8("2"));
    fixture.server.change("/gone", undefined);
    fixture.server.change("/new", utf8(""));
    fixture.server.change("/parent/child", utf8(""));
    fixture.server.rejectsSessions = false;
    await fixture.until(client.sync());
    expect(events.toSorted()).toEqual([
      "nodeChildrenChanged /parent",
      "nodeCreated /new",
      "nodeDataChanged /changed",
      "nodeDeleted /gone",
    ]);
    // The remaining watches were restored on the new server.
    fixture.server.change("/same", utf8("2"));
    fixture.server.change("/never", utf8(""));
    fixture.server.change("/same/child", utf8(""));
    await fixture.until(client.sync());
    expect(events.slice(4).toSorted()).toEqual([
      "nodeChildrenChanged /same",
      "nodeCreated /never",
      "nodeDataChanged /same",
    ]);
  });

  test("a silent server is abandoned after two thirds of the session timeout", async () => {
    const { fixture, client } = await connectedClient();
    const startMs = fixture.scheduler.nowMs;
    fixture.server.isSilent = true;
    await fixture.untilTrue(() => client.status === "disconnected");
    const elapsedMs = fixture.scheduler.nowMs - startMs;
    expect(elapsedMs).toBeGreaterThan(5000);
    expect(elapsedMs).toBeLessThan(6100);
    fixture.server.isSilent = false;
    await fixture.until(client.connected());
  });

  test("pings keep an idle connection alive", async () => {
    const { fixture, client } = await connectedClient();
    const statuses: string[] = [];
    client.onStatus(({ status }) => statuses.push(status));
    await fixture.advanceClock(60_000);
    expect(statuses).toEqual([]);
    expect(client.status).toBe("connected");
    expect(fixture.server.connectCount).toBe(1);
  });

  test("the client cannot reconnect until the server has caught up with its zxid", async () => {
    const { fixture, client } = await connectedClient();
    await fixture.until(client.create("/a"));
    fixture.server.zxid -= 1;
    fixture.server.dropConnections();
    await fixture.advanceClock(5000);
    expect(client.status).toBe("disconnected");
    fixture.server.zxid += 1;
    await fixture.until(client.connected());
  });
});

describe("when no server can be reached", () => {
  test("requests fail with UNREACHABLE after the session timeout", async () => {
    const fixture = new ClientFixture();
    const client = fixture.client();
    const read = client.getData("/a");
    await expect(fixture.until(read)).rejects.toMatchObject({
      code: "UNREACHABLE",
      message: expect.stringMatching(/^getData \/a: not sent: .* connection refused\)$/),
    });
    expect(fixture.scheduler.nowMs).toBeGreaterThan(9900);
    expect(fixture.scheduler.nowMs).toBeLessThan(10_100);
  });

  test("connection attempts back off", async () => {
    const fixture = new ClientFixture();
    let attempts = 0;
    const host = fixture.network.host("client.x" as never);
    const client = fixture.client({
      network: {
        ...host,
        connect: (address, signal) => {
          attempts += 1;
          return host.connect(address, signal);
        },
      },
    });
    await fixture.advanceClock(60_000);
    expect(attempts).toBeGreaterThan(40);
    expect(attempts).toBeLessThan(120);
    await fixture.until(client.close());
  });
});

describe("when the session expires", () => {
  test("pending requests fail, watches end, and the client is unusable", async () => {
    const { fixture, client } = await connectedClient();
    const statuses: string[] = [];
    client.onStatus(({ status }) => statuses.push(status));
    const events: WatchEvent[] = [];
    await fixture.until(client.exists("/a", { watch: (event) => events.push(event) }));
    fixture.server.expire(client.sessionId);
    await fixture.untilTrue(() => client.status === "disconnected");
    const queuedRead = client.getData("/");
    await expectRejection(fixture.until(queuedRead), "SESSIONEXPIRED");
    expect(statuses).toEqual(["disconnected", "expired"]);
    await fixture.untilTrue(() => events.length > 0);
    expect(events).toEqual([{ type: "none", path: "/a" }]);
    await expectRejection(fixture.until(client.getData("/")), "SESSIONEXPIRED");
    await expectRejection(fixture.until(client.connected()), "SESSIONEXPIRED");
  });

  test("a client with renewal opens a new session", async () => {
    const statuses: string[] = [];
    const onStatus: StatusListener = ({ status }) => statuses.push(status);
    const { fixture, client } = await connectedClient({ renews: true, onStatus });
    const { sessionId } = client;
    fixture.server.expire(sessionId);
    await fixture.untilTrue(() => statuses.length === 4);
    expect(statuses).toEqual(["connected", "disconnected", "expired", "connected"]);
    expect(client.sessionId).not.toBe(sessionId);
    await fixture.until(client.create("/a"));
  });
});

describe("limits", () => {
  test("requests beyond the outstanding limit fail with OVERLOADED", async () => {
    const { fixture, client } = await connectedClient({ maxOutstandingRequests: 3 });
    const reads = Array.from({ length: 5 }, () => client.exists("/"));
    const outcomes = await fixture.until(Promise.allSettled(reads));
    expect(outcomes.map(({ status }) => status === "fulfilled")).toEqual([
      true,
      true,
      true,
      false,
      false,
    ]);
    expect(outcomes[4]).toMatchObject({ reason: { code: "OVERLOADED" } });
    await fixture.until(client.exists("/"));
  });

  test("an oversized request is not sent", async () => {
    const { fixture, client } = await connectedClient();
    const large = client.create("/a", new Uint8Array(1 << 20));
    await expect(fixture.until(large)).rejects.toThrow(/BADARGUMENTS: .* server limit of 1048575/);
    expect(client.status).toBe("connected");
  });

  test("an oversized response closes the connection but keeps the session", async () => {
    const { fixture, client } = await connectedClient({ maxResponseSize: 200 });
    const { sessionId } = client;
    fixture.server.change("/a", new Uint8Array(300));
    const read = client.getData("/a");
    await expect(fixture.until(read)).rejects.toThrow(/\d+ bytes .* 200\b/);
    await fixture.until(client.exists("/a"));
    expect(client.sessionId).toBe(sessionId);
  });
});

type FailureKind = Extract<Outcome, { type: "failed" }>["kind"];

test.each<[FailureKind, string, string]>([
  ["connectionLost", "ClusterError", "CONNECTION_LOST"],
  ["unreachable", "ClusterError", "UNREACHABLE"],
  ["overloaded", "ClusterError", "OVERLOADED"],
  ["tooLarge", "ZooKeeperError", "BADARGUMENTS"],
  ["authFailed", "ZooKeeperError", "AUTHFAILED"],
  ["expired", "ZooKeeperError", "SESSIONEXPIRED"],
  ["closed", "ZooKeeperError", "SESSIONEXPIRED"],
])("the failure %s becomes a %s with code %s", (kind, name, code) => {
  const outcome = { type: "failed", kind, detail: "because" } as const;
  const error = toError(outcome, { operation: "setData", path: "/a" });
  expect(error).toMatchObject({ name, code });
  expect(error.message).toMatch(/^setData \/a: /);
});

describe("a connect string", () => {
  test.each([
    ["a", ["a:2181"], "/"],
    ["a:1,b", ["a:1", "b:2181"], "/"],
    [" a:1 , b:2 ", ["a:1", "b:2"], "/"],
    ["a:1,a:1", ["a:1"], "/"],
    ["a:1/", ["a:1"], "/"],
    ["a:1,b:2/kelp/x", ["a:1", "b:2"], "/kelp/x"],
    ["[::1]:2182,10.0.0.1", ["[::1]:2182", "10.0.0.1:2181"], "/"],
  ])("%j", (text, servers, chroot) => {
    expect(parseConnectString(text)).toEqual({ servers, chroot });
  });

  test.each([
    ["", "empty server address"],
    ["a,", "empty server address"],
    ["/a", "empty server address"],
    ["a:0", 'invalid server address "a:0"'],
    ["a:65536", 'invalid server address "a:65536"'],
    ["a:x", 'invalid server address "a:x"'],
    ["::1:2181", 'invalid server address "::1:2181"'],
    ["a b", 'invalid server address "a b"'],
    ["a/b/", "path must not end with /"],
    ["a//b", "empty node name at index 1"],
  ])("%j is rejected", (text, what) => {
    expect(() => parseConnectString(text)).toThrow(
      expect.objectContaining({ code: "CONFIG_INVALID", message: expect.stringContaining(what) }),
    );
  });

  test("with more than 1,000 servers is rejected", () => {
    const text = Array.from({ length: 1001 }, (_, index) => `h${index}`).join(",");
    expect(() => parseConnectString(text)).toThrow("too many");
  });
});

test.each([
  ["/", "/", "/"],
  ["/", "/a", "/a"],
  ["/k", "/", "/k"],
  ["/k", "/a/b", "/k/a/b"],
  ["/k/l", "/a", "/k/l/a"],
])("with chroot %s, %s maps to %s", (chroot, client, server) => {
  expect(new Chroot(chroot).toServer(client)).toBe(server);
  expect(new Chroot(chroot).toClient(server)).toBe(client);
});

test("paths outside the chroot are unchanged", () => {
  expect(new Chroot("/k").toClient("/other")).toBe("/other");
  expect(new Chroot("/k").toClient("/kelp")).toBe("/kelp");
  expect(new Chroot("/k").toClient("")).toBe("");
});

describe("StatusFeed", () => {
  test("notifies listeners until they unsubscribe", () => {
    const feed = new StatusFeed();
    const events: string[] = [];
    const stop = feed.listen(({ status }) => events.push(status));
    feed.listen(() => stop());
    feed.publish({ status: "connected", reason: "" });
    feed.publish({ status: "disconnected", reason: "connection reset" });
    expect([events, feed.current.reason]).toEqual([["connected"], "connection reset"]);
  });

  test("until waits for a status, or resolves at once if it is current", async () => {
    const feed = new StatusFeed();
    const ended = feed.until((status) => status === "closed");
    feed.publish({ status: "connected", reason: "" });
    feed.publish({ status: "closed", reason: "closed by the client" });
    expect(await ended).toMatchObject({ reason: "closed by the client" });
    expect(await feed.until((status) => status === "closed")).toBe(feed.current);
  });
});

test("a transaction commits its operations in order", async () => {
  let committed: readonly MultiOp[] = [];
  const transaction = new MultiTransaction(async (ops) => {
    committed = ops;
    return [];
  });
  await transaction.create("/a").check("/b", 3).setData("/c", utf8("x")).delete("/d", 0).commit();
  expect(committed).toEqual([
    { type: "create2", path: "/a", data: EMPTY_BYTES, acl: OPEN_ACL, flags: 0 },
    { type: "check", path: "/b", version: 3 },
    { type: "setData", path: "/c", data: utf8("x"), version: -1 },
    { type: "delete", path: "/d", version: 0 },
  ]);
});

describe("create modes", () => {
  test.each<[CreateMode, string, number, boolean]>([
    ["PERSISTENT", "create2", 0, false],
    ["EPHEMERAL", "create2", 1, false],
    ["PERSISTENT_SEQUENTIAL", "create2", 2, true],
    ["EPHEMERAL_SEQUENTIAL", "create2", 3, true],
    ["CONTAINER", "createContainer", 4, false],
    ["PERSISTENT_WITH_TTL", "createTTL", 5, false],
    ["PERSISTENT_SEQUENTIAL_WITH_TTL", "createTTL", 6, true],
  ])("%s", (mode, type, flags, sequential) => {
    const op = createOp("/a", EMPTY_BYTES, { mode, ttlMs: 5 });
    expect(op).toMatchObject({ type, flags });
    expect(isSequential(flags)).toBe(sequential);
    if (op.type === "createTTL") expect(op.ttl).toBe(5);
  });
});
