import { describe, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  CLOSE_TIMEOUT_MS,
  HANDSHAKE_TIMEOUT_MS,
  takeTouchedSessions,
} from "../../../monitor/zookeeper/server-core.ts";
import {
  connectionOf,
  rawPacket,
  ServerFixture,
  type TestClient,
  withClient,
} from "./server-fixture.ts";

const node = (path: string, flags = 0) => ({ path, data: EMPTY_BYTES, acl: OPEN_ACL, flags });
const watched = (path: string) => ({ path, watch: true });
const plain = (path: string) => ({ path, watch: false });

describe("response order", () => {
  test("requests behind a pending write wait for it", () => {
    const { fixture, client } = withClient();
    client.send(
      client.packet("create", node("/a")),
      client.packet("exists", plain("/a")),
      client.packet("ping", {}, -2),
      client.packet("exists", plain("/b")),
    );
    expect(client.take()).toEqual([]);
    fixture.commit();
    expect(client.take()).toEqual([
      "xid=1 error=0",
      "xid=2 error=0",
      "xid=-2 error=0",
      `xid=3 error=${ERRORS.NONODE}`,
    ]);
  });

  test("a read between two writes sees the first and not the second", () => {
    const { fixture, client } = withClient();
    client.send(
      client.packet("create", node("/a")),
      client.packet("exists", plain("/b")),
      client.packet("create", node("/b")),
      client.packet("exists", plain("/b")),
    );
    expect(fixture.forwarded).toHaveLength(2);
    fixture.commit();
    expect(client.take()).toEqual([
      "xid=1 error=0",
      `xid=2 error=${ERRORS.NONODE}`,
      "xid=3 error=0",
      "xid=4 error=0",
    ]);
  });

  test("one client does not wait for another's writes", () => {
    const fixture = new ServerFixture();
    const [writer, reader] = [fixture.session(), fixture.session()];
    writer.request("create", node("/a"));
    reader.request("exists", plain("/a"));
    expect(reader.take()).toEqual([`xid=1 error=${ERRORS.NONODE}`]);
  });

  test("a sync waits for the leader's confirmation and for earlier writes", () => {
    const { fixture, client } = withClient();
    client.request("create", node("/a"));
    client.request("sync", { path: "/x" });
    client.request("exists", plain("/a"));
    expect(fixture.syncs).toEqual([1]);
    fixture.finishSyncs();
    expect(client.take()).toEqual([]);
    fixture.commit();
    expect(client.take()).toEqual(["xid=1 error=0", "xid=2 error=0", "xid=3 error=0"]);
    client.send(client.packet("sync", { path: "/x" }), client.packet("sync", { path: "/y" }));
    fixture.commit();
    expect(client.take()).toEqual([]);
    expect(fixture.syncs).toEqual([2]);
    fixture.finishSyncs();
    expect(client.take()).toEqual(["xid=4 error=0", "xid=5 error=0"]);
  });

  test("a read between a sync and a write does not see the write", () => {
    const { fixture, client } = withClient();
    client.send(
      client.packet("sync", { path: "/" }),
      client.packet("exists", plain("/a")),
      client.packet("create", node("/a")),
      client.packet("exists", plain("/a")),
    );
    fixture.commit();
    expect(client.take()).toEqual([]);
    fixture.finishSyncs();
    fixture.commit();
    expect(client.take()).toEqual([
      "xid=1 error=0",
      `xid=2 error=${ERRORS.NONODE}`,
      "xid=3 error=0",
      "xid=4 error=0",
    ]);
  });

  test("all responses of one step are written as one chunk", () => {
    const { client } = withClient();
    let writes = 0;
    const receive = client.receive.bind(client);
    client.receive = (chunks) => {
      writes += chunks.length;
      receive(chunks);
    };
    client.send(...[1, 2, 3].map(() => client.packet("exists", plain("/"))));
    expect([writes, client.take().length]).toEqual([1, 3]);
  });
});

describe("watches", () => {
  test("a watch event precedes any response that shows the change", () => {
    const fixture = new ServerFixture();
    const [writer, watcher] = [fixture.session(), fixture.session()];
    watcher.request("exists", watched("/a"));
    watcher.take();
    writer.request("create", node("/a"));
    watcher.send(watcher.packet("create", node("/b")), watcher.packet("exists", plain("/a")));
    fixture.commit();
    expect(watcher.take()).toEqual(["/a nodeCreated", "xid=2 error=0", "xid=3 error=0"]);
    expect(writer.take()).toEqual(["xid=1 error=0"]);
  });
});

