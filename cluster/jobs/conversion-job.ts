/** A job that converts stored records to the format of a feature, once that is enabled. */
import { DAY_MS } from "../base/units.ts";
import type { Job } from "./job-runner.ts";

const POLL_MS = 5_000;

/** The job repeats daily, because a repair or a slow client can bring back the old format. */
export function createConversionJob(
  name: string,
  feature: { readonly isEnabled: boolean },
  convert: (signal: AbortSignal) => Promise<void>,
): Job {
  let isConverted = false;
  return {
    name,
    // Rewriting a record that has reverted could hide that from a repair (invariant C15).
    deletesData: true,
    isLongRunning: true,
    intervalMs: () => (isConverted ? DAY_MS : POLL_MS),
    async run(signal) {
      if (!feature.isEnabled) return;
      await convert(signal);
      isConverted = !signal.aborted;
    },
  };
}
