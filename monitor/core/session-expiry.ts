/**
 * When sessions end: what a leader knows of them from the log, and whose end it is to propose (M8). Signs of life come
 * to its tracker from elsewhere, as members report them.
 */
import { ERRORS } from "../../cluster/zookeeper/protocol/error-codes.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/op-codes.ts";
import type { Leading } from "../paxos/state.ts";
import type { Entry } from "../tree/batch.ts";
import type { Outcome } from "../tree/outcome.ts";
import type { SessionId } from "../tree/session-table.ts";
import type { MonitorState } from "./monitor-state.ts";
import { returningSessions } from "./submitted.ts";

/** Leadership began. */
export function startTracking(state: MonitorState): void {
  const { machine, tracker, toldTouched, nowMs } = state;
  // Told to a later leader, it would be no news.
  toldTouched.clear();
  tracker.reset(machine.tree.sessions.all(), nowMs);
}

/** An entry was applied. */
export function trackSession(
  { tracker, ledEpoch, nowMs }: MonitorState,
  entry: Entry,
  { kind, error, session }: Outcome,
): void {
  if (ledEpoch === 0 || kind !== "done" || error !== ERRORS.OK) return;
  if (entry.type === "createSession" || entry.type === "attachSession") {
    if (session !== undefined) tracker.open(session, entry.timeoutMs, nowMs);
  } else if (entry.type === "expireSession") {
    tracker.close(entry.session);
  } else if (entry.type === "request" && entry.op === OPCODES.closeSession) {
    tracker.close(entry.session);
  }
}

/**
 * Each is told once, until it is given back with `notProposed`. A client that has come back lives, although the log has not
 * said so yet: its session's end would stand behind its return, and it would be welcomed to a session that is over at once.
 */
export function dueSessions(state: MonitorState, role: Leading): readonly SessionId[] {
  const { tracker, machine, submitted } = state;
  const expired = tracker.takeExpired(role.backedAtMs);
  if (expired.length === 0) return expired;
  const returning = returningSessions(submitted);
  return expired.filter((session) => {
    const isKnown = machine.tree.sessions.find(session) !== undefined;
    if (!isKnown) tracker.close(session);
    else if (returning.has(session)) tracker.notProposed(session);
    return isKnown && !returning.has(session);
  });
}
