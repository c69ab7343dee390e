/**
 * Makes the cluster match a file: reads the state, plans all changes, and then runs them in order.
 *
 * Each change is one operation, and the plan depends only on the file and the state. A run that
 * was killed can therefore be repeated.
 */
import { messageOf } from "../../cluster/base/error.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import { ServiceError } from "../../gateway/service-error.ts";
import { OperationContext } from "../core/context.ts";
import { runOperation } from "../core/operation.ts";
import { editBucket } from "../s3/bucket-settings.ts";
import { addMarkers } from "../s3/declared-keys.ts";
import type { Change } from "./change-list.ts";
import { type DeclarationFile, formatProblems } from "./file.ts";
import { planChanges } from "./plan.ts";
import { readState } from "./state.ts";

export type ChangeView = Pick<Change, "subject" | "action" | "lowersProtection">;

export interface ApplyOptions {
  readonly isDryRun?: boolean | undefined;
  readonly allowsLessProtection?: boolean | undefined;
  /** Called once the file is accepted, before any change. */
  readonly onStart?: () => Promise<void>;
  /** Called after each change is made. */
  readonly onChange?: (change: ChangeView) => void;
}

export interface ApplyResult {
  /** In a dry run, whether anything would change. */
  readonly changed: boolean;
  readonly changes: readonly ChangeView[];
  readonly skipped: readonly string[];
  readonly undeclared: readonly string[];
}

/** Takes the result of `loadDeclaration`. Throws REJECTED before any change if it refuses the file. */
export async function applyDeclaration(
  { session, caller: { confirm: _, ...caller } }: OperationContext,
  file: DeclarationFile,
  { isDryRun, allowsLessProtection, onStart, onChange }: ApplyOptions = {},
): Promise<ApplyResult> {
  // Without `confirm`, operations refuse to shrink a volume, and lock backups only on request.
  const context = new OperationContext(session, caller);
  const { users = {}, buckets = {} } = file.declaration;
  const userIds = Object.entries(users).map(([name, { id }]) => id ?? name);
  const state = await runOperation(context, readState, { userIds, buckets: Object.keys(buckets) });
  const { changes, refusals, skipped, undeclared, markers } = planChanges(file.declaration, state);
  if (refusals.length > 0)
    throw new OperationError(
      "REJECTED",
      formatProblems(`cannot apply ${file.name}`, file, refusals),
    );
  const result = { changed: changes.length > 0, changes: changes.map(toView), skipped, undeclared };
  if (isDryRun) return result;

  const lowering = changes.filter(({ lowersProtection }) => lowersProtection);
  if (lowering.length > 0 && !allowsLessProtection) {
    const problems = lowering.map(({ path, action }) => ({ path, message: action }));
    const message = formatProblems(`${file.name} lowers protection`, file, problems);
    const hint = "If that is intended, add --allow-less-protection.";
    throw new OperationError("REJECTED", `${message}\n  ${hint}`, { reason: "LESS_PROTECTION" });
  }
  await onStart?.();
  await addMarkers(session, markers);
  // A killed run may have changed a bucket's record, which the plan compares, but not its shards.
  for (const name of Object.keys(buckets))
    if (state.buckets.has(name))
      await editBucket(context, name, (store, bucket) => store.finishChange(bucket));
  for (const [index, change] of changes.entries()) {
    caller.signal?.throwIfAborted();
    await change.run(context).catch((error: unknown) => {
      const place = `${file.name}:${file.lineOf(change.path)}: ${change.subject}`;
      const progress = `Made ${index} of ${changes.length} changes. Apply the file again for the rest.`;
      throw explainFailure(error, place, progress);
    });
    onChange?.(toView(change));
  }
  return result;
}

function toView({ subject, action, lowersProtection }: Change): ChangeView {
  return { subject, action, lowersProtection };
}

function explainFailure(cause: unknown, place: string, progress: string): unknown {
  if (!isOperationError(cause) && !(cause instanceof ServiceError)) return cause;
  // INVALID would promise that nothing was changed.
  const code = isOperationError(cause) && cause.code !== "INVALID" ? cause.code : "FAILED";
  const problem = messageOf(cause).replace(
    /; nothing was changed|\n {2}Nothing was changed\.$/,
    "",
  );
  return errorWithHint(code, `${place}: ${problem}`, progress, cause);
}
