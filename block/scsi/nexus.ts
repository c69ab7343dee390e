/** The interface between the SCSI commands and their transport. */
import type { RequestOptions } from "../volume/attachment.ts";
import type { VolumePath } from "../volume/paths.ts";
import type { Failure, Sense } from "./sense.ts";

/** An I_T nexus: one initiator's view of a volume through this server. */
export interface Nexus {
  readonly path: VolumePath;
  readonly portGroup: number;
  readonly isReadOnly: boolean;
  /** Unit attention conditions that have not been reported, oldest first. */
  readonly attentions: Set<Sense>;
  /** Set once the commands that were sent while the path was a standby have all been received. */
  isConfirmed: boolean;
}

/** The data for the initiator, or the reason why the command failed. */
export type Outcome = Uint8Array[] | Failure;

/** A valid command that needs the cluster. */
export interface Operation {
  /** The estimated memory, in bytes. */
  readonly cost: number;
  readonly isChange: boolean;
  /** The number of bytes that the CDB asks the initiator to send. */
  readonly payloadLength: number;
  /** Set only for READ and WRITE: the bytes that count towards the bandwidth limit. */
  readonly transferLength?: number;
  /** Refuses a buffer of another size, instead of reporting a residual. */
  readonly isLengthExact?: boolean;
  /** May be called again after a PgUnavailableError. The payload can be shorter than requested. */
  run(payload: Uint8Array, options: RequestOptions): Promise<Outcome>;
}

export type Plan = Outcome | Operation;

export function isOperation(plan: Plan): plan is Operation {
  return typeof plan !== "string" && !Array.isArray(plan);
}

export function truncate(data: Uint8Array, allocationLength: number): Outcome {
  return [data.subarray(0, allocationLength)];
}
