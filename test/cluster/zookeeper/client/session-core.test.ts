import { describe, expect, test } from "vitest";
import { TIMEOUT_RECOVERY_MS } from "../../../../cluster/base/adaptive-timeout.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { wakeAtMs } from "../../../../cluster/zookeeper/client/session-core.ts";
import { encodeRequestPacket } from "../../../../cluster/zookeeper/client/session-request.ts";
import { connectedSession, ScriptedSession } from "./scripted-session.ts";

describe("a session", () => {
  test("sends a ConnectRequest, then the queued requests", () => {
    const session = new ScriptedSession({ sessionTimeoutMs: 6000 });
    expect(session.tickAt(0)).toEqual(["connect a:1"]);
    expect(session.request(1, "delete", "/a")).toEqual([]);
    expect(session.step({ type: "connected", attempt: 1 })).toEqual([
      "send ConnectRequest 0 0 6000",
    ]);
    expect(session.receiveConnectResponse()).toEqual(["connected", "send 1 delete /a"]);
    expect(session.request(2, "sync", "/b")).toEqual(["send 2 sync /b"]);
    expect(session.reply("delete", 1)).toEqual(["reply 1 ok"]);
    expect(session.reply("sync", 2, { err: -101 })).toEqual(["reply 2 error -101"]);
  });

  test("reconnects with its session ID and last zxid", () => {
    const session = connectedSession({ servers: ["a:1", "b:1"] });
    session.request(1, "delete", "/a");
    session.reply("delete", 1, { zxid: 77 });
    session.nowMs = 5000;
    const [, , ...rest] = session.loseConnection();
    expect(rest).toEqual([expect.stringMatching(/^connect/)]);
    expect(session.step({ type: "connected", attempt: 2 })).toEqual([
      "send ConnectRequest 100000000000007 77 10000",
    ]);
  });

  test("never lowers its last zxid", () => {
    const session = connectedSession();
    for (const [index, zxid] of [50, 40, -1].entries()) {
      const id = index + 1;
      session.request(id, "delete", "/a");
      session.reply("delete", id, { zxid });
    }
    expect(session.state.lastZxid).toBe(50);
  });

  test("ignores events from an earlier connection", () => {
    const session = connectedSession({ servers: ["a:1", "b:1"] });
    session.nowMs = 5000;
    session.loseConnection();
    expect(session.step({ type: "disconnected", attempt: 1, reason: "late" })).toEqual([]);
    expect(session.step({ type: "connected", attempt: 1 })).toEqual([]);
    const packet = new Uint8Array(16);
    expect(session.step({ type: "packetReceived", attempt: 1, packet })).toEqual([]);
  });
});

