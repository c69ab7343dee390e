/** Step-by-step tests of one monitor core. Whole ensembles are simulated in test/sim/monitor. */

import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { OPERATIONS } from "../../../cluster/zookeeper/client/operations.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import {
  decodeEntries,
  encodeEntries,
  markSubmitted,
  unmarkSubmitted,
} from "../../../monitor/core/forwarding.ts";
import { buildFollowingLog, buildServingLog, whyNotServing } from "../../../monitor/core/status.ts";
import { MAX_ENTRY_BYTES } from "../../../monitor/message/limits.ts";
import { type ConsensusState, getPeer } from "../../../monitor/paxos/state.ts";
import { batch, type Entry } from "../../../monitor/tree/batch.ts";
import { createMember, THREE } from "../paxos/builders.ts";
import {
  attachSession,
  CoreFixture,
  CREATE_A,
  CREATE_BODY,
  createSession,
  QUORUM_LEASE_MS,
  SYNC_BODY,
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
    core.request(1, 1, OPCODES.create, CREATE_BODY);
    core.request(1, 2, OPCODES.sync, SYNC_BODY);
    expect(core.takeEffects()).toEqual(["write", "write", "write"]);
    expect(core.state.stateMachine.tree.znodes.find("/a")).toBeDefined();
  });

  test("expires an idle session but not an active one", () => {
    const core = CoreFixture.serving();
    core.connect(1);
    core.connect(2);
    for (let elapsedMs = 0; elapsedMs < 2 * TIMEOUT_MS; elapsedMs += 1_000) {
      core.advanceClock(1_000);
      core.ping(2);
    }
    expect(core.state.stateMachine.tree.sessions.count).toBe(1);
    expect(core.state.server.clientsBySession.size).toBe(1);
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
    const ttlNode = encode(OPERATIONS.createTTL.request, { ...CREATE_A, flags: 5, ttl: 1 });
    core.request(1, 1, OPCODES.createTTL, ttlNode);
    expect(core.state.stateMachine.tree.znodes.find("/a")).toBeDefined();
    let elapsedMs = 0;
    for (; core.state.stateMachine.tree.znodes.find("/a") !== undefined; elapsedMs += 500) {
      expect(elapsedMs).toBeLessThan(2 * ms);
      core.advanceClock(500);
      core.ping(1);
    }
    expect(elapsedMs).toBeGreaterThanOrEqual(ms / 2);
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
    core.receiveSession(4, { type: "syncRequest", syncId: 1 });
    expect(core.takeEffects()).toEqual([]);
    core.receiveSession(3, { type: "forward" }, Uint8Array.of(0, 0, 0, 1, 99));
    expect(core.effects).toMatchObject([{ type: "log", level: "error" }]);
    expect(core.effects).toMatchObject([{ message: expect.stringContaining("mon.3") }]);
  });

  test("drops oversized entries, both its own and forwarded ones", () => {
    const core = withSession();
    const body = new Uint8Array(MAX_ENTRY_BYTES);
    core.request(1, 1, OPCODES.create, body);
    expect(core.sent("forward")).toEqual([]);
    expect(core.effects).toMatchObject([{ type: "log", level: "error" }]);
    core.advanceClock(1_000);
    core.effects.length = 0;
    const source = { session: 1, serverId: 9, connection: 1, sequence: 1, identities: [], op: 5 };
    const large: Entry = { type: "request", ...source, body };
    core.receiveSession(3, { type: "forward" }, encodeEntries([large]));
    expect(core.effects).toMatchObject([{ type: "log", level: "error" }]);
    expect(core.effects).toMatchObject([
      { message: expect.stringMatching(new RegExp(`\\b${MAX_ENTRY_BYTES}\\b`)) },
    ]);
  });

  test("rejects a session with a zero timeout", () => {
    const core = CoreFixture.serving([1, 2, 3]);
    const session = { serverId: 1, connection: 1, timeoutMs: 1, password: new Uint8Array(16) };
    const payload = encodeEntries([{ type: "createSession", ...session }]);
    // The encoder rejects a zero timeout, so patch the field, which precedes the password.
    payload[payload.lastIndexOf(1, -17)] = 0;
    core.receiveSession(3, { type: "forward" }, payload);
    expect(core.takeEffects()).toEqual(["log"]);
  });

  test("forwards writes to the leader and responds when they are applied", () => {
    const core = withSession();
    core.request(1, 1, OPCODES.create, CREATE_BODY);
    const [forward] = core.sent("forward");
    expect(forward?.to).toBe(2);
    core.effects.length = 0;
    core.accept(3, decodeEntries(assertDefined(forward?.payload, "entries")));
    expect(core.takeEffects()).toContain("write");
  });

  test("resends after reconnecting to the leader or a leader change", () => {
    const core = withSession();
    core.request(1, 1, OPCODES.create, CREATE_BODY);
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
    core.request(1, 1, OPCODES.create, CREATE_BODY);
    core.effects.length = 0;
    core.receiveSession(2, { type: "forwardRejected" });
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
    expect(core.takeEffects()).toEqual(["forwardRejected -> 3"]);
  });

  test("reports each active session once, before acknowledging a heartbeat", () => {
    const core = withSession();
    core.heartbeat(2);
    core.ping(1);
    core.effects.length = 0;
    core.heartbeat(2);
    expect(core.takeEffects()).toEqual(["touchSessions -> 2", "heartbeatAck -> 2"]);
    core.heartbeat(2);
    expect(core.takeEffects()).toEqual(["heartbeatAck -> 2"]);
    core.ping(1);
    core.effects.length = 0;
    for (const [round, from] of [
      [0, 3],
      [1, 4],
    ] as const) {
      core.heartbeat(2, { round, from });
      expect(core.sent("touchSessions")).toEqual([]);
    }
    core.heartbeat(2, { round: 2, from: 3 });
    expect(core.sent("touchSessions").map(({ to }) => to)).toEqual([3]);
  });

  test("stops serving when the quorum lease expires, and resumes when it is renewed", () => {
    const core = withSession();
    core.advanceClock(QUORUM_LEASE_MS - 50);
    core.heartbeat(2, { hasQuorum: false });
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
    core.request(1, 1, OPCODES.create, CREATE_BODY);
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
  /** The newly elected leader of three members, with nothing chosen in its round. */
  function electedLeader(): CoreFixture {
    const core = CoreFixture.serving([1, 2, 3]);
    const { consensus } = core.state.replica;
    core.advanceClock(1_300);
    const { role } = consensus;
    if (role.type !== "preCandidate") throw new Error("no election started");
    const { round } = role;
    core.receive(2, { type: "preVoteReply", round, granted: true, promisedRound: 1, commit: 1 });
    core.receive(2, {
      type: "promise",
      round,
      sender: 102,
      incarnation: 7,
      commit: 1,
      accepted: [],
    });
    return core;
  }

  /** The connection ids of the uncommitted entries. */
  function proposedConnections({ state }: CoreFixture): number[] {
    const { log, commit } = state.replica.consensus;
    return log
      .slice(commit + 1, log.last, Number.POSITIVE_INFINITY)
      .flatMap(({ value }) => decode(batch, value).entries)
      .flatMap((entry) => ("connection" in entry ? [entry.connection] : []));
  }

  function commitAll(core: CoreFixture): void {
    const { consensus } = core.state.replica;
    const { role, log } = consensus;
    const round = role.type === "leader" ? role.round : 0;
    core.receive(2, { type: "accepted", round, incarnation: 102, upTo: log.last, hasGap: false });
  }

  test("deduplicates resent entries until they are applied", () => {
    const core = electedLeader();
    commitAll(core);
    const forward = (...connections: number[]): void =>
      core.receiveSession(3, { type: "forward" }, encodeEntries(connections.map(createSession)));
    forward(1, 2);
    forward(1, 2, 3);
    forward(3);
    expect(proposedConnections(core)).toEqual([1, 2, 3]);
    commitAll(core);
    expect(core.state.submitted.size).toBe(0);
    forward(1);
    expect(proposedConnections(core)).toEqual([1]);
    expect(core.sent("forwardRejected")).toEqual([]);
  });

  test("does not deduplicate against an earlier round", () => {
    const core = electedLeader();
    core.receiveSession(3, { type: "forward" }, encodeEntries([createSession(1)]));
    expect(core.state.submitted.size).toBe(1);
    core.heartbeat(1, { round: 9, from: 3 });
    expect(core.state.submitted.size).toBe(0);
    core.receive(3, { type: "takeOver", round: 9 });
    core.receive(2, {
      type: "promise",
      round: 10,
      sender: 102,
      incarnation: 7,
      commit: 1,
      accepted: [],
    });
    core.receiveSession(3, { type: "forward" }, encodeEntries([createSession(1)]));
    expect(proposedConnections(core)).toContain(1);
  });
});

