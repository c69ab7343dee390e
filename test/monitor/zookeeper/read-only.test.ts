import { expect, test } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import { takeTouchedSessions } from "../../../monitor/zookeeper/server-core.ts";
import { CoreFixture } from "../core/core-fixture.ts";
import { runCommand } from "./command-helpers.ts";
import { ServerFixture, withClient } from "./server-fixture.ts";

const DELAY_MS = 2_000;
const ENABLED = { server: { readOnlyDelayMs: DELAY_MS } };
const CREATE = { path: "/a", data: EMPTY_BYTES, acl: OPEN_ACL, flags: 0 };

/** A read-only server that has /a, and the client that created it before the quorum was lost. */
function setUp() {
  const { fixture, client: writer } = withClient(ENABLED);
  writer.request("create", CREATE);
  fixture.commit();
  fixture.step({ type: "servingChanged", isServing: false });
  fixture.tick(DELAY_MS);
  return { fixture, writer };
}

test("a read-only client can read, but nothing of its session reaches the leader", () => {
  const { fixture } = setUp();
  const client = fixture.session({ readOnly: true });
  expect(client.connected).toMatchObject({ readOnly: true, timeOut: 10_000 });
  client.send(
    client.packet("create", CREATE),
    client.packet("getData", { path: "/a", watch: false }),
    client.packet("sync", { path: "/" }),
    client.packet("multi", []),
    client.packet("closeSession", {}),
  );
  const { NOTREADONLY } = ERRORS;
  expect(client.take()).toEqual([
    `xid=1 error=${NOTREADONLY}`,
    "xid=2 error=0",
    `xid=3 error=${NOTREADONLY}`,
    `xid=4 error=${NOTREADONLY}`,
    "xid=5 error=0",
  ]);
  expect(client.state).toBe("ended");
  expect([fixture.forwarded, fixture.syncs]).toEqual([[], []]);
  expect(takeTouchedSessions(fixture.server)).toEqual([]);
});

test.each([false, undefined])("a client with readOnly=%s gets no session", (readOnly) => {
  const client = setUp().fixture.session({ readOnly });
  expect([client.connected, client.state]).toEqual([undefined, "destroyed"]);
});

test("a client that has seen a later zxid gets no session", () => {
  const { fixture } = setUp();
  const client = fixture.session({ readOnly: true, lastZxidSeen: fixture.zxid + 1 });
  expect([client.connected, client.state]).toEqual([undefined, "destroyed"]);
});

test("a replicated session is neither resumed nor reported as expired", () => {
  const { fixture, writer } = setUp();
  for (const sessionId of [writer.session, writer.session + 9n]) {
    const client = fixture.session({ readOnly: true, sessionId, passwd: writer.connected?.passwd });
    expect([client.connected, client.state]).toEqual([undefined, "destroyed"]);
  }
});

test("when the quorum returns, local sessions are disconnected and expired", () => {
  const { fixture } = setUp();
  const client = fixture.session({ readOnly: true });
  fixture.step({ type: "servingChanged", isServing: true });
  expect(client.state).toBe("destroyed");
  const credentials = { sessionId: client.session, passwd: client.connected?.passwd };
  expect(fixture.session(credentials).connected).toMatchObject({ sessionId: 0n, timeOut: 0 });
  expect(fixture.session({ readOnly: true }).connected?.readOnly).toBe(false);
});

test("installing a snapshot ends read-only mode, because it fires no watches", () => {
  const { state } = new CoreFixture([1, 2, 3]);
  state.server.isReadOnly = true;
  state.stateMachine.observer?.treeReplaced(state.stateMachine.tree);
  expect(state.server.isReadOnly).toBe(false);
});

test("read-only mode starts after the delay, and shows in four-letter commands", () => {
  const fixture = new ServerFixture(ENABLED);
  fixture.tick(DELAY_MS);
  expect(runCommand(fixture, "isro")).toBe("rw");
  fixture.step({ type: "servingChanged", isServing: false });
  fixture.tick(DELAY_MS - 1);
  expect(runCommand(fixture, "isro")).toBe("null");
  fixture.tick(1);
  fixture.session({ readOnly: true });
  expect(runCommand(fixture, "isro")).toBe("ro");
  expect(runCommand(fixture, "srvr")).toContain("Mode: read-only\n");
  expect(runCommand(fixture, "mntr")).toContain("zk_local_sessions\t1\n");
});

test("read-only mode does not start if it is disabled or the store is empty", () => {
  const disabled = new ServerFixture({ isServing: false });
  const empty = new ServerFixture({ ...ENABLED, isServing: false });
  empty.tree.epoch = 0;
  for (const fixture of [disabled, empty]) {
    fixture.tick(10 * DELAY_MS);
    expect(fixture.session({ readOnly: true }).state).toBe("destroyed");
  }
});
