/**
 * Reads and writes objects that may be too large for one operation.
 *
 * A write in several chunks is not atomic: readers see the chunks written so far, and a crashed
 * writer leaves a partial object. A read is consistent: it returns one version or fails with
 * MISMATCH.
 */
import { ClusterError } from "../cluster/base/error.ts";
import type { ObjectStep } from "../cluster/message/osd-op.ts";
import type { ClusterClient, ObjectAddress } from "./cluster-client.ts";
import type { OperationResult } from "./pg-queue.ts";

const READ_BYTES = 4 << 20;

export type ObjectOperator = Pick<ClusterClient, "operate">;
type Done = Extract<OperationResult, { readonly type: "done" }>;

/**
 * Replaces an object's data, with one operation per chunk. A chunk must fit in one operation. Fails
 * with MISMATCH if another client writes between two chunks.
 */
export async function writeObject(
  client: ObjectOperator,
  address: ObjectAddress,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  onProgress: (bytes: number) => void = () => {},
): Promise<OperationResult> {
  let last: Done | undefined;
  let offset = 0;
  for await (const data of chunks) {
    const length = data.byteLength;
    const steps: ObjectStep[] =
      last?.version === undefined
        ? [{ type: "writeFull", length }]
        : [
            { type: "assertVersion", version: last.version },
            { type: "write", offset, length },
          ];
    const result = await client.operate(address, steps, { data });
    if (result.type === "failed") return result;
    last = result;
    offset += length;
    onProgress(offset);
  }
  return last ?? (await client.operate(address, [{ type: "writeFull", length: 0 }]));
}

export interface ObjectChunk {
  readonly data: Uint8Array;
  readonly offset: number;
  /** Total size of the object. */
  readonly size: number;
}

/** Reads an object in chunks, waiting for `onChunk` between reads. */
export async function readObject(
  client: ObjectOperator,
  address: ObjectAddress,
  onChunk: (chunk: ObjectChunk) => void | Promise<void>,
): Promise<OperationResult> {
  const first = await client.operate(address, [
    { type: "stat" },
    { type: "read", offset: 0, length: READ_BYTES },
  ]);
  if (first.type === "failed") return first;
  const [stat] = first.results;
  if (stat?.type !== "stat") throw invalidResponse("missing stat result");
  const { size, version } = stat;
  let { data } = first;
  for (let offset = 0; ;) {
    await onChunk({ data, offset, size });
    offset += data.byteLength;
    if (offset >= size) return first;
    const next = await client.operate(address, [
      { type: "assertVersion", version },
      { type: "read", offset, length: READ_BYTES },
    ]);
    if (next.type === "failed") return next;
    if (next.data.byteLength === 0)
      throw invalidResponse(`no data at offset ${offset} of ${size} bytes`);
    ({ data } = next);
  }
}

function invalidResponse(what: string): ClusterError {
  return new ClusterError("REMOTE_FAILED", `invalid read response from OSD: ${what}`);
}
