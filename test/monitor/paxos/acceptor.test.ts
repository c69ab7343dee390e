import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { ConsensusMessage, NodeId } from "../../../monitor/paxos/state.ts";
import { heartbeat } from "./builders.ts";
import { type ScriptedEnsemble, withLeader } from "./scripted-ensemble.ts";

/** Delivers a message to member 3. Returns its responses before and after its disk syncs. */
function deliverTo3(
  cluster: ScriptedEnsemble,
  from: NodeId,
  message: ConsensusMessage,
  ...values: string[]
) {
  cluster.lose();
  const payload = new Uint8Array(Buffer.concat(values.map(utf8)));
  const sender = "sender" in message && { sender: cluster.state(from).incarnation };
  cluster.deliverMessage({ from, to: 3, message: { ...message, ...sender }, payload });
  const takeResponses = () =>
    cluster
      .lose({ from: 3 })
      .map((envelope) => envelope.message)
      .filter(({ type }) => type !== "hello");
  const beforeSync = takeResponses();
  cluster.sync(3);
  const afterSync = takeResponses();
  return { beforeSync, afterSync };
}

function accept(
  round: number,
  prevSlot: number,
  commit: number,
  ...sizes: number[]
): ConsensusMessage {
  return { type: "accept", round, sender: 0, prevSlot, commit, sizes };
}

function prepare(round: number, commit: number): ConsensusMessage {
  return { type: "prepare", round, sender: 0, commit };
}

describe("an acceptor that promised round 5 to member 2", () => {
  function withPromise(): ScriptedEnsemble {
    const cluster = withLeader();
    deliverTo3(cluster, 2, prepare(5, 1));
    expect(cluster.state(3).promise).toEqual({ round: 5, node: 2 });
    return cluster;
  }

  test.each<[string, NodeId, ConsensusMessage, string[]]>([
    ["an accept of round 4", 1, accept(4, 1, 1, 1), ["x"]],
    ["a heartbeat of round 4", 1, heartbeat(4), []],
    ["a prepare of round 4", 1, prepare(4, 1), []],
    ["a prepare of round 5 from another member", 1, prepare(5, 1), []],
  ])("refuses %s", (_what, from, message, values) => {
    const cluster = withPromise();
    const logBefore = cluster.logOf(3);
    const { beforeSync, afterSync } = deliverTo3(cluster, from, message, ...values);
    const { round } = message as { round: number };
    expect(beforeSync).toEqual([{ type: "nack", round, promisedRound: 5, commit: 1 }]);
    expect(afterSync).toEqual([]);
    expect(cluster.logOf(3)).toEqual(logBefore);
    expect(cluster.state(3).promise).toEqual({ round: 5, node: 2 });
  });

  test("repeats the promise to the same candidate", () => {
    const { afterSync } = deliverTo3(withPromise(), 2, prepare(5, 1));
    expect(afterSync).toEqual([
      { type: "promise", round: 5, sender: 1_003, incarnation: 1_002, commit: 1, accepted: [] },
    ]);
  });

  test("promises a higher round to another candidate", () => {
    const cluster = withPromise();
    expect(deliverTo3(cluster, 1, prepare(6, 1)).afterSync).toMatchObject([
      { type: "promise", round: 6 },
    ]);
    expect(cluster.state(3).promise).toEqual({ round: 6, node: 1 });
  });

  test("accepts values in round 5", () => {
    const cluster = withPromise();
    const { beforeSync, afterSync } = deliverTo3(cluster, 2, accept(5, 1, 1, 1), "x");
    expect(beforeSync).toEqual([]);
    expect(afterSync).toMatchObject([{ type: "accepted", round: 5, upTo: 2, hasGap: false }]);
  });

  test("does not promise, and does not crash, if the promise would exceed the message limit", () => {
    const cluster = withPromise();
    const { log } = cluster.state(3);
    for (const slot of [2, 3]) log.put(slot, { round: 5, value: new Uint8Array(9 << 20) });
    expect(deliverTo3(cluster, 1, prepare(6, 1))).toEqual({ beforeSync: [], afterSync: [] });
    expect(cluster.state(3).promise).toEqual({ round: 5, node: 2 });
    log.put(3, { round: 5, value: new Uint8Array(6 << 20) });
    expect(deliverTo3(cluster, 1, prepare(7, 1)).afterSync).toMatchObject([
      { type: "promise", round: 7 },
    ]);
  });

  test("keeps the promise across a restart", () => {
    const cluster = withPromise();
    cluster.restart(3);
    expect(cluster.state(3).promise).toEqual({ round: 5, node: 2 });
  });

  test("sends no promise before it is durable, so a crash may lose it", () => {
    const cluster = withLeader();
    cluster.deliverMessage({ from: 2, to: 3, message: prepare(5, 1) });
    expect(cluster.pending({ type: "promise" })).toEqual([]);
    cluster.restart(3);
    expect(cluster.state(3).promise.round).toBe(1);
  });
});

