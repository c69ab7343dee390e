/**
 * Paces the map changes that PGs request while they peer and recover (compare Ceph's
 * paxos_propose_interval).
 *
 * Every OSD reads and processes every epoch, and a recovery makes several requests per PG. The
 * requests are therefore queued and applied in batches, at an interval that grows with the number of
 * OSDs. To the sender, time in the queue is indistinguishable from network delay.
 */
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { RoutineBatch } from "../membership/osd-requests.ts";
import type { ControllerState, LeaderState } from "./controller-state.ts";
import { attachToLatestEpoch, hasCapacity, propose } from "./pending-map.ts";
import { acknowledgment, pendingViewOf, sendRejection, sendResponse } from "./propose-edit.ts";

/** Maximum routine epochs per second, multiplied by the number of OSDs that receive them. */
const MAX_MAP_DELIVERIES_PER_SECOND = 20_000;

/** The minimum time between two batches: 0 below 20 OSDs, and 500 ms with 10,000. */
function routineIntervalMs({ osds }: OsdMap): number {
  return Math.floor((1_000 * osds.size) / MAX_MAP_DELIVERIES_PER_SECOND);
}

/** Adds the queued requests to the pending epoch as one edit, if the interval has passed. */
export function applyRoutineRequests(
  state: ControllerState,
  leader: LeaderState,
  nowMs: number,
): void {
  const { pipeline, routineRequests } = leader;
  if (routineRequests.length === 0 || nowMs < leader.nextRoutineBatchAtMs) return;
  if (!hasCapacity(pipeline)) return;
  const view = pendingViewOf(leader);
  const batch = new RoutineBatch(view);
  const accepted = routineRequests.splice(0).filter(({ message, callId }) => {
    const rejection = batch.add(message);
    if (rejection !== undefined) sendRejection(state, callId, rejection);
    return rejection === undefined;
  });
  const edit = batch.toEdit();
  if (edit.map !== view.pending) leader.nextRoutineBatchAtMs = nowMs + routineIntervalMs(edit.map);
  const [first] = accepted;
  const author = first !== undefined && accepted.length === 1 ? first.from : state.name;
  propose(pipeline, edit, { author }, nowMs);
  for (const { callId } of accepted) {
    const waiter = { callId, respond: acknowledgment };
    for (const { response } of attachToLatestEpoch(pipeline, waiter))
      sendResponse(state, callId, response);
  }
}
