import { describe, expect, test } from "vitest";
import { TIMEOUT_RECOVERY_MS } from "../../../cluster/base/adaptive-timeout.ts";
import { NO_NETWORK_FAULTS } from "../engine/channel.ts";
import { MonitorFixture } from "../monitor/fixture.ts";

const IDLE_FAILOVER_MS = 1_500;

/** Round trips take longer than the initial election timeout and quorum lease. */
async function startSlowEnsemble(minSessionTimeoutMs = 3_000): Promise<MonitorFixture> {
  const fixture = await MonitorFixture.start(3, {
    minSessionTimeoutMs,
    maxSessionTimeoutMs: 30_000,
  });
  fixture.network.setFaults({ ...NO_NETWORK_FAULTS, delayMsMin: 400, delayMsMean: 150 });
  await fixture.run(30_000);
  return fixture;
}

async function measureFailoverMs(fixture: MonitorFixture): Promise<number> {
  const [leader = 0, ...followers] = fixture.membersLeaderFirst();
  const startMs = fixture.clock.nowMs();
  fixture.process(leader).stop();
  await fixture.until(() => followers.some((node) => fixture.isLeader(node)), 60_000);
  return fixture.clock.nowMs() - startMs;
}

const roundOf = (fixture: MonitorFixture) => fixture.member(1).state.leadership.round;

describe("R16: timeouts back off while peers are slow", () => {
  test("a slow ensemble keeps its leader and its clients, and replaces a dead leader", async () => {
    const fixture = await startSlowEnsemble();
    const [, follower = 0] = fixture.membersLeaderFirst();
    const round = roundOf(fixture);
    const { client, statuses } = await fixture.client("client.1", [follower], 20_000);
    await fixture.run(2 * TIMEOUT_RECOVERY_MS);
    await fixture.waitFor(client.create("/written"));
    expect([roundOf(fixture), statuses]).toEqual([round, ["connected"]]);
    expect(await measureFailoverMs(fixture)).toBeLessThan(30_000);
  });

  test("a leader that keeps stalling is soon tolerated", async () => {
    const fixture = await MonitorFixture.start(3);
    const rounds: number[] = [];
    while (rounds.length < 12) {
      const [leader = 0] = fixture.membersLeaderFirst();
      fixture.process(leader).stop();
      await fixture.run(2_000);
      fixture.process(leader).resume();
      await fixture.run(2_000);
      rounds.push(roundOf(fixture));
    }
    expect(rounds.at(-1)).toBe(rounds[3]);
  });

  test("a leader that is killed, restarts and catches up lengthens no election timeout", async () => {
    const fixture = await MonitorFixture.start(3);
    const [killed = 0, ...others] = fixture.membersLeaderFirst();
    const consensusOf = (node: number) => fixture.member(node).state.replica.consensus;
    fixture.process(killed).crash("reset");
    await fixture.run(1_500);
    const { client } = await fixture.client("client.1", others);
    await fixture.waitFor(client.create("/missed"));
    // A slow link lets a heartbeat arrive before the missed entries.
    fixture.network.setFaults({ ...NO_NETWORK_FAULTS, delayMsMin: 60 });
    const previous = fixture.member(killed);
    fixture.process(killed).start();
    await fixture.until(() => ![previous, undefined].includes(fixture.findMember(killed)));
    await fixture.until(() => consensusOf(killed).catchUpRound > 0);
    expect(consensusOf(killed).applied.slot).toBeLessThan(consensusOf(killed).catchUpSlot);
    // Applying a long backlog blocks the process.
    fixture.process(killed).stop();
    await fixture.run(500);
    fixture.process(killed).resume();
    await fixture.run(2_000);
    for (const node of fixture.nodes) {
      const { electionTimeout } = consensusOf(node);
      expect(electionTimeout.currentMs(fixture.member(node).clock.nowMs())).toBe(
        electionTimeout.minMs,
      );
    }
  });

  test("a follower serves the shortest sessions as soon as the delays have ended", async () => {
    const fixture = await startSlowEnsemble(1_500);
    fixture.network.setFaults(NO_NETWORK_FAULTS);
    await fixture.run(3_000);
    const [, follower = 0] = fixture.membersLeaderFirst();
    const { statuses } = await fixture.client("client.1", [follower], 1_500);
    await fixture.run(5_000);
    expect(statuses).toEqual(["connected"]);
  });

  test("failover is fast again after the delays have ended", async () => {
    const fixture = await startSlowEnsemble();
    fixture.network.setFaults(NO_NETWORK_FAULTS);
    await fixture.run(4 * TIMEOUT_RECOVERY_MS);
    expect(await measureFailoverMs(fixture)).toBeLessThan(IDLE_FAILOVER_MS);
  });
});

describe("M7: a lease that has backed off", () => {
  test("disconnects a client before its session expires", async () => {
    const fixture = await startSlowEnsemble();
    const [leader = 0, isolated = 0] = fixture.membersLeaderFirst();
    const { state, clock } = fixture.member(isolated);
    state.quorumLease.observe(state.quorumLease.maxMs, clock.nowMs());
    fixture.network.setFaults(NO_NETWORK_FAULTS);
    await fixture.run(3_000);
    const { client } = await fixture.client("client.1", [isolated], 9_000);
    // The partition begins just before the first ping, and a late read restarts the client's timeout.
    await fixture.run(2_900);
    fixture.dropMessages(leader, isolated);
    await fixture.run(1_900);
    await fixture.waitFor(client.exists("/"));
    const { sessions } = fixture.member(leader).state.stateMachine.tree;
    await fixture.until(() => sessions.find(Number(client.sessionId)) === undefined);
    expect(client.status).toBe("disconnected");
  });

  test("serves each session for at most a third of its timeout", async () => {
    const fixture = await startSlowEnsemble();
    fixture.network.setFaults(NO_NETWORK_FAULTS);
    await fixture.run(3_000);
    const [leader = 0, isolated = 0] = fixture.membersLeaderFirst();
    const short = await fixture.client("client.1", [isolated], 4_500);
    const long = await fixture.client("client.2", [isolated], 9_000);
    const served: string[] = [];
    fixture.dropMessages(leader, isolated);
    await fixture.run(1_200);
    void short.client.exists("/").then(() => served.push("short"));
    void long.client.exists("/").then(() => served.push("long"));
    await fixture.run(200);
    expect(served).toEqual(["long"]);

    fixture.dropMessages(leader, isolated, false);
    await fixture.run(1_000);
    expect(served).toEqual(["long", "short"]);
    expect(short.statuses).toEqual(["connected"]);
  });
});
