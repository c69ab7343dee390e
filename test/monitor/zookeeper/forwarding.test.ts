import { describe, expect, test } from "vitest";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import {
  MIN_RESEND_INTERVAL_MS,
  RESEND_TIMEOUT_MS,
} from "../../../monitor/zookeeper/forwarding.ts";
import { connectionOf, ServerFixture, type TestClient, withClient } from "./server-fixture.ts";

const LIMITS = { forwardedBytes: 10_000 };

function createSized(client: TestClient, ...sizes: number[]): void {
  for (const size of sizes) {
    client.request("create", { path: "/a", data: new Uint8Array(size), acl: [], flags: 0 });
  }
}

/** Each forwarded write as `connection.sequence`. */
const forwardedWrites = ({ forwarded }: ServerFixture): string[] =>
  forwarded.map((entry) =>
    entry.type === "request" ? `${entry.connection}.${entry.sequence}` : entry.type,
  );

/** The clients' connection ids count from 1. */
function withClients(count: number) {
  const fixture = new ServerFixture({ limits: LIMITS });
  return { fixture, clients: Array.from({ length: count }, () => fixture.session()) };
}

test("bytes in flight are limited, and each completed write releases more", () => {
  const { fixture, client } = withClient({ limits: LIMITS });
  createSized(client, 4_000, 4_000, 4_000, 10);
  expect(forwardedWrites(fixture)).toEqual(["1.1", "1.2"]);
  fixture.apply(fixture.forwarded.splice(0, 1));
  expect(forwardedWrites(fixture)).toEqual(["1.2", "1.3", "1.4"]);
  fixture.commit();
  expect([client.take().length, fixture.server.forwardedBytes]).toEqual([4, 0]);
});

test("a write larger than the limit is sent alone", () => {
  const { fixture, client } = withClient({ limits: LIMITS });
  createSized(client, 20_000, 10);
  expect(forwardedWrites(fixture)).toEqual(["1.1"]);
  fixture.apply(fixture.forwarded.splice(0));
  expect(forwardedWrites(fixture)).toEqual(["1.2"]);
});

test("connections are served round-robin, so a large write does not starve", () => {
  const { fixture, clients } = withClients(3);
  const [one, two, three] = clients as [TestClient, TestClient, TestClient];
  createSized(one, 4_000, 4_000);
  createSized(two, 9_000, 10);
  createSized(three, 10, 10);
  expect(forwardedWrites(fixture)).toEqual(["1.1", "1.2"]);
  fixture.apply(fixture.forwarded.splice(0, 1));
  expect(forwardedWrites(fixture)).toEqual(["1.2"]);
  fixture.apply(fixture.forwarded.splice(0));
  expect(forwardedWrites(fixture)).toEqual(["2.1", "2.2", "3.1"]);
  createSized(one, 10);
  fixture.apply(fixture.forwarded.splice(0));
  expect(forwardedWrites(fixture)).toEqual(["3.2", "1.3"]);
});

test("a throttled write also waits for an earlier sync", () => {
  const { fixture, client } = withClient({ limits: LIMITS });
  createSized(client, 9_000);
  client.request("sync", { path: "/" });
  createSized(client, 4_000);
  fixture.apply(fixture.forwarded.splice(0));
  expect(forwardedWrites(fixture)).toEqual([]);
  fixture.finishSyncs();
  expect(forwardedWrites(fixture)).toEqual(["1.2"]);
});

test("closing a connection frees capacity for the others", () => {
  const { fixture, clients } = withClients(2);
  const [one, two] = clients as [TestClient, TestClient];
  createSized(one, 9_000, 9_000);
  createSized(two, 9_000);
  fixture.forwarded = [];
  one.close();
  expect(forwardedWrites(fixture)).toEqual(["2.1"]);
  expect([fixture.server.throttledWriters.size, fixture.server.forwardedBytes > 9_000]).toEqual([
    0,
    true,
  ]);
  two.close();
  expect(fixture.server.forwardedBytes).toBe(0);
});

