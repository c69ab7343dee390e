/** The production Clock. */
import { BEAT_MS, type Clock } from "../base/clock.ts";

/** Longest setTimeout delay. Node treats a longer one as 1 ms. */
const MAX_TIMER_DELAY_MS = 2 ** 31 - 1;
/** A beat precedes an aligned time by this much, so that rounding cannot make its timer miss that. */
const BEAT_LEAD_MS = 4;

/** Offset to the system's monotonic clock, so that processes on one host align their wakeups. */
const SYSTEM_OFFSET_MS = Number(process.hrtime.bigint() / 1_000n) / 1_000 - performance.now();
const BEAT_OFFSET_MS = (Math.round(SYSTEM_OFFSET_MS) + BEAT_LEAD_MS) % BEAT_MS;

export const realClock: Clock = {
  nowMs: () => performance.now() + BEAT_OFFSET_MS,
  wallMs: () => Date.now(),
  after(delayMs, callback, slackMs = 0) {
    const dueAtMs = alignDeadline(performance.now() + delayMs, slackMs);
    let timer: NodeJS.Timeout;
    // setTimeout can fire slightly early and has a maximum delay, so `check` re-arms it. Timers
    // with slack add 1 ms to avoid that second wakeup.
    const roundingMs = slackMs === 0 ? 0 : 1;
    const wait = (): void => {
      const remainingMs = dueAtMs - performance.now() + roundingMs;
      timer = setTimeout(check, Math.min(Math.max(0, Math.ceil(remainingMs)), MAX_TIMER_DELAY_MS));
    };
    const check = (): void => {
      if (performance.now() < dueAtMs) wait();
      else callback();
    };
    wait();
    return { cancel: () => clearTimeout(timer) };
  },
  soon(callback) {
    setImmediate(callback);
  },
};

/** Returns the most coarsely aligned time in [earliestAtMs, earliestAtMs + slackMs]. */
function alignDeadline(earliestAtMs: number, slackMs: number): number {
  if (slackMs === 0) return earliestAtMs;
  const systemMs = earliestAtMs + SYSTEM_OFFSET_MS;
  for (let alignmentMs = BEAT_MS; alignmentMs > 1; alignmentMs /= 2) {
    const extraMs = Math.ceil(systemMs / alignmentMs) * alignmentMs - systemMs;
    if (extraMs <= slackMs) return earliestAtMs + extraMs;
  }
  return earliestAtMs;
}