describe("timeouts", () => {
  test("an idle client pings after a third of the session timeout", () => {
    const session = connectedSession();
    expect(wakeAtMs(session.state)).toBe(3000);
    session.nowMs = 1000;
    session.request(1, "sync", "/a");
    expect(session.tickAt(3999)).toEqual([]);
    expect(session.tickAt(4000)).toEqual(["send -2 ping"]);
    session.reply("ping", -2);
    expect(session.tickAt(6999)).toEqual([]);
    expect(session.tickAt(7000)).toEqual(["send -2 ping"]);
  });

  test("a silent server is dropped after two thirds of the session timeout", () => {
    const session = connectedSession();
    session.tickAt(3000);
    expect(session.tickAt(5999)).toEqual([]);
    expect(session.tickAt(6000)).toEqual(["disconnect", "disconnected", "connect a:1"]);
  });

  test("a local stall does not count against the server", () => {
    const session = connectedSession();
    expect(session.tickAt(8000, 5000)).toEqual(["send -2 ping"]);
    expect(session.tickAt(10_999)).toEqual([]);
    expect(session.tickAt(11_000)).toContain("disconnected");
  });

  test("a daemon requests a longer session after a false expiry, and later a short one again", () => {
    const session = connectedSession({ renews: true, sessionTimeoutMs: 9000 });
    const reconnect = () => {
      session.tickAt(session.nowMs + 100);
      return session.step({ type: "connected", attempt: session.state.attempt }).join();
    };
    session.nowMs = 10_000;
    session.loseConnection();
    reconnect();
    expect(session.receiveConnectResponse(0)).toContain("expired");
    expect(reconnect()).toBe("send ConnectRequest 0 0 18000");
    session.receiveConnectResponse(18_000);
    expect(session.reply("ping", -2)).toEqual([]);

    const recoveredAtMs = session.nowMs + TIMEOUT_RECOVERY_MS;
    while (session.state.link.type === "live" && session.nowMs < 10 * recoveredAtMs) {
      expect(session.tickAt(wakeAtMs(session.state))).toEqual(["send -2 ping"]);
      session.reply("ping", -2);
    }
    expect(session.nowMs).toBeGreaterThanOrEqual(recoveredAtMs);
    expect(reconnect()).toBe("send ConnectRequest 100000000000007 0 9000");
    // Callers notice the handover only if it takes so long that the session is in doubt.
    expect(session.state.status).toBe("connected");
    expect(wakeAtMs(session.state)).toBe(session.state.lastContactAtMs + 6000);
    expect(session.tickAt(wakeAtMs(session.state))).toEqual(["disconnected"]);
  });

  test("a handover stays with its server, and is reported after a third of the timeout", () => {
    const servers = ["a:1", "b:1", "c:1"];
    const session = connectedSession({ servers, renews: true, sessionTimeoutMs: 9000 });
    const { state } = session;
    for (const delayMs of [9000, 18_000]) state.wantedTimeout.observe(delayMs, 0);
    for (let count = 0; count < 100 && state.link.type === "live"; count++)
      session.reply("ping", -2);
    expect.soft(state.link).toMatchObject({ type: "connecting", server: state.servers[0] });
    expect(session.tickAt(2999)).toEqual([]);
    expect(session.tickAt(3000)).toEqual(["disconnected"]);
  });

  test("connection attempts get more time once every server has timed out", () => {
    const servers = ["a:1", "b:1", "c:1"];
    const session = new ScriptedSession({ servers, sessionTimeoutMs: 9000 });
    const seconds: number[] = [];
    for (session.tickAt(0); seconds.length < 10; session.tickAt(wakeAtMs(session.state))) {
      const { link } = session.state;
      if (link.type === "connecting") seconds.push((link.deadlineMs - session.nowMs) / 1000);
    }
    expect(seconds).toEqual([3, 3, 3, 6, 6, 6, 9, 9, 9, 9]);
  });

  test("a connection attempt without a ConnectResponse times out", () => {
    const session = new ScriptedSession({ servers: ["a:1", "b:1"], sessionTimeoutMs: 8000 });
    session.tickAt(0);
    session.step({ type: "connected", attempt: 1 });
    expect(session.tickAt(3999)).toEqual([]);
    expect(session.tickAt(4000)).toEqual(["disconnect", expect.stringMatching(/^connect /)]);
  });
});

describe("protocol errors", () => {
  const sendRequests = (session: ScriptedSession): void => {
    session.connect();
    session.nowMs = 2000;
    session.request(1, "exists", "/a");
    session.request(2, "sync", "/a");
  };
  const lost = ["disconnect", "disconnected", "reply 1 connectionLost", "reply 2 connectionLost"];

  test.each<[string, (session: ScriptedSession) => string[]]>([
    ["an out-of-order response", (session) => session.reply("sync", 2, { body: { path: "/a" } })],
    [
      "a response with an unknown xid",
      (session) => session.reply("sync", 9, { body: { path: "/a" } }),
    ],
    ["a truncated header", (session) => session.packet(new Uint8Array(10))],
    ["a truncated response", (session) => session.reply("delete", 1)],
  ])("%s closes the connection and fails each request once", (_what, act) => {
    const session = new ScriptedSession();
    sendRequests(session);
    expect(act(session)).toEqual([...lost, "connect a:1"]);
    expect(session.state.outstandingCount).toBe(0);
    expect(session.state.outstandingBytes).toBe(0);
  });

  test("an event of type none is ignored", () => {
    const session = connectedSession();
    expect(session.event("none", "/a")).toEqual([]);
  });
});

