/**
 * Runs the background jobs of a daemon: schedules them, retries them, reports their alerts, and
 * pauses those that delete data while metadata may have reverted (invariant L15).
 *
 * Runs of one job never overlap. A job holds at most one timer.
 */
import { isDeepStrictEqual } from "node:util";
import { AssertionError, assert } from "../base/assert.ts";
import type { Clock, Timer } from "../base/clock.ts";
import { messageOf } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import type { JobAlert, JobHealthCode } from "../message/job-report.ts";
import { JobAlerts } from "./job-alerts.ts";

export const DEFAULT_GRACE_MS = 5 * 60_000;
/** A retry waits for this fraction of the time that the problem has lasted. */
const BACKOFF_FRACTION = 0.25;
/** Bounds of the retry delay. A shorter or longer job interval replaces the nearer bound. */
const MIN_RETRY_MS = 5_000;
const MAX_RETRY_MS = 30_000;
const HUNG_RUN = "the current run has not finished";
/** Shared, because a stack trace for each of thousands of jobs would stall the thread. */
const ABORT_REASON: unknown = AbortSignal.abort().reason;

type Duration = number | (() => number);

export interface Job {
  readonly name: string;
  /** Whether the job deletes or overwrites user data on the basis of metadata in a pool. */
  readonly deletesData: boolean;
  /** The pause between runs. With Infinity, the job runs only when it is woken. */
  readonly intervalMs: Duration;
  /** Whether a run's duration grows with the stored data. Other runs are reported if they hang. */
  readonly isLongRunning?: boolean;
  /** Forbids delaying a run to coalesce timers. */
  readonly isPunctual?: boolean;
  /** Limits the backoff of a job on which availability depends. */
  readonly maxRetryMs?: number;
  /** Raised once every run has thrown for `graceMs`. Defaults to JOB_FAILED. */
  readonly failureCode?: JobHealthCode;
  readonly graceMs?: Duration;
  /** Must not delete once `signal` aborts. An alert stays until a run succeeds without raising it. */
  run(signal: AbortSignal, alerts: JobAlerts): Promise<unknown>;
}

export interface JobRunnerOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Describes the daemon to operators, as in "nbd on host1". */
  readonly label: string;
  /** Receives the alerts of all jobs whenever they change. */
  readonly publish?: ((alerts: readonly JobAlert[]) => void) | undefined;
  /** Required by jobs that delete data. It must follow the map of the client that they read with. */
  readonly metadata?: { mayHaveReverted(): boolean; nextMap(): Promise<void> };
  /** Ends the process after a failed assertion. Without it, only the run fails. */
  readonly onBug?: (error: unknown) => void;
}

export class JobRunner {
  readonly #options: JobRunnerOptions;
  readonly #jobs = new Set<ScheduledJob>();
  #isStopped = false;

  constructor(options: JobRunnerOptions) {
    this.#options = options;
    void this.#followMap();
  }

