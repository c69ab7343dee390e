/**
 * Directed tests of the monitor invariants. Each scripts one sequence of faults.
 */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { MonitorFixture } from "../monitor/fixture.ts";
import { MIN_SESSION_TIMEOUT_MS } from "../monitor/member.ts";

const SEQUENTIAL = { mode: "PERSISTENT_SEQUENTIAL" } as const;

/** Starts an ensemble and identifies its leader and followers. */
async function startEnsemble(
  size: number,
  minSessionTimeoutMs?: number,
): Promise<{ fixture: MonitorFixture; leader: number; followers: readonly number[] }> {
  const fixture = await MonitorFixture.start(size, {
    ...(minSessionTimeoutMs !== undefined && { minSessionTimeoutMs }),
  });
  const [leader, ...followers] = fixture.membersLeaderFirst();
  return { fixture, leader: assertDefined(leader, "a leader"), followers };
}

function asPair(followers: readonly number[]): [number, number] {
  return [assertDefined(followers[0], "a follower"), assertDefined(followers[1], "another")];
}

describe("M3: failed writes consume zxids", () => {
  async function zxidGap(): Promise<number> {
    const { fixture, followers } = await startEnsemble(3);
    const { client } = await fixture.client("client.1", followers);
    const before = await fixture.waitFor(client.create("/before"));
    await fixture.waitFor(client.delete("/none").catch(() => {}));
    const after = await fixture.waitFor(client.create("/after"));
    return after.stat.czxid - before.stat.czxid;
  }

  test("a failed delete consumes a zxid", async () => {
    expect(await zxidGap()).toBe(2);
  });
});

describe("M4: a write forwarded to two leaders applies once", () => {
  /**
   * The leader crashes after a majority has the write, but before the forwarding follower learns
   * that.
   */
  async function childCount(): Promise<number> {
    const { fixture, leader, followers } = await startEnsemble(3);
    const [origin, successor] = asPair(followers);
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
    return children.filter((name) => name.startsWith("a")).length;
  }

  test("creates a sequential node once across a leader change", async () => {
    expect(await childCount()).toBe(1);
  });
});

describe("M4: lost forwarded writes are retried", () => {
  async function outcome(): Promise<string> {
    const { fixture, leader, followers } = await startEnsemble(3);
    const [origin] = asPair(followers);
    const { client } = await fixture.client("client.1", [origin], 6_000);
    fixture.dropMessages(origin, leader);
    const create = client.create("/a");
    await fixture.run(20);
    fixture.dropMessages(origin, leader, false);
    return fixture.waitFor(
      create.then(
        () => "done",
        () => "lost",
      ),
    );
  }

  test("resends a forwarded write that was dropped", async () => {
    expect(await outcome()).toBe("done");
  });
});

