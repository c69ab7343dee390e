/** Step-by-step tests of one monitor core. Whole ensembles are simulated in test/sim/monitor. */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { decodeEntries, encodeEntries } from "../../../monitor/core/forwarding.ts";
import { buildFollowingLog, buildServingLog, whyNotServing } from "../../../monitor/core/status.ts";
import { MAX_ENTRY_BYTES } from "../../../monitor/message/limits.ts";
import { type ConsensusState, createConsensus, getPeer } from "../../../monitor/paxos/state.ts";
import { batch, type Entry } from "../../../monitor/tree/batch.ts";
import {
  CoreFixture,
  CREATE_BODY,
  CREATE_OP,
  QUORUM_LEASE_MS,
  SYNC_OP,
  TIMEOUT_MS,
  withSession,
} from "./core-fixture.ts";

describe("a standalone monitor", () => {
  test("serves and applies its settings to the tree", () => {
    const core = CoreFixture.serving();
    expect(core.state.stateMachine.tree.settings.extendedTypes).toBe(true);
    expect(core.state.leaderEpoch).toBe(core.state.stateMachine.tree.epoch);
  });

  test("handles sessions, writes and syncs by itself", () => {
    const core = CoreFixture.serving();
    core.connect(1);
    core.request(1, 1, CREATE_OP, CREATE_BODY);
    core.request(1, 2, SYNC_OP, Buffer.from("\0\0\0\u0001/", "latin1"));
    expect(core.takeEffects()).toEqual(["write", "write", "write"]);
    expect(core.state.stateMachine.tree.znodes.find("/a")).toBeDefined();
  });

  test("expires an idle session but not an active one", () => {
    const core = CoreFixture.serving();
    core.connect(1);
    core.connect(2);
    for (let passed = 0; passed < 2 * TIMEOUT_MS; passed += 1_000) {
      core.advanceClock(1_000);
      core.request(2, -2, 11);
    }
    expect(core.state.stateMachine.tree.sessions.count).toBe(1);
    expect(core.state.server.bySession.size).toBe(1);
  });

  test("does not expire sessions because of its own stall", () => {
    const core = CoreFixture.serving();
    core.connect(1);
    core.nowMs += 3 * TIMEOUT_MS;
    core.advanceClock(50, 3 * TIMEOUT_MS);
    core.advanceClock(500);
    expect(core.state.stateMachine.tree.sessions.count).toBe(1);
  });

  test.each([1_000, 60_000])("reaps expired TTL znodes every %i ms", (ms) => {
    const core = CoreFixture.serving([1], ms);
    core.connect(1);
    const ttlNode = Buffer.concat([CREATE_BODY, Buffer.from("\0\0\0\0\0\0\0\u0001", "latin1")]);
    ttlNode[CREATE_BODY.byteLength - 1] = 5;
    core.request(1, 1, 21, ttlNode);
    expect(core.state.stateMachine.tree.znodes.find("/a")).toBeDefined();
    let passedMs = 0;
    for (; core.state.stateMachine.tree.znodes.find("/a") !== undefined; passedMs += 500) {
      expect(passedMs).toBeLessThan(2 * ms);
      core.advanceClock(500);
      core.request(1, -2, 11);
    }
    expect(passedMs).toBeGreaterThanOrEqual(ms / 2);
  });

  test("ignores a malformed forward", () => {
    const core = CoreFixture.serving();
    core.receiveSession(2, { type: "forward" }, Uint8Array.of(0, 0, 0, 1, 99));
    expect(core.takeEffects()).toEqual([]);
  });

  test("resigns at once", () => {
    const core = CoreFixture.serving();
    core.step({ type: "resign" });
    expect(core.takeEffects()).toEqual(["resigned"]);
  });
});

