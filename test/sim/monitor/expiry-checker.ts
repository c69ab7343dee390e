/**
 * Checks session expiry (invariant M8) at the moment the leader decides on it. Later client
 * activity does not count, because the expiry has already been proposed.
 *
 * - A session gets its full timeout, less clock drift, from the last activity that the leader can
 *   know of. A follower reports activity before it acknowledges a heartbeat, and later heartbeats
 *   confirm the acknowledgement. Only activity before that confirmed time counts here.
 * - A session is never expired by a decision made before its client reconnected.
 * - Neither rule applies once the client has sent closeSession.
 *
 * Runs with message loss skip this checker, because activity reports can be lost.
 */
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import type { Entry, Outcome } from "../../../monitor/tree/batch.ts";
import type { Client } from "../../../monitor/zookeeper/server-state.ts";
import type { Member } from "./member.ts";

/** Relative drift of two clocks, each of which drifts by at most 0.5%. */
const MAX_DRIFT = 0.01;

interface Decision {
  /** The deciding leader's epoch, which is also that of the batch with the expiry. */
  readonly epoch: number;
  readonly violation: string | undefined;
}

export class ExpiryChecker {
  readonly #running: () => Iterable<Member>;
  readonly #reportViolation: (reason: string) => void;
  /** Activity times of each client, starting with the last one that the leader knows of. */
  readonly #activity = new WeakMap<Client, number[]>();
  readonly #decisions = new Map<number, Decision[]>();
  /** Sessions whose closeSession arrived after they had moved. An expiry completes the close. */
  readonly #closing = new Set<number>();

  constructor(running: () => Iterable<Member>, reportViolation: (reason: string) => void) {
    this.#running = running;
    this.#reportViolation = reportViolation;
  }

  /** Instruments a member that has just started. */
  instrument({ monitor, state, clock }: Member): void {
    const { server, tracker } = state;
    const submit = monitor.submit.bind(monitor);
    monitor.submit = (event) => {
      const client = event.type === "clientPackets" && server.clients.get(event.client);
      if (client && client.phase === "open")
        this.#recordActivity(client, clock.nowMs(), state.quorumConfirmedAtMs);
      return submit(event);
    };
    const takeExpired = tracker.takeExpired.bind(tracker);
    tracker.takeExpired = (roundStartedAtMs) => {
      const expired = takeExpired(roundStartedAtMs);
      for (const session of expired) {
        const timeoutMs = state.stateMachine.tree.sessions.find(session)?.timeoutMs ?? 0;
        const decision = {
          epoch: state.leaderEpoch,
          violation: this.#findViolation(session, timeoutMs),
        };
        this.#decisions.set(session, [...(this.#decisions.get(session) ?? []), decision]);
      }
      return expired;
    };
  }

  /** Called for each applied log entry. */
  applied(entry: Entry, { kind, error }: Outcome, epoch: number): void {
    const isClose = entry.type === "request" && entry.op === OPCODES.closeSession;
    if (isClose && error === ERRORS.SESSIONMOVED) this.#closing.add(entry.session);
    if (kind !== "applied" || error !== ERRORS.OK) return;
    if (entry.type === "attachSession" || isClose) this.#decisions.delete(entry.session);
    if (entry.type !== "expireSession") return;
    const decisions = this.#decisions.get(entry.session) ?? [];
    const decision = decisions.findLast((each) => each.epoch === epoch);
    this.#decisions.delete(entry.session);
    if (this.#closing.delete(entry.session)) return;
    const violation =
      decision === undefined ? "after its client had reconnected" : decision.violation;
    if (violation !== undefined)
      this.#reportViolation(`session ${entry.session} expired ${violation}`);
  }

  #recordActivity(client: Client, nowMs: number, confirmedAtMs: number): void {
    const activity = this.#activity.get(client) ?? [];
    activity.push(nowMs);
    this.#activity.set(client, activity);
    trimActivity(activity, confirmedAtMs);
  }

  #findViolation(session: number, timeoutMs: number): string | undefined {
    for (const { state, clock } of this.#running()) {
      const client = state.server.clientsBySession.get(session);
      const activity = client && this.#activity.get(client);
      if (activity === undefined) continue;
      trimActivity(activity, state.quorumConfirmedAtMs);
      const [activeAtMs = Number.POSITIVE_INFINITY] = activity;
      const silentMs = clock.nowMs() - activeAtMs;
      if (activeAtMs > state.quorumConfirmedAtMs || silentMs >= timeoutMs * (1 - MAX_DRIFT))
        continue;
      return `${silentMs} ms after its last confirmed activity, with a timeout of ${timeoutMs} ms`;
    }
    return undefined;
  }
}

/** Drops the activity times before the last one that the leader knows of. */
function trimActivity(activity: number[], confirmedAtMs: number): void {
  const firstUnconfirmed = activity.findIndex((activeAtMs) => activeAtMs > confirmedAtMs);
  const confirmedCount = firstUnconfirmed === -1 ? activity.length : firstUnconfirmed;
  if (confirmedCount > 1) activity.splice(0, confirmedCount - 1);
}
