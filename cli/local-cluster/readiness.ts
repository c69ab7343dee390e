/** Whether a cluster is whole: all its OSDs are up, and every PG is active and clean. */
import { formatPgState, isInState } from "../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";

/** What is missing; undefined if nothing is. An OSD that is down on purpose leaves PGs undersized, which may then be so. */
export function whyNotReady(
  { osds, pgCount, pgStates }: Pick<ClusterStatus, "osds" | "pgCount" | "pgStates">,
  wanted: { readonly osds: number; readonly isWhole: boolean },
): string | undefined {
  if (osds.up < wanted.osds) return `${osds.up} of ${wanted.osds} OSDs are up`;
  if (pgCount === 0) return "there are no PGs yet";
  const isReady = (state: number): boolean =>
    isInState(state, "active") && (!wanted.isWhole || isInState(state, "clean"));
  const others = pgStates.filter(({ state, count }) => count > 0 && !isReady(state));
  if (others.length === 0) return undefined;
  return others.map(({ state, count }) => `${count} PGs are ${formatPgState(state)}`).join(", ");
}
