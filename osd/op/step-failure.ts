import type { OperationFailure } from "../../cluster/message/osd-op.ts";

/**
 * Ends a step, and with it the operation. It is thrown because a method of a class has to end too, however deep it is in its
 * own code; `plan` makes a value of it.
 */
export class StepFailure extends Error {
  override readonly name = "StepFailure";
  readonly code: OperationFailure;

  constructor(code: OperationFailure, detail: string) {
    super(detail);
    this.code = code;
  }
}

export function fail(code: OperationFailure, detail: string): never {
  throw new StepFailure(code, detail);
}

/** `what` is a sentence without its end: "the object would have". */
export function limit(what: string, size: number, max: number, unit = "bytes"): void {
  if (size > max) fail("INVALID", `${what} ${size} ${unit}; ${max} are allowed`);
}
