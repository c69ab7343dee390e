import { describe, expect, test } from "vitest";
import type { ConsensusMessage, NodeId } from "../../../monitor/paxos/state.ts";
import { THREE } from "./builders.ts";
import { ScriptedEnsemble, withLeader } from "./scripted-ensemble.ts";

function progress(cluster: ScriptedEnsemble, node: NodeId) {
  const { role } = cluster.state(1);
  if (role.type !== "leader") throw new Error("member 1 is not the leader");
  return role.followers.get(node);
}

describe("committing a slot", () => {
  test.each<[string, readonly NodeId[], NodeId[], boolean]>([
    ["the leader alone", THREE, [1], false],
    ["one follower alone", THREE, [2], false],
    ["the leader and a follower", THREE, [1, 2], true],
    ["two followers, with a slow leader disk", THREE, [2, 3], true],
    ["two of five", [1, 2, 3, 4, 5], [1, 4], false],
    ["three of five", [1, 2, 3, 4, 5], [2, 4, 5], true],
    ["the only member", [1], [1], true],
  ])("%s (members %j, durable on %j): chosen is %s", (_what, members, disks, isChosen) => {
    const cluster = withLeader(members);
    const { commit } = cluster.state(1);
    cluster.propose(1, "x");
    cluster.deliver({ type: "accept" });
    for (const node of disks) cluster.sync(node);
    cluster.deliver({ type: "accepted" });
    expect(cluster.state(1).commit).toBe(isChosen ? commit + 1 : commit);
  });

  test("a value from an earlier round commits only after it is accepted in the new round", () => {
    const cluster = withLeader();
    cluster.propose(1, "x");
    cluster.deliver({ type: "accept", to: 3 });
    cluster.sync(3);
    cluster.crash(1);
    cluster.lose();
    for (let tries = 0; tries < 10 && cluster.state(3).role.type !== "leader"; tries++) {
      cluster.advanceClock(1_300);
      cluster.tick(3);
      cluster.deliver({ type: "preVote" });
      cluster.deliver({ type: "preVoteReply" });
      cluster.sync(3);
      cluster.deliver({ type: "prepare" });
      cluster.sync(2);
      cluster.deliver({ type: "promise" });
    }
    const { round } = cluster.state(3).promise;
    expect(cluster.logOf(3)[1]).toBe(`x@${round}`);
    expect(cluster.state(3).commit).toBe(1);
    cluster.deliverAll();
    expect(cluster.state(3).commit).toBe(2);
  });

  test("an acknowledgement from an old incarnation does not count", () => {
    const cluster = withLeader();
    cluster.propose(1, "x");
    cluster.deliver({ type: "accept", to: 2 });
    cluster.sync(2);
    const [accepted] = cluster.lose({ type: "accepted" });
    if (accepted === undefined) throw new Error("member 2 sent no acknowledgement");
    cluster.wipe(2);
    cluster.tick(2);
    cluster.deliverAll();
    cluster.lose();
    cluster.sync(1);
    const { commit } = cluster.state(1);
    cluster.propose(1, "y");
    cluster.deliverMessage(accepted);
    expect(progress(cluster, 2)?.match).toBe(0);
    expect(cluster.state(1).commit).toBe(commit);
  });
});

