import { describe, expect, test } from "vitest";
import { MAX_STORE_EPOCHS } from "../../../monitor/message/paxos.ts";
import { isInSameEnsemble } from "../../../monitor/paxos/bootstrap.ts";
import type { MessageOf, NodeId } from "../../../monitor/paxos/state.ts";
import { FIVE, initialMembership, THREE } from "./builders.ts";
import { ScriptedEnsemble, withLeader } from "./scripted-ensemble.ts";

type Hello = MessageOf<"hello">;

function memberStates(cluster: ScriptedEnsemble): string[] {
  return cluster.members.map((node) => cluster.state(node).memberState);
}

function run(cluster: ScriptedEnsemble, ms: number): void {
  for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 50) {
    cluster.advanceClock(50);
    cluster.tickAll();
    cluster.deliverAll();
  }
}

function helloOf(
  cluster: ScriptedEnsemble,
  from: NodeId,
  to: NodeId,
  changes: Partial<Hello> = {},
): Hello {
  const { incarnation, memberState, ensembleId, promise, log, commit } = cluster.state(from);
  const receiverIncarnation = cluster.state(to).incarnation;
  return {
    type: "hello",
    incarnation,
    replyTo: receiverIncarnation,
    helloSeq: cluster.state(to).lastHelloSeq,
    peerIncarnation: receiverIncarnation,
    memberState,
    ensembleId,
    promise,
    last: log.last,
    commit,
    isLeader: false,
    membership: initialMembership(cluster.members),
    address: "",
    storeEpochs: cluster.state(from).storeEpochs,
    ...changes,
  };
}

describe("bootstrap", () => {
  test("uses the ensemble id that the lowest member picked", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    const { newEnsembleId } = cluster.state(1);
    expect(THREE.map((node) => cluster.state(node).ensembleId)).toEqual(
      Array(3).fill(newEnsembleId),
    );
  });

  test("works for a single member", () => {
    const cluster = new ScriptedEnsemble([4]);
    cluster.tick(4);
    cluster.deliverAll();
    expect(memberStates(cluster)).toEqual(["acceptor"]);
  });

  test.each([1, 2, 3])("waits while member %i is down", (downMember) => {
    const cluster = new ScriptedEnsemble(THREE);
    cluster.crash(downMember);
    cluster.partition(downMember);
    run(cluster, 3_000);
    expect(memberStates(cluster)).not.toContain("acceptor");
    cluster.restart(downMember);
    cluster.reconnect(downMember);
    run(cluster, 3_000);
    expect(memberStates(cluster)).toEqual(Array(3).fill("acceptor"));
  });

  test.each([1, 3])("proceeds without excluded member %i, which later rejoins", (downMember) => {
    const cluster = new ScriptedEnsemble(THREE, [downMember]);
    cluster.crash(downMember);
    cluster.partition(downMember);
    run(cluster, 3_000);
    const present = THREE.filter((node) => node !== downMember);
    expect(present.map((node) => cluster.state(node).memberState)).toEqual([
      "acceptor",
      "acceptor",
    ]);
    const leader = present.find((node) => cluster.state(node).role.type === "leader") ?? 0;
    const slot = cluster.propose(leader, "before the join");
    run(cluster, 1_000);
    cluster.restart(downMember);
    cluster.reconnect(downMember);
    cluster.advanceClock(50);
    cluster.tickAll();
    expect(cluster.state(downMember).memberState).not.toBe("acceptor");
    run(cluster, 3_000);
    expect(memberStates(cluster)).toEqual(Array(3).fill("acceptor"));
    expect(cluster.state(downMember).commit).toBeGreaterThanOrEqual(slot);
    expect(cluster.violations).toEqual([]);
  });

  test("survives a restart of all members at any step", () => {
    for (let steps = 1; steps < 12; steps++) {
      const cluster = new ScriptedEnsemble(THREE);
      cluster.tickAll();
      for (let step = 0; step < steps && cluster.inFlight.length > 0; step++) cluster.deliverNext();
      for (const node of THREE) cluster.restart(node);
      run(cluster, 3_000);
      expect(memberStates(cluster)).toEqual(Array(3).fill("acceptor"));
      expect(new Set(THREE.map((node) => cluster.state(node).ensembleId)).size).toBe(1);
    }
  });

  test("accepts a form message only from the lowest member and for the current incarnation", () => {
    const cluster = new ScriptedEnsemble(THREE);
    const form = {
      type: "form",
      ensembleId: 5,
      incarnation: cluster.state(2).incarnation,
    } as const;
    cluster.deliverMessage({
      from: 1,
      to: 2,
      message: { ...form, incarnation: form.incarnation + 1 },
    });
    cluster.deliverMessage({ from: 3, to: 2, message: form });
    expect(cluster.state(2).memberState).toBe("empty");
    cluster.deliverMessage({ from: 1, to: 2, message: form });
    expect(cluster.state(2)).toMatchObject({ memberState: "forming", ensembleId: 5 });
  });

  test("never moves an acceptor to another ensemble", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    const { ensembleId, incarnation } = cluster.state(2);
    cluster.deliverMessage({
      from: 1,
      to: 2,
      message: { type: "form", ensembleId: 5, incarnation },
    });
    cluster.deliverMessage({ from: 3, to: 2, message: helloOf(cluster, 3, 2, { ensembleId: 5 }) });
    expect(cluster.state(2)).toMatchObject({ memberState: "acceptor", ensembleId });
  });

  test("ignores Paxos messages from a member of another ensemble", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    const otherEnsemble = ScriptedEnsemble.formed(THREE);
    const foreign = {
      ensembleId: 5,
      incarnation: otherEnsemble.state(3).incarnation + 50,
      helloSeq: 99,
    };
    cluster.crash(3);
    const replyTo = cluster.state(2).incarnation;
    cluster.deliverMessage({
      from: 3,
      to: 2,
      message: helloOf(otherEnsemble, 3, 2, { ...foreign, replyTo }),
    });
    cluster.lose();
    cluster.deliverMessage({
      from: 3,
      to: 2,
      message: { type: "prepare", round: 9, sender: foreign.incarnation, commit: 9 },
    });
    expect(cluster.state(2).promise.round).toBe(0);
    cluster.sync(2);
    const types = cluster.lose({ from: 2 }).map(({ message }) => message.type);
    expect(new Set(types)).toEqual(new Set(["hello"]));
  });
});

