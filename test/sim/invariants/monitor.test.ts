/** Directed tests of the monitor invariants. Each scripts one sequence of faults. */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { type FixtureOptions, MonitorFixture } from "../monitor/fixture.ts";
import { MIN_SESSION_TIMEOUT_MS } from "../monitor/member.ts";

const SESSION_TIMEOUT_MS = 3_000;
const SEQUENTIAL = { mode: "PERSISTENT_SEQUENTIAL" } as const;

/** Starts an ensemble and identifies its leader and followers. */
async function startEnsemble(size: number, options?: FixtureOptions) {
  const fixture = await MonitorFixture.start(size, options);
  const [leader = 0, ...followers] = fixture.membersLeaderFirst();
  return { fixture, leader, followers };
}

describe("M3: failed writes consume zxids", () => {
  test("a failed delete consumes a zxid", async () => {
    const { fixture, followers } = await startEnsemble(3);
    const { client } = await fixture.client("client.1", followers);
    const before = await fixture.waitFor(client.create("/before"));
    await fixture.waitFor(client.delete("/none").catch(() => {}));
    const after = await fixture.waitFor(client.create("/after"));
    expect(after.stat.czxid - before.stat.czxid).toBe(2);
  });
});

describe("M4: a forwarded write is retried and applies once", () => {
  test("creates a sequential node once across a leader change", async () => {
    // The leader crashes once a majority has the write, before it tells the forwarding follower.
    const { fixture, leader, followers } = await startEnsemble(3);
    const [origin = 0, successor = 0] = followers;
    const { client } = await fixture.client("client.1", [origin]);
    fixture.dropMessages(leader, origin);
    const create = client.create("/a", utf8("<once>"), SEQUENTIAL);
    const { log } = fixture.member(successor).state.replica.consensus;
    const { last } = log;
    await fixture.until(() => log.last > last);
    fixture.dropMessages(leader, successor);
    await fixture.run(2);
    fixture.process(leader).crash("reset");
    await fixture.waitFor(create);
    await fixture.run(500);
    const { children } = await fixture.waitFor(client.getChildren("/"));
    expect(fixture.violations).toEqual([]);
    expect(children.filter((name) => name.startsWith("a")).length).toBe(1);
  });

  test("resends a forwarded write that was dropped", async () => {
    const { fixture, leader, followers } = await startEnsemble(3);
    const [origin = 0] = followers;
    const { client } = await fixture.client("client.1", [origin], 6_000);
    fixture.dropMessages(origin, leader);
    const create = client.create("/a");
    await fixture.run(20);
    fixture.dropMessages(origin, leader, false);
    expect((await fixture.waitFor(create)).path).toBe("/a");
  });
});

