/**
 * Records and checks the operations of clients on objects.
 *
 * Each object's history must be linearizable. In addition, a client's unconditional write must take
 * effect before that client's later operations on the same object. Reads and conditional writes are
 * exempt: a read or failed write leaves no log entry, so it runs again if its response is lost,
 * possibly after later operations.
 *
 * A listing counts as one read of each object's existence, at any time during the listing.
 */

import type { OperationResult } from "../../../client/pg-queue.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { checkLinearizable, History } from "../checker/linearizability.ts";
import {
  formatResults,
  type ModelOperation,
  type ModelOutcome,
  objectModel,
} from "./object-model.ts";

/** Errors that have no effect and reveal nothing about the object. */
const NO_EFFECT_ERRORS = new Set(["FULL", "UNFOUND"]);
/**
 * Search limit. A long search usually means a violation. Valid histories need only a few
 * configurations per operation, unless an outage makes dozens of operations concurrent.
 */
const MAX_CONFIGURATIONS = 500_000;
const REVERT: ModelOperation = { steps: [], payload: "", isMutation: true };
/** Models a listing's view of one object. The step that fails tells whether the object exists. */
const PROBE: ModelOperation = {
  steps: [{ type: "assertExists" }, { type: "assertAbsent" }],
  payload: "",
  isMutation: false,
};
const OMITTED: ModelOutcome = { type: "failed", code: "NOT_FOUND", step: 0 };
const LISTED: ModelOutcome = { type: "failed", code: "EXISTS", step: 1 };
const UNCONDITIONAL_STEPS = new Set([
  "write",
  "writeFull",
  "append",
  "setAttributes",
  "setOmapValues",
]);
/** Errors that this workload must never cause. */
const UNEXPECTED_ERRORS = new Set(["INVALID", "NO_CLASS", "CLASS_REFUSED", "BLOCKED"]);

export class ObjectHistory {
  /** Whether an object was reverted while a call on it was in flight. */
  hasRevertedCalls = false;
  readonly #history = new History<ModelOperation, ModelOutcome>();
  readonly #reportViolation: (reason: string) => void;
  readonly errorCounts = new Map<string, number>();
  /** The object of each call that is still waiting for a response. */
  readonly #pendingCalls = new Map<number, string>();
  /** The object of each write that has no outcome, and may never have one. */
  readonly #unsettledWrites = new Map<number, string>();
  /** For each listing in progress, the objects that it may include even if they do not exist. */
  readonly #listings = new Set<Set<string>>();
  listingCount = 0;
  callCount = 0;
  unknownCount = 0;

  constructor(reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
  }

  invoke(client: string, object: string, operation: ModelOperation): number {
    this.callCount += 1;
    const call = this.#history.invoke({ client, key: object, operation });
    this.#pendingCalls.set(call, object);
    if (operation.isMutation) {
      this.#unsettledWrites.set(call, object);
      this.allowInListings(object);
    }
    return call;
  }

  /**
   * Runs and records a listing of a pool that can contain only `objects`. It may include an object
   * whose create is later rolled back, but nothing excuses an omission (invariant O17).
   */
  async recordListing(
    client: string,
    objects: readonly string[],
    list: () => Promise<readonly string[]>,
  ): Promise<void> {
    const allowed = new Set(this.#unsettledWrites.values());
    this.#listings.add(allowed);
    const probes = new Map(
      objects.map((key) => [key, this.#history.invoke({ client, key, operation: PROBE })]),
    );
    const names = await list().finally(() => this.#listings.delete(allowed));
    this.listingCount += 1;
    if (new Set(names).size < names.length || names.some((name) => !probes.has(name)))
      this.#reportViolation(`a listing has a repeated or unknown name: ${names.join(" ")}`);
    for (const [object, call] of probes) {
      if (!names.includes(object)) this.#history.complete(call, OMITTED);
      else if (allowed.has(object)) this.#history.discard(call);
      else this.#history.complete(call, LISTED);
    }
  }

  /** Lets the listings in progress include the object, whether or not it exists. */
  allowInListings(object: string): void {
    for (const allowed of this.#listings) allowed.add(object);
  }

  /**
   * Records that an operator reverted an unfound object. Calls in flight on the object may or may
   * not have taken effect, so they are recorded with an unknown outcome. The revert is recorded as
   * an empty write with an unknown outcome, which lets the object's version change but not its
   * contents. If the reverted write had been acknowledged, a later read exposes the loss.
   */
  revert(object: string): void {
    for (const [call, other] of this.#pendingCalls) {
      if (other !== object) continue;
      this.#markUnknown(call);
      this.hasRevertedCalls = true;
    }
    this.#markUnknown(this.invoke("client.operator", object, REVERT));
  }

  /** Records a response. Returns undefined if it carries no information about the object. */
  complete(call: number, result: OperationResult): ModelOutcome | undefined {
    if (!this.#pendingCalls.delete(call)) return undefined;
    const outcome = outcomeOf(result);
    if (outcome.type === "failed" && NO_EFFECT_ERRORS.has(outcome.code)) {
      this.errorCounts.set(outcome.code, (this.errorCounts.get(outcome.code) ?? 0) + 1);
      this.#history.discard(call);
      return undefined;
    }
    this.#history.complete(call, outcome);
    this.#unsettledWrites.delete(call);
    if (result.type === "failed" && UNEXPECTED_ERRORS.has(result.failure.code)) {
      const { code, detail } = result.failure;
      this.#reportViolation(`a valid operation failed with ${code}: ${detail}`);
    }
    return outcome;
  }

  /** Records a call that failed without a response. */
  fail(call: number, error: unknown): void {
    if (!isClusterError(error)) throw error;
    if (!this.#pendingCalls.has(call)) return;
    if (error.code === "OVERLOADED") {
      this.#pendingCalls.delete(call);
      this.#history.discard(call);
    } else this.#markUnknown(call);
  }

  /** Yields violations. With full disks any write can fail, so per-client order is not checked. */
  *violations({ hasFullDisks = false } = {}): Generator<string> {
    const verdict = checkLinearizable(this.#history, objectModel, MAX_CONFIGURATIONS);
    if (!verdict.ok) yield `${verdict.code}: ${verdict.explanation}`;
    if (!hasFullDisks) yield* this.#orderViolations();
  }

  #markUnknown(call: number): void {
    this.#pendingCalls.delete(call);
    this.unknownCount += 1;
    this.#history.unknown(call);
  }

  *#orderViolations(): Generator<string> {
    const last = new Map<string, { readonly rank: number; readonly text: string }>();
    for (const { client, key, operation, outcome } of this.#history.calls()) {
      const rank = outcome && objectModel.rank?.(operation, outcome);
      if (outcome === undefined || rank === undefined) continue;
      const clientAndKey = `${client} ${key}`;
      const text = `${objectModel.describeOperation(operation)} => ${objectModel.describeOutcome(outcome)}`;
      const before = last.get(clientAndKey);
      if (before !== undefined && before.rank > rank) {
        yield `${client} was served out of order on ${key}: ${before.text}, then ${text}`;
      }
      if (operation.steps.every(({ type }) => UNCONDITIONAL_STEPS.has(type)))
        last.set(clientAndKey, { rank, text });
    }
  }
}

function outcomeOf(result: OperationResult): ModelOutcome {
  if (result.type === "failed") {
    const { code, step } = result.failure;
    return { type: "failed", code, step };
  }
  const { version, results, data } = result;
  const stat = results.find((each) => each.type === "stat");
  return {
    type: "done",
    version,
    priorVersion: stat?.version,
    results: formatResults(results, data),
  };
}
