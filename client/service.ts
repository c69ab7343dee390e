/** Definitions and error checks that volumes and file systems share. */
import { assert } from "../cluster/base/assert.ts";
import { ClusterError } from "../cluster/base/error.ts";
import { OperationError, type OperationErrorCode } from "../cluster/base/operation-error.ts";
import type { OmapEntry, OperationFailure } from "../cluster/message/osd-op.ts";
import type { OperationResult } from "./pg-queue.ts";

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/;

export interface Service {
  /** What a catalog record describes, as in "volume". */
  readonly noun: string;
  /** The `application` setting of the service's pools. */
  readonly application: string;
  /** The pool that holds the catalog. */
  readonly poolName: string;
  /** Set if the service can use erasure-coded pools. The one with this name is created on demand. */
  readonly erasurePoolName?: string;
}

export type Done = Extract<OperationResult, { readonly type: "done" }>;

export interface Entries {
  readonly entries: readonly OmapEntry[];
  readonly isComplete: boolean;
}

/** Returns functions that throw the service's errors. */
export function createChecks(
  createError = (code: OperationErrorCode, message: string): Error =>
    new OperationError(code, message),
) {
  /** Returns a successful result, or undefined for the `expected` failure. Throws for any other. */
  function checkResult(result: OperationResult): Done;
  function checkResult(result: OperationResult, expected: OperationFailure): Done | undefined;
  function checkResult(result: OperationResult, expected?: OperationFailure) {
    if (result.type === "done") return result;
    const { code, detail } = result.failure;
    if (code === expected) return undefined;
    if (code === "BLOCKED") throw new ClusterError("FENCED", detail);
    throw createError(code === "FULL" ? "FULL" : "IO", detail);
  }

  /** Returns the omap entries that an operation's last step read. Throws if the object is missing. */
  function omapEntriesOf(result: OperationResult): Entries {
    const last = checkResult(result).results.at(-1);
    assert(last?.type === "entries", "the last step must read omap entries");
    return last;
  }

  function checkName(kind: string, name: string): string {
    if (NAME.test(name)) return name;
    const rule =
      'use up to 128 letters, digits, ".", "_" and "-", and start with a letter or digit';
    throw createError(
      "INVALID",
      `invalid ${kind} name ${JSON.stringify(name.slice(0, 140))}: ${rule}`,
    );
  }

  return { checkResult, omapEntriesOf, checkName };
}
