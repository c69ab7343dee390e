import type { Clock } from "../../../cluster/base/clock.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { JobRunner, type JobRunnerOptions } from "../../../cluster/jobs/job-runner.ts";

/** By default, the runner never learns of a lost PG. */
export function createJobRunner(clock: Clock, options: Partial<JobRunnerOptions> = {}): JobRunner {
  const metadata = { mayHaveReverted: () => false, nextMap: () => new Promise<void>(() => {}) };
  return new JobRunner({ clock, log: SILENT_LOG, label: "daemon.a", metadata, ...options });
}
