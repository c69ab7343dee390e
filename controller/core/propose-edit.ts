/** Applies an edit to the pending map and arranges the response to its request. */
import type { Epoch } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { type Edit, type EditResult, type Rejection, rejected } from "../edit/edit.ts";
import type { PendingView } from "../edit/osd-edits.ts";
import type { ControllerState, LeaderState } from "./controller-state.ts";
import { baseMapOf, hasCapacity, pendingMapOf, propose } from "./pending-map.ts";

export interface Requester {
  /** Recorded in the map history. */
  readonly author: string;
  readonly requestId?: string;
  readonly callId?: number;
}

export function pendingViewOf({ pipeline }: LeaderState): PendingView {
  return { base: baseMapOf(pipeline), pending: pendingMapOf(pipeline) };
}

/**
 * Applies `makeEdit` to the pending map. A rejection is sent immediately; a success response waits
 * until the epoch is published.
 */
export function proposeEdit<Result extends EditResult>(
  state: ControllerState,
  leader: LeaderState,
  makeEdit: (pending: OsdMap) => Result,
  { author, requestId, callId }: Requester,
  nowMs: number,
  respond: (epoch: Epoch, result: Result & Edit) => ControllerMessage = acknowledgment,
): void {
  const { pipeline } = leader;
  const result: EditResult = hasCapacity(pipeline)
    ? makeEdit(pendingMapOf(pipeline))
    : rejected("LATER", "too many changes are pending; try again");
  if (result.type === "rejected") {
    if (callId !== undefined) sendRejection(state, callId, result);
    return;
  }
  const respondAt = (epoch: Epoch) => respond(epoch, result as Result & Edit);
  const proposal = {
    author,
    ...(requestId !== undefined && { requestId }),
    ...(callId !== undefined && { waiter: { callId, respond: respondAt } }),
  };
  for (const completion of propose(pipeline, result, proposal, nowMs)) {
    sendResponse(state, completion.callId, completion.response);
  }
}

export function sendResponse(
  state: ControllerState,
  callId: number,
  message: ControllerMessage,
): void {
  state.out.push({ type: "respond", callId, message });
}

export function sendRejection(
  state: ControllerState,
  callId: number,
  { code, message }: Rejection,
): void {
  sendResponse(state, callId, { type: "rejected", code, message });
}

export function acknowledgment(epoch: Epoch): ControllerMessage {
  return { type: "ack", epoch };
}