test("a leader change resends only the writes in flight", () => {
  const { fixture, client } = withClient({ limits: LIMITS });
  createSized(client, 9_000, 9_000);
  fixture.forwarded = [];
  fixture.step({ type: "leaderChanged" });
  expect(forwardedWrites(fixture)).toEqual(["1.1"]);
});

function create(client: TestClient, ...paths: string[]): void {
  for (const path of paths) {
    client.request("create", { path, data: undefined, acl: OPEN_ACL, flags: 2 });
  }
}

const sequences = (fixture: ServerFixture): number[] =>
  fixture.forwarded.map((entry) => (entry.type === "request" ? entry.sequence : 0));

describe("after a leader change", () => {
  test("pending writes are resent in order and applied once", () => {
    const { fixture, client } = withClient();
    create(client, "/a", "/b");
    const originals = fixture.forwarded.splice(0);
    fixture.step({ type: "leaderChanged" });
    expect(sequences(fixture)).toEqual([1, 2]);
    fixture.apply([...originals.slice(0, 1), ...fixture.forwarded.splice(0), ...originals]);
    expect(client.take()).toEqual(["xid=1 error=0", "xid=2 error=0"]);
    expect(client.state).toBe("open");
    expect(fixture.tree.znodes.count).toBe(6);
  });

  test("completed writes are not resent", () => {
    const { fixture, client } = withClient();
    create(client, "/a");
    fixture.commit();
    fixture.step({ type: "leaderChanged" });
    expect(fixture.forwarded).toEqual([]);
  });

  test("a pending createSession is resent and creates one session", () => {
    const fixture = new ServerFixture();
    const client = fixture.open();
    client.connect();
    fixture.step({ type: "leaderChanged" });
    expect(fixture.forwarded).toHaveLength(2);
    fixture.commit();
    expect([client.connected?.timeOut, fixture.tree.sessions.count]).toEqual([10_000, 1]);
  });

  test("a pending sync is requested again", () => {
    const { fixture, client } = withClient();
    client.request("sync", { path: "/" });
    fixture.syncs = [];
    fixture.step({ type: "leaderChanged" });
    expect(fixture.syncs).toEqual([2]);
    fixture.finishSyncs();
    expect(client.take()).toEqual(["xid=1 error=0"]);
    fixture.step({ type: "leaderChanged" });
    expect(fixture.syncs).toEqual([]);
  });

  test("a response to an earlier sync request does not complete a later sync", () => {
    const fixture = new ServerFixture({ limits: { requestsPerConnection: 1 } });
    fixture.session().request("sync", { path: "/" });
    // More client backlogs than one step can process, so that some are processed in the same step
    // as the resend.
    const clients = Array.from({ length: 300 }, () => fixture.session());
    for (const client of clients) {
      create(client, "/a");
      client.request("sync", { path: "/" });
    }
    fixture.commit();
    expect(fixture.syncs).toEqual([1, 2]);
    const isSynced = (client: TestClient): boolean => client.take().includes("xid=2 error=0");
    fixture.step({ type: "leaderChanged" });
    fixture.step({ type: "syncDone", syncId: 2 });
    const early = clients.filter(isSynced);
    expect(early.length).toBeLessThan(clients.length);
    fixture.step({ type: "syncDone", syncId: 3 });
    expect(clients.filter(isSynced)).toHaveLength(clients.length - early.length);
  });
});

describe("after a lost request", () => {
  test("the skipped requests are resent, starting with the lost one", () => {
    const { fixture, client } = withClient();
    create(client, "/a", "/b", "/c");
    fixture.apply(fixture.forwarded.splice(0).slice(1));
    expect(client.take()).toEqual([]);
    expect(sequences(fixture)).toEqual([1, 2, 3]);
    fixture.commit();
    expect(client.take()).toEqual(["xid=1 error=0", "xid=2 error=0", "xid=3 error=0"]);
  });

  test("resends caused by skipped requests are rate-limited", () => {
    const { fixture, client } = withClient();
    create(client, "/a", "/b", "/c");
    const [, second, third] = fixture.forwarded.splice(0);
    if (second === undefined || third === undefined)
      throw new Error("expected three forwarded entries");
    fixture.apply([second]);
    expect(sequences(fixture)).toEqual([1, 2, 3]);
    fixture.forwarded = [];
    fixture.apply([third]);
    fixture.tick(MIN_RESEND_INTERVAL_MS - 1);
    expect(fixture.forwarded).toEqual([]);
    fixture.tick(1);
    expect(sequences(fixture)).toEqual([1, 2, 3]);
    fixture.commit();
    fixture.tick(MIN_RESEND_INTERVAL_MS);
    expect([client.take(), fixture.forwarded]).toEqual([
      ["xid=1 error=0", "xid=2 error=0", "xid=3 error=0"],
      [],
    ]);
  });
});

