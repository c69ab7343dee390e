/** Directed tests of monitors that return from older disk images. */
import { describe, expect, test } from "vitest";
import { type ScriptedEnsemble, withLeader } from "../../monitor/paxos/scripted-ensemble.ts";

const THREE = [1, 2, 3];
/** About two seconds of heartbeats. */
const SETTLE_ROUNDS = 20;

function leadersOf(script: ScriptedEnsemble): number[] {
  return script.members.filter(
    (node) => script.isUp(node) && script.state(node).role.type === "leader",
  );
}

function write(script: ScriptedEnsemble, text: string): void {
  script.propose(leadersOf(script)[0] as number, text);
  script.heartbeats(SETTLE_ROUNDS);
}

function expectAllToVote(script: ScriptedEnsemble, text: string): void {
  script.heartbeats(2 * SETTLE_ROUNDS);
  write(script, "last");
  for (const node of script.members) {
    expect(script.state(node).memberState).toBe("acceptor");
    expect(script.logOf(node).join()).toContain(text);
  }
  expect([...script.violations, ...script.failed]).toEqual([]);
}

describe("M11: a monitor from an older image", () => {
  test.each([
    { restored: 2, holder: 1 },
    { restored: 1, holder: 2 },
  ])("forms no quorum with a lagging voter (mon.$restored)", ({ restored, holder }) => {
    const script = withLeader();
    const restore = script.takeImage(restored);
    write(script, "known to all");
    script.crash(3);
    write(script, "kept");
    script.crash(holder);
    restore();
    for (let restarts = 0; restarts < 3; restarts++) {
      script.heartbeats(SETTLE_ROUNDS);
      script.restart(restored);
    }
    script.lose();
    for (const node of [3, restored]) {
      script.restart(node);
      script.heartbeats(2 * SETTLE_ROUNDS);
      expect(leadersOf(script)).toEqual([]);
    }
    script.restart(holder);
    expectAllToVote(script, "kept");
  });

  test("rejoins each time that the image is restored", () => {
    const script = withLeader();
    const restore = script.takeImage(2);
    for (const text of ["first", "second"]) {
      write(script, text);
      restore();
      expectAllToVote(script, text);
      expect(script.state(2).wasOlderImage).toBe(true);
    }
  });

  test.each([[THREE], [[1, 2, 3, 4, 5]]])("recovers from staggered images of %j", (members) => {
    const script = withLeader(members);
    const images = members.map((node) => {
      write(script, `before ${node}`);
      return script.takeImage(node);
    });
    for (const restore of images) restore();
    expectAllToVote(script, `before ${members.length}`);
  });

  test("forms no quorum with another image that omits the intact store", () => {
    const script = withLeader();
    const images = [1, 2].map((node) => script.takeImage(node));
    write(script, "known to all");
    script.propose(1, "kept");
    script.deliverAll();
    script.restart(3);
    for (const restore of images) restore();
    // Monitor 2 is the first to have the reports of all voters.
    for (const [node, peer] of [
      [1, 3],
      [2, 3],
      [2, 1],
    ] as const) {
      script.lose();
      script.step(node, { type: "linkChanged", node: peer, isUp: true });
      script.exchange(node, peer);
    }
    script.connectAll();
    script.crash(3);
    script.heartbeats(2 * SETTLE_ROUNDS);
    expect(leadersOf(script)).toEqual([]);
    script.restart(3);
    expectAllToVote(script, "kept");
  });

  test("restores the quorum of a survivor once the third voter is back with an empty store", () => {
    const script = withLeader();
    const restore = script.takeImage(3);
    write(script, "kept");
    script.crash(2);
    for (const start of [restore, () => script.restart(3)]) {
      start();
      script.heartbeats(2 * SETTLE_ROUNDS);
      expect(leadersOf(script)).toEqual([]);
    }
    script.wipe(2);
    expectAllToVote(script, "kept");
  });

  test("catches up without a rejoin if every quorum includes the other voter", () => {
    const script = withLeader([1, 2]);
    const restore = script.takeImage(2);
    write(script, "kept");
    restore();
    expectAllToVote(script, "kept");
  });
});

describe("M11: two of three monitors form a quorum", () => {
  test("from images of one moment", () => {
    const script = withLeader();
    write(script, "kept");
    const images = THREE.map((node) => script.takeImage(node));
    write(script, "discarded");
    for (const restore of images) restore();
    script.crash(1);
    script.heartbeats(2 * SETTLE_ROUNDS);
    expect(leadersOf(script)).toHaveLength(1);
  });

  test("after a power loss has discarded a new generation", () => {
    const script = withLeader();
    script.heartbeats(SETTLE_ROUNDS);
    script.propose(1, "kept");
    script.deliverAll();
    script.tick(2);
    expect(script.isSynced(2)).toBe(false);
    script.restart(2);
    script.crash(1);
    script.heartbeats(2 * SETTLE_ROUNDS);
    expect(leadersOf(script)).toHaveLength(1);
  });
});
