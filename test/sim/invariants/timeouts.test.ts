import { describe, expect, test } from "vitest";
import { TIMEOUT_RECOVERY_MS } from "../../../cluster/base/adaptive-timeout.ts";
import { NO_NETWORK_FAULTS } from "../engine/channel.ts";
import { MonitorFixture } from "../monitor/fixture.ts";

const IDLE_FAILOVER_MS = 1_500;

/** Round trips take longer than the initial election timeout and quorum lease. */
async function startSlowEnsemble(): Promise<MonitorFixture> {
  const fixture = await MonitorFixture.start(3, {
    minSessionTimeoutMs: 3_000,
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

  test("failover is fast again after the delays have ended", async () => {
    const fixture = await startSlowEnsemble();
    fixture.network.setFaults(NO_NETWORK_FAULTS);
    await fixture.run(4 * TIMEOUT_RECOVERY_MS);
    expect(await measureFailoverMs(fixture)).toBeLessThan(IDLE_FAILOVER_MS);
  });
});

describe("M7: a lease that has backed off", () => {
  test("serves each session for at most a third of its timeout", async () => {
    const fixture = await startSlowEnsemble();
    fixture.network.setFaults(NO_NETWORK_FAULTS);
    await fixture.run(3_000);
    const [leader = 0, isolated = 0] = fixture.membersLeaderFirst();
    const short = await fixture.client("client.1", [isolated], 3_000);
    const long = await fixture.client("client.2", [isolated], 9_000);
    const served: string[] = [];
    fixture.dropMessages(leader, isolated);
    await fixture.run(1_000);
    void short.client.exists("/").then(() => served.push("short"));
    void long.client.exists("/").then(() => served.push("long"));
    await fixture.run(200);
    expect(served).toEqual(["long"]);

    fixture.dropMessages(leader, isolated, false);
    await fixture.run(500);
    expect(served).toEqual(["long", "short"]);
    expect(short.statuses).toEqual(["connected"]);
  });
});