describe("closing", () => {
  test("waits for earlier requests", () => {
    const session = connectedSession();
    session.request(1, "delete", "/a");
    expect(session.step({ type: "closeRequested" })).toEqual(["send 2 closeSession"]);
    expect(session.request(2, "delete", "/b")).toEqual(["reply 2 closed"]);
    expect(session.reply("delete", 1)).toEqual(["reply 1 ok"]);
    expect(session.reply("closeSession", 2)).toEqual(["disconnect", "closed"]);
    expect(wakeAtMs(session.state)).toBe(Number.POSITIVE_INFINITY);
  });

  test("completes immediately if there is no session yet", () => {
    const session = new ScriptedSession();
    session.tickAt(0);
    session.request(1, "delete", "/a");
    expect(session.step({ type: "closeRequested" })).toEqual([
      "disconnect",
      "closed",
      "reply 1 closed",
    ]);
    expect(session.step({ type: "closeRequested" })).toEqual([]);
  });

  test("completes if the connection is lost", () => {
    const session = connectedSession();
    session.nowMs = 2000;
    session.step({ type: "closeRequested" });
    expect(session.loseConnection()).toEqual(["disconnect", "disconnected", "closed"]);
  });

  test("reconnects if necessary, until a deadline", () => {
    const session = connectedSession();
    session.nowMs = 2000;
    session.loseConnection();
    expect(session.step({ type: "closeRequested" })).toEqual([]);
    expect(session.finishConnecting()).toEqual(["connected", "send 1 closeSession"]);
    expect(session.tickAt(6999)).toContain("send -2 ping");
    expect(session.tickAt(7000)).toEqual(["disconnect", "closed"]);
  });
});

describe("requests", () => {
  test("get xids that wrap around to 1", () => {
    const session = connectedSession();
    session.state.lastXid = 2 ** 31 - 2;
    expect(session.request(1, "delete", "/a")).toEqual(["send 2147483647 delete /a"]);
    expect(session.request(2, "delete", "/a")).toEqual(["send 1 delete /a"]);
  });

  test("fail with the connection if sent, and wait if not", () => {
    const session = connectedSession();
    session.nowMs = 2000;
    session.request(1, "delete", "/a");
    expect(session.loseConnection()).toContain("reply 1 connectionLost");
    expect(session.request(2, "delete", "/b")).toEqual([]);
    expect(session.finishConnecting()).toEqual(["connected", "send 2 delete /b"]);
  });

  test("fail if they are not sent within the session timeout", () => {
    const session = new ScriptedSession({ sessionTimeoutMs: 4000 });
    session.tickAt(0);
    session.request(1, "delete", "/a");
    session.tickAt(1000);
    session.request(2, "delete", "/a");
    expect(session.tickAt(3999)).toEqual([]);
    expect(session.tickAt(4000)).toContain("reply 1 unreachable");
    expect(session.tickAt(5000)).toContain("reply 2 unreachable");
  });

  test("are bounded in number and in bytes", () => {
    const size = encodeRequestPacket("delete", 1, { path: "/a", version: -1 }).byteLength;
    for (const bound of [{ maxOutstandingRequests: 2 }, { maxOutstandingBytes: 2 * size }]) {
      const session = connectedSession(bound);
      session.request(1, "delete", "/a");
      session.request(2, "delete", "/a");
      expect(session.request(3, "delete", "/a")).toEqual(["reply 3 overloaded"]);
      session.reply("delete", 1);
      expect(session.request(4, "delete", "/a")).toEqual(["send 3 delete /a"]);
    }
  });

  test("that exceed the server's size limit are not sent", () => {
    const session = connectedSession({ maxRequestSize: 100 });
    const data = new Uint8Array(100);
    expect(session.request(1, "setData", "/a", { data })).toEqual(["reply 1 tooLarge"]);
  });
});

describe("watches", () => {
  const stat = {
    czxid: 0,
    mzxid: 0,
    ctime: 0,
    mtime: 0,
    version: 0,
    cversion: 0,
    aversion: 0,
    ephemeralOwner: 0n,
    dataLength: 0,
    numChildren: 0,
    pzxid: 0,
  };

  test.each([
    ["exists", 0, "nodeDataChanged", { stat }],
    ["exists", -101, "nodeCreated", {}],
    ["getData", 0, "nodeDeleted", { data: undefined, stat }],
    ["getChildren", 0, "nodeChildrenChanged", { children: [] }],
    ["getChildren2", 0, "nodeDeleted", { children: [], stat }],
  ] as const)("set by %s with error %i fire once on %s", (operation, err, type, body) => {
    const session = connectedSession();
    session.request(1, operation, "/a", { watch: true, watcher: {} });
    session.reply(operation, 1, { err, body });
    expect(session.event(type, "/a")).toEqual([`notify 1 ${type} /a`]);
    expect(session.event(type, "/a")).toEqual([]);
  });

  test("are not set by a failed getData", () => {
    const session = connectedSession();
    session.request(1, "getData", "/a", { watch: true, watcher: {} });
    session.reply("getData", 1, { err: -101 });
    expect(session.state.watches.size).toBe(0);
  });

  test("from addWatch persist until removed", () => {
    const session = connectedSession();
    session.request(1, "addWatch", "/a", { mode: 1, watcher: {}, watchOption: 1 });
    session.reply("addWatch", 1, { body: { err: 0 } });
    session.request(2, "addWatch", "/a", { mode: 0, watcher: {}, watchOption: 0 });
    session.reply("addWatch", 2, { body: { err: 0 } });
    expect(session.event("nodeCreated", "/a/b/c")).toEqual(["notify 1 nodeCreated /a/b/c"]);
    expect(session.event("nodeDataChanged", "/a")).toEqual(["notify 2 nodeDataChanged /a"]);
    expect(session.event("nodeChildrenChanged", "/a")).toEqual(["notify 1 nodeChildrenChanged /a"]);
    const body = { path: "/a", type: 3 };
    session.request(3, "removeWatches", "/a", { body, watchOption: 3 });
    expect(session.reply("removeWatches", 3)).toEqual([
      "reply 3 ok",
      "notify 1 persistentWatchRemoved /a",
      "notify 1 persistentWatchRemoved /a",
    ]);
    expect(session.state.watches.size).toBe(0);
  });
});

