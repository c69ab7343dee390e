/**
 * Runs periodic background jobs and reports their alerts to the monitors.
 *
 * Gateways register with the monitors and are ordered by name. A job runs either on the first gateway,
 * or on every gateway with a share of the index pool's PGs. Both only avoid duplicate work: every job
 * is safe to run on several gateways at once (invariant G6). Jobs therefore continue while the monitors
 * are down, as client writes do.
 */

import { isDeepStrictEqual } from "node:util";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import { pause } from "../../cluster/base/waiters.ts";
import { JANITOR_PATH, JOB_REPORTS_PATH } from "../../cluster/coordination/paths.ts";
import { type JobAlert, type JobHealthCode, jobReport } from "../../cluster/message/job-report.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { MemberList, Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { JobAlerts } from "../store/job-alerts.ts";
import { type Share, WHOLE_POOL } from "../store/marks.ts";

/** How long `stop` waits for running jobs. */
const STOP_TIMEOUT_MS = 1_000;
/** A run that raised alerts is retried after this delay, which doubles up to the job's period. */
const FIRST_RETRY_MS = 5_000;

export interface Job {
  readonly name: string;
  readonly intervalMs: number | (() => number);
  /** By default, a job runs only on the first gateway, with the whole pool as its share. */
  readonly runsOnEveryGateway?: boolean;
  /** The health code to raise if `run` throws. */
  readonly failureCode: JobHealthCode;
  /** An alert stays in `kelp health` until a run ends without raising it. */
  run(signal: AbortSignal, alerts: JobAlerts, share: Share): Promise<void>;
}

export interface JobRunnerOptions {
  readonly zookeeper: ZooKeeperClient;
  readonly clock: Clock;
  readonly log: Log;
  /** The unique name of this gateway. */
  readonly name: string;
  readonly jobs: readonly Job[];
  readonly fail: (error: unknown) => void;
}

export class JobRunner {
  readonly #options: JobRunnerOptions;
  readonly #membership: Registration;
  readonly #report: Registration;
  readonly #members: MemberList;
  #share: Share | undefined;
  /** Alerts from each job's last run. */
  readonly #alerts = new Map<Job, readonly JobAlert[]>();
  readonly #lifetime = new AbortController();
  /** Stops the jobs that only the first gateway runs. Undefined on the other gateways. */
  #undividedJobs: AbortController | undefined;
  #running: Promise<unknown> = Promise.resolve();

  constructor(options: JobRunnerOptions) {
    this.#options = options;
    this.#report = new Registration({
      client: options.zookeeper,
      path: JOB_REPORTS_PATH,
      name: options.name,
      data: this.#encodeReport(),
      onFailure: options.fail,
    });
    this.#membership = new Registration({
      client: options.zookeeper,
      path: JANITOR_PATH,
      name: options.name,
      data: EMPTY_BYTES,
      onFailure: options.fail,
    });
    this.#members = new MemberList({
      client: options.zookeeper,
      path: JANITOR_PATH,
      onChange: (members) => this.#divideWork([...members.keys()]),
      onFailure: options.fail,
    });
  }

  /** A gateway that has lost its session keeps its last share. */
  #divideWork(gateways: readonly string[]): void {
    const { name, jobs } = this.#options;
    const index = gateways.toSorted().indexOf(name);
    if (index < 0 || this.#lifetime.signal.aborted) return;
    const isStarting = this.#share === undefined;
    this.#share = { index, count: gateways.length };
    const local = jobs.filter((job) => job.runsOnEveryGateway);
    if (isStarting) this.#start(local, this.#lifetime.signal);
    if (index > 0) this.#stopUndividedJobs();
    else if (this.#undividedJobs === undefined) this.#startUndividedJobs();
  }

  /** Waits only briefly: a job can block on unavailable OSDs, and overlapping runs are safe. */
  async stop(): Promise<void> {
    this.#lifetime.abort();
    this.#undividedJobs?.abort();
    await new Promise<void>((resolve, reject) => {
      const timer = this.#options.clock.after(STOP_TIMEOUT_MS, resolve);
      this.#running.finally(() => timer.cancel()).then(() => resolve(), reject);
    });
    await Promise.all([this.#membership.stop(), this.#report.stop(), this.#members.stop()]);
  }

  #stopUndividedJobs(): void {
    this.#undividedJobs?.abort();
    this.#undividedJobs = undefined;
    for (const job of this.#alerts.keys()) if (!job.runsOnEveryGateway) this.#alerts.delete(job);
    this.#report.update(this.#encodeReport());
  }

  #encodeReport(): Uint8Array {
    return encode(jobReport, { alerts: [...this.#alerts.values()].flat() });
  }

  #startUndividedJobs(): void {
    this.#undividedJobs = new AbortController();
    const jobs = this.#options.jobs.filter((job) => !job.runsOnEveryGateway);
    this.#start(jobs, this.#undividedJobs.signal);
  }

  #start(jobs: readonly Job[], signal: AbortSignal): void {
    const { fail } = this.#options;
    const all = Promise.all(jobs.map((job) => this.#repeat(job, signal))).catch(fail);
    this.#running = Promise.all([this.#running, all]);
  }

  async #repeat(job: Job, signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#options;
    let retryMs = FIRST_RETRY_MS;
    while (!signal.aborted) {
      const alerts = new JobAlerts();
      const share = (job.runsOnEveryGateway && this.#share) || WHOLE_POOL;
      await alerts.isolate(job.failureCode, job.name, () => job.run(signal, alerts, share));
      if (signal.aborted) return;
      const changed = isDeepStrictEqual(alerts.all, this.#alerts.get(job)) ? [] : alerts.all;
      for (const { code, ...fields } of changed) log.warn(`${job.name} raised ${code}`, fields);
      this.#alerts.set(job, alerts.all);
      this.#report.update(this.#encodeReport());
      const isHealthy = alerts.all.length === 0;
      const intervalMs = typeof job.intervalMs === "number" ? job.intervalMs : job.intervalMs();
      await pause(clock, isHealthy ? intervalMs : Math.min(retryMs, intervalMs), signal);
      retryMs = isHealthy ? FIRST_RETRY_MS : 2 * retryMs;
    }
  }
}
