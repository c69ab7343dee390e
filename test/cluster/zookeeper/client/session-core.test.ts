import { describe, expect, test } from "vitest";
import { wakeAtMs } from "../../../../cluster/zookeeper/client/session-core.ts";
import { ScriptedSession } from "./scripted-session.ts";

describe("a session", () => {
  test("sends a ConnectRequest, then the queued requests", () => {
    const session = new ScriptedSession({ sessionTimeoutMs: 6000 });
    expect(session.tickAt(0)).toEqual(["connect a:1"]);
    expect(session.request(1, "delete", "/a")).toEqual([]);
    expect(session.step({ type: "connected", attempt: 1 })).toEqual(["send hello 0 0 6000"]);
    expect(session.receiveConnectResponse()).toEqual(["connected", "send 1 delete /a"]);
    expect(session.request(2, "sync", "/b")).toEqual(["send 2 sync /b"]);
    expect(session.reply("delete", 1)).toEqual(["reply 1 ok"]);
    expect(session.reply("sync", 2, { err: -101 })).toEqual(["reply 2 error -101"]);
  });

  test("reconnects with its session ID and last zxid", () => {
    const session = new ScriptedSession({ servers: ["a:1", "b:1"] });
    session.connect();
    session.request(1, "delete", "/a");
    session.reply("delete", 1, { zxid: 77 });
    session.nowMs = 5000;
    const [, , ...rest] = session.loseConnection();
    expect(rest).toEqual([expect.stringMatching(/^connect/)]);
    expect(session.step({ type: "connected", attempt: 2 })).toEqual([
      "send hello 100000000000007 77 10000",
    ]);
  });

  test("never lowers its last zxid", () => {
    const session = new ScriptedSession();
    session.connect();
    for (const [id, zxid] of [
      [1, 50],
      [2, 40],
      [3, -1],
    ] as const) {
      session.request(id, "delete", "/a");
      session.reply("delete", id, { zxid });
    }
    expect(session.state.lastZxid).toBe(50);
  });

  test("ignores events from an earlier connection", () => {
    const session = new ScriptedSession({ servers: ["a:1", "b:1"] });
    session.connect();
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
    const session = new ScriptedSession();
    session.connect(9000);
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
    const session = new ScriptedSession();
    session.connect(9000);
    session.tickAt(3000);
    expect(session.tickAt(5999)).toEqual([]);
    expect(session.tickAt(6000)).toEqual(["disconnect", "disconnected", "connect a:1"]);
  });

  test("a local stall does not count against the server", () => {
    const session = new ScriptedSession();
    session.connect(9000);
    expect(session.tickAt(8000, 5000)).toEqual(["send -2 ping"]);
    expect(session.tickAt(10_999)).toEqual([]);
    expect(session.tickAt(11_000)).toContain("disconnected");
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
    const session = new ScriptedSession();
    session.connect();
    expect(session.event("none", "/a")).toEqual([]);
  });
});

describe("closing", () => {
  test("waits for earlier requests", () => {
    const session = new ScriptedSession();
    session.connect();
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
    const session = new ScriptedSession();
    session.connect();
    session.nowMs = 2000;
    session.step({ type: "closeRequested" });
    expect(session.loseConnection()).toEqual(["disconnect", "disconnected", "closed"]);
  });

  test("reconnects if necessary, until a deadline", () => {
    const session = new ScriptedSession();
    session.connect();
    session.nowMs = 2000;
    session.loseConnection();
    expect(session.step({ type: "closeRequested" })).toEqual([]);
    session.step({ type: "connected", attempt: session.state.attempt });
    expect(session.receiveConnectResponse()).toEqual(["connected", "send 1 closeSession"]);
    expect(session.tickAt(6999)).toContain("send -2 ping");
    expect(session.tickAt(7000)).toEqual(["disconnect", "closed"]);
  });
});