test("restored members do not join a survivor of the ensemble that they replace", () => {
  const cluster = ScriptedEnsemble.formed(THREE);
  cluster.elect(3);
  const { ensembleId: oldId } = cluster.state(3);
  const restore = (node: NodeId): void => {
    cluster.wipe(node);
    cluster.state(node).promise = { round: 10_000, node: 0 };
  };
  restore(1);
  restore(2);
  run(cluster, 1_000);
  expect(memberStates(cluster)).toEqual(["empty", "empty", "acceptor"]);
  restore(3);
  run(cluster, 500);
  expect(memberStates(cluster)).toEqual(["acceptor", "acceptor", "acceptor"]);
  expect(cluster.state(1).ensembleId).not.toBe(oldId);
});

test.each(THREE)("empty members do not bootstrap with restored member %i", (node) => {
  const cluster = new ScriptedEnsemble(THREE);
  cluster.state(node).promise = { round: 10_000, node: 0 };
  run(cluster, 1_000);
  expect(memberStates(cluster)).toEqual(["empty", "empty", "empty"]);
});

describe("a member that lost its disk", () => {
  /** Slots 1 to 4 are chosen in round 1, and member 3 has been wiped. */
  function withWipedMember(members: readonly NodeId[] = THREE): ScriptedEnsemble {
    const cluster = ScriptedEnsemble.formed(members);
    cluster.elect(1);
    for (const text of ["a", "b", "c"]) cluster.propose(1, text);
    cluster.deliverAll();
    cluster.heartbeats(1);
    cluster.wipe(3);
    return cluster;
  }

  test("catches up, restores the highest promise and becomes an acceptor", () => {
    const cluster = withWipedMember();
    run(cluster, 1_000);
    const state = cluster.state(3);
    expect(state.memberState).toBe("acceptor");
    expect(state.commit).toBeGreaterThanOrEqual(4);
    expect(state.promise.round).toBe(cluster.state(1).promise.round);
    expect(cluster.logOf(3).slice(0, 4)).toEqual(cluster.logOf(1).slice(0, 4));
  });

  test("does not promise the restored round to a second candidate", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.nominate(1, 3);
    cluster.nominate(2, 3);
    cluster.deliver({ type: "prepare", from: 2, to: 3 });
    cluster.sync(3);
    cluster.deliver({ type: "promise" });
    cluster.lose({ from: 2 });
    const delayed = cluster.lose({ from: 1, to: 3 });
    cluster.wipeAndRejoin(3, [1, 2]);
    expect(memberStates(cluster)).toEqual(["acceptor", "acceptor", "acceptor"]);
    for (const envelope of delayed) cluster.deliverMessage(envelope);
    cluster.exchange(1, 3);
    expect([1, 2].map((node) => cluster.state(node).role)).toMatchObject([
      { type: "candidate", round: 1 },
      { type: "leader", round: 1 },
    ]);
  });

  test("is still rejoining after a restart", () => {
    const cluster = withWipedMember();
    cluster.partition(2);
    run(cluster, 500);
    expect(cluster.state(3).memberState).toBe("rejoining");
    cluster.restart(3);
    expect(cluster.state(3).memberState).toBe("rejoining");
    cluster.reconnect(2);
    run(cluster, 2_000);
    expect(cluster.state(3).memberState).toBe("acceptor");
  });

  test("waits for accepted slots that are not yet chosen", () => {
    const cluster = withWipedMember();
    cluster.partition(2);
    cluster.propose(1, "in flight");
    cluster.sync(1);
    cluster.lose({ type: "accept" });
    cluster.reconnect(2);
    cluster.lose({ to: 2 });
    cluster.tick(3);
    cluster.deliver({ type: "hello" });
    for (const node of THREE) cluster.sync(node);
    cluster.deliver({ type: "hello" });
    for (const node of THREE) cluster.sync(node);
    cluster.deliver({ type: "hello" });
    expect(cluster.state(3).commit).toBe(0);
    expect(cluster.state(3).memberState).toBe("rejoining");
    run(cluster, 2_000);
    expect(cluster.state(3).memberState).toBe("acceptor");
    expect(cluster.logOf(3)).toContain("in flight@1");
  });

  test("ignores stale values in a reordered hello", () => {
    const cluster = withWipedMember();
    cluster.tick(3);
    for (const node of THREE) cluster.sync(node);
    cluster.deliverMessage({ from: 2, to: 3, message: helloOf(cluster, 2, 3, { helloSeq: 1 }) });
    const staleFields = { replyTo: 0, peerIncarnation: 0, last: 1, commit: 0 };
    cluster.deliverMessage({ from: 2, to: 3, message: helloOf(cluster, 2, 3, staleFields) });
    expect(cluster.state(3).peers.get(2)).toMatchObject({
      last: 4,
      commit: 4,
      knowsOurIncarnation: true,
    });
  });

  test("is not blocked by a second wiped member out of five", () => {
    const cluster = withWipedMember(FIVE);
    cluster.wipe(4);
    run(cluster, 2_000);
    expect(memberStates(cluster)).toEqual(Array(5).fill("acceptor"));
    expect(cluster.violations).toEqual([]);
  });

  test("is blocked by a second wiped member out of three", () => {
    const cluster = withWipedMember();
    cluster.wipe(2);
    run(cluster, 3_000);
    expect(memberStates(cluster)).toEqual(["acceptor", "rejoining", "rejoining"]);
  });

  test("does not vote until all members have recorded its new incarnation", () => {
    const cluster = withWipedMember();
    const { ensembleId } = cluster.state(1);
    for (const from of [1, 2]) {
      const stale = {
        replyTo: cluster.state(3).incarnation,
        peerIncarnation: 0,
        helloSeq: 1,
        ensembleId,
      };
      cluster.deliverMessage({ from, to: 3, message: helloOf(cluster, from, 3, stale) });
    }
    expect(cluster.state(3).memberState).toBe("rejoining");
  });
});

