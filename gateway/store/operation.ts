/**
 * Helpers for OSD operations and for calls of the bucket index class. A step is one sub-operation
 * (Ceph's OSDOp).
 */

import type { IndexErrorCode } from "../../client/class/bucket-index/index-class.ts";
import {
  type ClassMethod,
  call,
  classErrorCode,
  decodeOutput,
} from "../../client/class/class-method.ts";
import type { ClusterClient, ObjectAddress } from "../../client/cluster-client.ts";
import type { ListCursor } from "../../client/list-page.ts";
import type { OperationResult } from "../../client/pg-queue.ts";
import { EMPTY_BYTES, successorOf } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Failure, ObjectStep, OmapEntry, StepResult } from "../../cluster/message/osd-op.ts";
import { ServiceError, type ServiceErrorCode } from "../service-error.ts";

export type OsdClient = Pick<ClusterClient, "operate">;
export type DataClient = Pick<ClusterClient, "operate" | "readImmutable" | "isErasureCoded">;

/**
 * How long a client request waits for one cluster operation. It is longer than a failover, and
 * short enough that a request with two such waits still gets its 503 within 30 s.
 */
export const CLUSTER_TIMEOUT_MS = 14_000;
const DEFAULT_OPTIONS = { timeoutMs: CLUSTER_TIMEOUT_MS };
const PAGE_SIZE = 1_000;

/**
 * Adds the request timeout. An operation that times out may still commit, so callers must not undo
 * the writes that it depends on.
 */
export function withRequestTimeout(client: DataClient): DataClient {
  return {
    isErasureCoded: (pool) => client.isErasureCoded(pool),
    readImmutable: (address, range, options) =>
      client.readImmutable(address, range, { timeoutMs: CLUSTER_TIMEOUT_MS, ...options }),
    operate: (address, steps, options) =>
      client.operate(
        address,
        steps,
        options === undefined ? DEFAULT_OPTIONS : { timeoutMs: CLUSTER_TIMEOUT_MS, ...options },
      ),
  };
}

/** The pool that holds bucket records and index shards. */
export interface IndexPool {
  readonly client: OsdClient;
  readonly pool: PoolId;
}

/** An expected error returned by a method of the bucket index class. */
export class IndexError extends Error {
  override readonly name = "IndexError";
  readonly code: IndexErrorCode;

  constructor(code: IndexErrorCode, detail: string) {
    super(detail);
    this.code = code;
  }
}

const SERVICE_CODES: Partial<Record<IndexErrorCode, ServiceErrorCode>> = {
  NO_KEY: "KEY_NOT_FOUND",
  NO_UPLOAD: "UPLOAD_NOT_FOUND",
  NO_PART: "PART_NOT_FOUND",
  NO_INTENT: "INTENT_EXPIRED",
  PRECONDITION: "PRECONDITION_FAILED",
  DUPLICATE: "DUPLICATE_WRITE",
  CLOCK_SKEW: "CLOCK_SKEW",
  LOCKED: "OBJECT_LOCKED",
  BAD_COPY: "COPY_REJECTED",
  CLOSING: "BUCKET_NOT_FOUND",
  GONE: "BUCKET_NOT_FOUND",
};

/** Converts an index error that a client can cause to a ServiceError. Returns others unchanged. */
export function toServiceError(error: unknown, key: string): unknown {
  if (!(error instanceof IndexError)) return error;
  const code = SERVICE_CODES[error.code];
  if (code === undefined) return error;
  // The OSD puts the class's error code before the message.
  return new ServiceError(code, error.message.replace(`${error.code}: `, ""), {
    cause: error,
    ...(code === "KEY_NOT_FOUND" && { key }),
  });
}

export function isIndexError(error: unknown, ...codes: IndexErrorCode[]): error is IndexError {
  return error instanceof IndexError && codes.includes(error.code);
}

export async function callIndex<Input, Output>(
  client: OsdClient,
  address: ObjectAddress,
  method: ClassMethod<Input, Output>,
  input: Input,
  laterSteps: readonly ObjectStep[] = [],
): Promise<Output> {
  const result = await client.operate(address, [call(method, input), ...laterSteps]);
  return decodeIndexResult(result, address, method);
}