describe("connection attempts", () => {
  test("try every server without delay, then back off", () => {
    const session = new ScriptedSession({ servers: ["a:1", "b:1", "c:1"] });
    const backoffsMs: number[] = [];
    const attempts: string[] = [];
    for (let count = 0; count < 40; count++) {
      const connect = session.tickAt(session.nowMs);
      attempts.push(...connect);
      session.step({ type: "disconnected", attempt: session.state.attempt, reason: "no" });
      const { link } = session.state;
      const retryAtMs = link.type === "waiting" ? link.retryAtMs : session.nowMs;
      backoffsMs.push(retryAtMs - session.nowMs);
      session.nowMs = retryAtMs;
    }
    expect(new Set(attempts)).toEqual(new Set(["connect a:1", "connect b:1", "connect c:1"]));
    expect(Math.max(...backoffsMs)).toBeLessThanOrEqual(2000);
    expect(backoffsMs.at(-1)).toBeGreaterThanOrEqual(1000);
  });

  test("reach every server within a third of the session timeout while a session is open", () => {
    const servers = ["a:1", "b:1", "c:1", "d:1", "e:1"];
    const session = new ScriptedSession({ servers });
    session.tickAt(0);
    session.step({ type: "connected", attempt: 1 });
    session.receiveConnectResponse();
    const attemptsAtMs: number[] = [];
    for (let count = 0; count < 60; count++) {
      session.step({ type: "disconnected", attempt: session.state.attempt, reason: "no" });
      const { link } = session.state;
      if (link.type === "waiting") session.tickAt(link.retryAtMs);
      attemptsAtMs.push(session.nowMs);
    }
    const lastPassMs = session.nowMs - (attemptsAtMs.at(-1 - servers.length) ?? 0);
    expect(lastPassMs).toBeGreaterThan(0);
    expect(lastPassMs).toBeLessThanOrEqual(session.state.session.timeoutMs / 3);
  });

  test("reset the backoff after a stable connection, but not after a short-lived one", () => {
    const session = connectedSession();
    session.nowMs = 1000;
    expect(session.loseConnection()).toEqual(["disconnect", "disconnected", "connect a:1"]);
    session.step({ type: "connected", attempt: 2 });
    session.receiveConnectResponse();
    session.nowMs = 1500;
    expect(session.loseConnection()).toEqual(["disconnect", "disconnected"]);
    expect(session.state.link).toMatchObject({ type: "waiting" });
  });

  test("use a different server order for each seed", () => {
    const servers = ["a:1", "b:1", "c:1", "d:1"];
    const serverOrders = Array.from({ length: 20 }, (_, seed) =>
      new ScriptedSession({ servers, seed }).state.servers.join(),
    );
    expect(new Set(serverOrders).size).toBeGreaterThan(5);
  });
});

describe("an expired session", () => {
  const expire = (session: ScriptedSession): string[] => {
    session.connect();
    session.request(1, "exists", "/a", { watch: true, watcher: {} });
    session.reply("exists", 1, { err: -101 });
    session.nowMs = 2000;
    session.loseConnection();
    session.request(2, "delete", "/a");
    session.step({ type: "connected", attempt: session.state.attempt });
    return session.receiveConnectResponse(0, 0n);
  };

  test("ends the client", () => {
    const session = new ScriptedSession();
    expect(expire(session)).toEqual([
      "disconnect",
      "expired",
      "reply 2 expired",
      "notify 1 none /a",
    ]);
    expect(session.request(3, "delete", "/a")).toEqual(["reply 3 expired"]);
    expect(session.tickAt(60_000)).toEqual([]);
  });

  test("is followed by a new one if the client renews", () => {
    const session = new ScriptedSession({ renews: true });
    const lines = expire(session);
    expect(lines).toEqual([
      "disconnect",
      "expired",
      "reply 2 expired",
      "notify 1 none /a",
      "connect a:1",
    ]);
    expect(session.step({ type: "connected", attempt: session.state.attempt })).toEqual([
      "send ConnectRequest 0 1 10000",
    ]);
    expect(session.receiveConnectResponse(4000, 9n)).toEqual(["connected"]);
  });
});