describe("the reason for not serving", () => {
  function markContacted(state: ConsensusState, ...nodes: readonly number[]): void {
    for (const node of nodes) getPeer(state, node).incarnation = 100 + node;
  }

  function acceptor(members = THREE): ConsensusState {
    const state = createMember(members);
    state.memberState = "acceptor";
    markContacted(state, ...state.others);
    return state;
  }

  test("an empty member names the members it is waiting for", () => {
    const state = createMember(THREE);
    markContacted(state, 2);
    expect(whyNotServing(state, 0)).toMatch(
      /store is empty.*to bootstrap the ensemble; no contact yet with mon.3$/,
    );
    markContacted(state, 3);
    expect(whyNotServing(state, 0)).toMatch(/to bootstrap the ensemble$/);
  });

  test("a bootstrapping member reports that it is bootstrapping", () => {
    const state = createMember(THREE);
    state.memberState = "forming";
    expect(whyNotServing(state, 0)).toMatch(/bootstrapping the ensemble.*mon.2, mon.3$/);
  });

  test("a rejoining member names the missing members, then its target slot", () => {
    const state = createMember(THREE);
    state.memberState = "rejoining";
    markContacted(state, 2);
    expect(whyNotServing(state, 0)).toMatch(/rejoining.*waiting for the other members.*mon.3$/);
    state.rejoinTarget = { slot: 77, storeEpoch: 0, promise: { round: 1, node: 2 } };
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

describe("the leader's session tracker", () => {
  function sessionCounts({ state }: CoreFixture): number[] {
    return [state.tracker.count, state.stateMachine.tree.sessions.count];
  }

  test("drops a closed session immediately", () => {
    const core = CoreFixture.serving();
    core.connect(1);
    core.connect(2);
    core.request(1, 1, OPCODES.closeSession);
    expect(sessionCounts(core)).toEqual([1, 1]);
  });

  test("drops the session of a disconnected client only after its timeout", () => {
    const core = CoreFixture.serving();
    core.connect(1);
    core.step({ type: "clientClosed", client: 1 });
    core.advanceClock(TIMEOUT_MS);
    expect(sessionCounts(core)).toEqual([1, 1]);
    core.advanceClock(500);
    expect(sessionCounts(core)).toEqual([0, 0]);
  });
});

test("a session does not expire while its reattach is pending", () => {
  const core = CoreFixture.serving();
  core.connect(1);
  const { stateMachine, submitted } = core.state;
  const [session] = [...stateMachine.tree.sessions.all()].map(({ id }) => id);
  const attachment = attachSession(session ?? 0, 1);
  markSubmitted(submitted, attachment);
  core.advanceClock(2 * TIMEOUT_MS);
  expect(stateMachine.tree.sessions.count).toBe(1);
  unmarkSubmitted(submitted, attachment);
  core.advanceClock(100);
  expect(stateMachine.tree.sessions.count).toBe(0);
});

function takeReportCount(core: CoreFixture): number {
  const { length } = core.sent("touchSessions");
  core.effects.length = 0;
  return length;
}

test("a follower repeats its session activity report until the leader confirms receipt", () => {
  const core = withSession();
  core.heartbeat(2);
  core.heartbeat(2);
  takeReportCount(core);
  core.advanceClock(100);
  core.ping(1);
  for (const hasQuorum of [false, false, true, true]) core.heartbeat(2, { hasQuorum });
  expect(takeReportCount(core)).toBe(2);
});

test("unconfirmed session activity is reported again to a new leader", () => {
  const core = withSession();
  core.heartbeat(2);
  core.heartbeat(2);
  core.ping(1);
  core.heartbeat(2);
  takeReportCount(core);
  core.heartbeat(2, { round: 2, from: 3, hasQuorum: false });
  expect(core.sent("touchSessions").map(({ to }) => to)).toEqual([3]);
});
