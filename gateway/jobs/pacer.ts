/** Lets a job work half of the time, so that it slows down when the OSDs are busy. */
import type { Clock } from "../../cluster/base/clock.ts";

/** After working for this long, the job rests for as long as it has worked, up to MAX_REST_MS. */
const WORK_MS = 100;
const MAX_REST_MS = 5_000;

/** Concurrent callers of the returned function rest together. It throws once `signal` has aborted. */
export function createPacer(
  clock: Clock,
  rest: (durationMs: number) => Promise<void>,
  signal: AbortSignal,
): () => Promise<void> {
  let restedAtMs = clock.nowMs();
  let resting: Promise<void> | undefined;
  return async () => {
    const workedMs = clock.nowMs() - restedAtMs;
    if (workedMs >= WORK_MS) {
      resting ??= rest(Math.min(workedMs, MAX_REST_MS)).then(() => {
        restedAtMs = clock.nowMs();
        resting = undefined;
      });
      await resting;
    }
    if (signal.aborted) throw new Error("the job was stopped");
  };
}