const AUTH = { type: 0, scheme: "digest", auth: utf8("a:b") };

function reconnect(session: ScriptedSession): string[] {
  session.nowMs += 2000;
  session.loseConnection();
  return session.finishConnecting();
}

describe("credentials", () => {
  test("are sent immediately, and first after each reconnect", () => {
    const session = connectedSession();
    const effects = session.step({ type: "authRequested", id: 1, body: AUTH });
    expect(effects).toEqual(["send -4 auth"]);
    expect(session.reply("auth", -4)).toEqual(["reply 1 ok"]);
    session.nowMs += 2000;
    session.loseConnection();
    session.request(2, "delete", "/a");
    expect(session.finishConnecting()).toEqual(["connected", "send -4 auth", "send 1 delete /a"]);
    expect(session.reply("auth", -4)).toEqual([]);
  });

  test("are confirmed once, even if the connection was lost before the response", () => {
    const session = new ScriptedSession();
    session.step({ type: "authRequested", id: 1, body: AUTH });
    expect(session.connect()).toContain("send -4 auth");
    expect(reconnect(session)).toEqual(["connected", "send -4 auth"]);
    expect(session.reply("auth", -4)).toEqual(["reply 1 ok"]);
  });

  test("that are rejected end the session and fail all requests", () => {
    const session = connectedSession();
    session.step({ type: "authRequested", id: 1, body: AUTH });
    session.step({ type: "authRequested", id: 2, body: AUTH });
    session.request(3, "delete", "/a");
    expect(session.reply("auth", -4, { err: -115 })).toEqual([
      "reply 1 error -115",
      "disconnect",
      "authFailed",
      "reply 3 authFailed",
      "reply 2 authFailed",
    ]);
    expect(session.request(4, "delete", "/a")).toEqual(["reply 4 authFailed"]);
    expect(session.step({ type: "authRequested", id: 5, body: AUTH })).toEqual(["reply 5 closed"]);
  });

  test("are limited in number", () => {
    const session = new ScriptedSession();
    for (let id = 1; id <= 100; id++) session.step({ type: "authRequested", id, body: AUTH });
    const last = session.step({ type: "authRequested", id: 101, body: AUTH });
    expect(last).toEqual(["reply 101 overloaded"]);
  });
});

describe("after a reconnect, watches", () => {
  test("are restored with the last zxid, before queued requests", () => {
    const session = connectedSession();
    session.request(1, "exists", "/a", { watch: true, watcher: {} });
    session.reply("exists", 1, { err: -101, zxid: 55 });
    session.nowMs += 2000;
    session.loseConnection();
    session.request(2, "delete", "/b");
    expect(session.finishConnecting()).toEqual([
      "connected",
      "send -8 setWatches 55;;/a;",
      "send 2 delete /b",
    ]);
    // Notifications precede the setWatches response.
    expect(session.event("nodeCreated", "/a")).toEqual(["notify 1 nodeCreated /a"]);
    expect(session.reply("setWatches", -8, { zxid: 60 })).toEqual([]);
    expect(session.reply("delete", 2)).toEqual(["reply 2 ok"]);
  });

  test("are restored with setWatches2 if any is persistent", () => {
    const session = connectedSession();
    session.request(1, "addWatch", "/a", { mode: 0, watcher: {}, watchOption: 0 });
    session.reply("addWatch", 1, { body: { err: 0 } });
    expect(reconnect(session)).toEqual(["connected", "send -8 setWatches2 1;;;;/a;"]);
  });

  test("that the server fails to restore cause a disconnect", () => {
    const session = connectedSession();
    session.request(1, "exists", "/a", { watch: true, watcher: {} });
    session.reply("exists", 1, { err: -101 });
    reconnect(session);
    expect(session.reply("setWatches", -8, { err: -6 })).toEqual(["disconnect", "disconnected"]);
  });
});
