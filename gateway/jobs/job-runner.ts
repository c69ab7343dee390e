/**
 * Runs periodic background jobs and reports their alerts to the monitors.
 *
 * A job either runs on one elected gateway, or on every gateway with a share of the index pool's
 * PGs. Both only avoid duplicate work: every job is safe to run on several gateways at once
 * (invariant G6).
 */

import { decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import { JANITOR_PATH, JOB_REPORTS_PATH } from "../../cluster/coordination/paths.ts";
import { type JobAlert, type JobHealthCode, jobReport } from "../../cluster/message/job-report.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { LeaderElection } from "../../cluster/zookeeper/recipe/leader-election.ts";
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
  /** By default, a job runs only on the elected gateway, whose share is the whole pool. */
  readonly runsOnEveryGateway?: boolean;
  /** The health code to raise if `run` throws. */
  readonly failureCode: JobHealthCode;
  /** An alert stays in `kelp health` until a run ends without raising it. */
  run(signal: AbortSignal, alerts: JobAlerts, share: Share): Promise<void>;
}

/** Runs a job on one gateway. Unlike an elected gateway, it continues while the monitors are down. */
export function runOnFirstGateway(job: Job): Job {
  return {
    ...job,
    runsOnEveryGateway: true,
    async run(signal, alerts, { index }) {
      if (index === 0) await job.run(signal, alerts, WHOLE_POOL);
    },
  };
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
  readonly #election: LeaderElection;
  readonly #report: Registration;
  readonly #candidates: MemberList;
  #share: Share | undefined;
  /** Alerts from each job's last run. Losing leadership clears those of leader-only jobs. */
  readonly #alerts = new Map<Job, readonly JobAlert[]>();
  readonly #lifetime = new AbortController();
  #leadership: AbortController | undefined;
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
    this.#election = new LeaderElection({
      client: options.zookeeper,
      path: JANITOR_PATH,
      id: options.name,
      address: utf8(options.name),
      onRole: (role, error) => {
        if (error !== undefined) options.fail(error);
        if (role === "leading") this.#startLeaderJobs();
        else this.#stopLeaderJobs();
      },
    });
    this.#candidates = new MemberList({
      client: options.zookeeper,
      path: JANITOR_PATH,
      onChange: (members) => this.#divideWork(Array.from(members.values(), decodeUtf8Lossy)),
      onFailure: options.fail,
    });
  }

  /** A gateway that has lost its session keeps its last share. */
  #divideWork(gateways: readonly string[]): void {
    const { name, jobs } = this.#options;
    const index = gateways.toSorted().indexOf(name);
    if (index < 0) return;
    const isFirst = this.#share === undefined;
    this.#share = { index, count: gateways.length };
    const local = jobs.filter((job) => job.runsOnEveryGateway);
    if (isFirst) this.#start(local, this.#lifetime.signal);
  }

  /** Waits only briefly: a job can block on unavailable OSDs, and overlapping runs are safe. */
  async stop(): Promise<void> {
    this.#lifetime.abort();
    this.#leadership?.abort();
    await new Promise<void>((resolve, reject) => {
      const timer = this.#options.clock.after(STOP_TIMEOUT_MS, resolve);
      this.#running.finally(() => timer.cancel()).then(() => resolve(), reject);
    });
    await Promise.all([this.#election.stop(), this.#report.stop(), this.#candidates.stop()]);
  }

  #stopLeaderJobs(): void {
    this.#leadership?.abort();
    for (const job of this.#alerts.keys()) if (!job.runsOnEveryGateway) this.#alerts.delete(job);
    this.#report.update(this.#encodeReport());
  }

  #encodeReport(): Uint8Array {
    return encode(jobReport, { alerts: [...this.#alerts.values()].flat() });
  }

  #startLeaderJobs(): void {
    const leadership = new AbortController();
    this.#leadership = leadership;
    const elected = this.#options.jobs.filter((job) => !job.runsOnEveryGateway);
    this.#start(elected, leadership.signal);
  }

  #start(jobs: readonly Job[], signal: AbortSignal): void {
    const { fail } = this.#options;
    const all = Promise.all(jobs.map((job) => this.#repeat(job, signal))).catch(fail);
    this.#running = Promise.all([this.#running, all]);
  }

  async #repeat(job: Job, signal: AbortSignal): Promise<void> {
    const { log } = this.#options;
    let retryMs = FIRST_RETRY_MS;
    while (!signal.aborted) {
      const alerts = new JobAlerts();
      const share = (job.runsOnEveryGateway && this.#share) || WHOLE_POOL;
      await alerts.isolate(job.failureCode, job.name, () => job.run(signal, alerts, share));
      if (signal.aborted) return;
      for (const { code, ...fields } of alerts.all) log.warn(`${job.name} raised ${code}`, fields);
      this.#alerts.set(job, alerts.all);
      this.#report.update(this.#encodeReport());
      const isHealthy = alerts.all.length === 0;
      const intervalMs = typeof job.intervalMs === "number" ? job.intervalMs : job.intervalMs();
      await this.#pause(isHealthy ? intervalMs : Math.min(retryMs, intervalMs), signal);
      retryMs = isHealthy ? FIRST_RETRY_MS : 2 * retryMs;
    }
  }

  #pause(durationMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        signal.removeEventListener("abort", end);
        resolve();
      };
      const timer = this.#options.clock.after(durationMs, end);
      signal.addEventListener("abort", end);
    });
  }
}
