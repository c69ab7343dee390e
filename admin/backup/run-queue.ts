/**
 * The subjects that a run holds, and the counters from which run-order.ts chooses the next step
 * (invariant P30). Performs no I/O.
 *
 * A task is *waiting* until its first turn, then *open* until its backup ends, and then leaves the queue.
 * A *first backup* is that of a subject which has none yet. All others are *incremental*.
 */
import { chooseNext, type QueuedTask, type Step } from "./run-order.ts";

export interface RoundTask extends QueuedTask {
  /** The ID of the subject. */
  readonly id: string;
  /** The name of the series. */
  readonly name: string;
  /** The number of the round that queued the task. */
  readonly round: number;
}

/** The queue as it was at the start of a round. */
export interface Round {
  /** Starts at 1. */
  readonly number: number;
  readonly queuedIds: ReadonlySet<string>;
  readonly queuedNames: ReadonlySet<string>;
  /** The subjects that must wait for the next run. */
  readonly postponedIds: ReadonlySet<string>;
}

/** The part of run-order.ts's `RunState` that the queue updates after each step. */
interface Counters {
  turnsMs: number;
  leadMs: number;
  hasOverdue: boolean;
  needsReport: boolean;
}

/**
 * Returns the subjects that a new round must not queue, so that the run ends (invariant P30).
 * A subject is *late* if one of its tasks has lasted into another round of this run. Once the tasks
 * of round 1 and all first backups have left `tasks`, a late subject is not queued again.
 *
 * Late subjects could keep a run going forever. Suppose that round 1 queues A and B:
 *
 *   At round 2, A has ended and B is open. B is now late, and A is queued again.
 *   At round 3, B has ended and A is open. A is now late too. If B were queued again, it would be
 *   open at round 4, which would queue A, and so on. B is postponed, and the run ends with A.
 */
function choosePostponed(tasks: readonly RoundTask[], lateIds: ReadonlySet<string>): Set<string> {
  // The tasks of round 1 and first backups keep the run going anyway, possibly for weeks. Until
  // they have ended, late subjects keep their schedule.
  const mustContinue = tasks.some(({ round, isFirst }) => round === 1 || isFirst);
  return new Set(mustContinue ? [] : lateIds);
}

export class RunQueue<Task extends RoundTask> {
  readonly #intervalMs: number;
  /** The task that has waited longest is first. */
  readonly #tasks = new Set<Task>();
  /** The IDs of the late subjects (see `choosePostponed`). They stay late until the run ends. */
  readonly #lateIds = new Set<string>();
  readonly #counters: Counters = { turnsMs: 0, leadMs: 0, hasOverdue: false, needsReport: false };
  #round = 0;

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  list(): Task[] {
    return [...this.#tasks];
  }

  has(task: Task): boolean {
    return this.#tasks.has(task);
  }

  /** Appends the tasks of a round, smallest first. */
  add(tasks: readonly Task[]): void {
    for (const task of tasks.toSorted((left, right) => left.bytes - right.bytes))
      this.#tasks.add(task);
  }

  moveToBack(task: Task): void {
    this.#tasks.delete(task);
    this.#tasks.add(task);
  }

  remove(task: Task): void {
    this.#tasks.delete(task);
  }

  chooseNext(): Step<Task> {
    return chooseNext({ queue: this.list(), intervalMs: this.#intervalMs, ...this.#counters });
  }

  beginRound(): Round {
    this.#round += 1;
    this.#counters.turnsMs = 0;
    // A run that needs only one round reports when it ends.
    this.#counters.needsReport = this.#round > 1;

    const tasks = this.list();
    for (const { id } of tasks) this.#lateIds.add(id);
    return {
      number: this.#round,
      queuedIds: new Set(tasks.map(({ id }) => id)),
      queuedNames: new Set(tasks.map(({ name }) => name)),
      postponedIds: choosePostponed(tasks, this.#lateIds),
    };
  }

  /** Call this after the task has been moved to the back or removed. */
  recordTurn(task: Task, durationMs: number, hasOverdue: boolean): void {
    const counters = this.#counters;
    counters.turnsMs += durationMs;
    counters.hasOverdue = hasOverdue;
    // `leadMs` is how much longer incremental backups have run than the first backups in the queue.
    const hasFirstBackups = this.list().some(({ isFirst }) => isFirst);
    if (!hasFirstBackups) counters.leadMs = 0;
    else if (task.isFirst) counters.leadMs = Math.max(0, counters.leadMs - durationMs);
    else counters.leadMs += durationMs;
  }

  recordReport(): void {
    this.#counters.needsReport = false;
  }
}