describe("sessions", () => {
  test("closeSession responds, closes the connection and ignores later requests", () => {
    const fixture = new ServerFixture();
    const [client, other] = [fixture.session(), fixture.session()];
    client.request("create", node("/e", 1));
    other.request("exists", watched("/e"));
    fixture.commit();
    client.send(client.packet("closeSession", {}), client.packet("exists", plain("/")));
    client.request("exists", plain("/"));
    fixture.commit();
    expect([client.take(), client.state]).toEqual([["xid=1 error=0", "xid=2 error=0"], "ended"]);
    expect(other.take()).toEqual([`xid=1 error=${ERRORS.NONODE}`, "/e nodeCreated"]);
  });

  test("expiry closes the connection at once", () => {
    const { fixture, client } = withClient();
    fixture.apply([{ type: "expireSession", session: Number(client.session) }]);
    expect(client.state).toBe("destroyed");
  });

  test("moving to another server closes the local connection", () => {
    const { fixture, client } = withClient();
    const password = new Uint8Array(16).fill(client.id);
    const session = Number(client.session);
    const remote = { serverId: 5, connection: 9, timeoutMs: 4000 };
    const wrong = new Uint8Array(16);
    const from = connectionOf(client);
    fixture.apply([{ type: "attachSession", session, ...remote, password: wrong, from }]);
    expect(client.state).toBe("open");
    fixture.apply([{ type: "attachSession", session, ...remote, password, from }]);
    expect(client.state).toBe("destroyed");
  });

  test("an active session is listed once per activity report to the leader", () => {
    const fixture = new ServerFixture();
    const [one, two] = [fixture.session(), fixture.session()];
    const ids = [one, two].map(({ session }) => Number(session));
    expect(takeTouchedSessions(fixture.server)).toEqual(ids);
    for (let count = 0; count < 3; count++) two.request("ping", {}, -2);
    expect(takeTouchedSessions(fixture.server)).toEqual([ids[1]]);
    expect(takeTouchedSessions(fixture.server)).toEqual([]);
  });
});

describe("limits", () => {
  test("a connection with too many pending requests is paused without losing any", () => {
    const { fixture, client } = withClient({ limits: { requestsPerConnection: 2 } });
    const names = ["/a", "/b", "/c", "/d", "/e"];
    client.send(...names.map((name) => client.packet("create", node(name))));
    expect([fixture.forwarded.length, client.isPaused]).toEqual([2, true]);
    client.request("exists", plain("/e"));
    expect(client.take()).toEqual([]);
    fixture.commit();
    expect(client.take()).toEqual([
      "xid=1 error=0",
      "xid=2 error=0",
      "xid=3 error=0",
      "xid=4 error=0",
      "xid=5 error=0",
      "xid=6 error=0",
    ]);
    expect(client.isPaused).toBe(false);
  });

  test("above the global limit, each connection may still have one pending request", () => {
    const fixture = new ServerFixture({ limits: { requests: 3 } });
    const [busy, other] = [fixture.session(), fixture.session()];
    busy.send(...[1, 2, 3, 4].map((n) => busy.packet("create", node(`/busy${n}`))));
    other.send(...[1, 2].map((n) => other.packet("create", node(`/other${n}`))));
    expect(fixture.server.outstanding).toBe(4);
    expect([busy.isPaused, other.isPaused]).toEqual([true, true]);
    fixture.commit();
    expect([busy.take(), other.take()]).toEqual([
      ["xid=1 error=0", "xid=2 error=0", "xid=3 error=0", "xid=4 error=0"],
      ["xid=1 error=0", "xid=2 error=0"],
    ]);
    expect([busy.isPaused, other.isPaused, fixture.server.outstanding]).toEqual([false, false, 0]);
  });

  test.each([
    ["per-connection", { maxOutputBytes: 500 }],
    ["total", { pauseOutputBytes: 300, maxClientBytes: 1_000 }],
  ])("the %s output limit disconnects only a watcher that does not read", (_, limits) => {
    const fixture = new ServerFixture({ limits });
    const [slow, healthy, writer] = [fixture.session(), fixture.session(), fixture.session()];
    for (const client of [slow, healthy]) client.request("addWatch", { path: "/", mode: 1 });
    for (let n = 0; n < 30; n++) {
      writer.request("create", node(`/n${n}`));
      fixture.commit();
      for (const client of [healthy, writer]) client.drain();
    }
    expect([slow.state, healthy.state, writer.state]).toEqual(["destroyed", "open", "open"]);
    expect(healthy.take()).toHaveLength(31);
    expect([fixture.server.watches.size, fixture.server.unsentBytes]).toEqual([1, 0]);
  });

  test("responses pause until the client reads its output", () => {
    const { client } = withClient({ limits: { pauseOutputBytes: 1000 } });
    const fill = (count: number) =>
      client.send(...new Array(count).fill(0).map(() => client.packet("exists", plain("/"))));
    fill(20);
    const responseCount = client.take().length;
    expect(responseCount).toBeGreaterThan(5);
    expect(responseCount).toBeLessThan(20);
    expect(client.isPaused).toBe(true);
    client.drain(2000);
    expect(client.take()).toEqual([]);
    for (let rest = 20 - responseCount; rest > 0;) {
      client.drain();
      const more = client.take().length;
      expect(more).toBeGreaterThan(0);
      rest -= more;
    }
    expect(client.isPaused).toBe(false);
  });
});

