/**
 * What a member tells its leader of its clients' signs of life (M8): before it acknowledges a heartbeat, so that when that
 * counts the leader knows whom we heard until then. A connection that breaks takes reports with it. So a session is told
 * again until the leader has had an acknowledgement that came after it: a client that is idle speaks only a few times within
 * its timeout, and each time may be one that got lost.
 */
import { TOUCHED_MAX } from "../message/session.ts";
import type { SessionId } from "../tree/session-table.ts";
import { takeTouched } from "../zookeeper/server-core.ts";
import type { MonitorEvent, MonitorState } from "./monitor-state.ts";

export function tellTouched(
  state: MonitorState,
  { from: leader, message }: MonitorEvent & { type: "received" },
): void {
  const { others, promise, life } = state.replica.consensus;
  // What is told to one that leads no longer is lost to the one that does.
  if (message.type !== "heartbeat" || message.round < promise.round) return;
  if (!others.includes(leader)) return;
  const heardMs = message.life === life ? message.echoMs : Number.NEGATIVE_INFINITY;
  const sessions = untold(state, heardMs);
  for (let from = 0; from < sessions.length; from += TOUCHED_MAX) {
    const part = sessions.slice(from, from + TOUCHED_MAX);
    state.out.push({ type: "tell", to: leader, message: { type: "touched", sessions: part } });
  }
}

/** The leader has heard all that we told until then, by our clock. */
function untold({ toldTouched, server, nowMs }: MonitorState, heardMs: number): SessionId[] {
  for (const [session, toldMs] of toldTouched) {
    if (toldMs <= heardMs) toldTouched.delete(session);
  }
  for (const session of takeTouched(server)) toldTouched.set(session, nowMs);
  return [...toldTouched.keys()];
}
