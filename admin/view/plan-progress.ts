/** Describes the progress of the applied plan for the CLI and the dashboard. */
import type { PlanProgress } from "../../cluster/coordination/plan-progress.ts";

/** A plan that is shown has not finished, whatever the estimate says. */
const MAX_PERCENT = 99;

export function describePlanProgress({ layout, isPaused, fraction, note }: PlanProgress): string {
  const percent = Math.min(Math.floor(100 * fraction), MAX_PERCENT);
  if (isPaused) return `Conversion to ${layout} paused at ${percent}%`;
  return `Converting to ${layout}: ${percent}%${note ? `, ${note}` : ""}`;
}