test("reads queued before an in-flight write are answered even if the client is slow, up to the output limit", () => {
  for (const [maxOutputBytes, state] of [
    [100_000, "open"],
    [2_000, "destroyed"],
  ] as const) {
    const { fixture, client } = withClient({ limits: { pauseOutputBytes: 400, maxOutputBytes } });
    client.send(
      client.packet("create", node("/a")),
      ...new Array(50).fill(0).map(() => client.packet("exists", plain("/b"))),
      ...new Array(50).fill(0).map(() => client.packet("exists", plain("/"))),
      client.packet("create", node("/b")),
      client.packet("exists", plain("/b")),
    );
    expect(fixture.forwarded).toHaveLength(2);
    fixture.commit();
    expect(client.state).toBe(state);
    client.drain();
    const replies = client.take();
    if (state === "open")
      expect(replies.slice(-3)).toEqual(["xid=101 error=0", "xid=102 error=0", "xid=103 error=0"]);
    else expect(replies).toEqual([]);
  }
});

describe("idle connections", () => {
  const withIdleClient = (): [ServerFixture, TestClient] => {
    const fixture = new ServerFixture();
    return [fixture, fixture.session({ timeOut: 5000 })];
  };

  test("are closed after the session timeout", () => {
    const [fixture, client] = withIdleClient();
    fixture.tick(5000);
    expect(client.state).toBe("open");
    fixture.tick(1001);
    expect(client.state).toBe("destroyed");
  });

  test("are not closed because the server stalled", () => {
    const [fixture, client] = withIdleClient();
    fixture.tick(60_000, 59_000);
    expect(client.state).toBe("open");
  });

  test("are not closed while waiting for a response", () => {
    const [fixture, client] = withIdleClient();
    client.request("create", node("/a"));
    fixture.tick(60_000);
    expect(client.state).toBe("open");
    fixture.commit();
    fixture.tick(1001);
    expect(client.state).toBe("destroyed");
  });

  test("are closed if they never connect, or never finish closing", () => {
    const fixture = new ServerFixture();
    const idle = fixture.open();
    fixture.tick(HANDSHAKE_TIMEOUT_MS + 1);
    expect(idle.state).toBe("destroyed");
    const ended = fixture.session();
    ended.request("closeSession", {});
    fixture.commit();
    fixture.tick(1_001);
    expect(ended.state).toBe("ended");
    fixture.tick(CLOSE_TIMEOUT_MS + 1);
    expect(ended.state).toBe("destroyed");
  });
});

describe("without a quorum", () => {
  test("clients are closed and new ones refused", () => {
    const { fixture, client } = withClient();
    client.request("create", node("/a"));
    fixture.step({ type: "servingChanged", isServing: false });
    expect(client.state).toBe("destroyed");
    const late = fixture.open();
    late.connect();
    expect([late.state, late.connected]).toEqual(["destroyed", undefined]);
    fixture.commit();
    expect(client.take()).toEqual([]);
    expect(fixture.server.outstanding).toBe(0);
  });
});

describe("an unknown opcode", () => {
  test.each([0, 10, 13, 23, 50, -1, -100, 999])(
    "%i returns UNIMPLEMENTED and closes the connection",
    (op) => {
      const { client } = withClient();
      client.send(rawPacket(1, op, EMPTY_BYTES), client.packet("exists", plain("/")));
      expect(client.lastReply()).toMatchObject({ zxid: -1, err: ERRORS.UNIMPLEMENTED });
      expect([client.take(), client.state]).toEqual([
        [`xid=1 error=${ERRORS.UNIMPLEMENTED}`],
        "ended",
      ]);
    },
  );

  test("is answered in order, and the session survives", () => {
    const { fixture, client } = withClient();
    client.request("create", node("/a"));
    client.send(rawPacket(2, 999, EMPTY_BYTES));
    client.request("create", node("/b"));
    expect([client.take(), client.state]).toEqual([[], "open"]);
    fixture.commit();
    expect([client.take(), client.state]).toEqual([
      ["xid=1 error=0", `xid=2 error=${ERRORS.UNIMPLEMENTED}`],
      "ended",
    ]);
    const reconnected = fixture.open();
    reconnected.connect({ sessionId: client.session, passwd: client.connected?.passwd });
    fixture.commit();
    expect(reconnected.session).toBe(client.session);
    reconnected.request("exists", plain("/b"));
    expect(reconnected.take()).toEqual([`xid=1 error=${ERRORS.NONODE}`]);
  });
});

test("events for closed connections are ignored", () => {
  const { fixture, client } = withClient();
  client.close();
  client.close();
  client.request("exists", plain("/"));
  fixture.step({ type: "clientDrained", client: 99, queuedBytes: 0 });
  expect([client.take(), fixture.server.clients.size]).toEqual([[], 0]);
});
