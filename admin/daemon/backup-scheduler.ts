/**
 * Starts off-site backups when they are due, and raises their health checks.
 *
 * Each run is a child process (backup-main.ts), so it can neither delay Paxos nor crash the monitor.
 * The schedule follows from the znodes, and so survives a controller failover.
 */
import { type ChildProcess, fork } from "node:child_process";
import type { TlsSettings } from "../../cluster/auth/keyring.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { AlertReporter } from "../../cluster/coordination/job-alert.ts";
import { BACKUP_PLAN_PATH } from "../../cluster/coordination/paths.ts";
import { locateEntryPoint } from "../../cluster/runtime/installation.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";
import { ageOf, listProblems, type Plan, readPlan, readProgress } from "../backup/plan.ts";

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
  readonly #stale: AlertReporter;
  readonly #unsaved: AlertReporter;
  #last:
    | { readonly child: ChildProcess; readonly planMs: number; readonly startMs: number }
    | undefined;
  #isStopped = false;

  constructor(context: LeaderJobContext) {
    this.#context = context;
    this.#stale = new AlertReporter({ ...context, name: `${context.name}.backups` });
    this.#unsaved = new AlertReporter({ ...context, name: `${context.name}.backup-key` });
  }

  async update(): Promise<void> {
    const { client, log } = this.#context;
    try {
      const plan = (await client.exists(BACKUP_PLAN_PATH)) && (await readPlan(client));
      if (plan?.isEnabled) await this.#follow(plan);
      else this.#reset();
    } catch (error) {
      if (isClusterError(error, "CONFIG_INVALID") && !this.#isStopped)
        this.#stale.raise({ code: "BACKUP_STALE", count: 1, details: [error.message] });
      else log.debug("cannot schedule backups", { error });
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#reset();
  }

  #reset(): void {
    this.protectedMs = undefined;
    this.#last?.child.kill();
    this.#stale.clear();
    this.#unsaved.clear();
  }

  async #follow(plan: Plan): Promise<void> {
    const { clock } = this.#context.client;
    const progress = await readProgress(this.#context.client);
    if (this.#isStopped) return;
    this.protectedMs = progress.protectedMs ?? 0;
    const details = listProblems(plan, progress, clock.wallMs());
    if (details.length === 0) this.#stale.clear();
    else this.#stale.raise({ code: "BACKUP_STALE", count: details.length, details });
    if (plan.isKeySaved) this.#unsaved.clear();
    else this.#unsaved.raise({ code: "BACKUP_KEY_UNSAVED", count: 1, details: [plan.target] });

    const last = this.#last;
    if (last?.planMs !== plan.changedMs) last?.child.kill();
    else if (clock.nowMs() - last.startMs < Math.min(RETRY_MS, plan.intervalMs)) return;
    const isDue =
      progress.planMs !== plan.changedMs ||
      progress.problems.length > 0 ||
      ageOf(progress.protectedMs, clock.wallMs()) >= plan.intervalMs;
    if (isDue && !last?.child.connected)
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
    child.on(
      "exit",
      (_, signal) => signal && log.warn("the backup process was killed", { signal }),
    );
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