describe("a follower", () => {
  test("ignores non-members and logs malformed messages from members", () => {
    const core = CoreFixture.serving([1, 2, 3]);
    const payload = encodeEntries([{ type: "expireSession", session: 1 }]);
    core.receiveSession(4, { type: "forward" }, payload);
    core.receiveSession(4, { type: "syncRequest", tag: 1 });
    expect(core.takeEffects()).toEqual([]);
    core.receiveSession(3, { type: "forward" }, Uint8Array.of(0, 0, 0, 1, 99));
    expect(core.effects).toMatchObject([{ type: "log", level: "error" }]);
    expect(JSON.stringify(core.effects)).toContain("invalid message from mon.3");
  });

  test("drops oversized entries, both its own and forwarded ones", () => {
    const core = withSession();
    const body = new Uint8Array(MAX_ENTRY_BYTES);
    core.request(1, 1, CREATE_OP, body);
    expect(core.sent("forward")).toEqual([]);
    expect(core.effects).toMatchObject([{ type: "log", level: "error" }]);
    core.advanceClock(1_000);
    core.effects.length = 0;
    const source = { session: 1, server: 9, connection: 1, sequence: 1, identities: [], op: 5 };
    const large: Entry = { type: "request", ...source, body };
    core.receiveSession(3, { type: "forward" }, encodeEntries([large]));
    expect(core.effects).toMatchObject([{ type: "log", level: "error" }]);
    expect(JSON.stringify(core.effects)).toContain(`exceeds the limit of ${MAX_ENTRY_BYTES}`);
  });

  test("rejects a session with a zero timeout", () => {
    const core = CoreFixture.serving([1, 2, 3]);
    const session = { server: 1, connection: 1, timeoutMs: 1, password: new Uint8Array(16) };
    const payload = encodeEntries([{ type: "createSession", ...session }]);
    const at = payload.lastIndexOf(1, -17);
    payload[at] = 0;
    core.receiveSession(3, { type: "forward" }, payload);
    expect(core.takeEffects()).toEqual(["log"]);
  });

  test("forwards writes to the leader and responds when they are applied", () => {
    const core = withSession();
    core.request(1, 1, CREATE_OP, CREATE_BODY);
    const [forward] = core.sent("forward");
    expect(forward?.to).toBe(2);
    core.effects.length = 0;
    core.accept(3, decodeEntries(assertDefined(forward?.payload, "entries")));
    expect(core.takeEffects()).toContain("write");
  });

  test("resends after reconnecting to the leader or a leader change", () => {
    const core = withSession();
    core.request(1, 1, CREATE_OP, CREATE_BODY);
    core.effects.length = 0;
    core.step({ type: "linkChanged", node: 3, isUp: true });
    expect(core.sent("forward")).toEqual([]);
    core.step({ type: "linkChanged", node: 2, isUp: true });
    expect(core.sent("forward").map(({ to }) => to)).toEqual([2]);
    core.effects.length = 0;
    core.heartbeat(2, { round: 2, from: 3 });
    expect(core.sent("forward").map(({ to }) => to)).toEqual([3]);
  });

  test("resends shortly after the leader rejects a forward", () => {
    const core = withSession();
    core.request(1, 1, CREATE_OP, CREATE_BODY);
    core.effects.length = 0;
    core.receiveSession(2, { type: "forwardRefused" });
    core.heartbeat(2);
    expect(core.sent("forward")).toEqual([]);
    core.advanceClock(100);
    expect(core.sent("forward")).toHaveLength(1);
    core.advanceClock(500);
    expect(core.sent("forward")).toHaveLength(1);
  });

  test("rejects entries forwarded to it", () => {
    const core = CoreFixture.serving([1, 2, 3]);
    const payload = encodeEntries([{ type: "expireSession", session: 1 }]);
    core.receiveSession(3, { type: "forward" }, payload);
    expect(core.takeEffects()).toEqual(["forwardRefused -> 3"]);
  });

  test("reports each active session once, before acknowledging a heartbeat", () => {
    const core = withSession();
    core.heartbeat(2);
    core.request(1, -2, 11);
    core.effects.length = 0;
    core.heartbeat(2);
    expect(core.takeEffects()).toEqual(["touched -> 2", "heartbeatAck -> 2"]);
    core.heartbeat(2);
    expect(core.takeEffects()).toEqual(["heartbeatAck -> 2"]);
    core.request(1, -2, 11);
    core.effects.length = 0;
    for (const [round, from] of [
      [0, 3],
      [1, 4],
    ] as const) {
      core.heartbeat(2, { round, from });
      expect(core.sent("touched")).toEqual([]);
    }
    core.heartbeat(2, { round: 2, from: 3 });
    expect(core.sent("touched").map(({ to }) => to)).toEqual([3]);
  });

  test("stops serving when the quorum lease expires, and resumes when it is renewed", () => {
    const core = withSession();
    core.advanceClock(QUORUM_LEASE_MS - 50);
    core.heartbeat(2, { backed: false });
    expect(core.state.isServing).toBe(true);
    core.advanceClock(100);
    expect(core.state.isServing).toBe(false);
    expect(core.takeEffects()).toContain("destroy");
    core.heartbeat(2);
    expect(core.state.isServing).toBe(true);
  });

  test("keeps serving through a short election", () => {
    const core = withSession();
    core.step({ type: "linkChanged", node: 2, isUp: false });
    expect(core.state.leadership.leader).toBeUndefined();
    core.request(1, 1, CREATE_OP, CREATE_BODY);
    expect(core.state.isServing).toBe(true);
    expect(core.sent("forward")).toEqual([]);
    core.heartbeat(4, { round: 2, from: 3 });
    expect(core.state.isServing).toBe(true);
    expect(core.sent("forward").map(({ to }) => to)).toEqual([3]);
  });

  test("does not start serving before it has caught up with the leader", () => {
    const core = withSession();
    core.advanceClock(2 * QUORUM_LEASE_MS);
    core.heartbeat(4, { round: 2, from: 3 });
    expect(core.state.isServing).toBe(false);
  });

  test("resigns at once", () => {
    const core = CoreFixture.serving([1, 2, 3]);
    core.step({ type: "resign" });
    expect(core.takeEffects()).toEqual(["resigned"]);
  });
});

