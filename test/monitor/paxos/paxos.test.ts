import { describe, expect, test } from "vitest";
import { hello, THREE } from "./builders.ts";
import { ScriptedEnsemble } from "./scripted-ensemble.ts";

describe("an ensemble", () => {
  test.each([[[1]], [[1, 2]], [THREE], [[1, 2, 3, 4, 5]]])(
    "of %j commits the leader's proposals on every member",
    (members) => {
      const cluster = ScriptedEnsemble.formed(members);
      cluster.elect(1);
      cluster.propose(1, "a");
      cluster.propose(1, "b");
      cluster.deliverAll();
      cluster.heartbeats();
      for (const node of members) {
        expect(cluster.state(node).commit).toBe(3);
        expect(cluster.logOf(node)).toEqual(["leader 1@1", "a@1", "b@1"]);
      }
      expect(cluster.violations).toEqual([]);
    },
  );

  test("keeps chosen values when all members restart", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.deliverAll();
    for (const node of THREE) cluster.restart(node);
    cluster.connectAll();
    cluster.elect(3);
    for (const node of THREE) {
      cluster.heartbeats();
      expect(cluster.logOf(node).map((text) => text.split("@")[0])).toEqual([
        "leader 1",
        "a",
        "leader 3",
      ]);
    }
  });

  test("makes progress only with a majority", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.elect(1);
    cluster.crash(3);
    cluster.propose(1, "with two");
    cluster.deliverAll();
    expect(cluster.state(1).commit).toBe(2);
    cluster.crash(2);
    cluster.propose(1, "with one");
    cluster.deliverAll();
    expect(cluster.state(1).commit).toBe(2);
  });

  test("converges on one leader when two candidates compete for a round", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.advanceClock(3_000);
    cluster.tick(1);
    cluster.tick(2);
    cluster.deliver({ type: "preVote", to: 3 });
    cluster.deliver({ type: "preVoteReply" });
    cluster.lose({ type: "preVote" });
    cluster.deliverAll();
    cluster.heartbeats(10);
    const leaders = THREE.filter((node) => cluster.state(node).role.type === "leader");
    expect(leaders).toHaveLength(1);
    expect(THREE.map((node) => cluster.state(node).leader)).toEqual(Array(3).fill(leaders[0]));
  });
});

describe("a node that is not a configured member", () => {
  const NON_MEMBER = 9;

  test("cannot vote or depose the leader", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.elect(1);
    const { ensembleId, commit } = cluster.state(1);
    const from = NON_MEMBER;
    cluster.step(1, { type: "linkChanged", node: NON_MEMBER, isUp: true });
    cluster.deliverMessage({ from, to: 1, message: hello({ ensembleId }) });
    cluster.propose(1, "x");
    cluster.sync(1);
    const accepted = {
      type: "accepted",
      round: 1,
      incarnation: 5,
      upTo: commit + 1,
      hasGap: false,
    } as const;
    cluster.deliverMessage({ from, to: 1, message: accepted });
    const sequence = cluster.requestConfirmation(1);
    const ack = { type: "heartbeatAck", round: 1, incarnation: 5, sequence, sentAtMs: 0 } as const;
    cluster.deliverMessage({ from, to: 1, message: ack });
    expect(cluster.state(1).commit).toBe(commit);
    expect(cluster.state(1).role).toMatchObject({ type: "leader" });
    expect(cluster.state(1).role).not.toMatchObject({ confirmedSequence: sequence });
    expect(cluster.state(1).membership.voters).toEqual(THREE);
  });
});

describe("a follower", () => {
  test("that reconnects gets unacknowledged entries resent", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.lose({ type: "accept", to: 3 });
    cluster.deliverAll();
    cluster.step(1, { type: "linkChanged", node: 3, isUp: true });
    cluster.deliverAll();
    expect(cluster.logOf(3)).toEqual(["leader 1@1", "a@1"]);
  });
});
