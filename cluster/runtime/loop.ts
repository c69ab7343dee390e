/**
 * Event loop that drives a pure state machine (see core.ts), with group commit (invariant R1).
 *
 * Each round steps the queued events, submits their merged writes to the store as one batch, and
 * immediately performs the effects that do not depend on durability. Rounds continue while a batch
 * syncs, and their writes form the next batch. A leader's fsync thus overlaps with its followers',
 * and many requests share one fsync.
 *
 *   submit -> [queue] -> step -> effects outside `then` ----------------------> perform
 *                          \--> persist: writes -> [pending] -> [syncing] -> then -> perform
 *
 * Guarantees:
 * - `step` is called only from a round, never from a socket or disk callback.
 * - At most one batch is in flight. Its `then` effects run in order once it is durable.
 * - A `persist` without writes waits for all earlier persists.
 * - A due tick is stepped before any other event, so a core learns of a stall before it times out a
 *   peer (invariant R6).
 * - A failed batch is not retried, its effects are dropped, and the process exits (invariant R5).
 */
import { assert } from "../base/assert.ts";
import { BoundedQueue } from "../base/bounded-queue.ts";
import { type Clock, STALL_THRESHOLD_MS, type Timer } from "../base/clock.ts";
import { ClusterError } from "../base/error.ts";
import { type KvStore, type Write, writeSize } from "../kv/store.ts";
import { type Persist, type Step, TICK_MS, TICK_SLACK_MS, type Tick } from "./core.ts";

/**
 * Maximum events per round (loop iteration), so that a flood of events cannot postpone the writes
 * of those already processed.
 */
const MAX_EVENTS_PER_ROUND = 1024;
/** Above this many pending bytes, rounds pause until the in-flight batch is durable. */
const MAX_PENDING_BYTES = 16 << 20;

export interface LoopOptions<State, Event, Effect> {
  readonly state: State;
  readonly step: Step<State, Event, Effect>;
  /** Performs an effect. It must not throw on errors that a peer can cause. */
  readonly perform: (effect: Effect) => void;
  readonly store: KvStore;
  readonly clock: Clock;
  /** Called after a store failure has stopped the loop. It must log the error and exit. */
  readonly fail: (error: unknown) => void;
  readonly queueCapacity: number;
  /** Timer slack for ticks on an idle loop. */
  readonly tickSlackMs?: number;
  /** Returns the state's next deadline, at which a tick must fire without timer slack. */
  readonly deadlineMs?: (state: State) => number;
  /**
   * Returns the time before which the state needs no tick, other than at its deadline. The timer
   * then waits longer, but a due tick still precedes every event.
   */
  readonly idleUntilMs?: (state: State) => number;
}

interface Batch<Effect> {
  writes: Write[];
  bytes: number;
  then: (Effect | Persist<Effect>)[];
}

type AnyEffect<Effect> = Effect | Persist<Effect>;

export class Loop<State, Event, Effect extends { readonly type: string }> {
  readonly #options: LoopOptions<State, Event, Effect>;
  readonly #queue: BoundedQueue<Event>;
  #pending: Batch<Effect> = emptyBatch();
  #isSyncing = false;
  #isRoundScheduled = false;
  #status: "idle" | "running" | "stopped" = "idle";
  #tickDueAtMs = 0;
  /** The latest time at which the tick timer should fire, including slack. */
  #tickLatestAtMs = 0;
  /** The state's `idleUntilMs` when the tick timer was set. */
  #timerIdleUntilMs = Number.NEGATIVE_INFINITY;
  #tickTimer: Timer | undefined;
  readonly #capacityWaiters: { resolve(): void; reject(error: ClusterError): void }[] = [];

  constructor(options: LoopOptions<State, Event, Effect>) {
    this.#options = options;
    this.#queue = new BoundedQueue(options.queueCapacity);
  }