describe("a replaced store", () => {
  /** Returns a function that brings the old store back. */
  function replaceStore(cluster: ScriptedEnsemble, node: NodeId): () => void {
    const bootOldDisk = cluster.keepDisk(node);
    cluster.wipe(node);
    run(cluster, 1_000);
    expect(cluster.state(node).memberState).toBe("acceptor");
    return bootOldDisk;
  }

  test.each([0, 1])("forms no quorum with a lagging voter, after %i earlier rejoins", (earlier) => {
    const cluster = withLeader();
    if (earlier > 0) replaceStore(cluster, 3);
    const bootOldDisk = replaceStore(cluster, 3);
    const bootNewDisk = cluster.keepDisk(3);
    cluster.crash(2);
    cluster.propose(1, "known to 1 and 3");
    cluster.deliverAll();
    cluster.crash(1);
    cluster.lose();
    cluster.restart(2);
    bootOldDisk();
    expect(() => cluster.elect(2)).toThrow("not elected");
    expect([...cluster.failed]).toEqual([3]);
    expect(isInSameEnsemble(cluster.state(2), 3)).toBe(false);
    bootNewDisk();
    cluster.elect(2);
    expect(cluster.logOf(2).join()).toContain("known to 1 and 3");
    expect(cluster.violations).toEqual([]);
  });

  test.each([
    { candidate: 2, voter: 3 },
    { candidate: 3, voter: 2 },
  ])("does not elect $candidate if its process resumes", ({ candidate, voter }) => {
    const cluster = withLeader();
    const resumeOldProcess = cluster.suspend(3);
    replaceStore(cluster, 3);
    cluster.propose(1, "known to 1 and 3");
    cluster.exchange(1, 3);
    cluster.crash(1);
    cluster.lose();
    resumeOldProcess();
    cluster.nominate(candidate, voter);
    cluster.exchange(2, 3);
    expect(cluster.state(candidate).role.type).not.toBe("leader");
    expect([...cluster.failed]).toEqual([3]);
  });

  test("commits nothing if its process resumes as the leader", () => {
    const cluster = withLeader();
    const resumeOldProcess = cluster.suspend(1);
    cluster.wipeAndRejoin(1, [2, 3]);
    expect(cluster.state(1).memberState).toBe("acceptor");
    cluster.lose();
    resumeOldProcess();
    const slot = cluster.propose(1, "unknown to the new store");
    cluster.exchange(1, 2);
    expect(cluster.state(1).commit).toBeLessThan(slot);
  });

  test.each([false, true])("repeats an overtaken rejoin (peers restart: %s)", (restarts) => {
    const cluster = withLeader();
    cluster.wipe(3);
    cluster.tick(3);
    while (cluster.state(3).rejoinTarget === undefined) cluster.deliverNext();
    const resumeRejoin = cluster.suspend(3);
    cluster.lose();
    replaceStore(cluster, 3);
    const bootOtherDisk = cluster.keepDisk(3);
    if (restarts) for (const node of [1, 2]) cluster.restart(node);
    resumeRejoin();
    cluster.tick(3);
    run(cluster, 3_000);
    expect(cluster.state(3).memberState).toBe("acceptor");
    bootOtherDisk();
    run(cluster, 500);
    expect([...cluster.failed]).toEqual([3]);
  });

  test("forms no quorum with another replaced store", () => {
    const cluster = withLeader();
    for (const boot of [2, 3].map((node) => replaceStore(cluster, node))) boot();
    cluster.crash(1);
    expect(() => cluster.elect(3)).toThrow("not elected");
  });

  test("stays fenced after the other stores are replaced too", () => {
    const cluster = withLeader();
    const [bootOldDisk] = [3, 2, 1].map((node) => replaceStore(cluster, node));
    bootOldDisk?.();
    run(cluster, 500);
    expect([...cluster.failed]).toEqual([3]);
  });

  test("is fenced durably on every voter before its successor votes", () => {
    const cluster = withLeader(FIVE);
    cluster.wipe(3);
    // Member 5 reports, and is cut off before the new store has an epoch.
    for (let round = 0; round < 2; round++) {
      cluster.step(3, { type: "linkChanged", node: 5, isUp: true });
      cluster.exchange(3, 5);
    }
    cluster.partition(5);
    run(cluster, 500);
    expect(cluster.state(1).storeEpochs.get(3)).toBe(1);
    expect(cluster.state(3).memberState).toBe("rejoining");
    cluster.reconnect(5);
    run(cluster, 500);
    expect(cluster.state(3).memberState).toBe("acceptor");
    for (const node of FIVE) cluster.restart(node);
    expect(FIVE.map((node) => cluster.state(node).storeEpochs.get(3))).toEqual([1, 1, 1, 1, 1]);
  });

  test("remains usable if its successor could not rejoin", () => {
    const cluster = withLeader();
    const bootOldDisk = cluster.keepDisk(3);
    cluster.crash(2);
    cluster.wipe(3);
    run(cluster, 2_000);
    bootOldDisk();
    cluster.elect(3);
    expect([...cluster.failed]).toEqual([]);
  });

  test("is fenced even if former members fill the table", () => {
    const cluster = withLeader();
    const former = Array.from({ length: MAX_STORE_EPOCHS }, (_, at) => [at + 10, 1] as const);
    const state = cluster.state(1);
    state.storeEpochs = new Map([...state.storeEpochs, ...former].slice(0, MAX_STORE_EPOCHS));
    replaceStore(cluster, 3)();
    run(cluster, 500);
    expect([...cluster.failed]).toEqual([3]);
  });
});