describe("a leader", () => {
  const EMPTY = new Uint8Array(0);
  const creation = (connection: number): Entry => ({
    type: "createSession",
    server: 9,
    connection,
    timeoutMs: TIMEOUT_MS,
    password: new Uint8Array(16),
  });

  /** The newly elected leader of three members, with nothing chosen in its round. */
  function electedLeader(): CoreFixture {
    const core = CoreFixture.serving([1, 2, 3]);
    const { consensus } = core.state.replica;
    core.advanceClock(1_300);
    const { role } = consensus;
    if (role.type !== "preCandidate") throw new Error("no election started");
    const { round } = role;
    core.receive(2, { type: "preVoted", round, granted: true, promised: 1, commit: 1 });
    core.receive(2, { type: "promised", round, incarnation: 11, commit: 1, accepted: [] });
    return core;
  }

  /** The connection ids in each uncommitted batch. */
  function batches({ state }: CoreFixture): (readonly number[])[] {
    const { log, commit } = state.replica.consensus;
    return log
      .slice(commit + 1, log.last, Number.POSITIVE_INFINITY)
      .map(({ value }) =>
        decode(batch, value).entries.map((entry) => ("connection" in entry ? entry.connection : 0)),
      );
  }

  function choose(core: CoreFixture): void {
    const { consensus } = core.state.replica;
    const { role, log } = consensus;
    const round = role.type === "leader" ? role.round : 0;
    core.receive(2, { type: "accepted", round, incarnation: 102, to: log.last, gap: false });
  }

  test("deduplicates resent entries until they are applied", () => {
    const core = electedLeader();
    choose(core);
    const forward = (...connections: number[]): void =>
      core.receiveSession(3, { type: "forward" }, encodeEntries(connections.map(creation)));
    forward(1, 2);
    forward(1, 2, 3);
    forward(3);
    const waiting = batches(core)
      .flat()
      .filter((connection) => connection > 0);
    expect(waiting).toEqual([1, 2, 3]);
    choose(core);
    expect(core.state.submitted.size).toBe(0);
    forward(1);
    expect(batches(core).flat()).toEqual([1]);
    expect(core.sent("forwardRefused")).toEqual([]);
  });

  test("does not deduplicate against an earlier round", () => {
    const core = electedLeader();
    core.receiveSession(3, { type: "forward" }, encodeEntries([creation(1)]));
    expect(core.state.submitted.size).toBe(1);
    core.heartbeat(1, { round: 9, from: 3 });
    expect(core.state.submitted.size).toBe(0);
    core.step({
      type: "received",
      from: 3,
      message: { type: "takeOver", round: 9 },
      payload: EMPTY,
    });
    core.receive(2, { type: "promised", round: 10, incarnation: 11, commit: 1, accepted: [] });
    core.receiveSession(3, { type: "forward" }, encodeEntries([creation(1)]));
    expect(
      batches(core)
        .flat()
        .filter((connection) => connection > 0),
    ).toContain(1);
  });
});

