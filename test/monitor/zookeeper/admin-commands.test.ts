/** test/interop/zookeeper/admin-server.interop.test.ts compares the fields with ZooKeeper's. */
import { expect, test } from "vitest";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { runAdminCommand } from "../../../monitor/zookeeper/admin-commands.ts";
import { MAX_COMMAND_OUTPUT } from "../../../monitor/zookeeper/four-letter-commands.ts";
import { ENSEMBLE, serverInfo } from "./command-helpers.ts";
import { ServerFixture, withClient } from "./server-fixture.ts";

const run = ({ server, nowMs }: ServerFixture, name: string, info = serverInfo()) =>
  runAdminCommand(name, { state: server, info, nowMs });

test("the four-letter whitelist does not apply, and unknown names are errors", () => {
  const fixture = new ServerFixture({ commands: [] });
  expect(run(fixture, "mntr")).toMatchObject({ command: "monitor", error: null, avg_latency: 0 });
  expect(run(fixture, "toString")).toEqual({
    command: "toString",
    error: "Unknown command: toString",
  });
});

test("without a quorum, only commands that describe the process succeed", () => {
  const fixture = new ServerFixture({ isServing: false });
  const info = serverInfo({ mode: "follower", memberId: 2 }, ...ENSEMBLE);
  expect(run(fixture, "ruok")).toMatchObject({ error: expect.stringContaining("not currently") });
  expect(run(fixture, "envi")).toMatchObject({ error: null, "host.name": "localhost" });
  expect(run(fixture, "zabstate", info)).toMatchObject({
    myid: 2,
    quorum_address: { all_addresses: ["[::1]:23983"] },
    zabstate: "election",
  });
});

test("a read-only server responds and reports its mode", () => {
  const fixture = new ServerFixture({ isServing: false });
  fixture.server.isReadOnly = true;
  expect(run(fixture, "srvr")).toMatchObject({
    read_only: true,
    server_stats: { server_state: "read-only" },
  });
});

test("a follower names its leader", () => {
  const info = serverInfo({ mode: "follower", memberId: 2, leaderId: 1 }, ...ENSEMBLE);
  expect(run(new ServerFixture(), "leader", info)).toMatchObject({
    is_leader: false,
    leader_id: 1,
    leader_ip: "127.0.0.1",
  });
});

test("an observer reports its own addresses, and the leader lists it", () => {
  const lines = [...ENSEMBLE, "server.4=d:1:2:observer"];
  const observer = serverInfo({ mode: "observer", memberId: 4 }, ...lines);
  expect(run(new ServerFixture(), "zabstate", observer)).toMatchObject({
    voting: false,
    quorum_address: { all_addresses: ["d:1"] },
  });
  const leader = {
    electedAtMs: 0,
    followerCount: 3,
    syncedFollowerCount: 2,
    observers: [{ id: 4, unacknowledgedSlots: 7 }],
    pendingSyncCount: 0,
    deadlines: [],
    proposalSizes: { last: 1, min: 1, max: 1 },
  };
  const info = serverInfo({ mode: "leader", memberId: 1, leader }, ...lines);
  expect(run(new ServerFixture(), "obsr", info)).toMatchObject({
    synced_observers: 1,
    observers: [{ sid: 4, remote_socket_address: "/d:1", queued_packets: 7 }],
  });
});

test("last_snapshot reports a hexadecimal zxid and Unix seconds", () => {
  const fixture = new ServerFixture();
  const snapshot = { zxid: 0x1_0000_002a, atMs: fixture.nowMs - 5_000 };
  expect(run(fixture, "lsnp", serverInfo({ snapshot, wallMs: 60_000 }))).toMatchObject({
    zxid: "10000002a",
    timestamp: 55,
  });
});

test("connections, ephemerals and watches are listed by session", () => {
  const { fixture, client } = withClient();
  client.request("create", { path: "/e", data: undefined, acl: OPEN_ACL, flags: 1 });
  fixture.commit();
  client.request("getData", { path: "/e", watch: true });
  const session = Number(client.session);
  expect(run(fixture, "cons")).toMatchObject({
    connections: [{ session_id: session, last_operation: "GETD", packets_received: 3 }],
  });
  const paths = { [session]: ["/e"] };
  expect(run(fixture, "dump")).toMatchObject({ session_id_to_ephemeral_paths: paths });
  expect(run(fixture, "wchc")).toMatchObject({ session_id_to_watched_paths: paths });
  expect(run(fixture, "wchp")).toMatchObject({ path_to_session_ids: { "/e": [session] } });
  for (const name of ["crst", "srst"]) run(fixture, name);
  expect(run(fixture, "stat")).toMatchObject({
    server_stats: { packets_received: 0 },
    connections: [{ packets_received: 0 }],
  });
});

test.each(["wchc", "wchp"])("%s truncates a long list and reports that as an error", (name) => {
  const { fixture, client } = withClient();
  for (let index = 0; index < 10; index++) {
    fixture.server.watches.add("data", client.id, `/${index}${"x".repeat(1_000_000)}`);
  }
  const response = run(fixture, name);
  expect(response).toMatchObject({ error: expect.stringContaining("is truncated") });
  expect(JSON.stringify(response).length).toBeLessThan(MAX_COMMAND_OUTPUT);
});
