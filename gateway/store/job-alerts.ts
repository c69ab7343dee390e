/** Problems found by one run of a background job. Each code becomes a check in `kelp health`. */
import { AssertionError } from "../../cluster/base/assert.ts";
import type { JobAlert, JobHealthCode } from "../../cluster/message/job-report.ts";
import { MAX_HEALTH_DETAILS } from "../../cluster/message/query.ts";

const MAX_DETAIL_LENGTH = 300;

export class JobAlerts {
  readonly #byCode = new Map<JobHealthCode, JobAlert>();

  get all(): readonly JobAlert[] {
    return [...this.#byCode.values()];
  }

  raise(code: JobHealthCode, detail: string): void {
    const { count = 0, details = [] } = this.#byCode.get(code) ?? {};
    // Truncated by code point: the codec rejects half of a surrogate pair.
    const line = [...detail].slice(0, MAX_DETAIL_LENGTH).join("");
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
