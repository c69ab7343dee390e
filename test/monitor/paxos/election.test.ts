import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { ConsensusMessage, MessageOf, NodeId } from "../../../monitor/paxos/state.ts";
import { FIVE, heartbeat, THREE } from "./builders.ts";
import { ScriptedEnsemble, withLeader } from "./scripted-ensemble.ts";

/** The leader of round 1, member 1, has crashed. All members have commit index 1. */
function withoutLeader(members: readonly NodeId[] = THREE): ScriptedEnsemble {
  const cluster = withLeader(members);
  cluster.crash(1);
  cluster.lose();
  cluster.advanceClock(2_000);
  return cluster;
}

/** Runs the pre-vote, stopping before the candidate's own promise is synced. */
function runPreVote(cluster: ScriptedEnsemble, node: NodeId): void {
  cluster.tick(node);
  cluster.deliver({ type: "preVote" });
  cluster.deliver({ type: "preVoteReply", to: node });
}

/** Member 2 has sent its prepares for `round`. */
function withCandidate(members?: readonly NodeId[]) {
  const cluster = withoutLeader(members);
  runPreVote(cluster, 2);
  cluster.sync(2);
  return { cluster, round: cluster.state(2).promise.round };
}

/** Delivers a promise that reports accepted entries, each written as `text@round`. */
function deliverPromise(cluster: ScriptedEnsemble, to: NodeId, from: NodeId, texts: string[]) {
  const entries = texts.map((text) => text.split("@") as [string, string]);
  const { role, incarnation } = cluster.state(to);
  if (role.type !== "candidate") throw new Error(`member ${to} is a ${role.type}`);
  const accepted = entries.map(([text, round]) => ({ round: Number(round), size: text.length }));
  const { round, preparedCommit: commit } = role;
  const payload = utf8(entries.map(([text]) => text).join(""));
  const sender = cluster.state(from).incarnation;
  const message = { type: "promise", round, sender, incarnation, commit, accepted } as const;
  cluster.deliverMessage({ from, to, message, payload });
}

describe("a pre-vote", () => {
  test.each<[string, Partial<MessageOf<"preVote">>, (cluster: ScriptedEnsemble) => void, boolean]>([
    ["is granted to an up-to-date candidate when there is no leader", {}, () => {}, true],
    ["is denied for a round that is already promised", { round: 1 }, () => {}, false],
    ["is denied to a candidate that is behind", { commit: 0 }, () => {}, false],
    ["is denied while the leader is alive", {}, deliverHeartbeat, false],
  ])("%s", (_what, changes, prepare, granted) => {
    const cluster = withoutLeader();
    prepare(cluster);
    const message = { type: "preVote", round: 2, commit: 1, ...changes } as const;
    cluster.deliverMessage({ from: 2, to: 3, message });
    expect(cluster.lose({ from: 3 }).map((envelope) => envelope.message)).toEqual([
      { type: "preVoteReply", round: message.round, granted, promisedRound: 1, commit: 1 },
    ]);
    expect(cluster.state(3).promise.round).toBe(1);
  });

  function deliverHeartbeat(cluster: ScriptedEnsemble): void {
    cluster.deliverMessage({
      from: 1,
      to: 3,
      message: heartbeat(1, { sender: cluster.state(1).incarnation, sequence: 9, commit: 1 }),
    });
    cluster.lose();
  }

  test("from a member returning after a partition does not depose the leader", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.elect(1);
    cluster.partition(3);
    for (let round = 0; round < 30; round++) cluster.heartbeats(1);
    cluster.reconnect(3);
    cluster.heartbeats(5);
    expect(cluster.state(1).role).toMatchObject({ type: "leader", round: 1 });
    expect(cluster.state(3).leader).toBe(1);
  });
});

