/**
 * Starts off-site backups when they are due, and raises their health checks.
 *
 * Each run is a child process (backup-main.ts), so it can neither delay Paxos nor crash the monitor.
 * The schedule follows from the znodes, and so survives a controller failover.
 */
import { type ChildProcess, fork } from "node:child_process";
import type { TlsSettings } from "../../cluster/auth/keyring.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { isMoveUnconfirmed } from "../../cluster/coordination/host-moves.ts";
import { BACKUP_LOCK_PATH, BACKUP_PLAN_PATH } from "../../cluster/coordination/paths.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import { locateEntryPoint } from "../../cluster/runtime/installation.ts";
import { currentLeader } from "../../cluster/zookeeper/recipe/leader-election.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { ageOf, listProblems, readPlan, readProgress } from "../repository/plan.ts";

const CHECK_INTERVAL_MS = 2_000;
/** The minimum time between two runs of an unchanged plan, unless its interval is shorter. */
const RETRY_MS = 10 * 60_000;
const CHILD_MODULE = locateEntryPoint("admin/daemon/backup-main.js");

export interface RunnerSettings {
  readonly name: string;
  readonly coordinator: string;
  readonly clusterKeys: string;
  readonly tls: TlsSettings;
}

export class BackupScheduler {
  /** The value of the metric: 0 before the first complete run, and undefined while disabled. */
  protectedMs: number | undefined;
  readonly #context: LeaderJobContext;
  readonly #job: ScheduledJob;
  readonly #wake = (): void => this.#job.wake();
  #isIdle = true;
  #last:
    | { readonly child: ChildProcess; readonly planMs: number; readonly startMs: number }
    | undefined;

  constructor(context: LeaderJobContext) {
    this.#context = context;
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

  cancelBackup(): void {
    this.protectedMs = undefined;
    this.#last?.child.kill();
  }

  async #update(signal: AbortSignal, alerts: JobAlerts): Promise<void> {
    const { client } = this.#context;
    const { clock } = client;
    const stat = await client.exists(BACKUP_PLAN_PATH, { watch: this.#wake });
    const plan = stat && (await readPlan(client));
    if (!plan) return this.cancelBackup();
    const progress = await readProgress(client);
    const isAbandoned = progress.activity && !(await currentLeader(client, BACKUP_LOCK_PATH));
    const isPaused = await isMoveUnconfirmed(client);
    if (signal.aborted) return;
    const { isEnabled } = plan;
    this.protectedMs = isEnabled ? (progress.protectedMs ?? 0) : undefined;
    if (isEnabled) {
      for (const problem of listProblems(plan, progress, clock.wallMs()))
        alerts.raise("BACKUP_STALE", problem);
      if (!plan.isKeySaved) alerts.raise("BACKUP_KEY_UNSAVED", plan.target);
    }
    // The run of a disabled plan only releases snapshots and holds.
    const isDue =
      isAbandoned ||
      progress.planMs !== plan.changedMs ||
      progress.problems.length > 0 ||
      (isEnabled && ageOf(progress.protectedMs, clock.wallMs()) >= plan.intervalMs);
    this.#isIdle = !isEnabled && !isDue;

    if (isPaused) {
      this.#last?.child.kill();
      this.#last = undefined;
      return;
    }
    if (this.#last !== undefined) {
      const { child, planMs, startMs } = this.#last;
      const isOutdated = planMs !== plan.changedMs;
      const isRecent = clock.nowMs() - startMs < Math.min(RETRY_MS, plan.intervalMs);
      if (isOutdated) child.kill();
      else if (isRecent) return;
      if (child.connected) return;
    }
    if (!isDue) return;
    this.#last = { child: this.#startRunner(), planMs: plan.changedMs, startMs: clock.nowMs() };
  }

  #startRunner(): ChildProcess {
    const { name, coordinator, keyring, log } = this.#context;
    const child = fork(CHILD_MODULE, {
      detached: true, // Gets its own share of the CPU, like the admin API.
      execArgv: [],
      serialization: "advanced",
      stdio: ["ignore", "ignore", "inherit", "ipc"],
    });
    child.on("error", (error) => log.error("cannot start the backup process", { error }));
    child.on("exit", (_, signal) => {
      if (signal) log.warn("the backup process was killed", { signal });
    });
    const tls: TlsSettings = { ...keyring.tls, ...(keyring.credential && { mode: "always" }) };
    child.send({
      name,
      coordinator,
      clusterKeys: keyring.exportClusterKeys(),
      tls,
    } satisfies RunnerSettings);
    return child;
  }
}