test("a request whose result was missed closes the connection", () => {
  const { fixture, client } = withClient();
  create(client, "/a");
  const session = fixture.tree.sessions.find(Number(client.session));
  if (session === undefined) throw new Error("the session is missing");
  // As after a snapshot transfer: the request is applied, but this server never saw the result.
  fixture.tree.sessions.setLastSequence(session, 1);
  fixture.commit();
  expect([client.take(), client.state]).toEqual([[], "destroyed"]);
});

test("a write whose session has moved closes the connection without a response", () => {
  const { fixture, client } = withClient();
  create(client, "/a");
  const session = Number(client.session);
  const password = new Uint8Array(16).fill(client.id);
  const remote = { serverId: 5, connection: 1, timeoutMs: 5000 };
  fixture.apply([
    { type: "attachSession", session, ...remote, password, from: connectionOf(client) },
    ...fixture.forwarded.splice(0),
  ]);
  expect([client.take(), client.state]).toEqual([[], "destroyed"]);
});

describe("a request that times out", () => {
  const SCAN_MS = 1_000;

  test("is resent periodically until it completes", () => {
    const { fixture, client } = withClient();
    create(client, "/a", "/b");
    fixture.forwarded = [];
    fixture.tick(RESEND_TIMEOUT_MS - 1);
    expect(fixture.forwarded).toEqual([]);
    fixture.tick(SCAN_MS);
    expect(sequences(fixture)).toEqual([1, 2]);
    fixture.forwarded = [];
    fixture.tick(SCAN_MS);
    expect(fixture.forwarded).toEqual([]);
    fixture.tick(SCAN_MS);
    expect(sequences(fixture)).toEqual([1, 2]);
    fixture.commit();
    expect(client.take()).toEqual(["xid=1 error=0", "xid=2 error=0"]);
    fixture.tick(2 * RESEND_TIMEOUT_MS);
    expect(fixture.forwarded).toEqual([]);
  });

  test("is not resent while the client is getting other responses", () => {
    const { fixture, client } = withClient();
    create(client, "/a", "/b");
    const [first, second] = fixture.forwarded.splice(0);
    if (first === undefined || second === undefined)
      throw new Error("expected two forwarded entries");
    fixture.tick(RESEND_TIMEOUT_MS - 1);
    fixture.apply([first]);
    fixture.tick(SCAN_MS);
    expect(fixture.forwarded).toEqual([]);
    fixture.tick(SCAN_MS);
    fixture.tick(SCAN_MS);
    expect(sequences(fixture)).toEqual([2]);
  });

  test("is also resent if it is a createSession or a sync", () => {
    const fixture = new ServerFixture();
    const syncing = fixture.session();
    syncing.request("sync", { path: "/" });
    const joining = fixture.open();
    joining.connect();
    [fixture.forwarded, fixture.syncs] = [[], []];
    fixture.tick(RESEND_TIMEOUT_MS + SCAN_MS);
    expect(fixture.forwarded.map(({ type }) => type)).toEqual(["createSession"]);
    expect(fixture.syncs).toEqual([2]);
    fixture.commit();
    fixture.finishSyncs();
    expect([joining.connected?.timeOut, syncing.take()]).toEqual([10_000, ["xid=1 error=0"]]);
  });

  test("is not resent while the member is not serving", () => {
    const fixture = new ServerFixture();
    const client = fixture.open();
    client.connect();
    fixture.server.isServing = false;
    fixture.forwarded = [];
    fixture.tick(RESEND_TIMEOUT_MS + SCAN_MS);
    expect(fixture.forwarded).toEqual([]);
  });
});
