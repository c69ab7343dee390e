/**
 * Decides what a backup run does next (invariant P30). run.ts performs the steps.
 *
 * - A *subject* is a bucket, volume or file system. A *task* is the backup of one subject.
 * - A *round* queues a task for each subject that is due.
 * - Small tasks run concurrently to their end. The others take *turns*: one task runs for a limited
 *   time and then pauses. A task is *open* from its first turn until it ends.
 * - A *report* publishes the problems of the run so far, while tasks are still queued.
 * - The *interval* is the time between two scheduled backups of a subject.
 */
import type { SeriesKind } from "../repository/series.ts";

/**
 * Buckets and file systems below this size mostly wait for round trips, so several are backed up at
 * once.
 */
const SMALL_BYTES = 16 << 20;
/**
 * Maximum open tasks, counted separately for first and for incremental backups. Each open task
 * keeps a snapshot and memory.
 */
export const MAX_OPEN_TASKS = 4;
/** The last slot is reserved for a task that is this many times smaller than the open ones. */
const LAST_SLOT_RATIO = 10;
/**
 * Minimum time spent on turns between two rounds, as a fraction of the interval. Without it, a
 * subject that is always overdue would leave no time for turns.
 */
const MIN_ROUND_SPACING = 0.1;
/**
 * Incremental backups go first until `leadMs` reaches this fraction of the interval. After that,
 * they share the time evenly with first backups.
 */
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

/**
 * Whether a task runs concurrently with other small ones. A volume is never small: all volumes
 * update the same timeline marker without coordination (see repository/rollback-marker.ts), so
 * their backups must not overlap.
 */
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

/** Returns the first task that is open or may be opened. Undefined only if there are no tasks. */
function findRunnable<Task extends QueuedTask>(tasks: readonly Task[]): Task | undefined {
  const open = tasks.filter(({ isOpen }) => isOpen);
  const freeSlots = MAX_OPEN_TASKS - open.length;
  const mayOpen = ({ bytes }: Task) => {
    if (freeSlots !== 1) return freeSlots > 1;
    return open.every((other) => bytes * LAST_SLOT_RATIO <= other.bytes);
  };
  return tasks.find((task) => task.isOpen || mayOpen(task));
}
