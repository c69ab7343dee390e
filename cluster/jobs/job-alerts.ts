/** Problems found by one run of a background job. Each code becomes a check in `kelp health`. */
import { AssertionError } from "../base/assert.ts";
import { toWellFormed } from "../base/bytes.ts";
import type { JobAlert, JobHealthCode } from "../message/job-report.ts";
import { MAX_HEALTH_DETAILS } from "../message/query.ts";

/** Longer lines are truncated, so that a health report fits in one message. */
export const MAX_JOB_DETAIL_LENGTH = 512;

export class JobAlerts {
  readonly #byCode = new Map<JobHealthCode, JobAlert>();

  get all(): readonly JobAlert[] {
    return [...this.#byCode.values()];
  }

  raise(code: JobHealthCode, detail: string): void {
    const { count = 0, details = [] } = this.#byCode.get(code) ?? {};
    const line = toWellFormed(detail.slice(0, MAX_JOB_DETAIL_LENGTH));
    const lines = [...details, line].slice(0, MAX_HEALTH_DETAILS);
    this.#byCode.set(code, { code, count: count + 1, details: lines });
  }

  /** Runs the work for one shard or bucket. An error raises `code` instead of ending the job. */
  async isolate(code: JobHealthCode, subject: string, work: () => Promise<unknown>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      const { message } = error;
      this.raise(code, message.startsWith(`${subject}:`) ? message : `${subject}: ${message}`);
    }
  }
}
