import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { ScriptedSession } from "./scripted-session.ts";

describe("connection attempts", () => {
  test("try every server without delay, then back off", () => {
    const session = new ScriptedSession({ servers: ["a:1", "b:1", "c:1"] });
    const waits: number[] = [];
    const tried: string[] = [];
    for (let count = 0; count < 40; count++) {
      const connect = session.tickAt(session.nowMs);
      tried.push(...connect);
      session.step({ type: "disconnected", attempt: session.state.attempt, reason: "no" });
      const { link } = session.state;
      const untilMs = link.type === "waiting" ? link.untilMs : session.nowMs;
      waits.push(untilMs - session.nowMs);
      session.nowMs = untilMs;
    }
    expect(new Set(tried)).toEqual(new Set(["connect a:1", "connect b:1", "connect c:1"]));
    expect(Math.max(...waits)).toBeLessThanOrEqual(2000);
    expect(waits.at(-1)).toBeGreaterThanOrEqual(1000);
  });

  test("reset the backoff after a stable connection, but not after a short-lived one", () => {
    const session = new ScriptedSession();
    session.connect();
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
    const orders = Array.from({ length: 20 }, (_, seed) =>
      new ScriptedSession({ servers, seed }).state.servers.join(),
    );
    expect(new Set(orders).size).toBeGreaterThan(5);
  });
});

describe("an expired session", () => {
  const expireIt = (session: ScriptedSession): string[] => {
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
    expect(expireIt(session)).toEqual([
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
    const lines = expireIt(session);
    expect(lines).toEqual([
      "disconnect",
      "expired",
      "reply 2 expired",
      "notify 1 none /a",
      "connect a:1",
    ]);
    expect(session.step({ type: "connected", attempt: session.state.attempt })).toEqual([
      "send hello 0 1 10000",
    ]);
    expect(session.receiveConnectResponse(4000, 9n)).toEqual(["connected"]);
  });
});

const BODY = { type: 0, scheme: "digest", auth: utf8("a:b") };

function reconnect(session: ScriptedSession): string[] {
  session.nowMs += 2000;
  session.loseConnection();
  session.step({ type: "connected", attempt: session.state.attempt });
  return session.receiveConnectResponse();
}

describe("credentials", () => {
  test("are sent immediately, and first after each reconnect", () => {
    const session = new ScriptedSession();
    session.connect();
    const effects = session.step({ type: "authRequested", id: 1, body: BODY });
    expect(effects).toEqual(["send -4 auth"]);
    expect(session.reply("auth", -4)).toEqual(["reply 1 ok"]);
    session.nowMs += 2000;
    session.loseConnection();
    session.request(2, "delete", "/a");
    session.step({ type: "connected", attempt: session.state.attempt });
    expect(session.receiveConnectResponse()).toEqual([
      "connected",
      "send -4 auth",
      "send 1 delete /a",
    ]);
    expect(session.reply("auth", -4)).toEqual([]);
  });

  test("are confirmed once, even if the connection was lost before the response", () => {
    const session = new ScriptedSession();
    session.step({ type: "authRequested", id: 1, body: BODY });
    expect(session.connect()).toContain("send -4 auth");
    expect(reconnect(session)).toEqual(["connected", "send -4 auth"]);
    expect(session.reply("auth", -4)).toEqual(["reply 1 ok"]);
  });

  test("that are rejected end the session and fail all requests", () => {
    const session = new ScriptedSession();
    session.connect();
    session.step({ type: "authRequested", id: 1, body: BODY });
    session.step({ type: "authRequested", id: 2, body: BODY });
    session.request(3, "delete", "/a");
    expect(session.reply("auth", -4, { err: -115 })).toEqual([
      "reply 1 error -115",
      "disconnect",
      "authFailed",
      "reply 3 authFailed",
      "reply 2 authFailed",
    ]);
    expect(session.request(4, "delete", "/a")).toEqual(["reply 4 authFailed"]);
    expect(session.step({ type: "authRequested", id: 5, body: BODY })).toEqual(["reply 5 closed"]);
  });

  test("are limited in number", () => {
    const session = new ScriptedSession();
    for (let id = 1; id <= 100; id++) session.step({ type: "authRequested", id, body: BODY });
    const last = session.step({ type: "authRequested", id: 101, body: BODY });
    expect(last).toEqual(["reply 101 overloaded"]);
  });
});

describe("watches", () => {
  test("are restored with the last zxid, before queued requests", () => {
    const session = new ScriptedSession();
    session.connect();
    session.request(1, "exists", "/a", { watch: true, watcher: {} });
    session.reply("exists", 1, { err: -101, zxid: 55 });
    session.nowMs += 2000;
    session.loseConnection();
    session.request(2, "delete", "/b");
    session.step({ type: "connected", attempt: session.state.attempt });
    expect(session.receiveConnectResponse()).toEqual([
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
    const session = new ScriptedSession();
    session.connect();
    session.request(1, "addWatch", "/a", { mode: 0, watcher: {}, watchOption: 0 });
    session.reply("addWatch", 1, { body: { err: 0 } });
    expect(reconnect(session)).toEqual(["connected", "send -8 setWatches2 1;;;;/a;"]);
  });

  test("that the server fails to restore cause a disconnect", () => {
    const session = new ScriptedSession();
    session.connect();
    session.request(1, "exists", "/a", { watch: true, watcher: {} });
    session.reply("exists", 1, { err: -101 });
    reconnect(session);
    expect(session.reply("setWatches", -8, { err: -6 })).toEqual(["disconnect", "disconnected"]);
  });
});
