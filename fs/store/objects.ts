/** Object operations with the file system's error handling. */

import type { ClusterClient, ObjectAddress } from "../../client/cluster-client.ts";
import { readForks } from "../../client/forks.ts";
import { createChecks } from "../../client/service.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { type ClusterError, isClusterError, PgUnavailableError } from "../../cluster/base/error.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { FileError } from "./errors.ts";

export type StoreClient = Pick<ClusterClient, "operate">;

const checks = createChecks(
  (code, message) => new FileError(code === "FULL" ? "NOSPC" : "IO", message),
);
export const { checkResult } = checks;

/** Reads omap entries. Returns undefined if the object is missing. */
export async function readRange(
  client: StoreClient,
  address: ObjectAddress,
  range: { readonly from: Uint8Array; readonly until?: Uint8Array; readonly limit: number },
) {
  const result = await client.operate(address, [{ type: "getRange", ...range }]);
  return checkResult(result, "NOT_FOUND") && checks.omapEntriesOf(result);
}

/** Returns undefined if the object is missing. */
export async function readAttributes(client: StoreClient, address: ObjectAddress) {
  const result = await client.operate(address, [{ type: "getAttributes" }]);
  const first = checkResult(result, "NOT_FOUND")?.results[0];
  return first?.type === "attributes" ? first.attributes : undefined;
}

/** Like `readForks`, but fails with a FileError if the object is unfound or its index is invalid. */
export function readForkIndex(client: StoreClient, address: ObjectAddress) {
  return readForks(client, address).catch((error: unknown) => {
    throw isOperationError(error) ? new FileError("IO", error.message) : error;
  });
}

/** Whether an operation failed only because its PG is slow or unavailable. */
export function isStall(error: unknown): boolean {
  return isRefusal(error) || isClusterError(error, "TIMEOUT");
}

/** Whether an operation has stalled and will certainly not execute later. */
export function isRefusal(error: unknown): boolean {
  if (isClusterError(error, "PG_READ_ONLY")) return true;
  return error instanceof PgUnavailableError || isClusterError(error, "OVERLOADED");
}

/** Whether an operation failed because its pool was deleted, or given to another application. */
export function isPoolLoss(error: unknown): error is ClusterError {
  return isClusterError(error, "POOL_MISSING") || isClusterError(error, "FORBIDDEN");
}

/**
 * Returns the result of an operation on a base in a lost pool. A forbidden base may still exist, so
 * only its removal treats it as missing: reserved numbers name a pool even after it has been emptied.
 */
export function translatePoolLoss({ code, message }: ClusterError, steps: readonly ObjectStep[]) {
  const isRemoval = steps.some(({ type }) => type === "remove");
  if (code === "FORBIDDEN" && !isRemoval) throw new FileError("IO", message);
  return { type: "failed", failure: { code: "NOT_FOUND", step: 0, detail: message } } as const;
}

/** Returns whether `task` succeeds in time. A slower task keeps running. Errors are discarded. */
export function succeedsWithin(clock: Clock, timeoutMs: number, task: Promise<unknown>) {
  return new Promise<boolean>((resolve) => {
    const timer = clock.after(timeoutMs, () => resolve(false));
    void task
      .then(
        () => resolve(true),
        () => resolve(false),
      )
      .then(() => timer.cancel());
  });
}