describe("a leader", () => {
  test("pipelines accepts without waiting for acknowledgements", () => {
    const cluster = withLeader();
    for (const text of ["a", "b", "c"]) cluster.propose(1, text);
    const accepts = cluster.pending({ type: "accept", to: 2 }).map((envelope) => envelope.message);
    expect(accepts).toMatchObject([{ prevSlot: 1 }, { prevSlot: 2 }, { prevSlot: 3 }]);
  });

  test("rewinds only once for repeated reports of a gap", () => {
    const cluster = withLeader();
    for (const text of ["a", "b", "c", "d"]) cluster.propose(1, text);
    const [, ...rest] = cluster.lose({ type: "accept", to: 2 });
    cluster.lose({ type: "accept", to: 3 });
    for (const envelope of rest) cluster.deliverMessage(envelope);
    cluster.sync(2);
    expect(cluster.deliver({ type: "accepted", from: 2 })).toBe(3);
    const resentAccepts = cluster
      .pending({ type: "accept", to: 2 })
      .map((envelope) => envelope.message);
    expect(resentAccepts).toMatchObject([{ prevSlot: 1, sizes: [1, 1, 1, 1] }]);
  });

  test("resends unacknowledged entries", () => {
    const cluster = withLeader();
    cluster.propose(1, "a");
    cluster.lose({ type: "accept" });
    cluster.advanceClock(310);
    cluster.tick(1);
    cluster.tick(1);
    expect(cluster.pending({ type: "accept", to: 2 })).toHaveLength(1);
    cluster.deliverAll();
    expect(cluster.state(1).commit).toBe(2);
  });

  /**
   * Runs for `durationMs` with member 2's disk stalled, and returns the times at which it was sent
   * accepts.
   */
  function resendTimes(cluster: ScriptedEnsemble, durationMs: number): number[] {
    const startedAtMs = cluster.nowMs;
    const times: number[] = [];
    while (cluster.nowMs - startedAtMs < durationMs) {
      cluster.advanceClock(50);
      cluster.tick(1);
      if (cluster.deliver({ type: "accept", to: 2 }) > 0) times.push(cluster.nowMs - startedAtMs);
      for (let hop = 0; hop < 3; hop++) {
        cluster.sync(1);
        cluster.sync(3);
        cluster.deliver({ type: "heartbeat" });
        cluster.deliver({ to: 3 });
        cluster.deliver({ to: 1 });
      }
      cluster.deliver({ type: "accept", to: 2 });
    }
    return times;
  }

  test("backs off exponentially, up to a limit, when resending to a slow follower", () => {
    const cluster = withLeader();
    cluster.propose(1, "a");
    cluster.deliver({ type: "accept", to: 2 });
    const times = resendTimes(cluster, 20_000);
    const pausesMs = times.map((ms, index) => ms - (times[index - 1] ?? 0));
    expect(pausesMs).toEqual([300, 600, 1_200, 2_400, 4_800, 4_800, 4_800]);
  });

  test.each<[string, (cluster: ScriptedEnsemble) => void]>([
    ["makes progress", (cluster) => cluster.deliverAll()],
    ["reconnects", (cluster) => cluster.step(1, { type: "linkChanged", node: 2, isUp: true })],
  ])("resets the resend backoff when a follower %s", (_what, trigger) => {
    const cluster = withLeader();
    cluster.propose(1, "a");
    cluster.deliver({ type: "accept", to: 2 });
    expect(resendTimes(cluster, 2_500)).toHaveLength(3);
    trigger(cluster);
    cluster.propose(1, "b");
    cluster.deliver({ type: "accept", to: 2 });
    expect(resendTimes(cluster, 400)).toEqual([300]);
  });

  test("sends at most 1,024 slots per message", () => {
    const cluster = withLeader();
    cluster.partition(3);
    for (let slot = 0; slot < 1_500; slot++) {
      cluster.propose(1, "x");
      if (slot % 200 === 0) cluster.deliverAll();
    }
    cluster.deliverAll();
    cluster.reconnect(3);
    cluster.step(1, { type: "linkChanged", node: 3, isUp: true });
    cluster.deliverAll();
    cluster.heartbeats(4);
    expect(cluster.state(3).commit).toBe(1_501);
    cluster.restart(3);
    cluster.tick(3);
    let largest = 0;
    for (let round = 0; round < 50; round++) {
      for (const { message } of cluster.pending({ type: "accept" })) {
        if (message.type === "accept") largest = Math.max(largest, message.sizes.length);
      }
      for (const node of THREE) cluster.sync(node);
      cluster.deliver();
    }
    cluster.heartbeats(3);
    expect(cluster.state(3).commit).toBe(1_501);
    expect(largest).toBe(1_024);
  });

  test.each([0, 3_000])("steps down after the quorum timeout, not counting a %i ms stall", (ms) => {
    const cluster = withLeader();
    cluster.advanceClock(ms);
    if (ms > 0) cluster.tick(1, ms - 50);
    expect(cluster.state(1).role.type).toBe("leader");
    cluster.partition(2, 3);
    cluster.advanceClock(550);
    cluster.tick(1);
    expect(cluster.state(1).role.type).toBe("leader");
    cluster.advanceClock(200);
    cluster.tick(1);
    expect(cluster.state(1).role.type).toBe("follower");
  });

  test("measures its quorum confirmation time from sending the prepare, not from receiving the promises", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.advanceClock(2_000);
    cluster.tick(2);
    cluster.deliver({ type: "preVote" });
    cluster.deliver({ type: "preVoteReply" });
    const preparedAtMs = cluster.clockOf(2);
    cluster.sync(2);
    cluster.deliver({ type: "prepare" });
    cluster.sync(1);
    cluster.sync(3);
    cluster.advanceClock(500);
    cluster.deliver({ type: "promise" });
    expect(cluster.state(2).role).toMatchObject({
      type: "leader",
      quorumConfirmedAtMs: preparedAtMs,
    });
    cluster.advanceClock(300);
    cluster.tick(2);
    expect(cluster.state(2).role.type).toBe("leader");
  });

  test("confirms its leadership only with a heartbeat sent after the confirmation request", () => {
    const cluster = withLeader();
    const earlierAcks = cluster.lose({ type: "heartbeatAck" });
    const sequence = cluster.requestConfirmation(1);
    const role = cluster.state(1).role;
    for (const ack of earlierAcks) cluster.deliverMessage(ack);
    expect(role).toMatchObject({ type: "leader", confirmedSequence: sequence - 1 });
    cluster.deliver({ type: "heartbeat", to: 3 });
    cluster.deliver({ type: "heartbeatAck" });
    expect(role).toMatchObject({ confirmedSequence: sequence });
  });

  test.each<[string, Partial<ConsensusMessage & { type: "heartbeatAck" }>]>([
    ["for another round", { round: 0 }],
    ["from an old incarnation", { incarnation: 1 }],
    ["for an unknown heartbeat", { sequence: 999 }],
  ])("ignores an acknowledgement %s", (_what, changes) => {
    const cluster = withLeader();
    const sequence = cluster.requestConfirmation(1);
    const { incarnation } = cluster.state(3);
    const validAck = {
      type: "heartbeatAck",
      round: 1,
      incarnation,
      sequence,
      sentAtMs: 0,
    } as const;
    cluster.deliverMessage({ from: 3, to: 1, message: { ...validAck, ...changes } });
    expect(cluster.state(1).role).not.toMatchObject({ confirmedSequence: sequence });
    cluster.deliverMessage({ from: 3, to: 1, message: validAck });
    expect(cluster.state(1).role).toMatchObject({ confirmedSequence: sequence });
  });

  test("sends a snapshot, and no accepts meanwhile, to a follower behind the start of the log", () => {
    const cluster = withLeader();
    cluster.partition(3);
    for (const text of ["a", "b", "c"]) cluster.propose(1, text);
    cluster.deliverAll();
    cluster.checkpoint(1, 4);
    cluster.reconnect(3);
    cluster.heartbeats(3);
    expect(cluster.transfersOf(1)).toEqual([3]);
    cluster.propose(1, "d");
    expect(cluster.pending({ type: "accept", to: 3 })).toEqual([]);
    cluster.endTransfer(1, 4);
    cluster.deliverAll();
    cluster.heartbeats(3);
    expect(cluster.state(3).commit).toBe(5);
    expect(cluster.logOf(3)).toEqual(["d@1"]);
  });

  test.each<[string, (cluster: ScriptedEnsemble) => void]>([
    ["after a backoff", (cluster) => cluster.advanceClock(500)],
    ["on reconnection", (cluster) => cluster.step(1, { type: "linkChanged", node: 3, isUp: true })],
  ])("retries a failed snapshot transfer %s", (_what, trigger) => {
    const cluster = withLeader();
    cluster.partition(3);
    cluster.propose(1, "a");
    cluster.deliverAll();
    cluster.checkpoint(1, 2);
    cluster.reconnect(3);
    cluster.heartbeats(3);
    cluster.endTransfer(1, undefined);
    expect(cluster.transfersOf(1)).toEqual([]);
    cluster.tick(1);
    cluster.sync(1);
    expect(cluster.transfersOf(1)).toEqual([]);
    trigger(cluster);
    cluster.tick(1);
    cluster.sync(1);
    expect(cluster.transfersOf(1)).toEqual([3]);
  });
});