  get alerts(): JobAlert[] {
    return [...this.#jobs].flatMap((job) => job.alerts);
  }

  /** The first run starts after `delayMs`. */
  start(job: Job, delayMs = 0): ScheduledJob {
    const { metadata, publish } = this.#options;
    assert(metadata !== undefined || !job.deletesData, `job ${job.name} needs the metadata option`);
    const scheduled = new ScheduledJob(job, {
      ...this.#options,
      onAlerts: () => publish?.(this.alerts),
      onStop: () => void this.#jobs.delete(scheduled),
    });
    this.#jobs.add(scheduled);
    if (this.#isStopped) void scheduled.stop();
    scheduled.wake(delayMs);
    return scheduled;
  }

  /** Does not wait for runs in progress, which can block on unavailable OSDs. */
  stop(): void {
    this.#isStopped = true;
    for (const job of this.#jobs) void job.stop();
  }

  /** A client receives the map of a loss before it can read reverted metadata (invariant L24). */
  async #followMap(): Promise<void> {
    while (this.#options.metadata !== undefined && !this.#isStopped) {
      await this.#options.metadata.nextMap();
      const isReverted = this.#options.metadata.mayHaveReverted();
      for (const job of this.#jobs) if (isReverted || job.isAborted) job.reschedule();
    }
  }
}

type JobHost = JobRunnerOptions & { onAlerts(): void; onStop(): void };

export class ScheduledJob {
  alerts: readonly JobAlert[] = [];
  readonly #job: Job;
  readonly #host: JobHost;
  /** Shared by all runs until the job pauses or stops, so that work can continue between them. */
  #abort = new AbortController();
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #startedAtMs = 0;
  #dueAtMs = Infinity;
  /** The alerts of the last run that did not throw. */
  #findings: readonly JobAlert[] = [];
  #findingsSinceMs: number | undefined;
  #failure: { readonly sinceMs: number; readonly message: string } | undefined;
  #isStopped = false;

  constructor(job: Job, host: JobHost) {
    this.#job = job;
    this.#host = host;
  }

  /** Whether no run is in progress or scheduled. */
  get isIdle(): boolean {
    return this.#running === undefined && this.#dueAtMs === Infinity;
  }

  get isAborted(): boolean {
    return this.#abort.signal.aborted;
  }

  /** Requests a new run within `delayMs`. It does not shorten the backoff of a failing job. */
  wake(delayMs = 0): void {
    const dueAtMs = this.#host.clock.nowMs() + delayMs;
    if (dueAtMs >= this.#dueAtMs || (this.#failure && !this.#running)) return;
    this.#dueAtMs = dueAtMs;
    this.reschedule();
  }

  /** Withdraws the job's alerts, and resolves when any run in progress has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.reschedule();
    this.#setAlerts([]);
    this.#host.onStop();
    await this.#running;
  }

  /** Sets the timer that starts the next run or reports a hung one. Aborts a job that must not run. */
  reschedule(): void {
    const { clock, metadata } = this.#host;
    this.#timer?.cancel();
    if (this.#isStopped || (this.#job.deletesData && metadata?.mayHaveReverted())) {
      this.#abort.abort(ABORT_REASON);
    } else if (this.#running === undefined && this.#dueAtMs < Infinity) {
      const delayMs = Math.max(0, this.#dueAtMs - clock.nowMs());
      // A third is enough slack for a job that runs every two seconds to converge on a beat.
      const slackMs = this.#job.isPunctual ? 0 : delayMs / 3;
      this.#timer = clock.after(delayMs, () => this.#startRun(), slackMs);
    } else if (this.#running !== undefined && !this.#job.isLongRunning) {
      const delayMs = Math.max(0, this.#startedAtMs + DEFAULT_GRACE_MS - clock.nowMs());
      this.#timer = clock.after(delayMs, () => this.#recordFailure(new Error(HUNG_RUN), []));
    }
  }

  #startRun(): void {
    if (this.#abort.signal.aborted) this.#abort = new AbortController();
    this.#startedAtMs = this.#host.clock.nowMs();
    this.#dueAtMs = Infinity;
    // The run is deferred so that `#running` is set if the job wakes or stops itself.
    this.#running = Promise.resolve().then(async () => {
      const delayMs = await this.#run(this.#abort.signal);
      const dueAtMs = this.#host.clock.nowMs() + delayMs;
      this.#dueAtMs = this.#failure ? dueAtMs : Math.min(dueAtMs, this.#dueAtMs);
      this.#running = undefined;
      this.reschedule();
    });
    this.reschedule();
  }

  /** Returns the delay of the next run. An aborted run changes no alerts, and is repeated. */
  async #run(signal: AbortSignal): Promise<number> {
    const alerts = new JobAlerts();
    try {
      signal.throwIfAborted();
      await this.#job.run(signal, alerts);
    } catch (error) {
      if (error instanceof AssertionError) this.#host.onBug?.(error);
      return signal.aborted ? 0 : this.#recordFailure(error, alerts.all);
    }
    return signal.aborted ? 0 : this.#recordSuccess(alerts.all);
  }

  #recordSuccess(findings: readonly JobAlert[]): number {
    const intervalMs = toMs(this.#job.intervalMs);
    const nowMs = this.#host.clock.nowMs();
    this.#failure = undefined;
    this.#findings = findings;
    this.#findingsSinceMs = findings.length > 0 ? (this.#findingsSinceMs ?? nowMs) : undefined;
    this.#setAlerts(findings);
    if (this.#findingsSinceMs === undefined) return intervalMs;
    return Math.min(intervalMs, computeBackoffMs(nowMs - this.#findingsSinceMs, intervalMs));
  }

  #recordFailure(error: unknown, findings: readonly JobAlert[]): number {
    const { clock, log, label } = this.#host;
    const { name, intervalMs, failureCode = "JOB_FAILED", graceMs = DEFAULT_GRACE_MS } = this.#job;
    const message = messageOf(error);
    if (message !== this.#failure?.message) log.warn(`${name} failed; will retry`, { error });
    this.#failure = { sinceMs: this.#failure?.sinceMs ?? this.#startedAtMs, message };
    const failingMs = clock.nowMs() - this.#failure.sinceMs;
    const failure = new JobAlerts();
    if (failingMs >= toMs(graceMs)) failure.raise(failureCode, `${name} (${label}): ${message}`);
    this.#setAlerts([...failure.all, ...(this.#findings.length > 0 ? this.#findings : findings)]);
    const { maxRetryMs = Infinity } = this.#job;
    return Math.min(computeBackoffMs(failingMs, toMs(intervalMs)), maxRetryMs);
  }

  #setAlerts(alerts: readonly JobAlert[]): void {
    if (isDeepStrictEqual(alerts, this.alerts)) return;
    for (const { code, ...fields } of alerts)
      this.#host.log.warn(`${this.#job.name} raised ${code}`, fields);
    this.alerts = alerts;
    this.#host.onAlerts();
  }
}

function computeBackoffMs(problemMs: number, intervalMs: number): number {
  const minMs = Math.min(intervalMs, MIN_RETRY_MS);
  const maxMs = intervalMs < Infinity ? Math.max(intervalMs, MAX_RETRY_MS) : MAX_RETRY_MS;
  return Math.min(Math.max(minMs, BACKOFF_FRACTION * problemMs), maxMs);
}

export function toMs(duration: Duration): number {
  return typeof duration === "number" ? duration : duration();
}
