/**
 * Fenced writes by the controller (invariant C2). Each write is a multi that first checks that the
 * controller's election znode exists. That znode's name is never reused, so once a check fails, all
 * later checks fail too.
 *
 * After a lost response, the writer syncs and reads back. If the write is absent, it may still be
 * in flight. The operations must therefore be conditional (a create, or an expected version), so
 * that at most one attempt succeeds.
 */
import { isClusterError } from "../base/error.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { createOp } from "../zookeeper/client/transaction.ts";
import type { Acl } from "../zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import type { MultiOp, MultiResult } from "../zookeeper/protocol/multi-records.ts";
import { delayRetry, isTransient } from "../zookeeper/recipe/retry.ts";
import { PATHS } from "./paths.ts";

/** What a leader needs to write, from winning the election until it is deposed. */
export interface LeaderTerm {
  readonly client: ZooKeeperClient;
  /** The fencing operation from LeaderElection, valid until this leader is deposed. */
  readonly check: MultiOp;
  /** Aborting ends pending writes as if leadership had been lost. */
  readonly signal?: AbortSignal | undefined;
}

export type GuardedResult =
  /** `results` excludes the check. It is undefined if success was confirmed by reading back. */
  | { readonly type: "done"; readonly results: readonly MultiResult[] | undefined }
  /** Leadership was lost. An earlier attempt whose response was lost may still have succeeded. */
  | { readonly type: "deposed" };

const DEPOSED: GuardedResult = { type: "deposed" };

/**
 * Executes `ops` at most once. `isDone` checks whether an attempt whose response was lost took
 * effect. A thrown server error means that nothing was written. In the error's `failed.index`, the
 * fencing check is operation 0.
 */
export async function guardedWrite(
  { client, check, signal }: LeaderTerm,
  ops: readonly MultiOp[],
  isDone: () => Promise<boolean>,
): Promise<GuardedResult> {
  let mayHaveApplied = false;
  const wasApplied = (): Promise<boolean> => checkAfterSync({ client, signal }, isDone);
  while (signal?.aborted !== true) {
    try {
      if (mayHaveApplied && (await wasApplied())) return { type: "done", results: undefined };
      const results = await client.multi([check, ...ops]);
      return { type: "done", results: results.slice(1) };
    } catch (error) {
      if (isTermOver(error)) {
        // If the session has ended, the read-back fails and the outcome stays unknown.
        const wasDone = mayHaveApplied && (await wasApplied().catch(() => false));
        return wasDone ? { type: "done", results: undefined } : DEPOSED;
      }
      if (isZooKeeperError(error) && error.failed !== undefined) {
        // The earlier attempt may have been applied late and caused this conflict.
        if (mayHaveApplied && (await wasApplied())) return { type: "done", results: undefined };
        throw error;
      }
      if (!isRetryable(error)) throw error;
      mayHaveApplied ||= isTransient(error) && !isClusterError(error, "OVERLOADED");
      await delayRetry(client, error);
    }
  }
  return DEPOSED;
}

/** Creates a znode, atomically with `otherOps`. Returns false if leadership was lost. */
export async function guardedCreate(
  term: LeaderTerm,
  { path, data, acl }: { path: string; data: Uint8Array; acl: readonly Acl[] },
  otherOps: readonly MultiOp[] = [],
): Promise<boolean> {
  const exists = async (): Promise<boolean> => (await term.client.exists(path)) !== undefined;
  const ops = [createOp(path, data, { acl }), ...otherOps];
  return (await guardedWrite(term, ops, exists)).type === "done";
}

/** Whether the election znode is gone, directly or because its session expired. */
function isTermOver(error: unknown): boolean {
  if (isZooKeeperError(error, "SESSIONEXPIRED")) return true;
  return isZooKeeperError(error, "NONODE") && error.failed?.index === 0;
}

/** UNREACHABLE is retried too, because the session may outlast the outage. */
function isRetryable(error: unknown): boolean {
  return isTransient(error) || isClusterError(error, "UNREACHABLE");
}

/** Syncs and runs `isDone`, retrying across session renewals. NONODE means not done. */
async function checkAfterSync(
  { client, signal }: Pick<LeaderTerm, "client" | "signal">,
  isDone: () => Promise<boolean>,
): Promise<boolean> {
  for (;;) {
    try {
      await client.sync(PATHS.root);
      return await isDone();
    } catch (error) {
      if (isZooKeeperError(error, "NONODE")) return false;
      const isRenewed = client.renews && isZooKeeperError(error, "SESSIONEXPIRED");
      if (signal?.aborted === true || (!isRenewed && !isRetryable(error))) throw error;
      if (!isRenewed) await delayRetry(client, error);
    }
  }
}
