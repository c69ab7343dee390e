/**
 * What the primary of a PG makes of an operation: the answer, and the change that all members of the PG then apply. Nothing is
 * applied here, so an operation that fails at its last step has done nothing.
 *
 * Steps run in order, and the first that fails fails them all. An operation that could change something is a change even if in
 * the end nothing is different: it gets a version and an entry in the log, or it would be carried out again when its client
 * repeats it.
 *
 * Nobody may change the object before its plan is there: operations of one object are planned one after the other.
 */

import { utf8Size, wellFormed } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import {
  type Failure,
  OBJECT_NAME_SIZE_MAX,
  type ObjectStep,
  OPERATION_BYTES_MAX,
  STEPS_MAX,
  type StepResult,
} from "../../cluster/message/osd-op.ts";
import { MESSAGE_LIMITS } from "../../cluster/net/outgoing.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import type { ClassRegistry, Method } from "../class/object-class.ts";
import { EXTENT_BYTES } from "../store/object-data.ts";
import type { ObjectStore, OpenObject } from "../store/object-store.ts";
import { CHANGES, checkOffset } from "./changes.ts";
import { CONDITIONS, needObject } from "./conditions.ts";
import { DraftContext } from "./method-context.ts";
import { attributesSize, type DraftedChange, ObjectDraft } from "./object-draft.ts";
import { PayloadReader } from "./payload-reader.ts";
import { READS } from "./reads.ts";
import { rowSize } from "./rows-draft.ts";
import { fail, limit, StepFailure } from "./step-failure.ts";
import { handle, handles, type StepOf } from "./step-handlers.ts";

/** Results besides data travel in the control part of a message, which has other parts too. */
export const RESULTS_SIZE_MAX = (MESSAGE_LIMITS.controlSizeMax / 4) * 3;
/** Those of a change are kept in the log for a client that repeats it, on every member of the PG. */
export const CHANGE_RESULTS_SIZE_MAX = 64 << 10;
/** Names that a client makes up can be in it. */
const DETAIL_LENGTH_MAX = 500;

export interface PlanContext {
  readonly store: Pick<ObjectStore, "readParts" | "getRows" | "getRange">;
  readonly classes: ClassRegistry;
  /** Who asks, as its connection says. */
  readonly client: PeerName;
  /** The primary's wall clock, for methods that need one (locks that end). */
  readonly wallMs: number;
  /** Reports an unexpected exception in a class method. The operation fails with CLASS_FAILED. */
  readonly onMethodError: (method: string, error: unknown) => void;
}

interface Answer {
  readonly results: readonly StepResult[];
  /** The bytes that were read, in the order of the steps. */
  readonly data: readonly Uint8Array[];
}

export type Plan =
  /** Nothing changes. */
  | ({ readonly type: "read" } & Answer)
  | ({ readonly type: "change"; readonly isFreeing: boolean } & Answer & DraftedChange)
  | { readonly type: "failed"; readonly failure: Failure }
  /** Something that the operation needs is damaged on this OSD: the object is repaired first, then it is planned again. */
  | { readonly type: "damaged" };

const DONE: StepResult = { type: "done" };

/** Whether steps could change anything: if not, a lease is enough, and the log hears nothing of them. */
export function isMutation(steps: readonly ObjectStep[], classes: ClassRegistry): boolean {
  return steps.some((step) =>
    step.type === "call" ? findMethod(step, classes)?.isMutation : handles(CHANGES, step),
  );
}

/** Whether a method among them makes room, which no other step does by writing. */
function isFreeing(steps: readonly ObjectStep[], classes: ClassRegistry): boolean {
  return steps.some((step) => step.type === "call" && findMethod(step, classes)?.isFreeing);
}

export async function plan(
  object: OpenObject,
  steps: readonly ObjectStep[],
  payload: Uint8Array,
  context: PlanContext,
): Promise<Plan> {
  const isChange = isMutation(steps, context.classes);
  const resultsSizeMax = isChange ? CHANGE_RESULTS_SIZE_MAX : RESULTS_SIZE_MAX;
  const draft = new ObjectDraft(object, context.store);
  const reader = new PayloadReader(payload);
  const work: Work = { object, draft, context, payload: reader, data: [], isChange };
  const results: StepResult[] = [];
  let resultsSize = 0;
  try {
    checkName(object.key.name);
    limit("the operation has", steps.length, STEPS_MAX, "steps");
    for (const step of steps) {
      const running = run(step, work);
      // Most steps have nothing to wait for, and waiting would cost more than they do.
      const result = running instanceof Promise ? await running : running;
      resultsSize += resultSize(result);
      limit("the operation would answer", resultsSize, resultsSizeMax);
      results.push(result);
    }
    work.payload.finish();
    if (isChange && draft.rows.removesRanges) await draft.rows.checkRemoved();
  } catch (error) {
    if (isClusterError(error, "STORE_CORRUPT")) return { type: "damaged" };
    if (!(error instanceof StepFailure)) throw error;
    const step = Math.max(0, Math.min(results.length, steps.length - 1));
    const detail = wellFormed(error.message.slice(0, DETAIL_LENGTH_MAX));
    return { type: "failed", failure: { code: error.code, step, detail } };
  }
  const { data } = work;
  if (!isChange) return { type: "read", results, data };
  const drafted = draft.finish();
  for (const offset of keptBeside(drafted.change)) {
    if ((await context.store.readParts(object, offset, 1)) === "damaged")
      return { type: "damaged" };
  }
  return {
    type: "change",
    isFreeing: isFreeing(steps, context.classes),
    results,
    data,
    ...drafted,
  };
}

