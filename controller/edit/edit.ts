/**
 * Edits: the only way to change the OSD map.
 *
 * An edit is a pure function of the pending map that returns a new map with the same epoch, or a
 * rejection. Every change can therefore be previewed and tested without a cluster.
 */
import type { OsdMap } from "../../cluster/map/osd-map.ts";

export interface Edit {
  readonly type: "edit";
  /** The pending map itself if nothing had to change. */
  readonly map: OsdMap;
  /** For the map history and the cluster log: "osd.3 marked out". */
  readonly description: string;
  /** Frequent bookkeeping such as up_thru: recorded in the history but not in the cluster log. */
  readonly isRoutine?: true;
}

/** The error codes of the controller. A rejected request changes nothing. */
const REJECTION_CODES = {
  NOT_FOUND: "the named item does not exist",
  EXISTS: "the name or ID is already taken",
  INVALID: "an argument is invalid",
  IN_USE: "the item is still in use",
  UNSAFE: "data would be lost or become unavailable",
  UNCONFIRMED: "the command is irreversible and needs confirmation",
  FORBIDDEN: "a flag or setting forbids the command",
  MISMATCH: "the sender does not match the OSD map",
  LATER: "the request cannot be handled yet; retry it",
} as const;
export type RejectionCode = keyof typeof REJECTION_CODES;

export interface Rejection {
  readonly type: "rejected";
  readonly code: RejectionCode;
  /** Says what failed and what to do. */
  readonly message: string;
}

export type EditResult = Edit | Rejection;

export function edit(map: OsdMap, description: string): Edit {
  return { type: "edit", map, description };
}

export function routineEdit(map: OsdMap, description: string): Edit {
  return { ...edit(map, description), isRoutine: true };
}

export function rejected(code: RejectionCode, message: string): Rejection {
  return { type: "rejected", code, message };
}
