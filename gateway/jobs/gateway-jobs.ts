/**
 * Divides the background jobs among the gateways.
 *
 * Gateways register with the monitors and are ordered by name. A job runs either on the first gateway,
 * or on every gateway with a share of the index pool's PGs. Both only avoid duplicate work: every job
 * is safe to run on several gateways at once (invariant G6). Jobs therefore continue while the monitors
 * are down, as client writes do.
 */

import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { createAlertPublisher } from "../../cluster/coordination/alert-publisher.ts";
import { IdleFlagWatch } from "../../cluster/coordination/idle-flag.ts";
import { JANITOR_PATH, JOB_REPORTS_PATH } from "../../cluster/coordination/paths.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import {
  type Job,
  JobRunner,
  type JobRunnerOptions,
  type ScheduledJob,
  toMs,
} from "../../cluster/jobs/job-runner.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { MemberList, Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { type Share, WHOLE_POOL } from "../store/marks.ts";

export interface GatewayJob extends Omit<Job, "run"> {
  /** By default, a job runs only on the first gateway, with the whole pool as its share. */
  readonly runsOnEveryGateway?: boolean;
  /** Replaces the interval while the cluster is idle. The end of that period wakes the job. */
  readonly idleIntervalMs?: number;
  run(signal: AbortSignal, alerts: JobAlerts, share: Share): Promise<unknown>;
}

interface GatewayJobsOptions extends Pick<JobRunnerOptions, "log" | "label" | "metadata"> {
  readonly client: ZooKeeperClient;
  /** The unique name of this gateway. */
  readonly name: string;
  readonly fail: (error: unknown) => void;
}

export function startGatewayJobs(options: GatewayJobsOptions, jobs: readonly GatewayJob[]) {
  const { client, name, fail } = options;
  const publish = createAlertPublisher(options, name, JOB_REPORTS_PATH);
  const runner = new JobRunner({ ...options, clock: client.clock, publish, onBug: fail });
  const started = new Map<GatewayJob, ScheduledJob>();
  const idleFlag = new IdleFlagWatch(options, () => {
    for (const [job, scheduled] of started) if (job.idleIntervalMs !== undefined) scheduled.wake();
  });
  let share = WHOLE_POOL;
  const onChange = (gateways: ReadonlyMap<string, unknown>): void => {
    // A gateway that has lost its session keeps its last share.
    if (!gateways.has(name)) return;
    share = { index: [...gateways.keys()].toSorted().indexOf(name), count: gateways.size };
    for (const job of jobs) {
      if (share.index > 0 && !job.runsOnEveryGateway) {
        void started.get(job)?.stop();
        started.delete(job);
      } else if (!started.has(job)) {
        const run: Job["run"] = (signal, alerts) =>
          job.run(signal, alerts, job.runsOnEveryGateway ? share : WHOLE_POOL);
        // The gateways' own health codes describe the last pass, so they have no grace period.
        const defaults = job.failureCode && { graceMs: 0, isLongRunning: true };
        const intervalMs = () => chooseIntervalMs(job, idleFlag.isIdle);
        started.set(job, runner.start({ ...defaults, ...job, intervalMs, run }));
      }
    }
  };
  const directory = { client, path: JANITOR_PATH, onFailure: fail };
  const membership = new Registration({ ...directory, name, data: EMPTY_BYTES });
  const members = new MemberList({ ...directory, onChange });
  return {
    async stop(): Promise<void> {
      runner.stop();
      idleFlag.stop();
      await Promise.all([membership.stop(), members.stop()]);
    },
  };
}

function chooseIntervalMs({ intervalMs, idleIntervalMs }: GatewayJob, isIdle: boolean): number {
  return isIdle && idleIntervalMs !== undefined ? idleIntervalMs : toMs(intervalMs);
}
