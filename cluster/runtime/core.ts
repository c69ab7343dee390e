/**
 * The contract between a pure state machine (a "core") and the code that does its I/O (its
 * "shell").
 *
 * A core is deterministic: the same state, event and `nowMs` always give the same new state and
 * effects. It has no clock, no I/O, and no randomness except a Prng in its state. It mutates its
 * state in place and returns effects for the shell to perform (invariant R1):
 *
 * - An effect outside a `persist` may be performed immediately, concurrently with disk writes.
 * - Effects in `persist.then` are performed once the writes are durable. Any message that reveals
 *   state that a crash could lose (a promise, vote or acknowledgement) belongs there.
 * - A `persist` without writes is a barrier: its `then` runs after all earlier persists are
 *   durable.
 *
 * `nowMs` is the time at which the event was dequeued, not when it arrived (invariant R6). There
 * are no timer effects: a core stores its deadlines and checks them on each tick.
 */
import type { Write } from "../kv/store.ts";

export interface Persist<Effect> {
  readonly type: "persist";
  readonly writes: readonly Write[];
  readonly then: readonly Effect[];
}

export interface Tick {
  readonly type: "tick";
  /**
   * How late the tick is, if its timer was overdue by more than STALL_THRESHOLD_MS, else 0. After
   * such a stall, messages from peers may still be queued. A core extends its timeouts for peers by
   * this amount, but never its own leases (invariant R6).
   */
  readonly lateMs: number;
}

export const TICK_MS = 50;
/** Default timer slack for ticks, which lets other timers share their wakeup. */
export const TICK_SLACK_MS = 50;
/** Slack for cores whose timeouts are in seconds. Their processes wake four times a second. */
export const LONG_TICK_SLACK_MS = 256;

export type Step<State, Event, Effect> = (
  state: State,
  event: Event | Tick,
  nowMs: number,
) => readonly (Effect | Persist<Effect>)[];