/**
 * In each extent of which a change writes only a part, a byte that stays. If that cannot be read, the new bytes are lost as well, and
 * where no other copy is whole the log must not have such a change: it could never be committed, nor anything behind it.
 */
function keptBeside({ keeps, writes }: DraftedChange["change"]): Iterable<number> {
  const kept = new Map<number, number>();
  for (const { offset, length } of writes) {
    const end = offset + length;
    const start = offset - (offset % EXTENT_BYTES);
    if (start < Math.min(offset, keeps)) kept.set(start, start);
    if (end < keeps && end % EXTENT_BYTES > 0) kept.set(end - (end % EXTENT_BYTES), end);
  }
  return kept.values();
}

interface Work {
  readonly object: OpenObject;
  readonly draft: ObjectDraft;
  readonly payload: PayloadReader;
  readonly data: Uint8Array[];
  readonly context: PlanContext;
  readonly isChange: boolean;
}

function run(step: ObjectStep, work: Work): StepResult | Promise<StepResult> {
  const { draft, payload } = work;
  if (step.type === "read") return read(step, work);
  if (step.type === "call") return callMethod(step, work);
  if (handles(READS, step)) return handle(READS, draft, step);
  if (handles(CHANGES, step)) handle(CHANGES, draft, step, payload);
  else {
    const checking = handle(CONDITIONS, draft, step);
    if (checking instanceof Promise) return checking.then(() => DONE);
  }
  return DONE;
}

async function read(
  { offset, length }: StepOf<"read">,
  { object, draft, data, context, isChange }: Work,
): Promise<StepResult> {
  needObject(draft);
  checkOffset(offset);
  // The log keeps what was answered to a change for when it comes again, and has no room for data.
  if (isChange) fail("INVALID", "an operation that changes an object reads no data; read it first");
  const there = Math.max(0, Math.min(length, draft.data.size - offset));
  const before = data.reduce((sum, { byteLength }) => sum + byteLength, 0);
  limit("the operation reads", before + there, OPERATION_BYTES_MAX);
  const parts = there === 0 ? [] : await context.store.readParts(object, offset, there);
  if (parts === "damaged") throw new ClusterError("STORE_CORRUPT", "data that is read is damaged");
  data.push(...parts);
  return { type: "data", length: there };
}

async function callMethod(
  step: StepOf<"call">,
  { draft, context: { classes, client, wallMs, onMethodError } }: Work,
): Promise<StepResult> {
  const method = findMethod(step, classes);
  const name = `${step.class}.${step.method}`;
  if (method === undefined) return fail("NO_CLASS", `there is no method ${JSON.stringify(name)}`);
  const context = new DraftContext(draft, { client, wallMs, isMutation: method.isMutation });
  try {
    return { type: "output", output: await method.run(context, step.input) };
  } catch (error) {
    // Not what the method expects, or what it expects to find in the object.
    if (error instanceof CodecError) fail("INVALID", `${name}: ${error.message}`);
    if (error instanceof StepFailure || draft.rows.hasStoreFailed) throw error;
    // The method has changed only the draft, so the OSD can continue. If it crashed instead, the
    // client would resend the operation and crash the next primary too.
    onMethodError(name, error);
    return fail("CLASS_FAILED", `${name}: ${error}`);
  }
}

function findMethod(step: StepOf<"call">, classes: ClassRegistry): Method | undefined {
  return classes.get(`${step.class}.${step.method}`);
}

function checkName(name: string): void {
  if (name === "") fail("INVALID", "an object has a name");
  limit("the name of the object has", utf8Size(name), OBJECT_NAME_SIZE_MAX);
}

function resultSize(result: StepResult): number {
  switch (result.type) {
    case "output":
      return result.output.byteLength;
    case "rows":
      return result.rows.reduce((size, row) => size + rowSize(row), 0);
    case "attributes":
      return attributesSize(result.attributes);
    default:
      return 0;
  }
}

/** Plans operations against one OSD's store and object classes. */
export interface OperationPlanner {
  plan(
    object: OpenObject,
    steps: readonly ObjectStep[],
    payload: Uint8Array,
    client: PeerName,
  ): Promise<Plan>;
  isMutation(steps: readonly ObjectStep[]): boolean;
}

export function createPlanner(
  store: ObjectStore,
  classes: ClassRegistry,
  clock: Clock,
  log: Log,
): OperationPlanner {
  return {
    plan: (object, steps, payload, client) =>
      plan(object, steps, payload, {
        store,
        classes,
        client,
        wallMs: clock.wallMs(),
        onMethodError: (method, error) =>
          log.error(`class method ${method} failed`, { object: object.key.name, client, error }),
      }),
    isMutation: (steps) => isMutation(steps, classes),
  };
}