describe("M5: a member with divergent state stops", () => {
  test("exits on a digest mismatch", async () => {
    const { fixture, followers } = await startEnsemble(3);
    const [divergent = 0, other = 0] = followers;
    fixture.member(divergent).state.stateMachine.tree.counter += 7;
    const { client } = await fixture.client("client.1", [other]);
    await fixture.waitFor(client.create("/a"));
    await fixture.run(500);
    expect(fixture.exits[0]).toMatch(/differs from the leader's/);
  });
});

describe("M7: a partitioned member stops serving", () => {
  test("disconnects its clients before their sessions expire", async () => {
    const { fixture, leader, followers } = await startEnsemble(3);
    const [isolated = 0, other = 0] = followers;
    const { client } = await fixture.client("client.1", [isolated], MIN_SESSION_TIMEOUT_MS);
    await fixture.waitFor(client.create("/lock", undefined, { mode: "EPHEMERAL" }));
    const { client: rival } = await fixture.client("client.2", [other]);
    fixture.network.partition([[isolated], [leader, other]].map(fixture.names), "symmetric");
    let isFree = false;
    await fixture.waitFor(rival.exists("/lock", { watch: () => (isFree = true) }));
    await fixture.until(() => isFree);
    expect(client.status).toBe("disconnected");
  });
});

describe("M8: an active session does not expire", () => {
  test("with a new leader", async () => {
    const { fixture, leader, followers } = await startEnsemble(3);
    const { client, statuses } = await fixture.client("client.1", followers);
    await fixture.run(300);
    fixture.process(leader).crash("reset");
    await fixture.run(6_000);
    expect(client.status).toBe(statuses.at(-1));
    expect(statuses).not.toContain("expired");
    expect(statuses.at(-1)).toBe("connected");
  });

  test("with a leader that receives no messages", async () => {
    // The client's ping is delayed, but within its session timeout. By then the leader can send but
    // not receive. Its proposals still reach the followers, so the next leader would commit any
    // expiry that it proposed.
    const { fixture, leader, followers } = await startEnsemble(3, { minSessionTimeoutMs: 600 });
    const [origin = 0, other = 0] = followers;
    const { client, statuses } = await fixture.client("client.1", [origin, other], 700);
    const name = peerName("client.1");
    const server = monitorName(fixture.findServingMember(client, [origin, other]));
    fixture.streams.clog(name, server, fixture.scheduler.nowMs + 435);
    await fixture.run(425);
    for (const follower of followers) fixture.dropMessages(follower, leader);
    await fixture.run(1_000);
    for (const follower of followers) fixture.dropMessages(follower, leader, false);
    await fixture.run(4_000);
    expect(statuses).not.toContain("expired");
  });

  test("resends session activity until the leader acknowledges it", async () => {
    // An idle client pings three times within its timeout, and each activity report is dropped.
    const { fixture, leader, followers } = await startEnsemble(3);
    const [origin = 0] = followers;
    const { client, statuses } = await fixture.client("client.1", [origin]);
    const session = Number(client.sessionId);
    const { clientsBySession } = fixture.member(origin).state.server;
    const lastActiveMs = (): number => clientsBySession.get(session)?.lastActivityAtMs ?? 0;
    await fixture.run(200);
    for (let count = 0; count < 3 && !statuses.includes("disconnected"); count++) {
      const lastMs = lastActiveMs();
      await fixture.until(() => lastActiveMs() !== lastMs);
      fixture.dropMessages(origin, leader);
      await fixture.run(150);
      fixture.dropMessages(origin, leader, false);
    }
    await fixture.run(500);
    expect(statuses).toEqual(["connected"]);
    expect(fixture.violations).toEqual([]);
  });

  test("keeps a session whose reconnect is not yet committed", async () => {
    // The client reconnects to another server in time, but slow disks delay the commit past the
    // deadline.
    const { fixture, followers } = await startEnsemble(3);
    const { client, statuses } = await fixture.client("client.1", followers, SESSION_TIMEOUT_MS);
    const server = fixture.findServingMember(client, followers);
    fixture.streams.partition([[peerName("client.1")], fixture.names([server])], "symmetric");
    await fixture.until(() => client.status === "disconnected");
    for (const follower of followers) fixture.stallDisk(follower);
    await fixture.run(SESSION_TIMEOUT_MS / 2);
    for (const follower of followers) fixture.releaseDisk(follower);
    await fixture.run(SESSION_TIMEOUT_MS);
    expect(statuses).toEqual(["connected", "disconnected", "connected"]);
    expect(fixture.violations).toEqual([]);
  });
});

describe("R6: a paused monitor does not expire sessions because of the pause", () => {
  test("keeps sessions across a process pause", async () => {
    const fixture = await MonitorFixture.start(1);
    const { statuses } = await fixture.client("client.1", [1], MIN_SESSION_TIMEOUT_MS);
    await fixture.run(1_000);
    fixture.process(1).stop();
    await fixture.run(4 * MIN_SESSION_TIMEOUT_MS);
    fixture.process(1).resume();
    await fixture.run(2 * MIN_SESSION_TIMEOUT_MS);
    expect(statuses).not.toContain("expired");
    expect(statuses.at(-1)).toBe("connected");
  });
});

describe("M9: a read after sync sees all previously acknowledged writes", () => {
  async function retry<T>(write: () => Promise<T>): Promise<T> {
    for (;;) {
      const result = await write().catch(() => undefined);
      if (result !== undefined) return result;
    }
  }

  test("a deposed leader does not complete a sync", async () => {
    // The reader's server is partitioned with the old leader while the majority elects a new one.
    const { fixture, leader, followers } = await startEnsemble(5);
    const [staleFollower, ...others] = followers;
    const deposed = [leader, assertDefined(staleFollower, "a follower")];
    const { client: reader } = await fixture.client("client.1", deposed.slice(1));
    const { client: writer } = await fixture.client("client.2", others);
    await fixture.waitFor(writer.create("/a", utf8("old")));
    fixture.network.partition([fixture.names(deposed), fixture.names(others)], "symmetric");
    for (const left of fixture.names(deposed)) {
      for (const right of fixture.names(others)) fixture.network.reset(left, right);
    }
    await fixture.waitFor(retry(() => writer.setData("/a", utf8("new"))));
    expect(reader.status).toBe("connected");
    const reads = Promise.all([reader.sync("/a"), reader.getData("/a")]);
    await fixture.waitFor(reads.catch(() => {}));
    await expect(reads).rejects.toThrow();
  });
});
