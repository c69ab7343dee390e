/** Estimates an operation's size from its steps (sub-operations), and rejects an oversized one. */
import { toWellFormed, utf8Size } from "../cluster/base/bytes.ts";
import {
  type Failure,
  MAX_ATTRIBUTES,
  MAX_OBJECT_NAME_SIZE,
  MAX_OMAP_ENTRIES,
  MAX_OPERATION_BYTES,
  MAX_OPERATION_STEPS,
  type ObjectStep,
} from "../cluster/message/osd-op.ts";
import { MESSAGE_LIMITS, MESSAGE_OVERHEAD } from "../cluster/net/transport.ts";

/** Upper bounds on the encoding overhead of a step and of each item in it. */
const STEP_OVERHEAD = 64;
const ENTRY_OVERHEAD = 8;
/** Maximum encoded size of the steps. Leaves room for the object name and the other fields. */
const MAX_STEPS_SIZE = MESSAGE_LIMITS.maxControlSize - MAX_OBJECT_NAME_SIZE - MESSAGE_OVERHEAD;

export interface OperationSize {
  readonly stepsSize: number;
  readonly payloadSize: number;
}

export function measureOperation(
  steps: readonly ObjectStep[],
  payload: Uint8Array | readonly Uint8Array[] | undefined,
): OperationSize {
  let stepsSize = 0;
  for (const step of steps) stepsSize += STEP_OVERHEAD + stepSize(step);
  let payloadSize = 0;
  if (payload instanceof Uint8Array) payloadSize = payload.byteLength;
  else if (payload !== undefined) for (const chunk of payload) payloadSize += chunk.byteLength;
  return { stepsSize, payloadSize };
}

/** Returns the failure to report, or undefined if the operation can be sent. */
export function validateOperation(
  object: string,
  steps: readonly ObjectStep[],
  { stepsSize, payloadSize }: OperationSize,
): Failure | undefined {
  const problem =
    checkLimit("object name too long", nameSize(object), MAX_OBJECT_NAME_SIZE, "bytes") ??
    checkWellFormed("object name", [object]) ??
    checkLimit("operation too long", steps.length, MAX_OPERATION_STEPS, "steps") ??
    checkLimit("write too large", payloadSize, MAX_OPERATION_BYTES, "bytes") ??
    checkLimit("steps too large", stepsSize, MAX_STEPS_SIZE, "bytes");
  if (problem !== undefined) return { code: "INVALID", step: 0, detail: problem };
  for (const [step, each] of steps.entries()) {
    const detail = validateStep(each);
    if (detail !== undefined) return { code: "INVALID", step, detail };
  }
  return undefined;
}

/** Checks a step's limits. The codec treats an out-of-range value as a bug and would crash. */
function validateStep(step: ObjectStep): string | undefined {
  switch (step.type) {
    case "getOmapValues":
    case "removeOmapKeys":
      return checkLimit("step too large", step.keys.length, MAX_OMAP_ENTRIES, "omap entries");
    case "setOmapValues":
      return checkLimit("step too large", step.entries.length, MAX_OMAP_ENTRIES, "omap entries");
    case "setAttributes":
      return (
        checkLimit("step too large", step.attributes.size, MAX_ATTRIBUTES, "xattrs") ??
        checkWellFormed("xattr name", step.attributes.keys())
      );
    case "removeAttributes":
      return (
        checkLimit("step too large", step.names.length, MAX_ATTRIBUTES, "xattrs") ??
        checkWellFormed("xattr name", step.names)
      );
    case "compareAttribute":
      return checkWellFormed("xattr name", [step.name]);
    case "call":
    case "tryCall":
      return checkWellFormed("class or method name", [step.class, step.method]);
    default:
      return undefined;
  }
}

function checkWellFormed(what: string, texts: Iterable<string>): string | undefined {
  for (const text of texts)
    if (toWellFormed(text) !== text) return `${what} contains an unpaired surrogate`;
  return undefined;
}

/** A UTF-16 code unit takes at most three bytes, so short names need not be measured. */
function nameSize(name: string): number {
  return name.length * 3 <= MAX_OBJECT_NAME_SIZE ? name.length : utf8Size(name);
}

function checkLimit(what: string, amount: number, max: number, unit: string): string | undefined {
  return amount > max ? `${what}: ${amount} ${unit} (limit ${max})` : undefined;
}

function stepSize(step: ObjectStep): number {
  switch (step.type) {
    case "compareAttribute":
      return textSize(step.name) + (step.value?.byteLength ?? 0);
    case "compareOmapValue":
      return step.key.byteLength + (step.value?.byteLength ?? 0);
    case "getOmapValues":
    case "removeOmapKeys":
      return keysSize(step.keys);
    case "getRange":
    case "removeRange":
      return step.from.byteLength + (step.until?.byteLength ?? 0);
    case "setAttributes": {
      let size = 0;
      for (const [name, value] of step.attributes)
        size += ENTRY_OVERHEAD + textSize(name) + value.byteLength;
      return size;
    }
    case "removeAttributes":
      return step.names.reduce((size, name) => size + ENTRY_OVERHEAD + textSize(name), 0);
    case "setOmapValues": {
      let size = 0;
      for (const { key, value } of step.entries)
        size += ENTRY_OVERHEAD + key.byteLength + value.byteLength;
      return size;
    }
    case "call":
    case "tryCall":
      return textSize(step.class) + textSize(step.method) + step.input.byteLength;
    default:
      return 0;
  }
}

function keysSize(keys: readonly Uint8Array[]): number {
  return keys.reduce((size, key) => size + ENTRY_OVERHEAD + key.byteLength, 0);
}

/** An upper bound on the size in UTF-8. */
function textSize(text: string): number {
  return text.length * 3;
}