describe("incarnations", () => {
  test("a delayed hello cannot bring back an old incarnation", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.elect(1);
    const oldRequest = helloOf(cluster, 3, 1, { replyTo: 0 });
    const oldResponse = helloOf(cluster, 3, 1, { helloSeq: cluster.state(1).lastHelloSeq });
    cluster.restart(3);
    cluster.tick(3);
    cluster.deliverAll();
    const { incarnation } = cluster.state(3);
    expect(cluster.state(1).peers.get(3)?.incarnation).toBe(incarnation);
    cluster.deliverMessage({ from: 3, to: 1, message: oldRequest });
    cluster.deliverMessage({ from: 3, to: 1, message: oldResponse });
    expect(cluster.state(1).peers.get(3)?.incarnation).toBe(incarnation);
    cluster.deliverAll();
    expect(cluster.state(1).peers.get(3)?.incarnation).toBe(incarnation);
  });

  test("are learned when all members restart at once", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    for (const node of THREE) cluster.restart(node);
    cluster.connectAll();
    const incarnations = THREE.map((node) => cluster.state(node).incarnation);
    for (const node of THREE) {
      for (const other of THREE) {
        if (other === node) continue;
        expect(cluster.state(node).peers.get(other)).toMatchObject({
          incarnation: incarnations[other - 1],
          knowsOurIncarnation: true,
        });
      }
    }
  });
});

describe("a monitor with a different member set", () => {
  test("does not count towards forming an ensemble", () => {
    const cluster = new ScriptedEnsemble(THREE);
    cluster.state(3).membership = initialMembership(FIVE);
    run(cluster, 2_000);
    expect(memberStates(cluster)).toEqual(["empty", "empty", "empty"]);
  });

  test("stops being a peer, although its previous incarnation was one", () => {
    const cluster = ScriptedEnsemble.formed(THREE);
    cluster.crash(3);
    cluster.restart(3);
    cluster.state(3).membership = initialMembership(FIVE);
    run(cluster, 2_000);
    expect([2, 3].map((node) => isInSameEnsemble(cluster.state(1), node))).toEqual([true, false]);
    expect(isInSameEnsemble(cluster.state(3), 1)).toBe(false);
  });
});