describe("an acceptor", () => {
  test("promises all entries accepted after the candidate's commit index", () => {
    const cluster = withLeader();
    deliverTo3(cluster, 1, accept(1, 1, 1, 1, 2), "x", "yy");
    const { afterSync } = deliverTo3(cluster, 2, prepare(4, 1));
    expect(afterSync).toEqual([
      {
        type: "promise",
        round: 4,
        sender: 1_003,
        incarnation: 1_002,
        commit: 1,
        accepted: [
          { round: 1, size: 1 },
          { round: 1, size: 2 },
        ],
      },
    ]);
  });

  test("refuses a candidate whose commit index is behind", () => {
    const cluster = withLeader();
    const { beforeSync } = deliverTo3(cluster, 2, prepare(4, 0));
    expect(beforeSync).toEqual([{ type: "nack", round: 4, promisedRound: 1, commit: 1 }]);
    expect(cluster.state(3).promise.round).toBe(1);
  });

  test("reports a gap and accepts nothing after it", () => {
    const cluster = withLeader();
    const { afterSync } = deliverTo3(cluster, 1, accept(1, 2, 1, 1), "z");
    expect(afterSync).toMatchObject([{ type: "accepted", upTo: 1, hasGap: true }]);
    expect(cluster.logOf(3)).toHaveLength(1);
  });

  test("handles overlapping and duplicate accepts idempotently", () => {
    const cluster = withLeader();
    deliverTo3(cluster, 1, accept(1, 1, 1, 1), "x");
    expect(deliverTo3(cluster, 1, accept(1, 1, 1, 1, 1), "x", "y").afterSync).toMatchObject([
      { upTo: 3 },
    ]);
    expect(deliverTo3(cluster, 1, accept(1, 1, 1, 1, 1), "x", "y").afterSync).toMatchObject([
      { upTo: 3 },
    ]);
    expect(cluster.logOf(3).slice(1)).toEqual(["x@1", "y@1"]);
  });

  test("accepts a new round's values only from the commit index onwards", () => {
    const cluster = withLeader();
    deliverTo3(cluster, 1, accept(1, 1, 1, 1, 1), "x", "y");
    const { afterSync } = deliverTo3(cluster, 2, accept(2, 3, 1, 1), "z");
    expect(afterSync).toMatchObject([{ round: 2, upTo: 1, hasGap: true }]);
  });

  test("advances the commit index only over values accepted from the current leader", () => {
    const cluster = withLeader();
    deliverTo3(cluster, 1, accept(1, 1, 1, 1, 1), "o", "p");
    deliverTo3(cluster, 2, heartbeat(2, { commit: 3 }));
    expect(cluster.state(3).commit).toBe(1);
    deliverTo3(cluster, 2, accept(2, 1, 3, 1), "n");
    expect(cluster.state(3).commit).toBe(2);
    expect(cluster.logOf(3).slice(1)).toEqual(["n@2", "p@1"]);
  });

  test("ignores an accept whose sizes do not match its payload", () => {
    const cluster = withLeader();
    expect(deliverTo3(cluster, 1, accept(1, 1, 1, 9), "short")).toEqual({
      beforeSync: [],
      afterSync: [],
    });
    expect(cluster.logOf(3)).toHaveLength(1);
  });

  test("follows the leader of a round in which it was itself a candidate", () => {
    const cluster = withLeader();
    cluster.advanceClock(3_000);
    cluster.tick(3);
    cluster.deliver({ type: "preVote", to: 2 });
    cluster.deliver({ type: "preVoteReply" });
    cluster.sync(3);
    expect(cluster.state(3).role).toMatchObject({ type: "candidate", round: 2 });
    expect(deliverTo3(cluster, 1, heartbeat(2)).beforeSync).toMatchObject([
      { type: "heartbeatAck", round: 2 },
    ]);
    expect(cluster.state(3).role.type).toBe("follower");
    expect(cluster.state(3).promise).toEqual({ round: 2, node: 1 });
    expect(deliverTo3(cluster, 1, accept(2, 1, 1, 1), "x").afterSync).toMatchObject([
      { round: 2, upTo: 2 },
    ]);
    expect(deliverTo3(cluster, 2, prepare(2, 1)).beforeSync).toMatchObject([
      { type: "nack", promisedRound: 2 },
    ]);
  });
});