describe("M5: a member with divergent state stops", () => {
  async function exits(): Promise<readonly string[]> {
    const { fixture, followers } = await startEnsemble(3);
    const [divergent, other] = asPair(followers);
    fixture.member(divergent).state.stateMachine.tree.counter += 7;
    const { client } = await fixture.client("client.1", [other]);
    await fixture.waitFor(client.create("/a"));
    await fixture.run(500);
    return fixture.exits;
  }

  test("exits on a digest mismatch", async () => {
    const { length, 0: first } = await exits();
    expect(length).toBeGreaterThan(0);
    expect(first).toMatch(/differs from the leader's/);
  });
});

describe("M7: a partitioned member stops serving", () => {
  /** Returns the status of the partitioned member's client at the moment its lock is released. */
  async function statusAtLockRelease(): Promise<string> {
    const { fixture, leader, followers } = await startEnsemble(3);
    const [cutOff, other] = asPair(followers);
    const { client } = await fixture.client("client.1", [cutOff], MIN_SESSION_TIMEOUT_MS);
    await fixture.waitFor(client.create("/lock", undefined, { mode: "EPHEMERAL" }));
    const { client: rival } = await fixture.client("client.2", [other]);
    fixture.network.partition(
      [fixture.names([cutOff]), fixture.names([leader, other])],
      "symmetric",
    );
    let isFree = false;
    await fixture.waitFor(rival.exists("/lock", { watch: () => (isFree = true) }));
    await fixture.until(() => isFree);
    return client.status;
  }

  test("disconnects its clients before their sessions expire", async () => {
    expect(await statusAtLockRelease()).toBe("disconnected");
  });
});

describe("M8: an active session does not expire", () => {
  async function statusesAfterChange(): Promise<readonly string[]> {
    const { fixture, leader, followers } = await startEnsemble(3);
    const { client, statuses } = await fixture.client("client.1", followers);
    await fixture.run(300);
    fixture.process(leader).crash("reset");
    await fixture.run(6_000);
    expect(client.status).toBe(statuses.at(-1));
    return statuses;
  }

  test("with a new leader", async () => {
    const statuses = await statusesAfterChange();
    expect(statuses).not.toContain("expired");
    expect(statuses.at(-1)).toBe("connected");
  });

  /**
   * The client's ping is delayed, but within its session timeout. By then the leader can send but
   * not receive. Its proposals still reach the followers, so the next leader would commit any
   * expiry that it proposed.
   */
  async function statusesAfterOneWayPartition(): Promise<readonly string[]> {
    const { fixture, leader, followers } = await startEnsemble(3, 600);
    const [origin, other] = asPair(followers);
    const { client, statuses } = await fixture.client("client.1", [origin, other], 700);
    const name = peerName("client.1");
    const server = monitorName(fixture.findServingMember(client, [origin, other]));
    fixture.streams.clog(name, server, fixture.scheduler.nowMs + 435);
    await fixture.run(425);
    for (const follower of followers) fixture.dropMessages(follower, leader);
    await fixture.run(1_000);
    for (const follower of followers) fixture.dropMessages(follower, leader, false);
    await fixture.run(4_000);
    return statuses;
  }

  test("with a leader that receives no messages", async () => {
    expect(await statusesAfterOneWayPartition()).not.toContain("expired");
  });
});

describe("M8: session activity reaches the leader despite message loss", () => {
  /** An idle client pings three times within its timeout, and each activity report is dropped. */
  async function runIdleClient(): Promise<[statuses: readonly string[], MonitorFixture]> {
    const { fixture, leader, followers } = await startEnsemble(3);
    const [origin] = asPair(followers);
    const { client, statuses } = await fixture.client("client.1", [origin]);
    const { bySession } = fixture.member(origin).server;
    const lastActiveMs = (): number => bySession.get(Number(client.sessionId))?.lastActivityMs ?? 0;
    await fixture.run(200);
    for (let count = 0; count < 3 && !statuses.includes("disconnected"); count++) {
      const lastMs = lastActiveMs();
      await fixture.until(() => lastActiveMs() !== lastMs);
      fixture.dropMessages(origin, leader);
      await fixture.run(150);
      fixture.dropMessages(origin, leader, false);
    }
    await fixture.run(500);
    return [statuses, fixture];
  }

  test("resends session activity until the leader acknowledges it", async () => {
    const [statuses, { violations }] = await runIdleClient();
    expect(statuses).toEqual(["connected"]);
    expect(violations).toEqual([]);
  });
});

describe("M8: a session does not expire after its client reconnects", () => {
  const TIMEOUT_MS = 3_000;

  /**
   * The client reconnects to another server in time, but slow disks delay the commit past the
   * deadline.
   */
  async function runReconnect(): Promise<[statuses: readonly string[], MonitorFixture]> {
    const { fixture, followers } = await startEnsemble(3);
    const { client, statuses } = await fixture.client("client.1", followers, TIMEOUT_MS);
    const server = fixture.findServingMember(client, followers);
    fixture.streams.partition([[peerName("client.1")], fixture.names([server])], "symmetric");
    await fixture.until(() => client.status === "disconnected");
    for (const follower of followers) fixture.stallDisk(follower);
    await fixture.run(TIMEOUT_MS / 2);
    for (const follower of followers) fixture.releaseDisk(follower);
    await fixture.run(TIMEOUT_MS);
    return [statuses, fixture];
  }

  test("keeps a session whose reconnect is not yet committed", async () => {
    const [statuses, { violations }] = await runReconnect();
    expect(statuses).toEqual(["connected", "disconnected", "connected"]);
    expect(violations).toEqual([]);
  });
});

describe("R6: a paused monitor does not expire sessions because of the pause", () => {
  async function statusesAfterPause(): Promise<readonly string[]> {
    const fixture = await MonitorFixture.start(1);
    const { statuses } = await fixture.client("client.1", [1], MIN_SESSION_TIMEOUT_MS);
    await fixture.run(1_000);
    fixture.process(1).stop();
    await fixture.run(4 * MIN_SESSION_TIMEOUT_MS);
    fixture.process(1).resume();
    await fixture.run(2 * MIN_SESSION_TIMEOUT_MS);
    return statuses;
  }

  test("keeps sessions across a process pause", async () => {
    const statuses = await statusesAfterPause();
    expect(statuses).not.toContain("expired");
    expect(statuses.at(-1)).toBe("connected");
  });
});

describe("M9: a read after sync sees all previously acknowledged writes", () => {
  /**
   * Reads from a follower that is partitioned with the old leader, after the majority has elected a
   * new one.
   */
  async function readFromStaleFollower(): Promise<string> {
    const { fixture, leader, followers } = await startEnsemble(5);
    const [behind, ...others] = followers;
    const deposed = [leader, assertDefined(behind, "a follower")];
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
    return fixture.waitFor(
      reads.then(
        ([, { data }]) => Buffer.from(data).toString(),
        () => "no response",
      ),
    );
  }

  async function retry<T>(write: () => Promise<T>): Promise<T> {
    for (;;) {
      const result = await write().catch(() => undefined);
      if (result !== undefined) return result;
    }
  }

  test("a deposed leader does not complete a sync", async () => {
    expect(await readFromStaleFollower()).toBe("no response");
  });
});
