/** The rules of invariant M10, with messages delivered by hand. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { isCaughtUp } from "../../../monitor/paxos/leader.ts";
import {
  decodeChange,
  encodeChange,
  GUEST_TIMEOUT_MS,
  MAX_GUESTS,
} from "../../../monitor/paxos/membership.ts";
import { ReplicaFixture } from "../replica/replica-fixture.ts";
import { FIVE, hello, initialMembership, THREE } from "./builders.ts";
import { type ScriptedEnsemble, withLeader } from "./scripted-ensemble.ts";

/** Member 1 leads the voters 1, 2 and 3. Members 4 and 5 were removed and follow as guests. */
function withGuests(): ScriptedEnsemble {
  const cluster = withLeader(FIVE);
  cluster.proposeChange(1, THREE);
  cluster.deliverAll();
  cluster.propose(1, "first");
  cluster.heartbeats(2);
  return cluster;
}

function leaders(cluster: ScriptedEnsemble): number[] {
  return FIVE.filter((node) => cluster.state(node).role.type === "leader");
}

describe("a membership change", () => {
  test("ends the round, and the new voters decide the following slots", () => {
    const cluster = withGuests();
    expect(cluster.state(1).role).toMatchObject({ type: "leader", round: 2 });
    cluster.partition(2, 3);
    const slot = cluster.propose(1, "needs a second voter");
    cluster.deliverAll();
    expect(cluster.state(1).commit).toBe(slot - 1);
  });

  test("is not chosen, and confirms no heartbeat, without a majority of the new voters", () => {
    const cluster = withGuests();
    cluster.partition(4, 5);
    const slot = cluster.proposeChange(1, [1, 4, 5]);
    const sequence = cluster.requestConfirmation(1);
    cluster.deliverAll();
    expect(cluster.state(1).commit).toBe(slot - 1);
    expect(cluster.state(1).role).toMatchObject({ confirmedSequence: sequence - 1 });
    cluster.reconnect(4);
    cluster.heartbeats(4);
    expect(cluster.state(4).membership.voters).toEqual([1, 4, 5]);
  });

  test("that removes the leader hands over to a new voter at once", () => {
    const cluster = withGuests();
    cluster.proposeChange(1, [4, 5]);
    cluster.deliverAll();
    expect(leaders(cluster)).toEqual([4]);
  });

  test("is durable, with a snapshot that covers it, before any later acknowledgement", () => {
    const fixture = ReplicaFixture.following();
    const membership = { ...initialMembership([1, 2]), slot: 1 };
    fixture.accept(0, 1, [encodeChange({ membership, batch: fixture.batch(1, 0) })]);
    expect(fixture.replica.consensus).toMatchObject({ membership, snapshotSlot: 1 });
  });
});

describe("a candidate that recovers a change", () => {
  /**
   * Member 1 holds two values from round 2. Member 3 holds a change to the voters 3, 4 and 5 from
   * round 3, in the first of those slots.
   */
  function stageRecovery(): { cluster: ScriptedEnsemble; slot: number } {
    const cluster = withGuests();
    cluster.partition(1);
    const slot = cluster.propose(1, "overwritten");
    cluster.propose(1, "beyond the change");
    cluster.sync(1);
    cluster.advanceClock(1_300);
    cluster.tick(3);
    cluster.deliverAll();
    cluster.partition(2, 4, 5);
    expect(cluster.proposeChange(3, [3, 4, 5])).toBe(slot);
    cluster.sync(3);
    // Both step down for lack of a quorum.
    cluster.advanceClock(1_300);
    for (const node of [1, 3]) cluster.tick(node);
    cluster.reconnect(1);
    return { cluster, slot };
  }

  function campaign(cluster: ScriptedEnsemble): void {
    for (let attempt = 0; attempt < 3; attempt++) {
      cluster.advanceClock(1_300);
      cluster.tick(1);
      cluster.deliverAll();
    }
  }

  test("needs promises from the new voters too", () => {
    const { cluster } = stageRecovery();
    campaign(cluster);
    expect(cluster.state(1).role.type).toBe("candidate");
  });

  test("proposes nothing after it", () => {
    const { cluster, slot } = stageRecovery();
    campaign(cluster);
    cluster.deliver({ type: "prepare", from: 1, to: 4 });
    cluster.sync(4);
    cluster.deliver({ type: "promise", from: 4, to: 1 });
    const accepts = cluster.pending({ type: "accept", from: 1, to: 3 });
    expect(accepts).toMatchObject([
      { message: { prevSlot: slot - 1, sizes: [expect.any(Number)] } },
    ]);
    cluster.reconnect(4);
    cluster.heartbeats(5);
    expect(cluster.state(1).membership).toMatchObject({ slot, voters: [3, 4, 5] });
    expect(leaders(cluster)).toEqual([3]);
  });
});