describe("a candidate", () => {
  test("sends prepares only after its own promise is durable", () => {
    const cluster = withoutLeader();
    runPreVote(cluster, 2);
    expect(cluster.pending({ type: "prepare" })).toEqual([]);
    cluster.sync(2);
    expect(cluster.pending({ type: "prepare" })).toHaveLength(2);
  });

  test("picks a round above all that it has seen", () => {
    const cluster = withoutLeader();
    cluster.deliverMessage({
      from: 3,
      to: 2,
      message: { type: "preVoteReply", round: 1, granted: false, promisedRound: 7, commit: 1 },
    });
    runPreVote(cluster, 2);
    expect(cluster.state(2).promise).toEqual({ round: 8, node: 2 });
  });

  test.each<[string, NodeId[], string[][], string[]]>([
    ["recovers nothing if no value was accepted", THREE, [[]], []],
    ["recovers a value that another member accepted", THREE, [["x@1"]], ["x"]],
    ["recovers the value of the highest round", FIVE, [["x@3"], ["y@4"]], ["y"]],
    ["ignores the order of the promises", FIVE, [["y@4"], ["x@3"]], ["y"]],
    [
      "picks the highest round per slot",
      FIVE,
      [
        ["a@4", "b@2"],
        ["c@3", "d@3", "e@1"],
      ],
      ["a", "d", "e"],
    ],
  ])("%s", (_what, members, promises, expected) => {
    const { cluster, round } = withCandidate(members);
    for (const [index, entries] of promises.entries())
      deliverPromise(cluster, 2, 3 + index, entries);
    expect(cluster.state(2).role.type).toBe("leader");
    expect(cluster.logOf(2).slice(1)).toEqual(expected.map((text) => `${text}@${round}`));
  });

  test("waits for its own promise to be durable even if a majority of others has promised", () => {
    const cluster = withoutLeader(FIVE);
    runPreVote(cluster, 2);
    for (const node of [3, 4, 5]) deliverPromise(cluster, 2, node, []);
    expect(cluster.state(2).role.type).toBe("candidate");
    cluster.sync(2);
    expect(cluster.state(2).role.type).toBe("leader");
  });

  test.each<[string, Partial<ConsensusMessage & { type: "promise" }>]>([
    ["for another round", { round: 1 }],
    ["made to its previous incarnation", { incarnation: 1 }],
    ["with a different commit index", { commit: 0 }],
    ["whose sizes do not match its payload", { accepted: [{ round: 1, size: 5 }] }],
  ])("does not count a promise %s", (_what, changes) => {
    const { cluster, round } = withCandidate();
    const { incarnation } = cluster.state(2);
    const sender = cluster.state(3).incarnation;
    const validPromise = {
      type: "promise",
      round,
      sender,
      incarnation,
      commit: 1,
      accepted: [],
    } as const;
    cluster.deliverMessage({ from: 3, to: 2, message: { ...validPromise, ...changes } });
    expect(cluster.state(2).role.type).toBe("candidate");
    cluster.deliverMessage({ from: 3, to: 2, message: validPromise });
    expect(cluster.state(2).role.type).toBe("leader");
  });

  test("steps down on a higher promise, and fetches from a member that is ahead", () => {
    for (const [nack, fetches] of [
      [{ promisedRound: 9, commit: 1 }, 0],
      [{ promisedRound: 1, commit: 4 }, 1],
    ] as const) {
      const { cluster, round } = withCandidate();
      const message = { type: "nack", round, ...nack } as const;
      cluster.deliverMessage({ from: 3, to: 2, message });
      expect(cluster.state(2).role.type).toBe("follower");
      expect(cluster.pending({ type: "fetch" })).toHaveLength(fetches);
    }
  });

  test("can still win after a refusal caused by a rival in the same round", () => {
    const { cluster, round } = withCandidate(FIVE);
    const message = { type: "nack", round, promisedRound: round, commit: 1 } as const;
    cluster.deliverMessage({ from: 3, to: 2, message });
    expect(cluster.state(2).role.type).toBe("candidate");
    expect(cluster.state(2).electionDueAtMs - cluster.clockOf(2)).toBeLessThan(300);
    for (const node of [4, 5]) deliverPromise(cluster, 2, node, []);
    expect(cluster.state(2).role.type).toBe("leader");
  });

  test("that installs a snapshot before its own promise is durable still recovers its accepted values", () => {
    // Member 2 holds slots 2 to 4 of round 1. A snapshot at slot 3 arrives between its prepare and
    // its sync.
    const cluster = withLeader();
    for (const text of ["a", "b", "c"]) cluster.propose(1, text);
    cluster.deliver({ type: "accept", to: 2 });
    cluster.sync(2);
    cluster.sync(1);
    cluster.deliver({ type: "accepted", to: 1 });
    expect(cluster.state(1).commit).toBe(4);
    cluster.checkpoint(1, 3);
    cluster.deliverMessage({ from: 2, to: 1, message: { type: "fetch", from: 2, wantedSlot: 0 } });
    cluster.sync(1);
    expect(cluster.transfersOf(1)).toEqual([2]);
    cluster.lose();
    cluster.advanceClock(2_000);
    runPreVote(cluster, 2);
    cluster.endTransfer(1, 3);
    cluster.crash(1);
    cluster.sync(2);
    expect(cluster.state(2).role.type).toBe("follower");
    cluster.elect(2);
    expect(cluster.logOf(2)).toEqual(["c@3", "leader 2@3"]);
    cluster.endTransfer(2, 3);
    cluster.deliverAll();
    expect(cluster.chosen.get(4)).toBe("c");
    expect(cluster.violations).toEqual([]);
  });
});

