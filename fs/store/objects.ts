/** Object operations with the file system's error handling. */
import { ClusterError } from "../../cluster/base/error.ts";
import type { ClusterClient, ObjectAddress } from "../../cluster/client/cluster-client.ts";
import type { OperationResult } from "../../cluster/client/pg-queue.ts";
import { FileError } from "./errors.ts";

export type ObjectClient = Pick<ClusterClient, "operate">;

/** Returns a successful result, or undefined if the object does not exist. */
export function checkResult(result: OperationResult) {
  if (result.type === "done") return result;
  const { code, detail } = result.failure;
  if (code === "NOT_FOUND") return undefined;
  if (code === "BLOCKED") throw new ClusterError("FENCED", detail);
  throw new FileError(code === "FULL" ? "NOSPC" : "IO", detail);
}

/** Reads omap entries. A missing object has none. */
export async function readRange(
  client: ObjectClient,
  address: ObjectAddress,
  range: { readonly from: Uint8Array; readonly until?: Uint8Array; readonly limit: number },
) {
  const result = checkResult(await client.operate(address, [{ type: "getRange", ...range }]));
  const first = result?.results[0];
  return first?.type === "rows" ? first : { rows: [], isComplete: true };
}
