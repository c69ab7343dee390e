/** Checks that keep one wrong clock from deleting a version early (invariant G20). */
import { MAX_CLOCK_SKEW_MS } from "../../../cluster/base/clock.ts";
import type { MethodContext } from "../object-class.ts";
import { failWith } from "./shard.ts";

/** Returns a time that has certainly passed, for decisions that cannot be undone. */
export function confirmedTimeMs({ time }: MethodContext): number {
  return time.isConfirmed ? time.earliestMs : 0;
}

/** Rejects a mutation that depends on the gateway's clock, unless the cluster confirms that clock. */
export function checkGatewayClock(context: MethodContext, gatewayTimeMs: number): void {
  const { wallMs, earliestMs, isConfirmed } = context.time;
  if (!isConfirmed) failWith(context, "CLOCK_SKEW", "no OSD on a second host has responded yet");
  const aheadMs = gatewayTimeMs - earliestMs;
  const skewMs = Math.max(aheadMs, wallMs - gatewayTimeMs);
  if (skewMs <= MAX_CLOCK_SKEW_MS) return;
  const offset = `${Math.round(skewMs / 1_000)} s ${skewMs === aheadMs ? "ahead" : "behind"}`;
  failWith(context, "CLOCK_SKEW", `the gateway is ${offset}`);
}