describe("the reason for not serving", () => {
  function member(members: readonly number[] = [1, 2, 3]): ConsensusState {
    return createConsensus({
      self: 1,
      members,
      incarnation: 10,
      seed: 20,
      newEnsembleId: 30,
      recovered: { identity: undefined, promise: undefined, entries: [], applied: 0 },
      nowMs: 0,
    });
  }

  function markContacted(state: ConsensusState, ...nodes: readonly number[]): void {
    for (const node of nodes) getPeer(state, node).incarnation = 100 + node;
  }

  function acceptor(members?: readonly number[]): ConsensusState {
    const state = member(members);
    state.memberState = "acceptor";
    markContacted(state, ...state.others);
    return state;
  }

  test("an empty member names the members it is waiting for", () => {
    const state = member();
    markContacted(state, 2);
    expect(whyNotServing(state, 0)).toMatch(
      /store is empty.*to bootstrap the ensemble; no contact yet with mon.3$/,
    );
    markContacted(state, 3);
    expect(whyNotServing(state, 0)).toMatch(/to bootstrap the ensemble$/);
  });

  test("a bootstrapping member reports that it is bootstrapping", () => {
    const state = member();
    state.memberState = "forming";
    expect(whyNotServing(state, 0)).toMatch(/bootstrapping the ensemble.*mon.2, mon.3$/);
  });

  test("a rejoining member names the missing members, then its target slot", () => {
    const state = member();
    state.memberState = "rejoining";
    markContacted(state, 2);
    expect(whyNotServing(state, 0)).toMatch(/rejoining.*waiting for the other members.*mon.3$/);
    state.rejoinTarget = { slot: 77, promise: { round: 1, node: 2 } };
    expect(whyNotServing(state, 0)).toMatch(/catching up to slot 77$/);
  });

  test("a member without a leader states the quorum size", () => {
    expect(whyNotServing(acceptor(), 0)).toBe("no leader: a quorum needs 2 of the members 1, 2, 3");
    expect(whyNotServing(acceptor([1]), 0)).toBe("leader election in progress");
  });

  test("a member with a leader reports what it is waiting for", () => {
    const state = acceptor();
    state.leader = 2;
    state.catchUpSlot = 10;
    expect(whyNotServing(state, 9)).toBe("catching up with the leader, mon.2");
    expect(whyNotServing(state, 10)).toMatch(/no recent quorum confirmation.*mon.2$/);
    state.leader = 1;
    expect(whyNotServing(state, 10)).toBe("elected leader; waiting for a quorum to confirm");
  });

  test("not serving is logged as a warning, serving and following as info", () => {
    const consensus = acceptor();
    consensus.promise = { round: 7, node: 2 };
    expect(buildServingLog({ consensus, applied: 0 }, true)).toMatchObject({
      level: "info",
      message: "serving clients",
    });
    expect(buildServingLog({ consensus, applied: 0 }, false)).toMatchObject({
      level: "warn",
      message: expect.stringMatching(/^not serving clients: no leader/),
    });
    expect(buildFollowingLog(consensus, 2)).toMatchObject({
      message: "following mon.2 in round 7",
    });
  });
});