  /** Events submitted earlier stay queued until this is called. */
  start(): void {
    assert(this.#status === "idle", "loop already started");
    this.#status = "running";
    this.#scheduleTick(this.#options.clock.nowMs());
    this.#scheduleRound();
  }

  /** Stops stepping events and performing effects. An in-flight batch still completes. */
  stop(): void {
    this.#status = "stopped";
    this.#tickTimer?.cancel();
    this.#queue.clear();
    this.#pending = emptyBatch();
    for (const { reject } of this.#capacityWaiters.splice(0)) reject(stoppedError());
  }

  /** Returns false if the queue is full. The caller drops the event or calls `waitForCapacity`. */
  submit(event: Event): boolean {
    if (this.#status === "stopped") return false;
    const accepted = this.#queue.push(event);
    if (accepted) this.#scheduleRound();
    return accepted;
  }

  /** Resolves when the queue is not full. Rejects with INTERRUPTED if the loop stops. */
  waitForCapacity(): Promise<void> {
    if (this.#status === "stopped") return Promise.reject(stoppedError());
    if (!this.#queue.isFull) return Promise.resolve();
    return new Promise((resolve, reject) => this.#capacityWaiters.push({ resolve, reject }));
  }

  get #isPendingFull(): boolean {
    return this.#pending.bytes >= MAX_PENDING_BYTES;
  }

  #scheduleRound(): void {
    if (this.#isRoundScheduled || this.#status !== "running") return;
    if (this.#isPendingFull) return; // `#onDurable` schedules the next round.
    this.#isRoundScheduled = true;
    this.#options.clock.soon(this.#round);
  }

  readonly #round = (): void => {
    this.#isRoundScheduled = false;
    if (this.#status !== "running") return;
    const immediate: Effect[] = [];
    for (let count = 0; count < MAX_EVENTS_PER_ROUND && !this.#isPendingFull; count++) {
      const nowMs = this.#options.clock.nowMs();
      if (nowMs >= this.#tickDueAtMs) this.#stepTick(nowMs, immediate);
      const event = this.#queue.shift();
      if (event === undefined) break;
      this.#stepEvent(event, nowMs, immediate);
    }
    this.#submitBatch(immediate);
    if (this.#isTimerOutdated()) this.#setTickTimer();
    for (const effect of immediate) this.#perform(effect);
    this.#wakeCapacityWaiters();
    if (this.#queue.size > 0) this.#scheduleRound();
  };

  #stepTick(nowMs: number, immediate: Effect[]): void {
    // A delay within the timer's slack is not a stall.
    const isLate = nowMs - this.#tickLatestAtMs > STALL_THRESHOLD_MS;
    // Neither is the time for which the state was idle.
    const idleUntilMs = Math.min(this.#timerIdleUntilMs, this.#tickLatestAtMs);
    const lateMs = isLate ? nowMs - Math.max(this.#tickDueAtMs, idleUntilMs) : 0;
    this.#scheduleTick(nowMs);
    this.#stepEvent({ type: "tick", lateMs }, nowMs, immediate);
  }

  #stepEvent(event: Event | Tick, nowMs: number, immediate: Effect[]): void {
    this.#collectEffects(this.#options.step(this.#options.state, event, nowMs), immediate);
  }

  /** Adds persists to the pending batch and all other effects to `immediate`. */
  #collectEffects(effects: readonly AnyEffect<Effect>[], immediate: Effect[]): void {
    for (const effect of effects) {
      if (!isPersist(effect)) {
        immediate.push(effect);
        continue;
      }
      for (const write of effect.writes) {
        this.#pending.writes.push(write);
        this.#pending.bytes += writeSize(write);
      }
      for (const next of effect.then) this.#pending.then.push(next);
    }
  }

  /**
   * Submits the pending batch unless one is in flight. If it has no writes, its effects are added
   * to `immediate` instead.
   */
  #submitBatch(immediate: Effect[]): void {
    while (!this.#isSyncing && this.#pending.writes.length === 0) {
      if (this.#pending.then.length === 0) return;
      const { then } = this.#pending;
      this.#pending = emptyBatch();
      this.#collectEffects(then, immediate);
    }
    if (this.#isSyncing) return;
    const batch = this.#pending;
    this.#pending = emptyBatch();
    this.#isSyncing = true;
    this.#options.store.batch(batch.writes, { durable: true }).then(
      () => this.#onDurable(batch),
      (error: unknown) => this.#onFailure(error),
    );
  }

  #onDurable(batch: Batch<Effect>): void {
    this.#isSyncing = false;
    if (this.#status !== "running") return;
    const immediate: Effect[] = [];
    this.#collectEffects(batch.then, immediate);
    this.#submitBatch(immediate);
    for (const effect of immediate) this.#perform(effect);
    // Resume rounds that were paused because the pending batch was full.
    if (this.#queue.size > 0 || this.#options.clock.nowMs() >= this.#tickDueAtMs)
      this.#scheduleRound();
  }

  #onFailure(error: unknown): void {
    if (this.#status === "stopped") return;
    this.stop();
    this.#options.fail(error);
  }

  /** Performs an effect, unless an earlier effect has stopped the loop. */
  #perform(effect: Effect): void {
    if (this.#status === "running") this.#options.perform(effect);
  }

  #wakeCapacityWaiters(): void {
    if (this.#capacityWaiters.length === 0 || this.#queue.isFull) return;
    for (const { resolve } of this.#capacityWaiters.splice(0)) resolve();
  }

  #scheduleTick(nowMs: number): void {
    this.#tickDueAtMs = nowMs + TICK_MS;
    this.#setTickTimer();
  }

  /** The timer is not postponed by less than a tick, so that a busy loop rarely has to set it. */
  #isTimerOutdated(): boolean {
    if (this.#deadlineMs() < this.#tickLatestAtMs) return true;
    const idleUntilMs = this.#idleUntilMs();
    return idleUntilMs < this.#timerIdleUntilMs || idleUntilMs > this.#timerIdleUntilMs + TICK_MS;
  }

  /** The timer only schedules a round. The round checks whether a tick is due. */
  #setTickTimer(): void {
    const { clock, tickSlackMs = TICK_SLACK_MS } = this.#options;
    const deadlineMs = this.#deadlineMs();
    this.#timerIdleUntilMs = this.#idleUntilMs();
    const wantedAtMs = Math.max(this.#tickDueAtMs, this.#timerIdleUntilMs);
    const isUrgent = deadlineMs < wantedAtMs + tickSlackMs;
    const slackMs = isUrgent ? 0 : tickSlackMs;
    this.#tickDueAtMs = Math.min(this.#tickDueAtMs, deadlineMs);
    const atMs = isUrgent ? deadlineMs : wantedAtMs;
    this.#tickLatestAtMs = atMs + slackMs;
    this.#tickTimer?.cancel();
    if (atMs === Number.POSITIVE_INFINITY) return;
    const delayMs = Math.max(0, atMs - clock.nowMs());
    this.#tickTimer = clock.after(delayMs, () => this.#scheduleRound(), slackMs);
  }

  #idleUntilMs(): number {
    const { state, idleUntilMs } = this.#options;
    return idleUntilMs?.(state) ?? Number.NEGATIVE_INFINITY;
  }

  /** Returns the state's deadline, or Infinity if it has none or it has passed. */
  #deadlineMs(): number {
    const { state, clock, deadlineMs } = this.#options;
    const atMs = deadlineMs?.(state) ?? Number.POSITIVE_INFINITY;
    return atMs > clock.nowMs() ? atMs : Number.POSITIVE_INFINITY;
  }
}

function stoppedError(): ClusterError {
  return new ClusterError("INTERRUPTED", "the loop has stopped");
}

function emptyBatch<Effect>(): Batch<Effect> {
  return { writes: [], bytes: 0, then: [] };
}

function isPersist<Effect extends { readonly type: string }>(
  effect: AnyEffect<Effect>,
): effect is Persist<Effect> {
  return effect.type === "persist";
}
