/**
 * A linearizability checker, similar to Knossos and Porcupine.
 *
 * It uses the search of Wing and Gong ("Testing and Verifying Concurrent Objects", 1993) with
 * Lowe's memoization ("Testing for linearizability", 2017). Linearizability is a local property, so
 * each key is checked separately. These optimizations keep the search small:
 *
 * - A read-only operation is linearized as soon as its outcome matches, since that can only relax
 *   the constraints on the remaining operations.
 * - An operation with an unknown outcome may take effect at any time after its invocation, or
 *   never. A configuration therefore subsumes an otherwise equal one that used more such
 *   operations.
 * - Few operations overlap, so the linearized set is stored as a prefix plus a few exceptions.
 * - The search is best-first, preferring long linearizations that use few unknown operations.
 * - If outcomes carry versions, the model can supply ranks that constrain the order.
 *
 * Workloads should write unique values. If many unknown writes can explain each read, the search
 * may reach its limit before it can prove a violation.
 *
 * Discard operations that definitely failed. Record those that may have taken effect (lost
 * connection, timeout, client crash) as unknown, or their writes will be reported as violations.
 */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { Heap } from "../../../cluster/base/heap.ts";

/** Search limit per key. Reaching it takes a few hundred megabytes. */
const MAX_CONFIGURATIONS = 1_000_000;

/**
 * Search heuristic: the score penalty for each unknown operation used, in units of completed
 * operations.
 */
const UNKNOWN_COST = 8;

/** Number of linearized operations shown in a violation report. */
const MAX_REPORTED_CALLS = 12;

export interface Model<State, Operation, Outcome> {
  readonly initial: State;
  /**
   * Returns the possible states after `operation`, or none if `outcome` is impossible in `state`.
   * An undefined outcome is unknown and matches any result.
   */
  step(state: State, operation: Operation, outcome: Outcome | undefined): readonly State[];
  /** True if the operation never changes the state when it has this outcome. */
  isReadOnly(operation: Operation, outcome: Outcome | undefined): boolean;
  /** Ranked operations must be linearized in ascending order. Undefined means unconstrained. */
  rank?(operation: Operation, outcome: Outcome): number | undefined;
  /** Must be equal exactly for equal states. Also shown in violation reports. */
  stateKey(state: State): string;
  /** Must be equal only for interchangeable operations. */
  describeOperation(operation: Operation): string;
  describeOutcome(outcome: Outcome): string;
}

export interface Invocation<Operation> {
  readonly client: string;
  readonly key: string;
  readonly operation: Operation;
}

interface Call<Operation, Outcome> extends Invocation<Operation> {
  /** Logical time. Invocations and completions share one counter. */
  readonly calledAt: number;
  /** Infinity while the outcome is unknown. */
  returnedAt: number;
  /** Undefined while the outcome is unknown. */
  outcome: Outcome | undefined;
}

/** The invocations and completions that clients observed, in real-time order. */
export class History<Operation, Outcome> {
  readonly #calls = new Map<number, Call<Operation, Outcome>>();
  readonly #openIds = new Set<number>();
  #eventCount = 0;

  /** Returns an ID for ending the operation. An operation that is never ended counts as unknown. */
  invoke({ client, key, operation }: Invocation<Operation>): number {
    const id = this.#eventCount++;
    const unknownOutcome = { returnedAt: Number.POSITIVE_INFINITY, outcome: undefined };
    this.#calls.set(id, { client, key, operation, calledAt: id, ...unknownOutcome });
    this.#openIds.add(id);
    return id;
  }

  complete(id: number, outcome: Outcome): void {
    const call = this.#end(id);
    call.returnedAt = this.#eventCount++;
    call.outcome = outcome;
  }

  /** Ends an operation that may take effect at any later time, or never (`:info` in Jepsen). */
  unknown(id: number): void {
    this.#end(id);
  }

  /** Removes an operation that definitely had no effect (`:fail` in Jepsen). */
  discard(id: number): void {
    this.#end(id);
    this.#calls.delete(id);
  }

