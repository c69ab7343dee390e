/** Operations on the cluster's objects, and what their failures mean to a client of S3. */
import { ClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type {
  INDEX_REFUSALS,
  IndexRefusal,
} from "../../cluster/client/class/bucket-index/index-class.ts";
import {
  type ClassMethod,
  call,
  outputOf,
  refusalOf,
} from "../../cluster/client/class/class-method.ts";
import type { ClusterClient, ObjectAddress } from "../../cluster/client/cluster-client.ts";
import type { Failure, StepResult } from "../../cluster/message/osd-op.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";

export type Operating = Pick<ClusterClient, "operate">;

/**
 * How long an S3 request waits for one cluster operation. This outlasts a failover. A request that
 * waits out a failover and then reaches unavailable data still gets its 503 within 30 s.
 */
const CLUSTER_TIMEOUT_MS = 14_000;

/** An operation that times out may still commit, so callers must not undo its prerequisites. */
export function withRequestTimeout(client: Operating): Operating {
  return {
    operate: (at, steps, options) =>
      client.operate(at, steps, { timeoutMs: CLUSTER_TIMEOUT_MS, ...options }),
  };
}

/** Where buckets and their indexes are. */
export interface IndexPool {
  readonly client: Operating;
  readonly pool: PoolId;
}

/** A method of the index refused: an outcome that its caller expects. */
export class IndexRefused extends Error {
  override readonly name = "IndexRefused";
  readonly code: IndexRefusal;

  constructor(code: IndexRefusal, detail: string) {
    super(detail);
    this.code = code;
  }
}

/** An OSD refused a write for lack of space. */
export class ClusterFullError extends S3Error {
  constructor(cause: Error) {
    super("ServiceUnavailable", "There is no room left.", { cause });
  }
}

export function isRefused(
  error: unknown,
  ...codes: readonly (keyof typeof INDEX_REFUSALS)[]
): error is IndexRefused {
  return error instanceof IndexRefused && codes.includes(error.code);
}

export async function callIndex<Input, Output>(
  client: Operating,
  at: ObjectAddress,
  method: ClassMethod<Input, Output>,
  input: Input,
): Promise<Output> {
  const result = await client.operate(at, [call(method, input)]);
  if (result.type === "done") return outputOf(method, result.results[0]);
  const refusal = refusalOf(result.failure);
  if (refusal === undefined) throw failed(result.failure, at);
  throw new IndexRefused(refusal as IndexRefusal, result.failure.detail);
}

/** It may be gone already. */
export async function removeObject(client: Operating, at: ObjectAddress): Promise<void> {
  const result = await client.operate(at, [{ type: "remove" }]);
  if (result.type === "failed" && result.failure.code !== "NOT_FOUND") {
    throw failed(result.failure, at);
  }
}

/** What nobody expects who does it right: the client cannot help it, and may try again. */
export function failed({ code, detail }: Failure, { object }: ObjectAddress): Error {
  const cause = new ClusterError("REMOTE_FAILED", `${object}: ${code}: ${detail}`);
  return code === "FULL" ? new ClusterFullError(cause) : cause;
}

export function attributesIn(result: StepResult | undefined): ReadonlyMap<string, Uint8Array> {
  return result?.type === "attributes" ? result.attributes : new Map();
}

export function rowsIn(result: StepResult | undefined) {
  return result?.type === "rows" ? result.rows : [];
}
