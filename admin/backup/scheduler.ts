/**
 * Starts runs of the off-site backups when they are due, and raises their health checks. It runs in
 * the active controller.
 *
 * Whether a run is due follows from two znodes: the *plan*, which has the operator's settings, and
 * the *progress*, which the runs write. The schedule therefore survives a controller failover.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { isMoveUnconfirmed } from "../../cluster/coordination/host-moves.ts";
import { BACKUP_LOCK_PATH, BACKUP_PLAN_PATH } from "../../cluster/coordination/paths.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import { currentLeader } from "../../cluster/zookeeper/recipe/leader-election.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { ageOf, listProblems, readPlan, readProgress } from "../repository/plan.ts";

const CHECK_INTERVAL_MS = 2_000;
/** The minimum time between two runs of an unchanged plan, unless its interval is shorter. */
const RETRY_MS = 10 * 60_000;

export interface BackupRun {
  isRunning(): boolean;
  /** Asks the run to end, without waiting for it. Does nothing if it has ended. */
  stop(): void;
}

export class BackupScheduler {
  /**
   * For the metrics: every subject that has had its first backup has a tested one from this time or
   * later. 0 before the first complete run, and undefined while backups are disabled.
   */
  protectedMs: number | undefined;
  readonly #context: LeaderJobContext;
  readonly #startRun: () => BackupRun;
  readonly #job: ScheduledJob;
  readonly #wake = (): void => this.#job.wake();
  /** While idle, the job does not poll. Only the watch on the plan wakes it. */
  #isIdle = true;
  /** The last run that this scheduler started, and the `changedMs` of the plan at that time. */
  #last: { readonly run: BackupRun; readonly planMs: number; readonly startMs: number } | undefined;

  constructor(context: LeaderJobContext, startRun: () => BackupRun) {
    this.#context = context;
    this.#startRun = startRun;
    this.#job = context.jobs.start({
      name: "backup schedule",
      deletesData: false,
      intervalMs: () => (this.#isIdle ? Infinity : CHECK_INTERVAL_MS),
      run: (signal, alerts) =>
        this.#update(signal, alerts).catch((error: unknown) => {
          if (!isClusterError(error, "CONFIG_INVALID")) throw error;
          alerts.raise("BACKUP_STALE", error.message);
        }),
    });
  }

  /** Asks the current run to end, and clears the metric. It does not stop the schedule. */
  cancelBackup(): void {
    this.protectedMs = undefined;
    this.#last?.run.stop();
  }

  async #update(signal: AbortSignal, alerts: JobAlerts): Promise<void> {
    const { client } = this.#context;
    const { clock } = client;
    const stat = await client.exists(BACKUP_PLAN_PATH, { watch: this.#wake });
    const plan = stat && (await readPlan(client));
    if (!plan) return this.cancelBackup();
    const progress = await readProgress(client);
    // A run clears its activity when it ends, so an activity without a lock means that it died.
    const isAbandoned = progress.activity && !(await currentLeader(client, BACKUP_LOCK_PATH));
    // A cluster that has moved may be a copy, and must not write to the original's backups.
    const isPaused = await isMoveUnconfirmed(client);
    if (signal.aborted) return;
    const { isEnabled } = plan;
    this.protectedMs = isEnabled ? (progress.protectedMs ?? 0) : undefined;
    if (isEnabled) {
      for (const problem of listProblems(plan, progress, clock.wallMs()))
        alerts.raise("BACKUP_STALE", problem);
      if (!plan.isKeySaved) alerts.raise("BACKUP_KEY_UNSAVED", plan.target);
    }
    // A disabled plan can be due too. Its run only releases snapshots and holds.
    const isDue =
      isAbandoned ||
      progress.planMs !== plan.changedMs ||
      progress.problems.length > 0 ||
      (isEnabled && ageOf(progress.protectedMs, clock.wallMs()) >= plan.intervalMs);
    this.#isIdle = !isEnabled && !isDue;

    if (isPaused) {
      this.#last?.run.stop();
      this.#last = undefined;
      return;
    }
    if (this.#last !== undefined) {
      const { run, planMs, startMs } = this.#last;
      const isOutdated = planMs !== plan.changedMs;
      const isRecent = clock.nowMs() - startMs < Math.min(RETRY_MS, plan.intervalMs);
      if (isOutdated) run.stop();
      else if (isRecent) return;
      if (run.isRunning()) return;
    }
    if (!isDue) return;
    this.#last = { run: this.#startRun(), planMs: plan.changedMs, startMs: clock.nowMs() };
  }
}
