/** A job that converts stored records that an earlier build wrote to the current format. */
import { DAY_MS } from "../base/units.ts";
import type { Job } from "./job-runner.ts";

const RETRY_MS = 5_000;

/** The job repeats daily, because a repair or a slow client can bring back the old format. */
export function createConversionJob(
  name: string,
  convert: (signal: AbortSignal) => Promise<void>,
): Job {
  let isConverted = false;
  return {
    name,
    // Rewriting a record that has reverted could hide that from a repair (invariant L15).
    deletesData: true,
    isLongRunning: true,
    intervalMs: () => (isConverted ? DAY_MS : RETRY_MS),
    async run(signal) {
      await convert(signal);
      isConverted = !signal.aborted;
    },
  };
}