  /** Returns the operations that were not discarded, in invocation order. */
  calls(): Call<Operation, Outcome>[] {
    return [...this.#calls.values()];
  }

  #end(id: number): Call<Operation, Outcome> {
    assert(this.#openIds.delete(id), `operation ${id} is not open`);
    return assertDefined(this.#calls.get(id), `operation ${id}`);
  }
}

export type Verdict =
  | { readonly ok: true }
  | {
      readonly ok: false;
      /** UNDECIDED means that the search reached its limit without a result. */
      readonly code: "NOT_LINEARIZABLE" | "UNDECIDED";
      readonly key: string;
      readonly explanation: string;
    };

/** A violation on any key takes precedence over an undecided key. */
export function checkLinearizable<State, Operation, Outcome>(
  history: History<Operation, Outcome>,
  model: Model<State, Operation, Outcome>,
  maxConfigurations = MAX_CONFIGURATIONS,
): Verdict {
  let verdict: Verdict = { ok: true };
  for (const [key, calls] of Map.groupBy(history.calls(), (call) => call.key)) {
    const search = new Search(model, calls, maxConfigurations);
    const outcome = search.run();
    if (outcome === "linearizable") continue;
    if (outcome === "violation") {
      return { ok: false, code: "NOT_LINEARIZABLE", key, explanation: search.explain(key) };
    }
    if (!verdict.ok) continue;
    const explanation =
      `key ${JSON.stringify(key)}: gave up after ${maxConfigurations} configurations ` +
      "(MAX_CONFIGURATIONS); write unique values, or use fewer operations per key";
    verdict = { ok: false, code: "UNDECIDED", key, explanation };
  }
  return verdict;
}

/** A node of the search: a partial linearization and the model state after it. */
interface Configuration<State> {
  readonly state: State;
  /** The first `prefixLength` completed calls are linearized, except for those in `skipped`. */
  readonly prefixLength: number;
  readonly skipped: readonly number[];
  /** Bit i is set if unknown call i has taken effect. */
  readonly appliedUnknowns: bigint;
  readonly appliedUnknownCount: number;
  /** Invocation time of the call linearized last, which identifies it. -1 at the root. */
  readonly lastCalledAt: number;
  readonly parent: Configuration<State> | undefined;
}

interface FrontierEntry<T> {
  readonly configuration: T;
  readonly priority: number;
  readonly sequence: number;
}

/** Ties go to the newer entry, which makes the search depth-first. */
function isBetter(left: FrontierEntry<unknown>, right: FrontierEntry<unknown>): boolean {
  return (
    left.priority > right.priority ||
    (left.priority === right.priority && left.sequence > right.sequence)
  );
}

class Search<State, Operation, Outcome> {
  readonly #model: Model<State, Operation, Outcome>;
  readonly #maxConfigurations: number;
  readonly #completed: Call<Operation, Outcome>[];
  readonly #unknown: Call<Operation, Outcome>[];
  /**
   * For each unknown call, the index of the previous identical one, or -1. Identical calls are used
   * only in order, so that the search skips their permutations.
   */
  readonly #previousIdentical: number[];
  /**
   * The rank of each completed call (Infinity if it has none), and the suffix minima of the ranks.
   */
  readonly #ranks: readonly number[];
  readonly #minRankFrom: readonly number[];
  /**
   * For each linearized set and state, the sets of unknown calls with which it has been reached.
   */
  readonly #explored = new Map<string, bigint[]>();
  #exploredCount = 0;
  #furthest: Configuration<State>;

  constructor(
    model: Model<State, Operation, Outcome>,
    calls: readonly Call<Operation, Outcome>[],
    maxConfigurations: number,
  ) {
    this.#model = model;
    this.#maxConfigurations = maxConfigurations;
    this.#completed = calls.filter((call) => call.outcome !== undefined);
    this.#unknown = calls.filter(
      (call) => call.outcome === undefined && !model.isReadOnly(call.operation, undefined),
    );
    const texts = this.#unknown.map(({ operation }) => model.describeOperation(operation));
    this.#previousIdentical = texts.map((text, index) =>
      index === 0 ? -1 : texts.lastIndexOf(text, index - 1),
    );
    let minimum = Number.POSITIVE_INFINITY;
    this.#ranks = this.#completed.map(
      ({ operation, outcome }) =>
        (outcome && model.rank?.(operation, outcome)) ?? Number.POSITIVE_INFINITY,
    );
    this.#minRankFrom = this.#ranks
      .map((_, index) => {
        minimum = Math.min(minimum, this.#ranks.at(-1 - index) ?? minimum);
        return minimum;
      })
      .reverse();
    this.#furthest = {
      state: model.initial,
      prefixLength: 0,
      skipped: [],
      appliedUnknowns: 0n,
      appliedUnknownCount: 0,
      lastCalledAt: -1,
      parent: undefined,
    };
  }

  run(): "linearizable" | "violation" | "gave up" {
    const frontier = new Heap<FrontierEntry<Configuration<State>>>(isBetter);
    let sequence = 0;
    const push = (configuration: Configuration<State>): void => {
      const cost = UNKNOWN_COST * configuration.appliedUnknownCount;
      frontier.push({
        configuration,
        priority: linearizedCount(configuration) - cost,
        sequence: sequence++,
      });
    };
    push(this.#furthest);
    for (;;) {
      const configuration = frontier.pop()?.configuration;
      if (configuration === undefined) return "violation";
      if (linearizedCount(configuration) > linearizedCount(this.#furthest)) {
        this.#furthest = configuration;
      }
      if (linearizedCount(configuration) === this.#completed.length) return "linearizable";
      for (const next of this.#successors(configuration).reverse()) {
        if (!this.#isNew(next)) continue;
        if (this.#exploredCount === this.#maxConfigurations) return "gave up";
        this.#exploredCount += 1;
        push(next);
      }
    }
  }

  /** Lists completed calls first, because most unknown calls never need to take effect. */
  #successors(from: Configuration<State>): Configuration<State>[] {
    const successors: Configuration<State>[] = [];
    const { completed, unknown } = this.#candidates(from);
    const minRank = this.#minRank(from);
    for (const index of completed) {
      const rank = this.#ranks[index] ?? Number.POSITIVE_INFINITY;
      if (rank !== Number.POSITIVE_INFINITY && rank > minRank) continue;
      const call = this.#completedAt(index);
      for (const state of this.#model.step(from.state, call.operation, call.outcome)) {
        const next = {
          ...from,
          ...linearize(from, index),
          state,
          lastCalledAt: call.calledAt,
          parent: from,
        };
        // A state can stand for several possible values, and a read rules some of them out. That
        // choice may be wrong, so the read is not linearized greedily.
        const isSame = state === from.state;
        if (isSame && this.#model.isReadOnly(call.operation, call.outcome)) return [next];
        successors.push(next);
      }
    }
    for (const index of unknown) {
      const call = assertDefined(this.#unknown[index], `unknown call ${index}`);
      const appliedUnknowns = from.appliedUnknowns | (1n << BigInt(index));
      for (const state of this.#model.step(from.state, call.operation, undefined)) {
        const appliedUnknownCount = from.appliedUnknownCount + 1;
        successors.push({
          ...from,
          appliedUnknowns,
          appliedUnknownCount,
          state,
          lastCalledAt: call.calledAt,
          parent: from,
        });
      }
    }
    return successors;
  }

  /**
   * Returns the calls that can be linearized next: those invoked before any remaining call
   * returned.
   */
  #candidates({ prefixLength, skipped, appliedUnknowns }: Configuration<State>): {
    completed: number[];
    unknown: number[];
  } {
    const completed = [...skipped];
    let firstReturn = Number.POSITIVE_INFINITY;
    for (const index of skipped) {
      firstReturn = Math.min(firstReturn, this.#completedAt(index).returnedAt);
    }
    for (let index = prefixLength; index < this.#completed.length; index++) {
      const { calledAt, returnedAt } = this.#completedAt(index);
      if (calledAt > firstReturn) break;
      completed.push(index);
      firstReturn = Math.min(firstReturn, returnedAt);
    }
    const unknown: number[] = [];
    for (const [index, call] of this.#unknown.entries()) {
      if (call.calledAt > firstReturn) break;
      const identical = this.#previousIdentical[index] ?? -1;
      const isNext = identical < 0 || hasBit(appliedUnknowns, identical);
      if (isNext && !hasBit(appliedUnknowns, index)) unknown.push(index);
    }
    return { completed, unknown };
  }

  /** Returns the lowest rank among the completed calls that are not yet linearized. */
  #minRank({ prefixLength, skipped }: Configuration<State>): number {
    let minimum = this.#minRankFrom[prefixLength] ?? Number.POSITIVE_INFINITY;
    for (const index of skipped) minimum = Math.min(minimum, this.#ranks[index] ?? minimum);
    return minimum;
  }

  /** Records the configuration. Returns false if an explored one subsumes it. */
  #isNew({ state, prefixLength, skipped, appliedUnknowns }: Configuration<State>): boolean {
    const memoKey = `${prefixLength} ${skipped.join(",")} ${this.#model.stateKey(state)}`;
    const explored = this.#explored.get(memoKey);
    if (explored === undefined) this.#explored.set(memoKey, [appliedUnknowns]);
    else if (explored.some((subset) => (subset & appliedUnknowns) === subset)) return false;
    else explored.push(appliedUnknowns);
    return true;
  }

  #completedAt(index: number): Call<Operation, Outcome> {
    return assertDefined(this.#completed[index], `completed call ${index}`);
  }

  /** Describes the end of the longest linearization and the calls that cannot extend it. */
  explain(key: string): string {
    const furthest = this.#furthest;
    const calls = new Map(
      [...this.#completed, ...this.#unknown].map((call) => [call.calledAt, call]),
    );
    const linearization: Call<Operation, Outcome>[] = [];
    for (let at = furthest; at.parent !== undefined; at = at.parent) {
      linearization.unshift(assertDefined(calls.get(at.lastCalledAt), "a linearized call"));
    }
    const reportedCalls = linearization.slice(-MAX_REPORTED_CALLS);
    const { completed, unknown } = this.#candidates(furthest);
    const pending = [
      ...[...new Set([...completed, ...this.#findBlockingCall(furthest)])].map((index) =>
        this.#completedAt(index),
      ),
      ...unknown.map((index) => assertDefined(this.#unknown[index], `unknown call ${index}`)),
    ];
    const table = alignColumns([
      ["", "client", "operation", "outcome", "called", "returned"],
      ...reportedCalls.map((call) => ["", ...this.#describe(call)]),
      ["=", this.#model.stateKey(furthest.state)],
      ...pending.map((call) => ["?", ...this.#describe(call)]),
    ]);
    const count = `${linearizedCount(furthest)} of ${this.#completed.length}`;
    const omitted = linearization.length - reportedCalls.length;
    const longest = `Longest linearization${omitted > 0 ? `, first ${omitted} omitted` : ""}`;
    return [
      `key ${JSON.stringify(key)}: only ${count} completed operations can be linearized.`,
      `${longest} ("=" marks its final state, "?" the operations that cannot extend it):`,
      ...table,
    ].join("\n");
  }

  /** Returns the lowest-ranked remaining call, which blocks all other ranked calls. */
  #findBlockingCall(configuration: Configuration<State>): number[] {
    const minimum = this.#minRank(configuration);
    const index = this.#ranks.indexOf(minimum);
    return minimum === Number.POSITIVE_INFINITY || index < 0 ? [] : [index];
  }

  #describe({ client, operation, outcome, calledAt, returnedAt }: Call<Operation, Outcome>) {
    return [
      client,
      this.#model.describeOperation(operation),
      outcome === undefined ? "unknown" : this.#model.describeOutcome(outcome),
      String(calledAt),
      outcome === undefined ? "never" : String(returnedAt),
    ];
  }
}

function linearizedCount({ prefixLength, skipped }: Configuration<unknown>): number {
  return prefixLength - skipped.length;
}

function hasBit(bits: bigint, index: number): boolean {
  return ((bits >> BigInt(index)) & 1n) === 1n;
}

/** Adds completed call `index` to the linearized set. */
function linearize(
  { prefixLength, skipped }: Configuration<unknown>,
  index: number,
): { prefixLength: number; skipped: readonly number[] } {
  if (index < prefixLength)
    return { prefixLength, skipped: skipped.filter((other) => other !== index) };
  const newlySkipped = Array.from(
    { length: index - prefixLength },
    (_, offset) => prefixLength + offset,
  );
  return { prefixLength: index + 1, skipped: [...skipped, ...newlySkipped] };
}

function alignColumns(rows: readonly (readonly string[])[]): string[] {
  const widths: number[] = [];
  for (const row of rows) {
    // The state row can be long, so it does not affect column widths.
    if (row.length === 2) continue;
    for (const [column, cell] of row.entries()) {
      widths[column] = Math.max(widths[column] ?? 0, cell.length);
    }
  }
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join("  ")
      .trimEnd(),
  );
}

/** Undefined means that the key is absent. Writing it models a delete. */
export type RegisterValue = string | number | undefined;

export type RegisterOperation =
  | { readonly type: "read" }
  | { readonly type: "write"; readonly value: RegisterValue }
  | {
      readonly type: "compareAndSet";
      readonly expected: RegisterValue;
      readonly value: RegisterValue;
    };

export type RegisterOutcome =
  | { readonly type: "read"; readonly value: RegisterValue }
  | { readonly type: "written" }
  | { readonly type: "compared"; readonly swapped: boolean };

/** A compare-and-set register, initially absent. */
export const registerModel: Model<RegisterValue, RegisterOperation, RegisterOutcome> = {
  initial: undefined,

  step(state, operation, outcome) {
    switch (operation.type) {
      case "read": {
        const matches = outcome?.type === "read" && outcome.value === state;
        return outcome === undefined || matches ? [state] : [];
      }
      case "write":
        return outcome === undefined || outcome.type === "written" ? [operation.value] : [];
      case "compareAndSet": {
        const swapped = state === operation.expected;
        const matches = outcome?.type === "compared" && outcome.swapped === swapped;
        return outcome === undefined || matches ? [swapped ? operation.value : state] : [];
      }
    }
  },

  isReadOnly(operation, outcome) {
    return operation.type === "read" || (outcome?.type === "compared" && !outcome.swapped);
  },

  stateKey: valueText,

  describeOperation(operation) {
    switch (operation.type) {
      case "read":
        return "read";
      case "write":
        return `write ${valueText(operation.value)}`;
      case "compareAndSet":
        return `compare ${valueText(operation.expected)}, set ${valueText(operation.value)}`;
    }
  },

  describeOutcome(outcome) {
    switch (outcome.type) {
      case "read":
        return valueText(outcome.value);
      case "written":
        return "written";
      case "compared":
        return outcome.swapped ? "set" : "mismatch";
    }
  },
};

function valueText(value: RegisterValue): string {
  return value === undefined ? "absent" : JSON.stringify(value);
}
