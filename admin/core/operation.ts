/**
 * Management operations. Each is declared once, and both the CLI and the admin API call it through
 * `runOperation` (invariant A2). docs/internals/admin-api.md shows how to add one.
 */
import { errorWithHint, isOperationError, usageError } from "../../cluster/base/operation-error.ts";
import { describePrincipal } from "../../cluster/base/principal.ts";
import type { Topic } from "../../cluster/coordination/announcements.ts";
import {
  type Fields,
  findProblem,
  json,
  noExtraProperties,
  type Schema,
  type Shape,
  type View,
} from "../view/json-schema.ts";
import { type CallerRole, OperationContext } from "./context.ts";

/** `Io` holds the arguments that are not data, such as a stream or a callback. */
export interface Operation<
  F extends Fields,
  Output,
  Preview = unknown,
  Io extends unknown[] = [],
  Declared = Schema | "internal",
> {
  readonly name: string;
  readonly summary: string;
  /** The roles that may run it, in addition to the cluster key and admin credentials. */
  readonly allow: readonly Exclude<CallerRole, "apiReadOnly">[];
  readonly input: F;
  /** The schema of the result, or "internal" if the admin API must not send the result as it is. */
  readonly output: Declared;
  run(context: OperationContext, input: Shape<F>, ...io: Io): Promise<Output>;
  /** Makes the checks of `run` and predicts its effect, without changing anything. */
  dryRun?(context: OperationContext, input: Shape<F>): Promise<Preview>;
  /**
   * Describes the change for the security log, without secrets, or returns undefined if there was
   * none. "controller" is for map changes, which the controller records as it applies them.
   */
  readonly audit:
    | "read-only"
    | "controller"
    | ((input: Shape<F>, output: Output) => string | undefined);
  /** Returns a topic if the audit text must also go to the alert destinations (invariant A15). */
  announce?(input: Shape<F>, output: Output): Topic | false;
}

/** Infers the types of an operation, and checks its result against its output schema. */
export function defineOperation<
  F extends Fields,
  Declared extends Schema | "internal",
  Output extends Declared extends "internal" ? unknown : View<Declared>,
  Preview,
  Io extends unknown[] = [],
>(operation: Operation<F, Output, Preview, Io, Declared>) {
  return operation;
}

export async function runOperation<F extends Fields, Output, Io extends unknown[]>(
  context: OperationContext,
  operation: Operation<F, Output, unknown, Io>,
  input: NoInfer<Shape<F>>,
  ...io: NoInfer<Io>
): Promise<Output> {
  admit(context, operation, input);
  const { name, audit } = operation;
  return await whileAuthorized(context, async (watched) => {
    const { revocation } = watched.caller;
    let output: Output;
    try {
      output = await operation.run(watched, input, ...io);
    } catch (error) {
      const reason = revocation?.reason;
      if (audit !== "read-only" && isOperationError(reason, "DENIED"))
        await context.audit(`stopped ${name}: ${reason.message}`);
      throw error;
    }
    const change = typeof audit === "string" ? undefined : audit(input, output);
    // A revoked caller must not receive the result of a query, but may learn of its own change.
    if (change === undefined && audit !== "controller") revocation?.throwIfAborted();
    if (change === undefined) return output;
    const topic = operation.announce?.(input, output);
    const recordings = [context.audit(change)];
    if (topic) recordings.push(context.announce(topic, change));
    await Promise.all(recordings);
    return output;
  });
}

/** Runs `body` with a context that stops working when its user loses access (invariant A18). */
async function whileAuthorized<T>(
  context: OperationContext,
  body: (watched: OperationContext) => Promise<T>,
): Promise<T> {
  const { session, caller } = context;
  if (caller.account === undefined) return await body(context);
  const revoked = new AbortController();
  const revocation = revoked.signal;
  const signal = caller.signal ? AbortSignal.any([caller.signal, revocation]) : revocation;
  const stopWatching = caller.account.watch((error) => revoked.abort(error));
  try {
    revocation.throwIfAborted();
    return await body(new OperationContext(session, { ...caller, revocation, signal }));
  } finally {
    stopWatching();
  }
}

export async function previewOperation<F extends Fields, Output, Preview>(
  context: OperationContext,
  operation: Operation<F, Output, Preview>,
  input: NoInfer<Shape<F>>,
): Promise<Preview> {
  admit(context, operation, input);
  const { name, dryRun } = operation;
  if (dryRun === undefined) throw usageError(`${name} has no dry run`);
  return await whileAuthorized(context, async (watched) => {
    const preview = await dryRun(watched, input);
    watched.caller.revocation?.throwIfAborted();
    return preview;
  });
}

type OperationRules = Pick<Operation<Fields, unknown>, "name" | "allow" | "input"> & {
  readonly audit: unknown;
};

function mayRun(role: CallerRole, { allow, audit }: OperationRules): boolean {
  if (role === "admin" || role === "monitor") return true;
  if (role === "apiReadOnly") return allow.includes("apiAdmin") && audit === "read-only";
  return allow.includes(role);
}

/** Throws unless the caller's role may run the operation, and then unless the input is valid. */
function admit(
  { caller: { role, author }, session: { keyring } }: OperationContext,
  operation: OperationRules,
  input: unknown,
): void {
  const { name, input: fields } = operation;
  if (!mayRun(role, operation)) {
    const who = keyring.credential ? describePrincipal(keyring.credential.principal) : author;
    const problem = `cannot run ${name}: ${who} does not have administrator access`;
    throw errorWithHint("DENIED", problem, "Use the cluster key or an admin credential.");
  }
  const problem = findProblem(json.object(fields, noExtraProperties), input, "input");
  if (problem !== undefined) throw usageError(problem);
}
