/** Waiting for a state of the cluster, with progress on standard error. */
import { setTimeout as delay } from "node:timers/promises";
import { isExpected } from "../../../agent/supervisor/daemon-agent.ts";
import { formatDuration } from "../../../cluster/base/format.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { wrapHanging } from "../../output/text.ts";

const POLL_INTERVAL_MS = 250;
const PROGRESS_INTERVAL_MS = 10_000;
const COLUMNS = 80;

export interface WaitOptions {
  readonly timeoutMs: number;
  /** Advice for the timeout error. */
  readonly hint: string;
}

/** Polls until `whyNot` returns undefined. An operational error counts as a reason to wait. */
export async function waitUntil(
  whyNot: () => Promise<string | undefined>,
  { timeoutMs, hint }: WaitOptions,
): Promise<void> {
  const startMs = performance.now();
  let progressDueMs = PROGRESS_INTERVAL_MS;
  for (;;) {
    const reason = await whyNot().catch((error: unknown) => {
      if (!isExpected(error)) throw error;
      return error.message.split("\n")[0];
    });
    if (reason === undefined) return;
    const elapsedMs = performance.now() - startMs;
    if (elapsedMs >= timeoutMs) {
      const problem = `timed out after ${formatDuration(timeoutMs)}: ${reason}`;
      throw errorWithHint("TIMEOUT", problem, hint);
    }
    if (elapsedMs >= progressDueMs) {
      progressDueMs = elapsedMs + PROGRESS_INTERVAL_MS;
      const line = `  waiting (${formatDuration(elapsedMs)}): ${reason}`;
      process.stderr.write(`${wrapHanging(line, COLUMNS)}\n`);
    }
    await delay(POLL_INTERVAL_MS);
  }
}
