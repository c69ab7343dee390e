import type { Clock } from "../../cluster/base/clock.ts";
import type { Scheduler } from "../sim/engine/scheduler.ts";

/** A clock on the scheduler's virtual time, for component tests without a simulated process. */
export function virtualClock(scheduler: Scheduler): Clock {
  return {
    nowMs: () => scheduler.nowMs,
    wallMs: () => scheduler.nowMs,
    after: (delayMs, callback) => scheduler.after(delayMs, callback),
    soon: (callback) => {
      scheduler.after(0, callback);
    },
  };
}
