/**
 * Decides what a backup run does next (invariant P30).
 *
 * A *round* holds the subjects that are due, and queues a task for each. Small tasks run concurrently
 * to their end. The others take turns of one slice, and a task stays *open* between its turns.
 */
import type { SeriesKind } from "../repository/series.ts";

/** Smaller trees mostly wait for round trips, so several are backed up at once. */
const SMALL_BYTES = 16 << 20;
/** Applies to first and to incremental backups separately. Each open task keeps a snapshot and memory. */
export const MAX_OPEN_TASKS = 4;
/** The last slot is reserved for a task that is this many times smaller than the open ones. */
const LAST_SLOT_RATIO = 10;
/** In intervals. Rounds leave this much time for turns, even if some subject is always overdue. */
const MIN_ROUND_SPACING = 0.1;
/** In intervals. Incremental backups that need more time share the turns evenly with first backups. */
const MAX_INCREMENTAL_LEAD = 0.5;

export interface QueuedTask {
  readonly kind: SeriesKind;
  readonly bytes: number;
  /** The subject has no backup yet. */
  readonly isFirst: boolean;
  /** The task has had a turn. */
  readonly isOpen: boolean;
}

export interface RunState<Task extends QueuedTask> {
  /** The task that has waited longest comes first. */
  readonly queue: readonly Task[];
  readonly intervalMs: number;
  /** The total duration of the turns since the last round began. */
  readonly turnsMs: number;
  /** How much longer incremental backups have run than the first backups that were waiting. */
  readonly leadMs: number;
  /** The last turn ended in a pause, and a subject outside the queue is a whole interval behind. */
  readonly hasOverdue: boolean;
  /** Whether the outcome of the last round has yet to be published. */
  readonly needsReport: boolean;
}

export type Step<Task> =
  | { readonly type: "small"; readonly tasks: readonly Task[] }
  | { readonly type: "turn"; readonly task: Task }
  | { readonly type: "round" }
  | { readonly type: "report" }
  | { readonly type: "end" };

/** Volumes are never small, because they advance one timeline marker without coordination. */
export function isSmall({ kind, bytes }: Pick<QueuedTask, "kind" | "bytes">): boolean {
  const isTree = kind === "bucket" || kind === "fs";
  return isTree && bytes < SMALL_BYTES;
}

export function chooseNext<Task extends QueuedTask>(state: RunState<Task>): Step<Task> {
  const { queue, intervalMs, turnsMs, leadMs, hasOverdue, needsReport } = state;
  const tasks = queue.filter(isSmall);
  if (tasks.length > 0) return { type: "small", tasks };

  const first = findRunnable(queue.filter(({ isFirst }) => isFirst));
  const incremental = findRunnable(queue.filter(({ isFirst }) => !isFirst));
  const prefersIncremental = leadMs < MAX_INCREMENTAL_LEAD * intervalMs;
  const task = prefersIncremental ? (incremental ?? first) : (first ?? incremental);
  if (task === undefined) return { type: "end" };

  const roundMs = hasOverdue ? MIN_ROUND_SPACING * intervalMs : intervalMs;
  const isRoundDue = turnsMs >= roundMs;
  // A report does not wait for first backups, which can take weeks.
  const isReportDue = isRoundDue || incremental === undefined;
  if (needsReport && isReportDue) return { type: "report" };
  if (isRoundDue) return { type: "round" };
  return { type: "turn", task };
}

/** Returns the first task that is open or may be opened. */
function findRunnable<Task extends QueuedTask>(tasks: readonly Task[]): Task | undefined {
  const open = tasks.filter(({ isOpen }) => isOpen);
  const freeSlots = MAX_OPEN_TASKS - open.length;
  const mayOpen = ({ bytes }: Task) => {
    if (freeSlots !== 1) return freeSlots > 1;
    return open.every((other) => bytes * LAST_SLOT_RATIO <= other.bytes);
  };
  return tasks.find((task) => task.isOpen || mayOpen(task));
}
