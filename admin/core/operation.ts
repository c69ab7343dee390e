/**
 * An *operation* is one management action, such as creating a user. It is declared once, and both
 * the CLI and the admin API call it through `runOperation`, which checks the caller's role and the
 * input, and records the change (invariant A2). docs/internals/admin-api.md shows how to add one.
 */
import { messageOf } from "../../cluster/base/error.ts";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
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
  /**
   * The roles that may run it, in addition to the cluster key and admin credentials. An empty list
   * therefore closes it to the admin API.
   */
  readonly allow: readonly Exclude<CallerRole, "apiReadOnly">[];
  readonly input: F;
  /** The schema of the result, or "internal" if the admin API must not send the result as it is. */
  readonly output: Declared;
  run(context: OperationContext, input: Shape<F>, ...io: Io): Promise<Output>;
  /** Makes the checks of `run` and predicts its effect, without changing anything. */
  dryRun?(context: OperationContext, input: Shape<F>): Promise<Preview>;
  /**
   * How the operation is recorded in the security log.
   *
   * - "read-only": it changes nothing. If `allow` has "apiAdmin", this also opens the operation to
   *   the role read-only, so its result must contain no secret (invariant A4).
   * - "controller": it changes the map, and the controller records that.
   * - A function: it describes the change without secrets, or returns undefined to record nothing.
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

/**
 * Checks the caller's role and the input, runs the operation, and records its change. Do not call
 * `operation.run` directly, which skips the checks, the record and the watch for a revocation.
 */
export async function runOperation<F extends Fields, Output, Io extends unknown[]>(
  context: OperationContext,
  operation: Operation<F, Output, unknown, Io>,
  input: NoInfer<Shape<F>>,
  ...io: NoInfer<Io>
): Promise<Output> {
  checkRoleAndInput(context, operation, input);
  const { name, audit } = operation;
  return await whileAuthorized(context, async (watched) => {
    const { revocation } = watched.caller;
    let output: Output;
    try {
      output = await operation.run(watched, input, ...io);
    } catch (error) {
      // If a revocation has stopped a change, record that: the change may be partly made.
      if (audit !== "read-only" && revocation?.aborted)
        await context.audit(`stopped ${name}: ${messageOf(revocation.reason)}`);
      throw error;
    }
    if (audit === "controller") return output;
    const change = audit === "read-only" ? undefined : audit(input, output);
    if (change === undefined) {
      // A caller who was revoked meanwhile must not receive the result of a query.
      revocation?.throwIfAborted();
      return output;
    }
    // The operation fails if its change cannot be announced (invariant A15), although it is made.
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
  // The CLI and the daemons have no user to watch.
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

/** Runs the operation's `dryRun`, after the same checks of role and input as `runOperation`. */
export async function previewOperation<F extends Fields, Output, Preview>(
  context: OperationContext,
  operation: Operation<F, Output, Preview>,
  input: NoInfer<Shape<F>>,
): Promise<Preview> {
  checkRoleAndInput(context, operation, input);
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
  // These are credentials' roles. An admin of the API has the role "apiAdmin" instead.
  if (role === "admin" || role === "monitor") return true;
  if (role === "apiReadOnly") return allow.includes("apiAdmin") && audit === "read-only";
  return allow.includes(role);
}

/** Throws unless the caller's role may run the operation, and then unless the input is valid. */
function checkRoleAndInput(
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