describe("a non-acceptor", () => {
  test.each<[string, ConsensusMessage, string[]]>([
    ["promises", prepare(9, 5), []],
    ["accepts", accept(9, 0, 0, 1), ["x"]],
    ["acknowledges heartbeats", heartbeat(9), []],
    ["votes", { type: "preVote", round: 9, commit: 5 }, []],
  ])("never %s", (_what, message, values) => {
    const cluster = withLeader();
    cluster.wipe(3);
    cluster.partition(2);
    cluster.tick(3);
    cluster.deliverAll();
    expect(cluster.state(3).memberState).toBe("rejoining");
    const { beforeSync, afterSync } = deliverTo3(cluster, 1, message, ...values);
    const types = [...beforeSync, ...afterSync].map(({ type }) => type);
    expect(types).toEqual([]);
  });
});

describe("a follower's quorum confirmation time", () => {
  test("is the echoed time minus the quorum age", () => {
    const cluster = withLeader();
    const state = cluster.state(3);
    const nowMs = cluster.clockOf(3);
    state.quorumConfirmedAtMs = nowMs - 500;
    const echo = { incarnation: state.incarnation, lastAckAtMs: nowMs - 90 };
    deliverTo3(cluster, 1, heartbeat(1, { ...echo, quorumAgeMs: 110 }));
    expect(state.quorumConfirmedAtMs).toBe(nowMs - 200);
    deliverTo3(cluster, 1, heartbeat(1, { ...echo, quorumAgeMs: 400 }));
    expect(state.quorumConfirmedAtMs).toBe(nowMs - 200);
  });

  test("ignores echoes of a previous incarnation's clock", () => {
    const cluster = withLeader();
    const previous = cluster.state(3).incarnation;
    const previousMs = cluster.clockOf(3);
    cluster.restart(3);
    expect(cluster.clockOf(3)).toBeLessThan(previousMs);
    deliverTo3(cluster, 1, heartbeat(1, { incarnation: previous, lastAckAtMs: previousMs }));
    expect(cluster.state(3).quorumConfirmedAtMs).toBe(Number.NEGATIVE_INFINITY);
    cluster.heartbeats(4);
    expect(cluster.state(3).quorumConfirmedAtMs).toBeGreaterThan(cluster.clockOf(3) - 1_000);
    expect(cluster.violations).toEqual([]);
  });
});