describe("a removed, lagging candidate does not share a round with the new leader", () => {
  /** Member 1 has the change chosen with the votes of 2 and 4, and tells no other member. */
  function chooseUnannounced(cluster: ScriptedEnsemble, voters: readonly number[]): void {
    cluster.proposeChange(1, voters);
    for (const node of [1, 2, 4]) {
      cluster.deliver({ type: "accept", from: 1, to: node });
      cluster.sync(node);
    }
    cluster.deliver({ type: "accepted", to: 1 });
    cluster.sync(1);
    cluster.lose({ type: "accept", from: 1 });
    expect(cluster.state(1).membership.voters).toEqual(voters);
  }

  test("after a voter that promised it the round is wiped", () => {
    const cluster = withGuests();
    chooseUnannounced(cluster, [1, 2, 4]);
    cluster.lose({ from: 1 });
    for (let attempt = 0; attempt < 2; attempt++) {
      cluster.nominate(3, 2);
      cluster.exchange(3, 2);
    }
    // Member 4 has not applied the change, so it may still promise member 3 after it has reported.
    cluster.wipeAndRejoin(2, [1, 4]);
    cluster.advanceClock(1_300);
    cluster.tick(1);
    cluster.exchange(1, 2);
    cluster.exchange(3, 4);
    expect(leaders(cluster)).toEqual([3]);
    cluster.heartbeats(30);
    expect(cluster.state(2).memberState).toBe("acceptor");
  });

  test("after a non-voter is wiped and then added", () => {
    const cluster = withGuests();
    cluster.nominate(3, 2);
    cluster.exchange(3, 4);
    cluster.wipeAndRejoin(4, [1, 2]);
    expect(cluster.state(4).memberState).toBe("acceptor");
    cluster.deliver({ type: "hello", from: 4, to: 1 });
    cluster.step(1, { type: "linkChanged", node: 4, isUp: true });
    chooseUnannounced(cluster, [1, 4, 5]);
    cluster.lose({ type: "prepare", from: 1, to: 5 });
    cluster.exchange(1, 4);
    expect(leaders(cluster)).toEqual([1]);
    // With a promise from the lost disk of member 4, these two would elect member 3.
    for (const node of [2, 5]) cluster.exchange(3, node);
    expect(leaders(cluster)).toEqual([1]);
  });
});

describe("a removed member", () => {
  test("never runs for election", () => {
    const cluster = withGuests();
    cluster.advanceClock(1_300);
    cluster.tick(4);
    expect(cluster.pending({ type: "preVote" })).toEqual([]);
  });

  test("that missed its removal learns of it without disturbing the leader", () => {
    const cluster = withLeader(FIVE);
    cluster.partition(4, 5);
    cluster.proposeChange(1, THREE);
    cluster.deliverAll();
    cluster.propose(1, "first");
    cluster.heartbeats(GUEST_TIMEOUT_MS / 100);
    expect(cluster.state(1).others).toEqual([2, 3]);
    cluster.reconnect(4, 5);
    cluster.heartbeats(15);
    expect(cluster.state(5).membership.voters).toEqual(THREE);
    expect(cluster.state(1).role).toMatchObject({ type: "leader", round: 2 });
  });
});

test("a wiped voter waits for the current voters, not for those in its zoo.cfg", () => {
  const cluster = withGuests();
  cluster.partition(2, 4, 5);
  cluster.wipe(3);
  cluster.heartbeats(10);
  expect(cluster.state(3).memberState).toBe("rejoining");
  cluster.reconnect(2);
  cluster.heartbeats(20);
  expect(cluster.state(3)).toMatchObject({
    memberState: "acceptor",
    membership: { voters: THREE },
  });
});

test("a voter that sends messages but receives none does not count as caught up", () => {
  const cluster = withLeader();
  const caughtUp = () =>
    THREE.filter((node) => isCaughtUp(cluster.state(1), node, cluster.clockOf(1)));
  expect(caughtUp()).toEqual(THREE);
  cluster.partition(3);
  cluster.heartbeats(12);
  expect(cluster.deliver({ type: "preVote", from: 3, to: 1 })).toBeGreaterThan(0);
  expect(caughtUp()).toEqual([1, 2]);
});

test("guests are limited in number and must not belong to another ensemble", () => {
  const cluster = withLeader();
  const { ensembleId } = cluster.state(1);
  cluster.deliverMessage({ from: 9, to: 1, message: hello({ ensembleId: 1 }) });
  for (let from = 10; from < 50; from++)
    cluster.deliverMessage({ from, to: 1, message: hello({ ensembleId }) });
  expect(cluster.state(1).others).not.toContain(9);
  expect(cluster.state(1).peers.size).toBe(2 + MAX_GUESTS);
});

test("a truncated or extended change is not decoded as one", async () => {
  const value = encodeChange({ membership: initialMembership(THREE), batch: utf8("batch") });
  expect(decodeChange(value)?.membership.voters).toEqual(THREE);
  await fc.assert(
    fc.property(fc.nat(value.byteLength - 1), fc.uint8Array({ minLength: 1 }), (size, junk) => {
      expect(decodeChange(value.subarray(0, size))).toBeUndefined();
      expect(decodeChange(concatBytes(value, junk))).toBeUndefined();
    }),
  );
});
