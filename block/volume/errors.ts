import type { ObjectAddress } from "../../client/cluster-client.ts";

export type VolumeErrorCode =
  | "INVALID"
  | "NOT_FOUND"
  | "EXISTS"
  /** The volume is attached, locked or incomplete, or the snapshot has clones. */
  | "BUSY"
  | "READ_ONLY"
  | "FULL"
  /** Stored data is missing or unreadable. */
  | "IO"
  /** The attachment has ended. The request may or may not have taken effect. */
  | "DETACHED";

/** An expected failure. The message is written for the user. */
export class VolumeError extends Error {
  override readonly name = "VolumeError";
  readonly code: VolumeErrorCode;

  constructor(code: VolumeErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

export function isVolumeError(error: unknown, code?: VolumeErrorCode): error is VolumeError {
  return error instanceof VolumeError && (code === undefined || error.code === code);
}

/** A data object or a page of the object map is lost (invariant B8). */
export class MissingObjectError extends VolumeError {
  readonly problem: string;

  constructor({ pool, object }: ObjectAddress) {
    const problem = `object ${object} is missing from pool ${pool}`;
    super("IO", `${problem}; run kelp check`);
    this.problem = problem;
  }
}

/** The error for work that could destroy data if the catalog or a page is outdated (invariant C15). */
export function revertedError({ pool, object }: ObjectAddress): VolumeError {
  const problem = `object ${object} in pool ${pool} may be outdated, because its PG was declared lost`;
  return new VolumeError("IO", `${problem}; run kelp check`);
}
