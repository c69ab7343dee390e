/**
 * Session expiry (invariant M8). Followers report active sessions to the leader, which tracks their
 * deadlines and proposes the expiry of sessions that time out.
 */
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/records.ts";
import { MAX_TOUCHED_SESSIONS } from "../message/registry.ts";
import type { LeaderRole } from "../paxos/state.ts";
import type { Entry, Outcome } from "../tree/batch.ts";
import type { SessionId } from "../tree/session-table.ts";
import { takeTouchedSessions } from "../zookeeper/server-core.ts";
import { reattachingSessions } from "./forwarding.ts";
import type { MonitorEvent, MonitorState } from "./monitor-state.ts";

/** Gives every session a full timeout when this member becomes leader. */
export function startTracking(state: MonitorState): void {
  const { stateMachine, tracker, unconfirmedTouches, nowMs } = state;
  // A leader sends no activity reports, and pending ones would be stale once it is a follower
  // again.
  unconfirmedTouches.clear();
  tracker.reset(stateMachine.tree.sessions.all(), nowMs);
}

/** Updates the tracker for an applied entry. */
export function trackSession(
  { tracker, leaderEpoch, nowMs }: MonitorState,
  entry: Entry,
  { kind, error, session }: Outcome,
): void {
  if (leaderEpoch === 0 || kind !== "applied" || error !== ERRORS.OK) return;
  if (entry.type === "createSession" || entry.type === "attachSession") {
    if (session !== undefined) tracker.open(session, entry.timeoutMs, nowMs);
  } else if (entry.type === "expireSession") {
    tracker.close(entry.session);
  } else if (entry.type === "request" && entry.op === OPCODES.closeSession) {
    tracker.close(entry.session);
  }
}

/**
 * Returns the sessions to expire. Each is returned once, unless passed back to `cancelExpiry`.
 *
 * A session with a pending reattach is spared: its expiry would be applied right after the
 * reattach, ending a session that the client has just resumed.
 */
export function takeExpiredSessions(state: MonitorState, role: LeaderRole): readonly SessionId[] {
  const { tracker, stateMachine, submitted } = state;
  const expired = tracker.takeExpired(role.quorumConfirmedAtMs);
  if (expired.length === 0) return expired;
  const reattaching = reattachingSessions(submitted);
  return expired.filter((session) => {
    const isKnown = stateMachine.tree.sessions.find(session) !== undefined;
    if (!isKnown) tracker.close(session);
    else if (reattaching.has(session)) tracker.cancelExpiry(session);
    return isKnown && !reattaching.has(session);
  });
}

// Session activity reports. A follower reports its active sessions before it acknowledges a
// heartbeat. Once a quorum has acknowledged a heartbeat, the leader therefore knows of all earlier
// session activity on those members.
//
// A broken connection can lose reports, and an idle client pings only a few times per timeout. A
// session is therefore reported repeatedly, until a heartbeat's `lastAckAtMs` shows that the leader
// has received a later acknowledgement.

export function reportTouchedSessions(
  state: MonitorState,
  { from: leader, message }: MonitorEvent & { type: "received" },
): void {
  const { others, promise, incarnation } = state.replica.consensus;
  // A report sent to a deposed leader would never reach the current one.
  if (message.type !== "heartbeat" || message.round < promise.round) return;
  if (!others.includes(leader)) return;
  const confirmedAtMs =
    message.incarnation === incarnation ? message.lastAckAtMs : Number.NEGATIVE_INFINITY;
  const sessions = sessionsToReport(state, confirmedAtMs);
  for (let start = 0; start < sessions.length; start += MAX_TOUCHED_SESSIONS) {
    const part = sessions.slice(start, start + MAX_TOUCHED_SESSIONS);
    const report = { type: "touchSessions", sessions: part } as const;
    state.out.push({ type: "sendSessionMessage", to: leader, message: report });
  }
}

/**
 * Returns the sessions to report. The leader has received all reports sent up to `confirmedAtMs`
 * (local clock).
 */
function sessionsToReport(
  { unconfirmedTouches, server, nowMs }: MonitorState,
  confirmedAtMs: number,
): SessionId[] {
  for (const [session, reportedAtMs] of unconfirmedTouches) {
    if (reportedAtMs <= confirmedAtMs) unconfirmedTouches.delete(session);
  }
  for (const session of takeTouchedSessions(server)) unconfirmedTouches.set(session, nowMs);
  return [...unconfirmedTouches.keys()];
}
