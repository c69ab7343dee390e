import { toWellFormed } from "../../cluster/base/bytes.ts";
import type { OperationFailure } from "../../cluster/message/osd-op.ts";

/** Maximum length of an error detail, which can contain client-supplied names. */
const MAX_DETAIL_LENGTH = 500;

/**
 * Fails a step (sub-operation), and with it the operation. It is an exception so that it can unwind
 * a class method; `plan` converts it to a result.
 */
export class StepFailure extends Error {
  override readonly name = "StepFailure";
  readonly code: OperationFailure;

  constructor(code: OperationFailure, detail: string) {
    super(toWellFormed(detail.slice(0, MAX_DETAIL_LENGTH)));
    this.code = code;
  }
}

export function fail(code: OperationFailure, detail: string): never {
  throw new StepFailure(code, detail);
}

/** Fails with INVALID if `size` exceeds `max`. `what` starts the message: "object too large". */
export function checkLimit(what: string, size: number, max: number, unit = "bytes"): void {
  if (size > max) fail("INVALID", `${what}: ${size} ${unit} (limit ${max})`);
}