describe("leader failure detection", () => {
  test("starts an election early when the connection breaks, lowest id first", () => {
    const cluster = withLeader();
    cluster.crash(1);
    for (const node of [2, 3]) cluster.step(node, { type: "linkChanged", node: 1, isUp: false });
    const delaysMs = [2, 3].map(
      (node) => cluster.state(node).electionDueAtMs - cluster.clockOf(node),
    );
    expect(delaysMs[0]).toBeLessThan(delaysMs[1] ?? 0);
    expect(delaysMs[1]).toBeLessThan(100);
  });

  test("starts an election early when a link comes up, unless there is a leader", () => {
    const cluster = withLeader();
    cluster.restart(2);
    cluster.advanceClock(600);
    cluster.tick(2);
    cluster.lose();
    const { electionDueAtMs } = cluster.state(3);
    cluster.step(2, { type: "linkChanged", node: 3, isUp: true });
    cluster.step(3, { type: "linkChanged", node: 2, isUp: true });
    expect(cluster.state(2).electionDueAtMs - cluster.clockOf(2)).toBeLessThan(100);
    expect(cluster.state(3)).toMatchObject({ leader: 1, electionDueAtMs });
  });

  test("does not blame the leader for the follower's own stall", () => {
    const cluster = withLeader();
    cluster.advanceClock(6_000);
    cluster.tick(3, 5_900);
    expect(cluster.state(3).role.type).toBe("follower");
    expect(cluster.pending({ type: "preVote" })).toEqual([]);
  });
});

describe("leadership transfer", () => {
  test("elects an up-to-date follower without waiting for a timeout", () => {
    const cluster = withLeader();
    expect(cluster.resign(1)).toBe(true);
    cluster.deliverAll();
    expect(cluster.state(1).role.type).toBe("follower");
    expect([2, 3].filter((node) => cluster.state(node).role.type === "leader")).toHaveLength(1);
  });

  test("is postponed while slots are in flight", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.elect(1);
    cluster.propose(1, "x");
    expect(cluster.resign(1)).toBe(false);
    expect(cluster.state(1).role.type).toBe("leader");
  });

  test.each<[string, number, NodeId]>([
    ["from an older round", 0, 1],
    ["from a member that is not the leader", 1, 3],
  ])("is ignored %s", (_what, round, from) => {
    const cluster = withLeader();
    const message = { type: "takeOver", round } as const;
    cluster.deliverMessage({ from, to: 2, message });
    expect(cluster.state(2).role.type).toBe("follower");
  });
});