export function decodeIndexResult<Output>(
  result: OperationResult,
  address: ObjectAddress,
  method: ClassMethod<unknown, Output>,
): Output {
  if (result.type === "done") return decodeOutput(method, result.results[0]);
  const code = classErrorCode(result.failure);
  if (code === undefined) throw failureToError(result.failure, address);
  throw new IndexError(code as IndexErrorCode, result.failure.detail);
}

/** Returns the result of an operation, and throws on any failure. */
export async function operateOrThrow(client: OsdClient, ...args: Parameters<OsdClient["operate"]>) {
  const result = await client.operate(...args);
  if (result.type === "failed") throw failureToError(result.failure, args[0]);
  return result;
}

/** Returns the results of the steps, or undefined if the object does not exist. */
export async function operateIfExists(
  client: OsdClient,
  address: ObjectAddress,
  steps: readonly ObjectStep[],
): Promise<readonly StepResult[] | undefined> {
  const result = await client.operate(address, steps);
  if (result.type === "done") return result.results;
  if (result.failure.code === "NOT_FOUND") return undefined;
  throw failureToError(result.failure, address);
}

/** Returns false, having changed nothing, if a comparison among the steps fails. */
export async function operateIfMatches(
  client: OsdClient,
  address: ObjectAddress,
  steps: readonly ObjectStep[],
): Promise<boolean> {
  const result = await client.operate(address, steps);
  if (result.type === "done") return true;
  if (result.failure.code === "MISMATCH") return false;
  throw failureToError(result.failure, address);
}

export function isNotFound(result: OperationResult): boolean {
  return result.type === "failed" && result.failure.code === "NOT_FOUND";
}

export async function objectExists(client: OsdClient, address: ObjectAddress): Promise<boolean> {
  return (await operateIfExists(client, address, [{ type: "assertExists" }])) !== undefined;
}

export interface OmapRange {
  readonly from?: Uint8Array;
  readonly until?: Uint8Array | undefined;
}

/** Yields an object's omap entries in key order, or nothing if the object does not exist. */
export async function* listOmapEntries(
  client: OsdClient,
  address: ObjectAddress,
  range: OmapRange = {},
): AsyncGenerator<OmapEntry> {
  for (let from = range.from ?? EMPTY_BYTES; ;) {
    const step = { type: "getRange", from, until: range.until, limit: PAGE_SIZE } as const;
    const [page] = (await operateIfExists(client, address, [step])) ?? [];
    if (page?.type !== "entries") return;
    yield* page.entries;
    const last = page.entries.at(-1);
    if (last === undefined || page.isComplete) return;
    from = successorOf(last.key);
  }
}

export interface PoolListing {
  readonly client: Pick<ClusterClient, "list">;
  readonly pool: PoolId;
  /** How long to wait for each PG. */
  readonly timeoutMs?: number;
}

export async function* listObjectNames({
  client,
  pool,
  timeoutMs,
}: PoolListing): AsyncGenerator<string> {
  const options = { limit: PAGE_SIZE, ...(timeoutMs !== undefined && { timeoutMs }) };
  let cursor: ListCursor | undefined;
  do {
    const page = await client.list(pool, { ...options, ...(cursor && { cursor }) });
    for (const { name } of page.objects) yield name;
    cursor = page.cursor;
  } while (cursor !== undefined);
}

/** Succeeds if the object does not exist. */
export async function removeObject(client: OsdClient, address: ObjectAddress): Promise<void> {
  await operateIfExists(client, address, [{ type: "remove" }]);
}

/** Converts an OSD failure that the caller does not handle into an error to throw. */
export function failureToError({ code, detail }: Failure, { object }: ObjectAddress): Error {
  const cause = new ClusterError("REMOTE_FAILED", `${object}: ${code}: ${detail}`);
  if (code !== "FULL") return cause;
  return new ServiceError("CLUSTER_FULL", "The storage cluster is full.", { cause });
}

export function attributesOf(result: StepResult | undefined): ReadonlyMap<string, Uint8Array> {
  return result?.type === "attributes" ? result.attributes : new Map();
}

export function omapEntriesOf(result: StepResult | undefined) {
  return result?.type === "entries" ? result.entries : [];
}
