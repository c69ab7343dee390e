/** What an operation weighs: for bounds, and to refuse what no message can carry before anything is sent. */
import { utf8Size, wellFormed } from "../base/bytes.ts";
import {
  ATTRIBUTES_MAX,
  type Failure,
  OBJECT_NAME_SIZE_MAX,
  type ObjectStep,
  OMAP_ROWS_MAX,
  OPERATION_BYTES_MAX,
  STEPS_MAX,
} from "../message/osd-op.ts";
import { MESSAGE_LIMITS, MESSAGE_OVERHEAD } from "../net/outgoing.ts";

/** More than any step has of numbers and sizes, and a row of one. */
const STEP_OVERHEAD = 64;
const ROW_OVERHEAD = 8;
/** For what else is in the message: the object's name, the PG. */
const STEPS_SIZE_MAX = MESSAGE_LIMITS.controlSizeMax - OBJECT_NAME_SIZE_MAX - MESSAGE_OVERHEAD;

export interface OperationSize {
  readonly stepsSize: number;
  readonly payloadSize: number;
}

export function sizeOf(
  steps: readonly ObjectStep[],
  payload: Uint8Array | readonly Uint8Array[] | undefined,
): OperationSize {
  let stepsSize = 0;
  for (const step of steps) stepsSize += STEP_OVERHEAD + stepSize(step);
  let payloadSize = 0;
  if (payload instanceof Uint8Array) payloadSize = payload.byteLength;
  else if (payload !== undefined) for (const piece of payload) payloadSize += piece.byteLength;
  return { stepsSize, payloadSize };
}

/** Undefined if it can be sent. */
export function excessOf(
  object: string,
  steps: readonly ObjectStep[],
  { stepsSize, payloadSize }: OperationSize,
): Failure | undefined {
  const problem =
    excess("the object's name has", nameSize(object), OBJECT_NAME_SIZE_MAX, "bytes") ??
    noText("the object's name", [object]) ??
    excess("the operation has", steps.length, STEPS_MAX, "steps") ??
    excess("the operation writes", payloadSize, OPERATION_BYTES_MAX, "bytes") ??
    excess("the steps of the operation take", stepsSize, STEPS_SIZE_MAX, "bytes");
  if (problem !== undefined) return { code: "INVALID", step: 0, detail: problem };
  for (const [step, each] of steps.entries()) {
    const detail = stepProblem(each);
    if (detail !== undefined) return { code: "INVALID", step, detail };
  }
  return undefined;
}

/** To encode what does not fit its declaration is taken for a bug, which ends the process. */
function stepProblem(step: ObjectStep): string | undefined {
  switch (step.type) {
    case "getRows":
    case "removeRows":
      return excess("the step names", step.keys.length, OMAP_ROWS_MAX, "rows");
    case "setRows":
      return excess("the step sets", step.rows.length, OMAP_ROWS_MAX, "rows");
    case "setAttributes":
      return (
        excess("the step sets", step.attributes.size, ATTRIBUTES_MAX, "attributes") ??
        noText("an attribute's name", step.attributes.keys())
      );
    case "removeAttributes":
      return (
        excess("the step names", step.names.length, ATTRIBUTES_MAX, "attributes") ??
        noText("an attribute's name", step.names)
      );
    case "compareAttribute":
      return noText("an attribute's name", [step.name]);
    case "call":
      return noText("the name of a class or method", [step.class, step.method]);
    default:
      return undefined;
  }
}

function noText(what: string, texts: Iterable<string>): string | undefined {
  for (const text of texts) if (wellFormed(text) !== text) return `${what} has half a character`;
  return undefined;
}

/** A character takes three bytes at most, so short names need not be measured. */
function nameSize(name: string): number {
  return name.length * 3 <= OBJECT_NAME_SIZE_MAX ? name.length : utf8Size(name);
}

function excess(what: string, amount: number, max: number, unit: string): string | undefined {
  return amount > max ? `${what} ${amount} ${unit}; at most ${max} are allowed` : undefined;
}

function stepSize(step: ObjectStep): number {
  switch (step.type) {
    case "compareAttribute":
      return textSize(step.name) + (step.value?.byteLength ?? 0);
    case "compareRow":
      return step.key.byteLength + (step.value?.byteLength ?? 0);
    case "getRows":
    case "removeRows":
      return keysSize(step.keys);
    case "getRange":
    case "removeRange":
      return step.from.byteLength + (step.until?.byteLength ?? 0);
    case "setAttributes": {
      let size = 0;
      for (const [name, value] of step.attributes)
        size += ROW_OVERHEAD + textSize(name) + value.byteLength;
      return size;
    }
    case "removeAttributes":
      return step.names.reduce((size, name) => size + ROW_OVERHEAD + textSize(name), 0);
    case "setRows": {
      let size = 0;
      for (const { key, value } of step.rows)
        size += ROW_OVERHEAD + key.byteLength + value.byteLength;
      return size;
    }
    case "call":
      return textSize(step.class) + textSize(step.method) + step.input.byteLength;
    default:
      return 0;
  }
}

function keysSize(keys: readonly Uint8Array[]): number {
  return keys.reduce((size, key) => size + ROW_OVERHEAD + key.byteLength, 0);
}

/** At most. */
function textSize(text: string): number {
  return text.length * 3;
}
