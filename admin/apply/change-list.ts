/** Collects what the planners decide. Nothing here performs I/O before `Change.run` is called. */
import { formatBytes } from "../../cluster/base/format.ts";
import {
  flattenMessage,
  isOperationError,
  refusalError,
} from "../../cluster/base/operation-error.ts";
import { checkHistoryPeriod } from "../../cluster/coordination/history-clock.ts";
import { OperationContext } from "../core/context.ts";
import { type Operation, runOperation } from "../core/operation.ts";
import { setHistory } from "../restore/operations.ts";
import { formatPeriod } from "../view/history.ts";
import type { Fields, Shape } from "../view/json-schema.ts";
import type { FieldPath, Problem } from "./schema.ts";

/** One operation. `subject` and `action` are shown, and so contain no secret. */
export interface Change {
  readonly path: FieldPath;
  readonly subject: string;
  readonly action: string;
  readonly lowersProtection: boolean;
  run(context: OperationContext): Promise<unknown>;
}

export interface ChangeList {
  /** In the order in which they must run. */
  readonly changes: Change[];
  /** Any refusal prevents all changes. */
  readonly refusals: Problem[];
  /** Declarations that are not applied because an operator has withdrawn access. */
  readonly skipped: string[];
  readonly undeclared: string[];
  /** The missing markers of declared keys that already exist. */
  readonly markers: string[];
}

/** Adds the decisions about one declared thing, such as a bucket, to the list. */
export class Subject {
  readonly list: ChangeList;
  readonly #title: string;
  readonly #path: FieldPath;

  constructor(list: ChangeList, title: string, path: FieldPath) {
    this.list = list;
    this.#title = title;
    this.#path = path;
  }

  /** Returns the same subject, but attributes decisions to one of its fields. */
  at(...steps: FieldPath): Subject {
    return new Subject(this.list, this.#title, [...this.#path, ...steps]);
  }

  change(action: string, run: Change["run"], { lowersProtection = false } = {}): void {
    const subject = this.#title;
    this.list.changes.push({ path: this.#path, subject, action, lowersProtection, run });
  }

  refuse(message: string): void {
    this.list.refusals.push({ path: this.#path, message });
  }

  skip(message: string): void {
    this.list.skipped.push(`${this.#title}: ${message}`);
  }

  listUndeclared(part: string): void {
    this.list.undeclared.push(`${part} of ${this.#title}`);
  }

  /** Runs an operation's own validation. If that throws, this refuses and returns undefined. */
  check<T>(validate: () => T): T | undefined {
    try {
      return validate();
    } catch (error) {
      if (!isOperationError(error)) throw error;
      this.refuse(flattenMessage(error.message));
      return undefined;
    }
  }
}

export function call<F extends Fields, Output, Io extends unknown[]>(
  operation: Operation<F, Output, unknown, Io>,
  input: NoInfer<Shape<F>>,
  ...io: NoInfer<Io>
): Change["run"] {
  return (context) => runOperation(context, operation, input, ...io);
}

/** An omitted field never differs. */
export function differs<T>(declared: T | undefined, current: T): declared is T {
  return declared !== undefined && declared !== current;
}

/** Returns "NAME: OLD -> NEW" in a list, which is empty unless the field differs. */
export function describeField<T>(
  name: string,
  declared: T | undefined,
  current: T,
  format: (value: T) => string = (value) => `${value}` || "none",
): string[] {
  return differs(declared, current) ? [`${name} ${format(current)} -> ${format(declared)}`] : [];
}

export function describeSet(
  name: string,
  declared: readonly string[] | undefined,
  current: readonly string[],
): string[] {
  if (declared === undefined) return [];
  if (new Set(declared).symmetricDifference(new Set(current)).size === 0) return [];
  return [`${name} [${current.join(", ")}] -> [${declared.join(", ")}]`];
}

export const formatLimit = (limit: number) => (limit === 0 ? "none" : `${limit}`);
export const formatSizeLimit = (bytes: number) => (bytes === 0 ? "none" : formatBytes(bytes));

/** `currentMs` is undefined for a new subject, which is created with its period. */
export function planHistory(
  subject: Subject,
  target: string,
  periodMs: number | undefined,
  currentMs: number | undefined,
): void {
  subject.at("history").check(() => checkHistoryPeriod(periodMs ?? 0));
  if (currentMs === undefined || !differs(periodMs, currentMs)) return;
  const lowersProtection = periodMs < currentMs;
  const run = ({ session, caller }: OperationContext) => {
    // The operation calls `confirm` before it erases history. Refuse unless the plan shortens the
    // period, because --allow-less-protection was not checked for this change.
    const confirm = (consequence: string) => {
      if (lowersProtection) return;
      throw refusalError(consequence, "Another command extended the history during this run.");
    };
    const context = new OperationContext(session, { ...caller, confirm });
    return runOperation(context, setHistory, { target, periodMs });
  };
  const action = `history ${formatPeriod(currentMs)} -> ${formatPeriod(periodMs)}`;
  subject.at("history").change(action, run, { lowersProtection });
}
