/**
 * Whose session a leader may end (M8). It is judged as of the leader's decision: whoever is heard later comes too late, for
 * the log has the end already.
 *
 * - A session has its full timeout, less what clocks drift, from when its member heard it, as far as the leader can know:
 *   a member tells whom it heard before it acknowledges a heartbeat, and the leader's next ones say which acknowledgement
 *   has come. That moment is the member's `backedMs`. It serves nobody if that is more than `quietMs` ago (M7), so a client that
 *   is heard at least every timeout less `quietMs` never loses its session.
 * - No session ends by a decision that is older than its client's return.
 *
 * Where messages get lost, what a member heard gets lost with them, so such runs are not judged by this.
 */
import { ERRORS } from "../../../cluster/zookeeper/protocol/error-codes.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/op-codes.ts";
import type { Entry } from "../../../monitor/tree/batch.ts";
import type { Outcome } from "../../../monitor/tree/outcome.ts";
import type { Client } from "../../../monitor/zookeeper/server-state.ts";
import type { Member } from "./member.ts";

/** Of two clocks together; each drifts by 0.5 % at most. */
const DRIFT_MAX = 0.01;

interface Decision {
  /** Of the leader, and so of the batch that has the session's end. */
  readonly epoch: number;
  readonly fault: string | undefined;
}

export class ExpiryRule {
  readonly #running: () => Iterable<Member>;
  readonly #violated: (reason: string) => void;
  /** When each was heard, beginning with the last time that its member's leader knows of. */
  readonly #heard = new WeakMap<Client, number[]>();
  readonly #decisions = new Map<number, Decision[]>();

  constructor(running: () => Iterable<Member>, violated: (reason: string) => void) {
    this.#running = running;
    this.#violated = violated;
  }

  /** A member begins a life. */
  follow({ monitor, state, clock }: Member): void {
    const { server, tracker } = state;
    const submit = monitor.submit.bind(monitor);
    monitor.submit = (event) => {
      const client = event.type === "clientPackets" && server.clients.get(event.client);
      if (client && client.phase === "open") this.#hear(client, clock.nowMs(), state.backedMs);
      return submit(event);
    };
    const takeExpired = tracker.takeExpired.bind(tracker);
    tracker.takeExpired = (roundBeganMs) => {
      const expired = takeExpired(roundBeganMs);
      for (const session of expired) {
        const timeoutMs = state.machine.tree.sessions.find(session)?.timeoutMs ?? 0;
        const decision = { epoch: state.ledEpoch, fault: this.#faultOf(session, timeoutMs) };
        this.#decisions.set(session, [...(this.#decisions.get(session) ?? []), decision]);
      }
      return expired;
    };
  }

  /** To be told by the journal. */
  applied(entry: Entry, { kind, error }: Outcome, epoch: number): void {
    if (kind !== "done" || error !== ERRORS.OK) return;
    if (entry.type === "attachSession") this.#decisions.delete(entry.session);
    if (entry.type === "request" && entry.op === OPCODES.closeSession) {
      this.#decisions.delete(entry.session);
    }
    if (entry.type !== "expireSession") return;
    const decisions = this.#decisions.get(entry.session) ?? [];
    const decision = decisions.findLast((one) => one.epoch === epoch);
    this.#decisions.delete(entry.session);
    const fault = decision === undefined ? "although its client had come back" : decision.fault;
    if (fault !== undefined) this.#violated(`session ${entry.session} was ended ${fault}`);
  }

  #hear(client: Client, nowMs: number, knownMs: number): void {
    const heard = this.#heard.get(client) ?? [];
    heard.push(nowMs);
    this.#heard.set(client, heard);
    forget(heard, knownMs);
  }

  #faultOf(session: number, timeoutMs: number): string | undefined {
    for (const { state, clock } of this.#running()) {
      const client = state.server.bySession.get(session);
      const heard = client && this.#heard.get(client);
      if (heard === undefined) continue;
      forget(heard, state.backedMs);
      const [heardMs = Number.POSITIVE_INFINITY] = heard;
      const silentMs = clock.nowMs() - heardMs;
      if (heardMs > state.backedMs || silentMs >= timeoutMs * (1 - DRIFT_MAX)) continue;
      return `${silentMs} ms after a serving member heard it, and has ${timeoutMs} ms`;
    }
    return undefined;
  }
}

/** Those before the last one that the leader knows of. */
function forget(heard: number[], knownMs: number): void {
  const later = heard.findIndex((heardMs) => heardMs > knownMs);
  const known = later === -1 ? heard.length : later;
  if (known > 1) heard.splice(0, known - 1);
}
